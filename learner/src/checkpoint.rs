//! Checkpoints, which are written atomically and verified before use. The coordinator's ledger decides which of them
//! count, and the coordinator prunes them.
//!
//! A single rank writes Adam's moments into one file, and several ranks write one file each (`sharded`). Any number of
//! ranks can load either form.

pub(crate) mod distributed;
mod draft;
mod manifest;
pub mod sharded;

pub(crate) use draft::Draft;
pub use draft::write;
pub(crate) use manifest::Files;

use crate::error::{CheckpointError, LearnerError};
use crate::group::Group;
use manifest::Manifest;
use quorum_core::digest::params_digest;
use quorum_model::{Layout, ModelError, Partition, load_buffers, load_safetensors};
use quorum_proto::v1::CheckpointRef;
use serde::{Deserialize, Serialize};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

const MODEL: &str = "model.safetensors";
const ADAPTER: &str = "adapter.safetensors";
const OPTIMIZER: &str = "optimizer.safetensors";
/// Weights of a teacher that is a moving average of the policy.
const TEACHER: &str = "teacher.safetensors";
const STATE: &str = "state.json";
const MANIFEST: &str = "MANIFEST.json";
/// Prefixes of the two moments in the optimiser's file.
const MOMENTS: [&str; 2] = ["m.", "v."];
const FORMAT: u32 = 1;

impl CheckpointError {
    /// Whether the error was caused by a full disk.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Io { source, .. } | Self::Model(ModelError::Io { source, .. }) => {
                quorum_cluster::disk::is_full(source)
            }
            _ => false,
        }
    }
}

/// Contents of `state.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub format: u32,
    /// Steps contained; also the policy version.
    pub step: u64,
    /// Optimiser steps taken.
    pub adam_steps: u64,
    /// SHA-256 of the flat trainable parameters as f32. In format 2, the digest of the published version.
    pub weights_sha256: String,
    pub run_id: String,
    pub config_digest: String,
}

/// What a checkpoint holds besides the moments of the optimiser.
#[derive(Debug, Clone, Copy)]
pub struct Contents<'a> {
    pub parts: &'a Partition,
    pub state: &'a State,
    pub weights: &'a [f32],
    /// The moving average of the policy that teaches it, if one does.
    pub teacher: Option<&'a [f32]>,
}

/// A verified checkpoint in memory.
#[derive(Debug)]
pub struct Loaded {
    pub state: State,
    pub weights: Vec<f32>,
    pub teacher: Option<Vec<f32>>,
    /// Adam moments of the requested parameter range.
    pub m: Vec<f32>,
    pub v: Vec<f32>,
}

/// A checkpoint on disk, invisible until the ledger names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    pub name: String,
    pub manifest_sha256: String,
    pub bytes: u64,
}

/// The file of the trainable weights.
fn weights_file(parts: &Partition) -> &'static str {
    if parts.lora.is_some() { ADAPTER } else { MODEL }
}

/// The name of a step's checkpoint, such as `step-000042`.
pub fn name_of(step: u64) -> String {
    format!("step-{step:06}")
}

/// Loads a checkpoint, verifying every byte and checking the manifest against the ledger's digest.
/// Loads only the range `owned` of the moments.
///
/// # Errors
/// `Damaged` names what is missing or differs. Never panics, whatever the files contain.
pub fn load(
    run_dir: &Path,
    named: &CheckpointRef,
    parts: &Partition,
    owned: &Range<usize>,
) -> Result<Loaded, CheckpointError> {
    let Metadata { dir, manifest, state } = Metadata::read(run_dir, named, FORMAT)?;
    let moment_files = list_moment_files(&manifest);
    let has_teacher = manifest.files.contains_key(TEACHER);

    let mut files: Vec<&str> = moment_files.iter().map(String::as_str).collect();
    files.push(weights_file(parts));
    if has_teacher {
        files.push(TEACHER);
    }
    manifest.verify(&dir, &files)?;

    let layout = &parts.trainable;
    let weights = load_safetensors(&dir.join(weights_file(parts)), layout)?;
    let [m, v] = load_moments(&dir, &moment_files, layout, owned)?;
    let digest = params_digest(&weights);
    if digest != state.weights_sha256 {
        return Err(damage_error(
            &dir,
            format!("its weights have digest {digest}, {STATE} says {}", state.weights_sha256),
        ));
    }
    let teacher = if has_teacher { Some(load_safetensors(&dir.join(TEACHER), layout)?) } else { None };
    Ok(Loaded { state, weights, teacher, m, v })
}

/// A checkpoint whose manifest and state are verified, but whose tensors are not.
struct Metadata {
    dir: PathBuf,
    manifest: Manifest,
    state: State,
}

