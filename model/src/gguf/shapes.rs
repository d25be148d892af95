//! Architecture and sizes from the metadata, and the equivalent config.json. Not the tensors.

use super::header::GgufFile;
use super::rope;
use super::value::Metadata;
use crate::error::GgufError;
use crate::families::{self, FAMILIES, Family};
use crate::weights::SaveDtype;
use serde_json::{Value, json};

const MAX_WIDTH: usize = 1 << 22;
const MAX_LAYERS: usize = 1 << 10;

/// The family of an architecture whose tensors map one to one.
fn family(architecture: &str) -> Result<(&'static Family, &'static families::Gguf), GgufError> {
    let known = || FAMILIES.into_iter().filter_map(|family| Some((family, family.gguf.as_ref()?)));
    known().find(|(family, _)| family.model_type == architecture).ok_or_else(|| {
        let names: Vec<&str> = known().map(|(family, _)| family.model_type).collect();
        GgufError::Architecture { name: architecture.to_owned(), known: names.join(", ") }
    })
}

/// Sizes of the model, in elements.
#[derive(Debug, Clone)]
pub(super) struct Shapes {
    pub family: &'static Family,
    pub gguf: &'static families::Gguf,
    pub layers: usize,
    pub hidden: usize,
    pub intermediate: usize,
    pub heads: usize,
    pub kv_heads: usize,
    pub head_dim: usize,
    pub vocabulary: usize,
    pub tied: bool,
    pub positions: usize,
    epsilon: f64,
    theta: f64,
    rope_scaling: Option<Value>,
}

impl Shapes {
    /// # Errors
    /// A key is missing or impossible, or asks for something the families here do not have.
    pub fn read(gguf: &GgufFile) -> Result<Self, GgufError> {
        let m = &gguf.metadata;
        let name = m.text("general.architecture")?.ok_or_else(|| GgufError::missing("general.architecture"))?;
        let (family, names) = family(name)?;
        let key = |suffix: &str| format!("{name}.{suffix}");
        let embedding = gguf.tensor("token_embd.weight")?;
        let hidden = m.size(&key("embedding_length"), MAX_WIDTH)?;
        let heads = m.size(&key("attention.head_count"), MAX_WIDTH)?;
        let kv_heads = match m.has(&key("attention.head_count_kv")) {
            true => m.size(&key("attention.head_count_kv"), MAX_WIDTH)?,
            false => heads,
        };
        let head_dim = match m.has(&key("attention.key_length")) {
            true => m.size(&key("attention.key_length"), MAX_WIDTH)?,
            false if hidden.is_multiple_of(heads) => hidden / heads,
            false => {
                return Err(GgufError::Contradiction(format!("{heads} heads, which do not divide {hidden}")));
            }
        };
        if !heads.is_multiple_of(kv_heads) || !head_dim.is_multiple_of(2) {
            return Err(GgufError::Heads { heads, kv_heads, head_dim });
        }
        refuse_unsupported(m, name, head_dim)?;
        // The value every one of these families has when the file is silent.
        let theta = m.positive(&key("rope.freq_base"))?.unwrap_or(10_000.0);
        Ok(Self {
            family,
            gguf: names,
            layers: m.size(&key("block_count"), MAX_LAYERS)?,
            hidden,
            intermediate: m.size(&key("feed_forward_length"), MAX_WIDTH)?,
            heads,
            kv_heads,
            head_dim,
            vocabulary: embedding.shape[0],
            tied: !gguf.tensors.contains_key("output.weight"),
            positions: m.size(&key("context_length"), 1 << 30)?,
            epsilon: m
                .positive(&key("attention.layer_norm_rms_epsilon"))?
                .ok_or_else(|| GgufError::missing(&key("attention.layer_norm_rms_epsilon")))?,
            theta,
            rope_scaling: rope::scaling(gguf, name, head_dim, theta)?,
        })
    }

    /// config.json as transformers reads it.
    pub fn config(&self, dtype: SaveDtype, bos: Option<u32>, eos: u32, pad: Option<u32>) -> Value {
        let mut config = json!({
            "architectures": [self.gguf.class],
            "model_type": self.family.model_type,
            "hidden_size": self.hidden,
            "intermediate_size": self.intermediate,
            "num_hidden_layers": self.layers,
            "num_attention_heads": self.heads,
            "num_key_value_heads": self.kv_heads,
            "vocab_size": self.vocabulary,
            "max_position_embeddings": self.positions,
            "rms_norm_eps": self.epsilon,
            "rope_theta": self.theta,
            "rope_scaling": self.rope_scaling,
            "hidden_act": "silu",
            "attention_dropout": 0.0,
            "initializer_range": 0.02,
            "use_cache": true,
            "tie_word_embeddings": self.tied,
            "bos_token_id": bos,
            "eos_token_id": eos,
            "pad_token_id": pad,
            "torch_dtype": dtype.torch_name(),
        });
        for &key in self.gguf.off {
            config[key] = json!(false);
        }
        if self.gguf.says_head_dim {
            config["head_dim"] = json!(self.head_dim);
        }
        config
    }
}

/// Things of newer models that would be dropped in silence otherwise.
fn refuse_unsupported(m: &Metadata, name: &str, head_dim: usize) -> Result<(), GgufError> {
    let key = |suffix: &str| format!("{name}.{suffix}");
    let refuse =
        |suffix: &str, what: &str, remedy| Err(GgufError::unsupported(format!("has `{name}.{suffix}`{what}"), remedy));
    if m.integer(&key("expert_count"), MAX_WIDTH)?.is_some_and(|n| n > 0) {
        return refuse("expert_count", ": mixtures of experts are not supported", "take a dense model");
    }
    if m.has(&key("attention.sliding_window")) {
        return refuse("attention.sliding_window", ", which is not supported", "take another model");
    }
    for suffix in ["rope.dimension_count", "attention.value_length"] {
        if let Some(n) = m.integer(&key(suffix), MAX_WIDTH)?.filter(|&n| n != head_dim) {
            return refuse(suffix, &format!(" {n}, but head size {head_dim}"), "only equal ones are supported");
        }
    }
    Ok(())
}
