//! The tensor names that llama.cpp's converter expects.

use quorum_model::{Checkpoint, Layout};

/// The model's layout with the names that the converter looks for. It drops other spellings in silence.
pub(super) fn rename_tensors(model: &Checkpoint) -> Layout {
    let family = model.config.family.model_type;
    let entries = model.layout.entries().iter();
    Layout::new(entries.map(|entry| (rename_tensor(family, &entry.name), entry.shape.clone())))
}

fn rename_tensor(family: &str, name: &str) -> String {
    let bare = name.strip_prefix("model.").unwrap_or(name);
    let is_vision = bare.starts_with("vision_tower.") || bare.starts_with("multi_modal_projector.");
    match family {
        "internvl" if is_vision => format!("model.{bare}"),
        "gemma3" if is_vision => bare.to_owned(),
        _ => name.to_owned(),
    }
}