impl Metadata {
    fn read(run_dir: &Path, checkpoint: &CheckpointRef, format: u32) -> Result<Self, CheckpointError> {
        let step = parse_step(&checkpoint.name).ok_or_else(|| CheckpointError::Name(checkpoint.name.clone()))?;
        let dir = run_dir.join("checkpoints").join(&checkpoint.name);
        let manifest = Manifest::read(&dir, &checkpoint.manifest)?;

        manifest.verify(&dir, &[STATE])?;
        let text = fs::read(dir.join(STATE)).map_err(io_error(&dir, "read state.json"))?;
        let state: State = serde_json::from_slice(&text).map_err(|e| damage_error(&dir, format!("{STATE}: {e}")))?;
        if state.format != format {
            return Err(damage_error(&dir, format!("{STATE} has format {}, this build reads {format}", state.format)));
        }
        if state.step != step {
            return Err(damage_error(&dir, format!("{STATE} says step {}", state.step)));
        }
        Ok(Self { dir, manifest, state })
    }
}

/// The inverse of [`name_of`].
fn parse_step(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("step-")?;
    if digits.len() >= 6 { digits.parse().ok() } else { None }
}

/// Lists the files that hold Adam's moments: the shards if there are any, or else the single file.
fn list_moment_files(manifest: &Manifest) -> Vec<String> {
    let shards: Vec<String> = manifest.files.keys().filter(|name| sharded::is_shard(name)).cloned().collect();
    if shards.is_empty() { vec![OPTIMIZER.to_owned()] } else { shards }
}

/// Loads the range `owned` of both moments, from one file or from those of several ranks.
fn load_moments(
    dir: &Path,
    files: &[String],
    layout: &Layout,
    owned: &Range<usize>,
) -> Result<[Vec<f32>; 2], CheckpointError> {
    if files != [OPTIMIZER] {
        return sharded::load(dir, files, layout.total(), owned);
    }
    let missing = || damage_error(dir, format!("{OPTIMIZER} lacks a moment"));
    let buffers = load_buffers(&dir.join(OPTIMIZER), layout, &MOMENTS)?;
    let [m, v] = buffers.try_into().map_err(|_| missing())?;
    Ok([keep_range(m, owned).ok_or_else(missing)?, keep_range(v, owned).ok_or_else(missing)?])
}

/// Returns a range of `buffer`, without a copy if that is all of it.
fn keep_range(buffer: Vec<f32>, range: &Range<usize>) -> Option<Vec<f32>> {
    if *range == (0..buffer.len()) { Some(buffer) } else { buffer.get(range.clone()).map(<[f32]>::to_vec) }
}

/// Refuses a checkpoint that is intact, but was copied from another run.
fn check_origin(dir: &Path, state: &State, run_id: &str) -> Result<(), CheckpointError> {
    if state.run_id == run_id {
        return Ok(());
    }
    Err(damage_error(dir, format!("it is of run {}, this is run {run_id}; put the run's own back", state.run_id)))
}

/// Loads the first of `named` that belongs to this run and verifies on every rank. Logs each one that it skips.
///
/// # Errors
/// A rank is lost or late.
pub fn load_newest(
    run_dir: &Path,
    named: &[CheckpointRef],
    parts: &Partition,
    run_id: &str,
    owned: &Range<usize>,
    group: &mut Group,
) -> Result<Option<Loaded>, LearnerError> {
    load_first_usable(named, group, |checkpoint| {
        let loaded = load(run_dir, checkpoint, parts, owned)?;
        check_origin(&run_dir.join("checkpoints").join(&checkpoint.name), &loaded.state, run_id)?;
        Ok(loaded)
    })
}

/// Tries `load` on each checkpoint in turn, until it succeeds on every rank.
fn load_first_usable<T>(
    named: &[CheckpointRef],
    group: &mut Group,
    load: impl Fn(&CheckpointRef) -> Result<T, CheckpointError>,
) -> Result<Option<T>, LearnerError> {
    for checkpoint in named {
        let name = &checkpoint.name;
        let loaded = load(checkpoint);
        if let Err(error) = &loaded {
            quorum_core::metric::CHECKPOINT_FAILURES.with(["verify"]).increment(1);
            tracing::warn!(%error, "checkpoint not used; falling back to an older one");
        }
        let usable_by_rank = group.agree("a checkpoint", Ok(vec![u8::from(loaded.is_ok())]))?;
        match usable_by_rank.iter().position(|status| *status != [1]) {
            None => return Ok(loaded.ok()),
            Some(rank) if loaded.is_ok() => tracing::warn!(name, rank, "checkpoint not used: that rank cannot use it"),
            Some(_) => {}
        }
    }
    Ok(None)
}

/// Builds a `State` in the native backend's format.
pub fn state(step: u64, adam_steps: u64, weights_sha256: &str, run_id: &str, config_digest: &str) -> State {
    State {
        format: FORMAT,
        step,
        adam_steps,
        weights_sha256: weights_sha256.to_owned(),
        run_id: run_id.to_owned(),
        config_digest: config_digest.to_owned(),
    }
}

/// Returns a function for `map_err` that adds the path and the failed action to an I/O error.
pub(crate) fn io_error(path: &Path, action: &'static str) -> impl FnOnce(std::io::Error) -> CheckpointError + use<> {
    let path = path.to_path_buf();
    move |source| CheckpointError::Io { path, action, source }
}

fn damage_error(path: &Path, reason: String) -> CheckpointError {
    CheckpointError::Damaged { path: path.to_path_buf(), reason }
}

#[cfg(test)]
#[path = "checkpoint_tests.rs"]
mod tests;
