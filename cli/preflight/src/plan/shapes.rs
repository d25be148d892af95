//! The model dimensions that memory depends on, derived from its `ModelSpec`.

use quorum_core::footprint::PANEL;
use quorum_model::spec::{Attention, ImageLayout, Layer, Mixer, ModelSpec, Step};
use quorum_model::{Entry, Layout, ModelConfig};
use serde::Serialize;
use std::sync::Arc;

/// `n` rounded up to whole panels.
pub(super) fn padded(n: u64) -> u64 {
    n.next_multiple_of(PANEL as u64)
}

/// Blocks of one tower. Units: elements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Blocks {
    pub count: u64,
    pub width: u64,
    pub heads: u64,
    pub kv_heads: u64,
    pub head_dim: u64,
    /// Columns of the first MLP product: gate and up together where the MLP is gated.
    pub up: u64,
    /// Input columns of the second MLP product.
    pub ffn: u64,
    /// q and k are normed head by head.
    pub qk_norm: bool,
    /// Number of Gated DeltaNet blocks. `memory` is their total state per sequence.
    pub recurrent: u64,
    pub memory: u64,
    /// Maximum extra columns that a gated mixer saves, compared with plain attention.
    pub gated: u64,
    /// Its norms are RMSNorms, and not LayerNorms.
    pub rms: bool,
}

impl Blocks {
    /// The attention layers of a tower are all alike.
    fn from_layers(layers: &[Layer]) -> Self {
        let mixers = || layers.iter().map(|layer| &layer.attention);
        let memory = |a: &Attention| match &a.mixer {
            Mixer::Delta(d) => Some((a.out.n_in() * d.key_dim + d.conv.shape.iter().product::<usize>()) as u64),
            Mixer::Softmax | Mixer::Gated => None,
        };
        let gated = mixers().filter(|a| a.mixer != Mixer::Softmax).map(|a| a.qkv.n_out() + a.out.n_in()).max();
        let first = layers.iter().find(|layer| memory(&layer.attention).is_none()).or(layers.first());
        first.map_or_else(Self::default, |Layer { attention, mlp, norms, .. }| Self {
            rms: norms[0].bias.is_none(),
            recurrent: mixers().filter_map(memory).count() as u64,
            memory: mixers().filter_map(memory).sum(),
            gated: gated.unwrap_or(0) as u64,
            count: layers.len() as u64,
            width: attention.qkv.n_in() as u64,
            heads: attention.heads as u64,
            kv_heads: attention.kv_heads as u64,
            head_dim: attention.head_dim as u64,
            up: mlp.up.n_out() as u64,
            ffn: mlp.down.n_in() as u64,
            qk_norm: attention.qk_norm.is_some(),
        })
    }

    /// Columns of q, k and v together.
    pub fn qkv(&self) -> u64 {
        (self.heads + 2 * self.kv_heads) * self.head_dim
    }

    /// Columns of the attention's output.
    pub fn attended(&self) -> u64 {
        self.heads * self.head_dim
    }
}

/// The vision tower besides its blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Vision {
    pub blocks: Blocks,
    /// Elements of a flattened patch.
    pub patch: u64,
    /// Bytes of its pixels.
    pub patch_bytes: u64,
    /// Patches that become one token.
    pub merge: u64,
    /// Width of a merged token before and after the merger.
    pub merged: u64,
    pub out: u64,
    /// Mergers: 1, and those that feed early decoder layers.
    pub mergers: u64,
    /// Elements that all projectors together hold for one token.
    pub projected: u64,
    /// Patches of a tile, where images are cut into tiles.
    pub tile: Option<u64>,
}

/// Elements that a projector holds per token of input width `width`: each step's input, and the output in two layouts.
fn projected(steps: &[Step], width: usize) -> u64 {
    let (inputs, out) = steps.iter().fold((0, width), |(sum, width), step| match step {
        Step::Shuffle => (sum, width),
        Step::Norm(_) | Step::Act(_) => (sum + width, width),
        Step::Linear(linear) => (sum + width, width / linear.n_in() * linear.n_out()),
    });
    (inputs + 2 * out) as u64
}

/// Elements by part, in the order of the forward pass.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Parts {
    pub vision: u64,
    pub embedding: u64,
    pub decoder: u64,
    /// The output matrix where it is not the embedding.
    pub head: u64,
}

/// Everything the memory model needs of a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Shapes {
    /// Elements of all tensors.
    pub elements: u64,
    pub parts: Parts,
    /// Elements of the largest tensor.
    pub largest: u64,
    pub text: Blocks,
    pub vision: Option<Vision>,
    pub vocab: u64,
    pub max_positions: u64,
}

impl Shapes {
    /// Reads configuration and tensor table.
    pub fn new(config: &ModelConfig, layout: &Layout) -> Self {
        let t = &config.text;
        let spec = config.spec();
        let vision = config.vision.as_ref().zip(spec.vision.as_ref()).map(|(v, tower)| Vision {
            blocks: Blocks::from_layers(&tower.encoder.layers),
            patch: v.patch_dim() as u64,
            patch_bytes: (v.patch_dim() / v.temporal_patch_size) as u64,
            merge: (v.spatial_merge_size * v.spatial_merge_size) as u64,
            merged: v.merged_size() as u64,
            out: v.out_hidden_size as u64,
            mergers: tower.projectors().count() as u64,
            projected: tower.projectors().map(|steps| projected(steps, v.merged_size())).sum(),
            tile: matches!(tower.images, ImageLayout::Tiled { .. }).then_some(v.num_position_embeddings as u64),
        });
        let head = config.head_name();
        let mut parts = Parts::default();
        for e in layout.entries() {
            let n = e.range.len() as u64;
            match e.name.as_str() {
                name if config.is_vision(name) => parts.vision += n,
                name if name == spec.embedding.name => parts.embedding += n,
                name if name == head => parts.head += n,
                _ => parts.decoder += n,
            }
        }
        Self {
            elements: layout.total() as u64,
            parts,
            largest: layout.entries().iter().map(|e| e.range.len() as u64).max().unwrap_or(0),
            text: Blocks::from_layers(&spec.layers),
            vision,
            vocab: t.vocab_size as u64,
            max_positions: t.max_positions as u64,
        }
    }
}

/// Elements in a weight matrix's panels. `None` for vectors and lookup tables.
pub(super) fn panel_elements(spec: &ModelSpec, entry: &Entry) -> Option<u64> {
    // Learned positions are added, not multiplied with; the embedding is a table unless it is the output matrix too.
    let table = spec.is_table(&entry.name) && spec.head.weights.iter().all(|head| head.name != entry.name);
    if entry.shape.len() < 2 || table {
        return None;
    }
    let n_out = entry.shape.first().copied().unwrap_or(1).max(1) as u64;
    Some(padded(n_out) * (entry.range.len() as u64 / n_out))
}

/// A model's shapes.
pub struct Model {
    pub config: ModelConfig,
    pub layout: Arc<Layout>,
    pub shapes: Shapes,
    /// Whether the weight files are bf16.
    pub stored_bf16: bool,
}

impl Model {
    pub fn new(config: ModelConfig, stored_bf16: bool) -> Self {
        let layout = Arc::new(Layout::from_config(&config));
        let shapes = Shapes::new(&config, &layout);
        Self { config, layout, shapes, stored_bf16 }
    }
}
