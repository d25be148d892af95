//! `[train]`: which parameters learn, and in which precision the policy computes.

use serde::{Deserialize, Serialize};

/// Parts of a model that can be frozen.
pub const PARTS: [&str; 3] = ["vision", "embeddings", "language"];
/// Linear layers of the language model that can carry adapters.
const LORA_TARGETS: [&str; 7] = ["q_proj", "k_proj", "v_proj", "o_proj", "gate_proj", "up_proj", "down_proj"];

/// Largest LoRA rank. Above it, adapters would be larger than the layers they adapt.
const MAX_RANK: u32 = 4096;

/// Precision of the weights the policy computes with. Arithmetic, gradients and optimiser are f32 in either case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Precision {
    /// Full precision.
    #[default]
    F32,
    /// Rounded to bf16; the learner keeps f32 master weights.
    Bf16,
}

/// `[train]`: trainable parameters, precision and memory.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TrainSection {
    /// Parts to freeze: "vision" (tower and merger), "embeddings" (embed_tokens and lm_head), "language" (the rest of
    /// the decoder). They need no gradient or optimiser memory.
    pub freeze: Vec<String>,
    /// Precision of the policy's weights, in both workers and learner.
    pub precision: Precision,
    /// Gradient checkpointing: less memory, about a third more time, bitwise identical results.
    pub checkpointing: bool,
    /// Maximum response tokens per forward and backward pass; 0 = a whole group.
    /// Lower values trade time for memory and change only rounding. A single response is never split.
    pub micro_batch_tokens: u32,
    pub lora: LoraSection,
}

/// `[train.lora]`: low-rank adapters; all other weights are frozen then.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LoraSection {
    /// LoRA rank, at most 4096; 0 = no adapters.
    pub rank: u32,
    /// The update is scaled by alpha / rank.
    pub alpha: f32,
    /// Linear layers of the language model.
    pub targets: Vec<String>,
    /// Rank of an adapter on the last layer of the projector between vision tower and language model; 0 = none.
    /// It reads the tower's cached output, so it costs little time. Needs `train.lora.rank`.
    pub projector_rank: u32,
    /// Its update is scaled by projector_alpha / projector_rank.
    pub projector_alpha: f32,
}

impl Default for LoraSection {
    fn default() -> Self {
        let targets = LORA_TARGETS.map(str::to_owned).to_vec();
        Self { rank: 0, alpha: 32.0, targets, projector_rank: 0, projector_alpha: 256.0 }
    }
}

/// Validates the section and returns one message per error.
pub(super) fn mistakes(t: &TrainSection) -> Vec<String> {
    let mut wrong = Vec::new();
    for part in t.freeze.iter().filter(|p| !PARTS.contains(&p.as_str())) {
        wrong.push(format!("train.freeze: there is no part `{part}`; parts are {}", PARTS.join(", ")));
    }
    if t.lora.rank > 0 {
        if !t.freeze.is_empty() {
            wrong
                .push("train.freeze must be empty with train.lora.rank > 0: adapters freeze every other weight".into());
        }
        if t.lora.rank > MAX_RANK {
            wrong.push(format!("train.lora.rank must be at most {MAX_RANK}"));
        }
        if !(t.lora.alpha > 0.0 && t.lora.alpha.is_finite()) {
            wrong.push("train.lora.alpha must be above 0".into());
        }
        if t.lora.targets.is_empty() {
            wrong.push(format!("train.lora.targets must name a layer; layers are {}", LORA_TARGETS.join(", ")));
        }
    }
    if t.lora.projector_rank > 0 && t.lora.rank == 0 {
        wrong.push("train.lora.projector_rank needs train.lora.rank above 0; without adapters, set it to 0".into());
    }
    if t.lora.projector_rank > MAX_RANK {
        wrong.push(format!("train.lora.projector_rank must be at most {MAX_RANK}"));
    }
    if !(t.lora.projector_alpha > 0.0 && t.lora.projector_alpha.is_finite()) {
        wrong.push("train.lora.projector_alpha must be above 0".into());
    }
    for target in t.lora.targets.iter().filter(|x| !LORA_TARGETS.contains(&x.as_str())) {
        wrong.push(format!("train.lora.targets: there is no layer `{target}`; layers are {}", LORA_TARGETS.join(", ")));
    }
    wrong
}
