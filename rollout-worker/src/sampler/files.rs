//! Weights in the file formats that servers load. Nothing is synced to disk: no copy outlives its worker.

use crate::error::WorkerError;
use anyhow::Context;
use bytes::Bytes;
use quorum_cluster::weights::{ContentError, Sink, Stream};
use quorum_core::config::{LoraSection, Precision, TrainSection};
use quorum_core::digest::policy_to_le;
use quorum_model::adapter::peft_format;
use quorum_model::{Checkpoint, Entry, Layout, Partition};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The server keeps the tensors that this file lacks.
const MODEL_FILE: &str = "model.safetensors";
const WEIGHTS_PER_WRITE: usize = 1 << 18;

/// Makes a model directory without weights.
pub(super) fn create_model_dir(dir: &Path, model: &Checkpoint) -> anyhow::Result<()> {
    let context = || dir.display().to_string();
    fs::create_dir_all(dir).with_context(context)?;
    for (name, bytes) in model.side_files() {
        fs::write(dir.join(name), bytes).with_context(context)?;
    }
    Ok(())
}

/// Makes a model directory whose weights are all zero. Its file is sparse, so it takes no room on the disk.
pub(super) fn write_zeros(dir: &Path, model: &Checkpoint) -> anyhow::Result<()> {
    create_model_dir(dir, model)?;
    let path = dir.join(MODEL_FILE);
    let context = || path.display().to_string();
    let header = build_header(&model.layout, |_| true);
    let mut file = File::create(&path).with_context(context)?;
    file.write_all(&header).with_context(context)?;
    file.set_len((header.len() + 2 * model.layout.total()) as u64).with_context(context)
}

/// Writes `weights` to `dir`. `fused` lists the groups of projections whose adapters the server only takes together.
pub(super) fn write(
    dir: &Path,
    model: &Checkpoint,
    parts: &Partition,
    weights: &[f32],
    fused: &[&[&str]],
) -> anyhow::Result<()> {
    if let Some(lora) = &parts.lora {
        let targets = with_fused_targets(&lora.targets, fused);
        let lora = LoraSection { rank: lora.rank as u32, alpha: lora.alpha, targets, ..LoraSection::default() };
        return write_adapters(dir, model, parts, weights, lora);
    }
    create_model_dir(dir, model)?;
    write_safetensors(&dir.join(MODEL_FILE), &parts.trainable, weights, parts.precision)
}

/// Returns `targets`, followed by the projections that are fused with one of them.
fn with_fused_targets(targets: &[String], fused: &[&[&str]]) -> Vec<String> {
    let is_target = |name: &str| targets.iter().any(|target| target == name);
    let mut all = targets.to_vec();
    for group in fused {
        if group.iter().any(|name| is_target(name)) {
            let missing = group.iter().copied().filter(|name| !is_target(name));
            all.extend(missing.map(str::to_owned));
        }
    }
    all
}

fn write_safetensors(path: &Path, layout: &Layout, weights: &[f32], precision: Precision) -> anyhow::Result<()> {
    let context = || path.display().to_string();
    let mut file = File::create(path).with_context(context)?;
    file.write_all(&build_header(layout, |_| precision == Precision::Bf16)).with_context(context)?;
    for part in weights.chunks(WEIGHTS_PER_WRITE) {
        file.write_all(&policy_to_le(part, precision)).with_context(context)?;
    }
    Ok(())
}

/// Writes adapters for all targets of `lora`; those that the run does not train are zero.
fn write_adapters(
    dir: &Path,
    model: &Checkpoint,
    parts: &Partition,
    weights: &[f32],
    lora: LoraSection,
) -> anyhow::Result<()> {
    let train = TrainSection { lora, ..TrainSection::default() };
    let padded = Partition::from_config(&model.config, &model.layout, &train)?;
    let mut values = vec![0.0; padded.trainable.total()];
    for entry in padded.trainable.entries() {
        if let Some(trained) = parts.trainable.get(&entry.name) {
            values[entry.range.clone()].copy_from_slice(&weights[trained.range.clone()]);
        }
    }

    let (layout, mut config) = peft_format(model, &padded, "")?;
    // PEFT needs a pattern to spare the vision tower; SGLang takes names only.
    config["target_modules"] = train.lora.targets.into();
    let context = || dir.display().to_string();
    fs::create_dir_all(dir).with_context(context)?;
    fs::write(dir.join("adapter_config.json"), config.to_string()).with_context(context)?;
    write_safetensors(&dir.join("adapter_model.safetensors"), &layout, &values, parts.precision)
}

/// The safetensors header that describes a stream of weights: tensors in layout order, each in bf16 or f32.
pub(super) fn build_header(layout: &Layout, is_bf16: impl Fn(&Entry) -> bool) -> Vec<u8> {
    let mut tensors = json!({"__metadata__": {"format": "pt"}});
    let mut start = 0;
    for entry in layout.entries() {
        let (dtype, size) = if is_bf16(entry) { ("BF16", 2) } else { ("F32", 4) };
        let end = start + entry.range.len() * size;
        tensors[&entry.name] = json!({"dtype": dtype, "shape": entry.shape, "data_offsets": [start, end]});
        start = end;
    }

    let mut text = tensors.to_string().into_bytes();
    text.resize(text.len().next_multiple_of(8), b' ');
    [&(text.len() as u64).to_le_bytes()[..], &text].concat()
}

/// Writes a stream of weights into a model directory as it arrives.
pub(super) struct FileSink<'a> {
    path: PathBuf,
    header: &'a [u8],
    /// A write error is stored here. If returned, it would count as a damaged transfer and be retried.
    file: Option<io::Result<File>>,
}

impl<'a> FileSink<'a> {
    pub fn new(dir: &Path, header: &'a [u8]) -> Self {
        Self { path: dir.join(MODEL_FILE), header, file: None }
    }

    /// Returns the stored write error, if any.
    pub fn finish(self) -> Result<(), WorkerError> {
        match self.file {
            Some(Err(e)) => Err(WorkerError::EngineDir(format!("{}: {e}", self.path.display()))),
            _ => Ok(()),
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        if let Some(Ok(file)) = &mut self.file
            && let Err(error) = file.write_all(bytes)
        {
            self.file = Some(Err(error));
        }
    }
}

impl Sink for FileSink<'_> {
    fn begin(&mut self, _: Stream, _: u64, _: &str) -> Result<(), ContentError> {
        self.file = Some(File::create(&self.path));
        self.append(self.header);
        Ok(())
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        self.append(part);
        Ok(())
    }
}
