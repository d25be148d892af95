//! The shapes in a checkpoint's `config.json`, read from the flat hub form or the nested form of transformers 5.

mod parse;
mod rope;

pub(crate) use parse::{MAX_LAYERS, MAX_WIDTH};
pub use rope::RopeScaling;

use crate::families::{Activation, Family, Tower};
use std::collections::BTreeMap;

/// The key of config.json for [`ModelConfig::projector_rank`].
pub(crate) const PROJECTOR_RANK: &str = "quorum_projector_rank";

/// Shapes of one model. Units: elements.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelConfig {
    pub family: &'static Family,
    pub text: TextConfig,
    pub vision: Option<VisionConfig>,
    pub image_token_id: Option<u32>,
    pub video_token_id: Option<u32>,
    pub vision_start_token_id: Option<u32>,
    pub vision_end_token_id: Option<u32>,
    pub tie_word_embeddings: bool,
    /// The names and shapes in the checkpoint's files, for a family that we do not compute.
    pub listed: Option<BTreeMap<String, Vec<usize>>>,
    /// Rank of an adapter on the projector that the files hold unmerged; see [`crate::adapter::merged_but_projector`].
    pub projector_rank: Option<usize>,
}

impl ModelConfig {
    /// Whether it takes images.
    pub fn sees(&self) -> bool {
        self.vision.is_some() || self.family.has_own_processor()
    }

    /// Whether a tensor belongs to an encoder or its projector.
    pub fn is_vision(&self, name: &str) -> bool {
        self.sees() && !name.starts_with(self.family.decoder.prefix) && name != self.head_name()
    }

    /// Hub name of a decoder tensor, e.g. `layers.0.mlp.up_proj.weight` → `model.layers.0.mlp.up_proj.weight`.
    pub fn text_name(&self, rest: &str) -> String {
        format!("{}{rest}", self.family.decoder.prefix)
    }

    /// Hub name of a vision tensor, e.g. `merger.mlp.0.bias` → `visual.merger.mlp.0.bias`. Text families have none.
    pub fn vision_name(&self, rest: &str) -> String {
        format!("{}{rest}", self.family.vision_prefix().unwrap_or_default())
    }

    /// Hub name of the token embedding.
    pub fn embedding_name(&self) -> String {
        self.text_name("embed_tokens.weight")
    }

    /// Hub name of the output matrix: the embedding's own when it is tied.
    pub fn head_name(&self) -> String {
        if self.tie_word_embeddings { self.embedding_name() } else { "lm_head.weight".to_owned() }
    }
}

/// Decoder shapes.
#[derive(Debug, Clone, PartialEq)]
pub struct TextConfig {
    pub hidden_size: usize,
    pub intermediate_size: usize,
    pub num_layers: usize,
    pub num_heads: usize,
    pub num_kv_heads: usize,
    /// Need not be `hidden_size / num_heads`.
    pub head_dim: usize,
    pub vocab_size: usize,
    pub rms_norm_eps: f32,
    pub rope_theta: f64,
    /// Rotary pairs per axis (temporal, height, width); their sum is `head_dim / 2`. Empty for 1-D rope.
    pub mrope_section: Vec<usize>,
    /// Whether the axes take turns (Qwen3-VL) instead of lying one section after another.
    pub mrope_interleaved: bool,
    pub rope_scaling: RopeScaling,
    pub max_positions: usize,
    /// `q_proj.bias`, `k_proj.bias`, `v_proj.bias` exist.
    pub qkv_bias: bool,
    /// `o_proj.bias` exists.
    pub o_bias: bool,
    /// `q_norm.weight` and `k_norm.weight` `[head_dim]` exist: RMSNorm over each head (eps `rms_norm_eps`) before rope.
    pub qk_norm: bool,
    /// The share of a head that rope turns.
    pub rotary_share: f64,
    /// Of a hybrid decoder.
    pub delta: Option<DeltaConfig>,
}

/// Shapes of the Gated DeltaNet layers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeltaConfig {
    /// The layers that have it in place of attention.
    pub layers: Vec<usize>,
    pub key_heads: usize,
    pub value_heads: usize,
    pub key_dim: usize,
    pub value_dim: usize,
    /// Tokens that the convolution sees.
    pub kernel: usize,
}

impl TextConfig {
    /// Elements at the start of a head that rope turns.
    pub fn rotary_dim(&self) -> usize {
        (self.head_dim as f64 * self.rotary_share) as usize
    }

    /// Axis (0 temporal, 1 height, 2 width) whose position turns each rotary pair: `rotary_dim / 2` entries.
    pub fn rope_axes(&self) -> Vec<u8> {
        rope::axes(self.rotary_dim() / 2, &self.mrope_section, self.mrope_interleaved)
    }

    /// Radians per position of each rotary pair, scaling included: `rotary_dim / 2` entries.
    /// cos and sin are multiplied by [`RopeScaling::amplitude`].
    pub fn rope_frequencies(&self) -> Vec<f64> {
        (0..self.rotary_dim() / 2)
            .map(|pair| self.rope_scaling.frequency(pair, self.rotary_dim(), self.rope_theta))
            .collect()
    }
}

/// Vision tower shapes.
#[derive(Debug, Clone, PartialEq)]
pub struct VisionConfig {
    pub tower: &'static Tower,
    pub activation: Activation,
    pub depth: usize,
    pub hidden_size: usize,
    pub intermediate_size: usize,
    pub num_heads: usize,
    pub in_channels: usize,
    pub out_hidden_size: usize,
    pub patch_size: usize,
    pub temporal_patch_size: usize,
    pub spatial_merge_size: usize,
    /// Window edge in pixels; 0 where every block attends in full.
    pub window_size: usize,
    /// Blocks with full attention (all of them unless the tower has windows); the others attend inside windows.
    pub full_attention_blocks: Vec<usize>,
    /// Blocks after which a merger's output is added to decoder layers 0, 1, …, in this order.
    /// Qwen3-VL; otherwise empty.
    pub deepstack_blocks: Vec<usize>,
    /// Rows of the learned position table, a square number; 0 without one.
    pub num_position_embeddings: usize,
    /// Of all norms of the tower, RMS or layer.
    pub norm_eps: f32,
    /// 0 for a tower without rope.
    pub rope_theta: f64,
}

impl VisionConfig {
    /// Elements of one flattened patch: channels × temporal × patch × patch.
    pub fn patch_dim(&self) -> usize {
        self.in_channels * self.temporal_patch_size * self.patch_size * self.patch_size
    }

    /// Width after the merge: hidden × merge².
    pub fn merged_size(&self) -> usize {
        self.hidden_size * self.spatial_merge_size * self.spatial_merge_size
    }

    /// Edge of the learned position grid; 0 without one.
    pub fn position_grid(&self) -> usize {
        self.num_position_embeddings.isqrt()
    }
}
