//! Checkpoints: written whole or not at all, verified before use. Which of them count is the ledger's business, and so
//! is pruning. One rank writes its moments into one file; of several each writes its own (`sharded`). Either can be
//! loaded by any number of ranks.

pub(crate) mod distributed;
mod draft;
pub mod sharded;

pub(crate) use draft::Draft;
pub use draft::write;

use crate::error::{CheckpointError, LearnerError};
use crate::group::Group;
use quorum_core::digest::{Sha256, params_digest, sha256_hex};
use quorum_core::parallel::parallel;
use quorum_model::{Layout, ModelError, Partition, load_buffers, load_safetensors};
use quorum_proto::v1::CheckpointRef;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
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

/// Size and digest of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    sha256: String,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Manifest {
    files: BTreeMap<String, Entry>,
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

/// `step-000042`.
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
    let layout = &parts.trainable;
    let file = weights_file(parts);
    let (dir, manifest, state) = open(run_dir, named, FORMAT)?;
    let (moments, has_teacher) = verify(&dir, &manifest, file)?;
    let weights = load_safetensors(&dir.join(file), layout)?;
    let [m, v] = load_moments(&dir, &moments, layout, owned)?;
    let digest = params_digest(&weights);
    if digest != state.weights_sha256 {
        return Err(damaged(&dir, format!("its weights have digest {digest}, {STATE} says {}", state.weights_sha256)));
    }
    let teacher = if has_teacher { Some(load_safetensors(&dir.join(TEACHER), layout)?) } else { None };
    Ok(Loaded { state, weights, teacher, m, v })
}

/// The directory, the manifest, whose SHA-256 the ledger has, and the state of a checkpoint.
fn open(run_dir: &Path, named: &CheckpointRef, format: u32) -> Result<(PathBuf, Manifest, State), CheckpointError> {
    let name = named.name.as_str();
    let digits = name.strip_prefix("step-").unwrap_or_default();
    let step: u64 =
        digits.parse().ok().filter(|_| digits.len() >= 6).ok_or_else(|| CheckpointError::Name(name.to_owned()))?;
    let dir = run_dir.join("checkpoints").join(name);
    let path = dir.join(MANIFEST);
    let text = fs::read(&path).map_err(io(&path, "read it"))?;
    let found = sha256_hex(&text);
    let promised = &named.manifest;
    if found != *promised {
        return Err(damaged(&dir, format!("{MANIFEST} has SHA-256 {found}, the ledger says {promised}")));
    }
    let manifest: Manifest = serde_json::from_slice(&text).map_err(|e| damaged(&dir, format!("{MANIFEST}: {e}")))?;
    check_files(&dir, &manifest, &[STATE])?;
    let text = fs::read(dir.join(STATE)).map_err(io(&dir, "read state.json"))?;
    let state: State = serde_json::from_slice(&text).map_err(|e| damaged(&dir, format!("{STATE}: {e}")))?;
    if state.format != format {
        return Err(damaged(&dir, format!("{STATE} has format {}, this build reads {format}", state.format)));
    }
    if state.step != step {
        return Err(damaged(&dir, format!("{STATE} says step {}", state.step)));
    }
    Ok((dir, manifest, state))
}

/// The stretch `owned` of both moments, from one file or from those of several ranks.
fn load_moments(
    dir: &Path,
    files: &[String],
    layout: &Layout,
    owned: &Range<usize>,
) -> Result<[Vec<f32>; 2], CheckpointError> {
    if files != [OPTIMIZER] {
        return sharded::load(dir, files, layout.total(), owned);
    }
    let mut buffers = load_buffers(&dir.join(OPTIMIZER), layout, &MOMENTS)?.into_iter().map(|buffer| {
        if *owned == (0..buffer.len()) { Some(buffer) } else { buffer.get(owned.clone()).map(<[f32]>::to_vec) }
    });
    match (buffers.next().flatten(), buffers.next().flatten()) {
        (Some(m), Some(v)) => Ok([m, v]),
        _ => Err(damaged(dir, format!("{OPTIMIZER} lacks a moment"))),
    }
}

/// The run a checkpoint must be of.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    pub run_id: &'a str,
    /// The run's own, and those it was extended from.
    pub config_digests: &'a [String],
}

impl Origin<'_> {
    /// A directory copied from another run, or from one with other settings, is whole and wrong all the same.
    fn check(&self, dir: &Path, state: &State) -> Result<(), CheckpointError> {
        let run = state.run_id == self.run_id;
        let configuration = self.config_digests.contains(&state.config_digest);
        let own = self.config_digests.first().map(String::as_str).unwrap_or_default();
        for (right, what, found, expected) in
            [(run, "run", &state.run_id, self.run_id), (configuration, "configuration", &state.config_digest, own)]
        {
            if !right {
                return Err(damaged(
                    dir,
                    format!("it is of {what} {found}, this is {what} {expected}; put the run's own back"),
                ));
            }
        }
        Ok(())
    }
}

