//! Name → range table of the flat f32 buffers (parameters, gradients, optimiser moments).

use crate::config::ModelConfig;
use crate::partition::projector_tensors;
use std::collections::HashMap;
use std::ops::Range;

/// One tensor in a flat buffer.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// Hub name, e.g. `model.layers.0.self_attn.q_proj.weight`.
    pub name: String,
    /// Row-major shape as in the checkpoint.
    pub shape: Vec<usize>,
    /// Its element range in the flat buffer.
    pub range: Range<usize>,
}

impl Entry {
    /// A scalar is a bound on activations, as in Gemma 4, and may be infinite.
    pub(crate) fn must_be_finite(&self) -> bool {
        !self.shape.is_empty()
    }
}

/// All tensors of a model, in buffer order.
#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    entries: Vec<Entry>,
    index: HashMap<String, usize>,
    total: usize,
}

impl Layout {
    /// All tensors of a model: vision tower (if any), embedding, decoder layers, final norm, and `lm_head` if it is not
    /// tied.
    ///
    /// The order makes the operands of fused GEMMs contiguous: q, k, v weights (then their biases), gate and up.
    pub fn from_config(config: &ModelConfig) -> Self {
        if let Some(listed) = &config.listed {
            return Self::new(
                listed.clone().into_iter().filter(|(name, _)| name != "lm_head.weight" || !config.tie_word_embeddings),
            );
        }
        let adapter =
            config.projector_rank.into_iter().flat_map(|rank| projector_tensors(rank, config.text.hidden_size));
        Self::new(config.spec().tensors().map(|tensor| (tensor.name.clone(), tensor.shape.clone())).chain(adapter))
    }

    /// Lays out `(name, shape)` pairs one after another.
    pub fn new(tensors: impl IntoIterator<Item = (String, Vec<usize>)>) -> Self {
        let mut entries = Vec::new();
        let mut index = HashMap::new();
        let mut total = 0;
        for (name, shape) in tensors {
            let len: usize = shape.iter().product();
            index.insert(name.clone(), entries.len());
            entries.push(Entry { name, shape, range: total..total + len });
            total += len;
        }
        Self { entries, index, total }
    }

    /// Tensors in buffer order.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The tensor of that hub name.
    pub fn get(&self, name: &str) -> Option<&Entry> {
        self.index.get(name).map(|&i| &self.entries[i])
    }

    /// The total number of elements.
    pub fn total(&self) -> usize {
        self.total
    }
}
