//! SigLIP (with SigLIP 2 at a fixed image size) and CLIP: an image encoder and a text encoder whose embeddings are
//! compared. They generate nothing and are never trained; they vote. In the model's description, the text encoder
//! stands in for the decoder.

use super::vision::{MAX_PATCH, activation, read_tiled};
use super::{Activation, Arithmetic, Decoder, Family, Tower, TowerDefaults, TowerMlp, VisionDesign, llama};
use crate::config::{MAX_LAYERS, MAX_WIDTH, ModelConfig, RopeScaling, TextConfig, VisionConfig};
use crate::error::ModelError;
use crate::json::Object;
use crate::pixels::MAX_EDGE;
use crate::spec::{
    Attention, AttentionPool, Contrast, Encoder, ImageLayout, Layer, Linear, Mlp, ModelSpec, Norm, PositionKind, Step,
    Tensor, VisionSpec,
};

const TEXT: &str = "text_model.";

/// Families that can only vote.
pub static CONTRASTIVE: [&Family; 2] = [&SIGLIP, &CLIP];

static SIGLIP: Family = family("siglip", Activation::GeluTanh, 16);
static CLIP: Family = family("clip", Activation::QuickGelu, 32);

const fn family(model_type: &'static str, activation: Activation, patch_size: usize) -> Family {
    let design =
        VisionDesign { name: model_type, read, describe, tokens: &[], decoder_module: TEXT, content_as_parts: false };
    let defaults = TowerDefaults {
        depth: 12,
        width: 768,
        intermediate_size: 3072,
        num_heads: 12,
        patch_size,
        ..TowerDefaults::QWEN2_VL
    };
    Family {
        model_type,
        decoder: Decoder { prefix: TEXT, ..llama::FAMILY.decoder },
        tower: Some(Tower {
            design,
            prefix: "vision_model.",
            layer_norm: true,
            mlp: TowerMlp::Layers(["mlp.fc1", "mlp.fc2"]),
            merger: ("", ["", ""]),
            patch_bias: matches!(activation, Activation::GeluTanh),
            windows: false,
            learned_positions: true,
            deepstack: false,
            embed_dim: false,
            activation,
            defaults,
        }),
        gguf: None,
        arithmetic: Arithmetic::Cpu,
    }
}

/// CLIP reads text causally, has a class token and projects both embeddings.
/// SigLIP pads text, and pools patches by attention.
pub(crate) fn is_clip(tower: &Tower) -> bool {
    tower.design.name == CLIP.model_type
}

fn epsilon(c: &Object, tower: &Tower) -> Result<f32, ModelError> {
    let usual = if is_clip(tower) { 1e-5 } else { 1e-6 };
    Ok(if c.has("layer_norm_eps") { c.positive("layer_norm_eps")? as f32 } else { usual })
}

/// The text encoder's shapes, from `text_config`.
pub(crate) fn read_text(c: &Object, tower: &Tower) -> Result<TextConfig, ModelError> {
    let (vocabulary, width, heads, positions) =
        if is_clip(tower) { (49_408, 512, 8, 77) } else { (32_000, 768, 12, 64) };
    let hidden_size = c.size_or("hidden_size", MAX_WIDTH, width)?;
    let num_heads = c.size_or("num_attention_heads", MAX_WIDTH, heads)?;
    if !hidden_size.is_multiple_of(2 * num_heads) {
        let problem = format!("is {num_heads}; it must divide hidden_size {hidden_size} into heads of an even size");
        return Err(c.error("num_attention_heads", problem));
    }
    Ok(TextConfig {
        hidden_size,
        intermediate_size: c.size_or("intermediate_size", MAX_WIDTH, 4 * width)?,
        num_layers: c.size_or("num_hidden_layers", MAX_LAYERS, 12)?,
        num_heads,
        num_kv_heads: num_heads,
        head_dim: hidden_size / num_heads,
        vocab_size: c.size_or("vocab_size", MAX_WIDTH, vocabulary)?,
        rms_norm_eps: epsilon(c, tower)?,
        rope_theta: 0.0,
        mrope_section: Vec::new(),
        mrope_interleaved: false,
        rope_scaling: RopeScaling::None,
        max_positions: c.size_or("max_position_embeddings", 1 << 12, positions)?,
        qkv_bias: true,
        o_bias: true,
        qk_norm: false,
        rotary_share: 0.0,
        delta: None,
    })
}

fn read(root: &Object, c: &Object, tower: &'static Tower, text: &TextConfig) -> Result<VisionConfig, ModelError> {
    let patch_size = c.size_or("patch_size", MAX_PATCH, tower.defaults.patch_size)?;
    let vision = read_tiled(c, tower, text, c.size_or("image_size", MAX_EDGE, 224)?, patch_size, 1)?;
    if vision.position_grid() == 0 {
        return Err(c.error("image_size", format!("is less than one patch of {patch_size} pixels")));
    }
    let text_config = root.object("text_config", "text_config.")?.ok_or_else(|| root.missing("text_config"))?;
    if activation(&text_config, tower)? != vision.activation {
        return Err(text_config.error("hidden_act", "differs from vision_config.hidden_act, which is not supported"));
    }
    let out_hidden_size =
        if is_clip(tower) { root.size_or("projection_dim", MAX_WIDTH, 512)? } else { vision.hidden_size };
    Ok(VisionConfig { out_hidden_size, norm_eps: epsilon(c, tower)?, ..vision })
}

