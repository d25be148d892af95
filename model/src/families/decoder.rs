//! The parts of the Llama-style decoder that all families share.

use crate::config::ModelConfig;
use crate::spec::{Attention, Layer, Linear, Mlp, ModelSpec, Norm, PositionKind, Tensor};

impl ModelConfig {
    /// The model's parts, with the name and shape of every tensor.
    pub fn spec(&self) -> ModelSpec {
        let text = &self.text;
        let table = |name| Tensor { name, shape: vec![text.vocab_size, text.hidden_size] };
        ModelSpec {
            vision: self.vision.as_ref().map(|vision| vision.spec()),
            embedding: table(self.embedding_name()),
            layers: (0..text.num_layers).map(|i| layer(self, i)).collect(),
            norm: Norm::rms(&self.text_name("norm"), text.hidden_size, text.rms_norm_eps),
            head: Linear { weights: vec![table(self.head_name())], biases: Vec::new() },
            positions: if text.mrope_section.is_empty() { PositionKind::Sequential } else { PositionKind::MRope },
        }
    }
}

fn layer(config: &ModelConfig, i: usize) -> Layer {
    let text = &config.text;
    let (width, q, kv) = (text.hidden_size, text.num_heads * text.head_dim, text.num_kv_heads * text.head_dim);
    let module = |name: &str| config.text_name(&format!("layers.{i}.{name}"));
    let norm = |name, width| Norm::rms(&module(name), width, text.rms_norm_eps);
    let qkv = [("self_attn.q_proj", q), ("self_attn.k_proj", kv), ("self_attn.v_proj", kv)];
    let qk_norm = ["self_attn.q_norm", "self_attn.k_norm"];
    Layer {
        norms: ["input_layernorm", "post_attention_layernorm"].map(|name| norm(name, width)),
        attention: Attention {
            qkv: Linear::fused(qkv.map(|(name, rows)| Linear::new(&module(name), &[rows, width], text.qkv_bias))),
            qk_norm: text.qk_norm.then(|| qk_norm.map(|name| norm(name, text.head_dim))),
            out: Linear::new(&module("self_attn.o_proj"), &[width, q], text.o_bias),
            heads: text.num_heads,
            kv_heads: text.num_kv_heads,
            head_dim: text.head_dim,
            causal: true,
        },
        mlp: Mlp::swiglu(&module("mlp"), width, text.intermediate_size, false),
    }
}
