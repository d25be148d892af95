//! What a vision-language family provides besides its decoder, and the pieces that families have in common.

use super::{Activation, Tower, TowerMlp};
use crate::config::{MAX_LAYERS, MAX_WIDTH, TextConfig, VisionConfig};
use crate::error::ModelError;
use crate::json::Object;
use crate::spec::{Linear, Mlp, Norm, VisionSpec};

/// Pixels a patch may be wide, and patches a merged cell or a moment may be: an image is at least one merged cell
/// large.
pub(super) const MAX_PATCH: usize = 256;
pub(super) const MAX_MERGE: usize = 16;

/// Reads the tower's shapes from the root of config.json and its `vision_config`.
type Read = fn(&Object, &Object, &'static Tower, &TextConfig) -> Result<VisionConfig, ModelError>;

/// How a family's config.json becomes the description of its vision tower.
pub struct VisionDesign {
    pub(crate) name: &'static str,
    pub(crate) read: Read,
    pub(crate) describe: fn(&VisionConfig) -> VisionSpec,
    /// The keys of config.json that hold special tokens, with their defaults.
    pub(crate) tokens: &'static [(&'static str, u32)],
    /// Where the decoder lies in the Python model, whatever the files call it. PEFT adapters are named by it.
    pub(crate) decoder_module: &'static str,
    /// Messages are always lists of parts: some of its chat templates drop a plain string without a word.
    pub(crate) content_as_parts: bool,
}

impl PartialEq for VisionDesign {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl std::fmt::Debug for VisionDesign {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl VisionConfig {
    /// The tower's parts, with the name and shape of every tensor.
    pub fn spec(&self) -> VisionSpec {
        (self.tower.design.describe)(self)
    }

    /// What every encoder needs. `heads` and `channels` are the family's keys for them.
    pub(super) fn check_encoder(&self, c: &Object, heads: &str, channels: &str) -> Result<(), ModelError> {
        // The 2-D rope splits half a head evenly between rows and columns.
        if !self.hidden_size.is_multiple_of(self.num_heads) || !(self.hidden_size / self.num_heads).is_multiple_of(4) {
            return Err(c.error(
                heads,
                format!(
                    "is {}; it must divide the tower's width {} into heads whose size is a multiple of 4",
                    self.num_heads, self.hidden_size
                ),
            ));
        }
        if self.in_channels != 3 {
            return Err(c.error(channels, format!("is {}; images have 3 channels", self.in_channels)));
        }
        Ok(())
    }

    /// The hub name of a module of the tower.
    pub(super) fn module(&self, name: &str) -> String {
        format!("{}{name}", self.tower.prefix)
    }

    pub(super) fn norm(&self, name: &str, width: usize) -> Norm {
        let norm = if self.tower.layer_norm { Norm::layer } else { Norm::rms };
        norm(&self.module(name), width, self.norm_eps)
    }

    /// A layer with a bias.
    pub(super) fn linear(&self, name: &str, n_out: usize, n_in: usize) -> Linear {
        Linear::new(&self.module(name), &[n_out, n_in], true)
    }

    /// The MLP of the encoder layer called `layer`.
    pub(super) fn mlp(&self, layer: &str) -> Mlp {
        let width = self.hidden_size;
        let inner = self.intermediate_size;
        match self.tower.mlp {
            TowerMlp::Gated => Mlp::swiglu(&self.module(&format!("{layer}.mlp")), width, inner, true),
            TowerMlp::Layers([up, down]) => Mlp {
                up: self.linear(&format!("{layer}.{up}"), inner, width),
                activation: Some(self.activation),
                down: self.linear(&format!("{layer}.{down}"), width, inner),
            },
        }
    }
}

/// A ViT with learned positions on square tiles of `tile` pixels, under transformers' usual keys.
pub(super) fn read_tiled(
    c: &Object,
    tower: &'static Tower,
    text: &TextConfig,
    tile: usize,
    patch_size: usize,
    merge: usize,
) -> Result<VisionConfig, ModelError> {
    let d = &tower.defaults;
    let depth = c.size_or("num_hidden_layers", MAX_LAYERS, d.depth)?;
    let vision = VisionConfig {
        tower,
        activation: activation(c, tower)?,
        depth,
        hidden_size: c.size_or("hidden_size", MAX_WIDTH, d.width)?,
        intermediate_size: c.size_or("intermediate_size", MAX_WIDTH, d.intermediate_size)?,
        num_heads: c.size_or("num_attention_heads", MAX_WIDTH, d.num_heads)?,
        in_channels: c.size_or("num_channels", 16, d.in_channels)?,
        out_hidden_size: text.hidden_size,
        patch_size,
        temporal_patch_size: 1,
        spatial_merge_size: merge,
        window_size: 0,
        full_attention_blocks: (0..depth).collect(),
        deepstack_blocks: Vec::new(),
        num_position_embeddings: (tile / patch_size).pow(2),
        norm_eps: if c.has("layer_norm_eps") { c.positive("layer_norm_eps")? as f32 } else { 1e-6 },
        rope_theta: 0.0,
    };
    vision.check_encoder(c, "num_attention_heads", "num_channels")?;
    Ok(vision)
}

/// `hidden_act` of `vision_config`.
pub(super) fn activation(c: &Object, tower: &Tower) -> Result<Activation, ModelError> {
    let given = c.string("hidden_act")?;
    if tower.mlp == TowerMlp::Gated {
        return match given {
            None | Some("silu" | "swish") => Ok(Activation::Silu),
            Some(other) => Err(c.error("hidden_act", format!("is {other:?}; this family uses \"silu\""))),
        };
    }
    match given {
        None => Ok(tower.activation),
        Some("quick_gelu") => Ok(Activation::QuickGelu),
        Some("gelu_pytorch_tanh" | "gelu_new") => Ok(Activation::GeluTanh),
        Some("gelu") => Ok(Activation::Gelu),
        Some("silu" | "swish") => Ok(Activation::Silu),
        Some(other) => Err(
            c.error("hidden_act", format!("is {other:?}; quick_gelu, gelu_pytorch_tanh, gelu and silu are supported"))
        ),
    }
}
