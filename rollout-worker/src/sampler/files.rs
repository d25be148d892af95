//! The trainable weights in the file formats that servers load.

use anyhow::Context;
use quorum_core::config::{LoraSection, Precision, TrainSection};
use quorum_model::{Checkpoint, Partition, SaveDtype, save_adapter, save_safetensors};
use std::path::Path;

/// Writes `slab` to `dir`. `fused` lists the groups of projections whose adapters the server only takes together.
pub(super) fn write(
    dir: &Path,
    model: &Checkpoint,
    parts: &Partition,
    slab: &[f32],
    fused: &[&[&str]],
) -> anyhow::Result<()> {
    if let Some(lora) = &parts.lora {
        let is_target = |name: &&str| lora.targets.iter().any(|target| target == name);
        let needed = fused.iter().copied().filter(|group| group.iter().any(is_target)).flatten();
        let mut targets = lora.targets.clone();
        targets.extend(needed.filter(|name| !is_target(name)).map(|name| (*name).to_owned()));
        let lora = LoraSection { rank: lora.rank as u32, alpha: lora.alpha, targets };
        return write_adapters(dir, model, parts, slab, lora);
    }
    if parts.frozen.total() == 0 {
        let dtype = if parts.precision == Precision::Bf16 { SaveDtype::Bf16 } else { SaveDtype::F32 };
        return Ok(model.save(dir, slab, dtype)?);
    }
    // The server keeps what is not named.
    std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    Ok(save_safetensors(&dir.join("model.safetensors"), &parts.trainable, slab)?)
}

/// Writes adapters for all targets of `lora`; those that the run does not train are zero.
fn write_adapters(
    dir: &Path,
    model: &Checkpoint,
    parts: &Partition,
    slab: &[f32],
    lora: LoraSection,
) -> anyhow::Result<()> {
    let train = TrainSection { lora, ..TrainSection::default() };
    let padded = Partition::of(&model.config, &model.layout, &train)?;
    let mut values = vec![0.0; padded.trainable.total()];
    for entry in padded.trainable.entries() {
        if let Some(trained) = parts.trainable.get(&entry.name) {
            values[entry.range.clone()].copy_from_slice(&slab[trained.range.clone()]);
        }
    }
    save_adapter(dir, model, &padded, &values, "", &[])?;
    // PEFT needs a pattern to spare the vision tower; SGLang takes names only.
    let file = dir.join("adapter_config.json");
    let mut config: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
    config["target_modules"] = train.lora.targets.into();
    std::fs::write(&file, config.to_string()).with_context(|| file.display().to_string())
}
