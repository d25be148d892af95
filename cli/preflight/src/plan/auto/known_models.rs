//! The shapes of some public models, so that a refusal can name one that fits without asking the hub.

use super::super::Model;
use super::super::text::bytes;
use quorum_core::footprint;
use quorum_model::{Arithmetic, ModelConfig};
use std::path::Path;

/// Hub names, each with the sizes from its config.json, largest first.
const KNOWN_MODELS: [(&str, &str); 5] = [
    ("Qwen/Qwen2.5-VL-7B-Instruct", include_str!("shapes/qwen2.5-vl-7b.json")),
    ("Qwen/Qwen2.5-VL-3B-Instruct", include_str!("shapes/qwen2.5-vl-3b.json")),
    ("Qwen/Qwen3-VL-2B-Instruct", include_str!("shapes/qwen3-vl-2b.json")),
    ("HuggingFaceTB/SmolVLM-500M-Instruct", include_str!("shapes/smolvlm-500m.json")),
    ("HuggingFaceTB/SmolVLM-256M-Instruct", include_str!("shapes/smolvlm-256m.json")),
];

pub(super) struct KnownModel {
    pub name: &'static str,
    pub model: Model,
}

/// Largest first.
pub(super) fn list_known_models() -> Vec<KnownModel> {
    let parse = |(name, json): (&'static str, &str)| {
        Some(KnownModel { name, model: Model::new(ModelConfig::from_json(json).ok()?, true) })
    };
    KNOWN_MODELS.into_iter().filter_map(parse).collect()
}

pub(super) fn list_smaller_models(than: &Model) -> Vec<KnownModel> {
    let mut models = list_known_models();
    models.retain(|known| known.model.shapes.elements < than.shapes.elements);
    models
}

/// Checks that a server with `capacity` bytes of a GPU can hold the model whose config.json is in `dir`.
///
/// # Errors
/// It cannot. The message names a model that fits.
pub fn check_sampling(dir: &Path, capacity: u64) -> Result<(), String> {
    let config = std::fs::read(dir.join("config.json")).ok().and_then(|json| ModelConfig::from_json(json).ok());
    // The sizes of the other families are read from their weights.
    let Some(config) = config.filter(|config| config.family.arithmetic > Arithmetic::Library) else { return Ok(()) };
    let model = Model::new(config, true);
    let count_bytes = |model: &Model| footprint::server_bytes(model.shapes.elements);
    if count_bytes(&model) <= capacity {
        return Ok(());
    }

    let fitting = list_smaller_models(&model).into_iter().find(|known| count_bytes(&known.model) <= capacity);
    let smaller = fitting.map(|known| format!("use a smaller model, such as {}, or ", known.name)).unwrap_or_default();
    Err(format!(
        "a server needs {} for this model, and gets {} of a GPU; {smaller}start a server across several GPUs with \
         --engine-url and --engine-launch",
        bytes(count_bytes(&model)),
        bytes(capacity)
    ))
}
