//! Describes the model and the optimiser to the Python process, which builds them.

use crate::backend::Context;
use crate::error::LearnerError;
use quorum_core::config::Precision;
use quorum_core::footprint;
use quorum_engine::{AdamW, Device};
use quorum_model::spec::ImageLayout;
use quorum_model::{Layout, ModelConfig, Projection};
use serde_json::{Value, json};

/// Returns the arguments of Python's `build`.
pub(super) fn describe(cx: &Context<'_>, device: Device, optim: AdamW) -> Result<Value, LearnerError> {
    let train = &cx.config.train;
    let projector = describe_projector_adapter(cx)?;
    let logits = if device.is_cuda() { footprint::GPU_LOGITS } else { footprint::LOGITS };
    Ok(json!({
        "settings": {
            "model_dir": cx.model_dir.to_string_lossy(),
            "tied": cx.model.config.tie_word_embeddings,
            "trainable": describe_shapes(&cx.parts.trainable),
            "frozen": describe_shapes(&cx.parts.frozen),
            "lora_rank": train.lora.rank,
            "lora_alpha": train.lora.alpha,
            "projector": projector,
            "precision": if train.precision == Precision::Bf16 { "bfloat16" } else { "float32" },
            "checkpointing": train.checkpointing,
            "temperature": if cx.policy.temperature > 0.0 { cx.policy.temperature } else { 1.0 },
            "forbidden": cx.policy.forbidden,
            "logits": logits,
            "own_processor": cx.model.config.family.has_own_processor(),
        },
        "vision": describe_vision(&cx.model.config),
        "optimizer": {
            "beta1": optim.beta1,
            "beta2": optim.beta2,
            "eps": optim.eps,
            "weight_decay": optim.weight_decay,
            "max_grad_norm": Some(optim.max_grad_norm).filter(|norm| norm.is_finite()),
        },
    }))
}

/// Maps each tensor's name to its shape.
fn describe_shapes(layout: &Layout) -> Value {
    layout.entries().iter().map(|entry| (&*entry.name, &*entry.shape)).collect()
}

fn describe_projector_adapter(cx: &Context<'_>) -> Result<Option<Value>, LearnerError> {
    let Some((_, _, scale)) = cx.parts.projector_adapter() else { return Ok(None) };
    let last_layer = Projection::find(&cx.model.config, &cx.model.layout)?;
    Ok(Some(json!({"weight": last_layer.weight.name, "scale": scale})))
}

fn describe_vision(model: &ModelConfig) -> Option<Value> {
    let vision = model.vision.as_ref()?;
    let images = vision.spec().images;
    let tile = if matches!(images, ImageLayout::Tiled { .. }) { vision.position_grid() } else { 0 };
    Some(json!({
        "token": model.image_token_id,
        "patch": vision.patch_size,
        "patch_numbers": vision.patch_dim(),
        "merge": vision.spatial_merge_size,
        "tile": tile,
        "nested": matches!(images, ImageLayout::Tiled { by_aspect: false, .. }),
    }))
}
