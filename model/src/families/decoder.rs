//! The parts of the Llama-style decoder that all families share.

use crate::config::{DeltaConfig, ModelConfig, TextConfig};
use crate::spec::{Attention, DeltaNet, Layer, Linear, Mixer, Mlp, ModelSpec, Norm, PositionKind, Tensor};

impl ModelConfig {
    /// The model's parts, with the name and shape of every tensor.
    pub fn spec(&self) -> ModelSpec {
        if let Some(vision) = self.vision.as_ref().filter(|_| self.family.is_contrastive()) {
            return super::contrastive::spec(self, vision);
        }
        let text = &self.text;
        let table = |name| Tensor { name, shape: vec![text.vocab_size, text.hidden_size] };
        ModelSpec {
            vision: self.vision.as_ref().map(|vision| vision.spec()),
            embedding: table(self.embedding_name()),
            layers: (0..text.num_layers).map(|i| layer(self, i)).collect(),
            norm: norm(self, &self.text_name("norm"), text.hidden_size),
            head: Linear { weights: vec![table(self.head_name())], biases: Vec::new() },
            positions: if text.mrope_section.is_empty() { PositionKind::Sequential } else { PositionKind::MRope },
            contrast: None,
        }
    }
}

fn norm(config: &ModelConfig, module: &str, width: usize) -> Norm {
    Norm { zero_centred: config.family.decoder.hybrid, ..Norm::rms(module, width, config.text.rms_norm_eps) }
}

fn layer(config: &ModelConfig, i: usize) -> Layer {
    let text = &config.text;
    let module = |name: &str| config.text_name(&format!("layers.{i}.{name}"));
    Layer {
        norms: ["input_layernorm", "post_attention_layernorm"]
            .map(|name| norm(config, &module(name), text.hidden_size)),
        attention: match text.delta.as_ref().filter(|delta| delta.layers.contains(&i)) {
            Some(delta) => delta_net(text, delta, &module("linear_attn")),
            None => attention(config, &module("self_attn")),
        },
        mlp: Mlp::swiglu(&module("mlp"), text.hidden_size, text.intermediate_size, false),
        scales: None,
    }
}

fn attention(config: &ModelConfig, at: &str) -> Attention {
    let text = &config.text;
    let gated = config.family.decoder.hybrid;
    let width = text.hidden_size;
    let q = text.num_heads * text.head_dim;
    let kv = text.num_kv_heads * text.head_dim;
    let qkv = [("q_proj", if gated { 2 * q } else { q }), ("k_proj", kv), ("v_proj", kv)];
    Attention {
        qkv: Linear::fused(qkv.map(|(name, rows)| Linear::new(&format!("{at}.{name}"), &[rows, width], text.qkv_bias))),
        qk_norm: text
            .qk_norm
            .then(|| ["q_norm", "k_norm"].map(|name| norm(config, &format!("{at}.{name}"), text.head_dim))),
        out: Linear::new(&format!("{at}.o_proj"), &[width, q], text.o_bias),
        heads: text.num_heads,
        kv_heads: text.num_kv_heads,
        head_dim: text.head_dim,
        causal: true,
        mixer: if gated { Mixer::Gated } else { Mixer::Softmax },
    }
}

fn delta_net(text: &TextConfig, d: &DeltaConfig, at: &str) -> Attention {
    let width = text.hidden_size;
    let values = d.value_heads * d.value_dim;
    let channels = 2 * d.key_heads * d.key_dim + values;
    let inputs = [("qkv", channels), ("z", values), ("b", d.value_heads), ("a", d.value_heads)];
    let [a_log, dt_bias] =
        ["A_log", "dt_bias"].map(|name| Tensor { name: format!("{at}.{name}"), shape: vec![d.value_heads] });
    let conv = Tensor::weight(&format!("{at}.conv1d"), &[channels, 1, d.kernel]);
    let norm = Norm::rms(&format!("{at}.norm"), d.value_dim, text.rms_norm_eps);
    Attention {
        qkv: Linear::fused(
            inputs.map(|(name, rows)| Linear::new(&format!("{at}.in_proj_{name}"), &[rows, width], false)),
        ),
        qk_norm: None,
        out: Linear::new(&format!("{at}.out_proj"), &[width, values], false),
        heads: d.value_heads,
        kv_heads: d.key_heads,
        head_dim: d.value_dim,
        causal: true,
        mixer: Mixer::Delta(Box::new(DeltaNet { key_dim: d.key_dim, conv, a_log, dt_bias, norm })),
    }
}