/// The widths that both encoders are built from.
#[derive(Clone, Copy)]
struct EncoderShapes {
    width: usize,
    inner: usize,
    heads: usize,
    eps: f32,
    activation: Activation,
}

impl EncoderShapes {
    fn from_vision(v: &VisionConfig) -> Self {
        let width = v.hidden_size;
        let inner = v.intermediate_size;
        Self { width, inner, heads: v.num_heads, eps: v.norm_eps, activation: v.activation }
    }

    fn mlp(self, at: &str) -> Mlp {
        let linear = |name: &str, shape: [usize; 2]| Linear::new(&format!("{at}.mlp.{name}"), &shape, true);
        let up = linear("fc1", [self.inner, self.width]);
        let down = linear("fc2", [self.width, self.inner]);
        Mlp { up, activation: Some(self.activation), down }
    }

    fn layers(self, prefix: &str, count: usize, causal: bool) -> Vec<Layer> {
        let layer = |at: String| {
            let linear = |name| Linear::new(&format!("{at}.self_attn.{name}"), &[self.width; 2], true);
            let qkv = Linear::fused(["q_proj", "k_proj", "v_proj"].map(linear));
            Layer {
                norms: [1, 2].map(|i| Norm::layer(&format!("{at}.layer_norm{i}"), self.width, self.eps)),
                attention: Attention { causal, ..Attention::bidirectional(qkv, linear("out_proj"), self.heads) },
                mlp: self.mlp(&at),
                scales: None,
            }
        };
        (0..count).map(|i| layer(format!("{prefix}encoder.layers.{i}"))).collect()
    }
}

fn tensor(name: impl Into<String>, shape: &[usize]) -> Tensor {
    Tensor { name: name.into(), shape: shape.to_vec() }
}

fn describe(v: &VisionConfig) -> VisionSpec {
    let width = v.hidden_size;
    let clip = is_clip(v.tower);
    let kernel = [width, v.in_channels, v.patch_size, v.patch_size];
    let positions = [v.num_position_embeddings + usize::from(clip), width];
    let projection = clip.then(|| Step::Linear(Linear::new("visual_projection", &[v.out_hidden_size, width], false)));
    VisionSpec {
        images: ImageLayout::Tiled { markup: |_| String::new(), by_aspect: false },
        encoder: Encoder {
            patch: Linear::new(&v.module("embeddings.patch_embedding"), &kernel, v.tower.patch_bias),
            class_token: clip.then(|| tensor(v.module("embeddings.class_embedding"), &[width])),
            positions: Some(Tensor::weight(&v.module("embeddings.position_embedding"), &positions)),
            rope_theta: None,
            layers: EncoderShapes::from_vision(v).layers(v.tower.prefix, v.depth, false),
        },
        projector: std::iter::once(Step::Norm(v.norm("post_layernorm", width))).chain(projection).collect(),
        deepstack: Vec::new(),
    }
}

fn attention_pool(v: &VisionConfig) -> AttentionPool {
    let width = v.hidden_size;
    let part = |name: &str, shape: &[usize]| tensor(v.module(&format!("head.{name}")), shape);
    let qkv = Linear {
        weights: vec![part("attention.in_proj_weight", &[3 * width, width])],
        biases: vec![part("attention.in_proj_bias", &[3 * width])],
    };
    AttentionPool {
        probe: part("probe", &[1, 1, width]),
        qkv,
        out: v.linear("head.attention.out_proj", width, width),
        norm: v.norm("head.layernorm", width),
        mlp: EncoderShapes::from_vision(v).mlp(&v.module("head")),
    }
}

/// The parts of a whole model.
pub(super) fn spec(config: &ModelConfig, v: &VisionConfig) -> ModelSpec {
    let text = &config.text;
    let clip = is_clip(v.tower);
    let width = text.hidden_size;
    let eps = text.rms_norm_eps;
    let shapes = EncoderShapes {
        width,
        inner: text.intermediate_size,
        heads: text.num_heads,
        eps,
        ..EncoderShapes::from_vision(v)
    };
    let table = |name: &str, rows| Tensor::weight(&config.text_name(&format!("embeddings.{name}")), &[rows, width]);
    let head = if clip { "text_projection" } else { "text_model.head" };
    ModelSpec {
        vision: Some(v.spec()),
        embedding: table("token_embedding", text.vocab_size),
        layers: shapes.layers(TEXT, text.num_layers, clip),
        norm: Norm::layer(&config.text_name("final_layer_norm"), width, eps),
        head: Linear::new(head, &[v.out_hidden_size, width], !clip),
        positions: PositionKind::Sequential,
        contrast: Some(Contrast {
            text_positions: table("position_embedding", text.max_positions),
            // The checkpoints spell it so.
            image_norm: clip.then(|| v.norm("pre_layrnorm", v.hidden_size)),
            pool: (!clip).then(|| attention_pool(v)),
            log_scale: tensor("logit_scale", if clip { &[] } else { &[1] }),
            bias: (!clip).then(|| tensor("logit_bias", &[1])),
        }),
    }
}
