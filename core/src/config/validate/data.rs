//! Validates how data is read, and which questions are replayed.

use super::Need;
use crate::config::{RunConfig, preset_names};

pub(super) fn check_data(config: &RunConfig, need: &mut Need) {
    let presets = preset_names();
    need(
        config.data.preset.is_empty() || presets.contains(&config.data.preset.as_str()),
        &format!("data.preset `{}` is unknown; there are {}", config.data.preset, presets.join(", ")),
    );
    for (key, value) in [
        ("max_image_pixels", config.data.max_image_pixels),
        ("max_image_bytes", config.data.max_image_bytes),
        ("max_record_bytes", config.data.max_record_bytes),
    ] {
        need(value > 0, &format!("data.{key} must be at least 1"));
    }
    need((0.0..=1.0).contains(&config.data.max_skipped), "data.max_skipped must be between 0 and 1; 1 = no limit");
    let low = config.data.min_pixels;
    let high = config.data.max_pixels;
    need(
        low == 0 || high == 0 || low <= high,
        &format!("data.min_pixels is {low}, above data.max_pixels {high}; 0 = the image processor's limit"),
    );
    need(
        low <= 1 << 24,
        &format!("data.min_pixels is {low}: images would be enlarged to more than any model takes; MM-UPT uses 262144"),
    );
}

pub(super) fn check_replay(config: &RunConfig, need: &mut Need) {
    need((0.0..=0.9).contains(&config.replay.share), "replay.share must be between 0 and 0.9; 0 = off");
    need(
        config.replay.share <= 0.0 || !config.objective.kind.samples(),
        "replay.share needs objective.kind = \"imitation\" or \"sft\": choose such a recipe, or set replay.share=0",
    );
    need(
        !config.replay.sources.is_empty() && config.replay.sources.iter().all(|source| !source.is_empty()),
        "replay.sources must list \"own\", \"bundled\" or paths of questions; to turn replay off, set replay.share=0",
    );
}
