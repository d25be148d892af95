//! The last layer of a projector, into which the projector's adapter is merged.
//!
//! With LoRA, `train.lora.projector_rank` also trains the projector, in every vision family and on both backends. The
//! adapter turns the projector's output x into x + sBAx, where s is `train.lora.projector_alpha` over the rank, so the
//! vision cache still serves. An export merges it exactly into the projector's last linear layer. A PEFT adapter holds
//! that merged layer as one of its `modules_to_save`, which vLLM and SGLang do not load; give them the merged export.
//! For the same reason, a server cannot sample a run's trained versions.

use crate::config::ModelConfig;
use crate::error::ModelError;
use crate::layout::{Entry, Layout};
use crate::spec::Step;

/// That of Gemma 3, the only one that is stored with its inputs first.
const TRANSPOSED: &str = "multi_modal_projector.mm_input_projection_weight";
/// That of Gemma 4.
const LINEAR: &str = "embed_vision.embedding_projection.weight";

/// The layer whose output replaces the embeddings of image tokens.
#[derive(Debug, Clone, Copy)]
pub struct Projection<'a> {
    pub weight: &'a Entry,
    bias: Option<&'a Entry>,
}

impl<'a> Projection<'a> {
    /// In the model's `layout`.
    ///
    /// # Errors
    /// The model has none that is known.
    pub fn find(config: &ModelConfig, layout: &'a Layout) -> Result<Self, ModelError> {
        let weight = match config.vision.as_ref().and_then(|vision| vision.spec().projector.pop()) {
            Some(Step::Linear(last)) => last.weights.first().and_then(|weight| layout.get(&weight.name)),
            _ => layout.entries().iter().find(|e| e.name.ends_with(TRANSPOSED) || e.name.ends_with(LINEAR)),
        };
        let problem = "must be 0 for this model, whose projector does not end in a linear layer";
        let weight = weight.ok_or_else(|| ModelError::key("configuration", "train.lora.projector_rank", problem))?;
        let bias = weight.name.strip_suffix(".weight").and_then(|module| layout.get(&format!("{module}.bias")));
        Ok(Self { weight, bias })
    }

    /// Hub name of the module that holds it.
    pub(crate) fn module(&self) -> &'a str {
        self.weight.name.rsplit_once('.').map_or("", |(module, _)| module)
    }

    /// If `entry` is its weight or bias, multiplies the `values` by I + scale · B·A, each sum in f64.
    /// A is `[rank, width]`, B `[width, rank]`.
    pub(crate) fn merge(&self, entry: &Entry, values: &mut [f32], (a, b): (&[f32], &[f32]), rank: usize, scale: f32) {
        if entry != self.weight && Some(entry) != self.bias {
            return;
        }
        let width = a.len() / rank;
        let inputs = values.len() / width;
        let [of_output, of_input] = if entry.name.ends_with(TRANSPOSED) { [1, width] } else { [inputs, 1] };
        let dot = |row: &[f32], with: &[f64]| row.iter().zip(with).map(|(&x, y)| f64::from(x) * y).sum::<f64>();
        for input in 0..inputs {
            let at = |output: usize| output * of_output + input * of_input;
            let column = Vec::from_iter((0..width).map(|output| f64::from(values[at(output)])));
            let reduced = Vec::from_iter(a.chunks_exact(width).map(|row| dot(row, &column)));
            for (output, row) in b.chunks_exact(rank).enumerate() {
                values[at(output)] = (column[output] + f64::from(scale) * dot(row, &reduced)) as f32;
            }
        }
    }
}