/// The first of `named` that verifies on every rank and is of this run; each that does not is named in the log.
///
/// # Errors
/// A rank is lost or late.
pub fn load_newest(
    run_dir: &Path,
    named: &[CheckpointRef],
    parts: &Partition,
    origin: Origin<'_>,
    owned: &Range<usize>,
    group: &mut Group,
) -> Result<Option<Loaded>, LearnerError> {
    first_usable(named, group, |one| {
        let loaded = load(run_dir, one, parts, owned)?;
        origin.check(&run_dir.join("checkpoints").join(&one.name), &loaded.state).map(|()| loaded)
    })
}

fn first_usable<T>(
    named: &[CheckpointRef],
    group: &mut Group,
    load: impl Fn(&CheckpointRef) -> Result<T, CheckpointError>,
) -> Result<Option<T>, LearnerError> {
    for one in named {
        let name = &one.name;
        let loaded = load(one);
        if let Err(error) = &loaded {
            quorum_core::metric::CHECKPOINT_FAILURES.with(["verify"]).increment(1);
            tracing::warn!(%error, "checkpoint not used; falling back to an older one");
        }
        let everywhere = group.agree("a checkpoint", Ok(vec![u8::from(loaded.is_ok())]))?;
        match everywhere.iter().position(|status| *status != [1]) {
            None => return Ok(loaded.ok()),
            Some(rank) if loaded.is_ok() => tracing::warn!(name, rank, "checkpoint not used: that rank cannot use it"),
            Some(_) => {}
        }
    }
    Ok(None)
}

/// A fresh `State`.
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

/// Checks the weights and moments; returns the files that hold moments, and whether there is a teacher.
fn verify(dir: &Path, manifest: &Manifest, weights: &str) -> Result<(Vec<String>, bool), CheckpointError> {
    let shards = manifest.files.keys().filter(|name| sharded::is_shard(name)).cloned();
    let moments = match shards.collect::<Vec<_>>() {
        none if none.is_empty() => vec![OPTIMIZER.to_owned()],
        some => some,
    };
    let has_teacher = manifest.files.contains_key(TEACHER);
    let files: Vec<&str> =
        moments.iter().map(String::as_str).chain([weights]).chain(has_teacher.then_some(TEACHER)).collect();
    check_files(dir, manifest, &files)?;
    Ok((moments, has_teacher))
}

fn check_files(dir: &Path, manifest: &Manifest, files: &[&str]) -> Result<(), CheckpointError> {
    if let Some(file) = files.iter().find(|file| !manifest.files.contains_key(**file)) {
        return Err(damaged(dir, format!("{MANIFEST} lacks {file}")));
    }
    for (file, found) in files.iter().zip(measured(dir, files)?) {
        let Some(promised) = manifest.files.get(*file) else { continue };
        if found.bytes != promised.bytes {
            return Err(damaged(dir, format!("{file} has {} bytes, {MANIFEST} says {}", found.bytes, promised.bytes)));
        }
        if found.sha256 != promised.sha256 {
            return Err(damaged(
                dir,
                format!("{file} has SHA-256 {}, {MANIFEST} says {}", found.sha256, promised.sha256),
            ));
        }
    }
    Ok(())
}

/// Files that are read at once.
const READERS: usize = 4;

/// Sizes and digests of some files of a directory, in their order.
fn measured(dir: &Path, files: &[&str]) -> Result<Vec<Entry>, CheckpointError> {
    let ended = |message: String| damaged(dir, format!("reading it ended abnormally: {message}"));
    parallel(READERS, files.len(), ended, |i| measure(&dir.join(files.get(i).copied().unwrap_or_default())))
}

/// Size and digest of a file as it lies on disk.
fn measure(path: &Path) -> Result<Entry, CheckpointError> {
    let mut file = File::open(path).map_err(io(path, "open it"))?;
    let mut hash = Sha256::new();
    let mut part = vec![0u8; 1 << 20];
    let mut bytes = 0u64;
    loop {
        let n = file.read(&mut part).map_err(io(path, "read it"))?;
        if n == 0 {
            return Ok(Entry { sha256: hash.finish_hex(), bytes });
        }
        hash.update(part.get(..n).unwrap_or_default());
        bytes += n as u64;
    }
}

pub(crate) fn io(path: &Path, action: &'static str) -> impl FnOnce(std::io::Error) -> CheckpointError + use<> {
    let path = path.to_path_buf();
    move |source| CheckpointError::Io { path, action, source }
}

fn damaged(path: &Path, reason: String) -> CheckpointError {
    CheckpointError::Damaged { path: path.to_path_buf(), reason }
}

#[cfg(test)]
#[path = "checkpoint_tests.rs"]
mod tests;
