//! Applies `[train]` to one model: counts its trainable and frozen parameters and their memory.

use super::estimate::{Demand, Learning};
use super::shapes::panel_elements;
use quorum_core::config::{Precision, TrainSection};
use quorum_model::{Layout, ModelConfig, Partition};
use std::sync::Arc;

/// Trainable and frozen parameter counts, and their memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Training {
    /// Number of trainable parameters.
    pub trainable: u64,
    pub frozen: u64,
    /// Elements in the panels of trainable matrices. `panel_bytes` is the size of one element.
    pub panels: u64,
    pub panel_bytes: u64,
    /// Bytes of frozen weights in memory.
    pub frozen_bytes: u64,
    pub vision_trained: bool,
    pub learning: Learning,
    pub checkpointing: bool,
}

/// Interprets the section as the engine does. With `stored_bf16` files, frozen matrices are held losslessly in bf16.
pub(super) fn training(
    train: &TrainSection,
    model: &ModelConfig,
    layout: &Arc<Layout>,
    stored_bf16: bool,
) -> Result<Training, String> {
    let partition = Partition::from_config(model, layout, train).map_err(|e| e.to_string())?;
    let spec = model.spec();
    let bf16 = train.precision == Precision::Bf16;
    let held = if bf16 || stored_bf16 { 2 } else { 4 };
    let frozen_bytes = partition.frozen.entries().iter().map(|e| match panel_elements(&spec, e) {
        Some(n) => n * held,
        None if e.name == model.embedding_name() => e.range.len() as u64 * held,
        None => e.range.len() as u64 * 4,
    });
    let panels = partition.trainable.entries().iter().filter_map(|e| panel_elements(&spec, e));
    let vision = spec.vision_names();
    Ok(Training {
        trainable: partition.trainable.total() as u64,
        frozen: partition.frozen.total() as u64,
        panels: panels.sum(),
        panel_bytes: if bf16 { 2 } else { 4 },
        frozen_bytes: frozen_bytes.sum(),
        vision_trained: vision.iter().any(|name| partition.trainable.get(name).is_some()),
        learning: find_learning_parts(train),
        checkpointing: train.checkpointing,
    })
}

fn find_learning_parts(train: &TrainSection) -> Learning {
    let has_adapters = train.lora.rank > 0;
    let is_decoder_trained = !has_adapters && !train.freeze.iter().any(|part| part == "language");
    let learns = |layers: &[&str]| {
        is_decoder_trained || (has_adapters && train.lora.targets.iter().any(|target| layers.contains(&&**target)))
    };
    Learning {
        norms: is_decoder_trained,
        attention_in: learns(&["q_proj", "k_proj", "v_proj"]),
        attention_out: learns(&["o_proj"]),
        mlp_in: learns(&["gate_proj", "up_proj"]),
        mlp_out: learns(&["down_proj"]),
    }
}

impl Training {
    /// Returns `d` with these training sizes.
    pub fn apply(&self, d: &Demand) -> Demand {
        Demand {
            trainable: self.trainable,
            panels: self.panels,
            panel_bytes: self.panel_bytes,
            frozen_bytes: self.frozen_bytes,
            vision_trained: self.vision_trained,
            learning: self.learning,
            checkpointing: self.checkpointing,
            ..d.clone()
        }
    }
}
