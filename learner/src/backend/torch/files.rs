//! The torch backend's weights on disk: where each rank reads its rows, and which rank writes which file.

use super::Torch;
use crate::backend::Context;
use crate::checkpoint::distributed::POLICY;
use crate::checkpoint::io_error;
use crate::error::{CheckpointError, LearnerError};
use crate::share::balance;
use quorum_cluster::weights::{Shards, WEIGHTS};
use quorum_core::digest::{combined, f32_to_le, weight_size};
use quorum_model::weights::{sharded_digest, shards};
use quorum_model::{Layout, SaveDtype, StoredWeights};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// A write that failed in Python.
#[derive(Deserialize)]
pub(super) struct WriteFailure {
    reason: String,
    /// Whether the cause was a full disk.
    full: bool,
}

impl WriteFailure {
    pub fn into_error(self, dir: &Path) -> CheckpointError {
        let kind = if self.full { ErrorKind::StorageFull } else { ErrorKind::Other };
        io_error(dir, "write it")(std::io::Error::new(kind, self.reason))
    }
}

/// Appends the current time in nanoseconds to `prefix`.
pub(super) fn make_unique_name(prefix: &str) -> String {
    format!("{prefix}{}", std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos())
}

/// Removes what a killed learner left in `dir`.
pub(super) fn remove_leftovers(dir: &Path, is_leftover: impl Fn(&str) -> bool) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        if is_leftover(&entry.file_name().to_string_lossy()) {
            let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
        }
    }
}

/// Lists the files `STEM-…` of the trainable weights, each with its tensors and the rank that writes it.
pub(super) fn assign_shards(stem: &str, cx: &Context<'_>) -> Value {
    let shards = shards(stem, &cx.parts.trainable);
    let sizes: Vec<usize> = shards.iter().map(|shard| shard.range.len()).collect();
    let writers = balance(&sizes, cx.group.share().world);

    let mut assignments = Vec::new();
    for (shard, rank) in shards.iter().zip(writers) {
        let tensors: Vec<&str> = shard.tensors.iter().map(|entry| entry.name.as_str()).collect();
        assignments.push(json!({"file": shard.file, "tensors": tensors, "rank": rank}));
    }
    Value::Array(assignments)
}

/// Checks that the trainable weights of version 0 are those that the run began with. This hashes all of them.
pub(super) fn check_start_weights(cx: &Context<'_>) -> Result<(), LearnerError> {
    let layout = &cx.parts.trainable;
    let precision = cx.parts.precision;
    if cx.parts.lora.is_some() {
        cx.check_start_digest(|| sharded_digest(layout, &cx.parts.fresh_adapters(cx.config.run.seed), precision))
    } else {
        let stored = cx.model.stored()?;
        cx.check_start_digest(|| stored.sharded_digest(layout, precision))
    }
}

/// Tells Python where a tensor is: at byte `offset` of `file`, or of the request's data if there is no file.
fn describe_location(file: Option<&Path>, offset: usize, dtype: SaveDtype) -> Value {
    json!({"file": file.map(Path::to_string_lossy), "offset": offset, "dtype": dtype.torch_name()})
}

impl Torch {
    /// Has Python read its rows of the tensors in `layout` from the files of `stored`.
    pub(super) fn read_weights(&self, stored: &StoredWeights, layout: &Layout) -> Result<(), LearnerError> {
        let mut locations = Map::new();
        for entry in layout.entries() {
            let Some((file, offset, dtype)) = stored.location_of(entry) else {
                return Err(LearnerError::torch(format!("the model's files lack {}", entry.name)));
            };
            locations.insert(entry.name.clone(), describe_location(Some(file), offset, dtype));
        }
        self.python.call("read", json!({"places": locations}))
    }

    /// Has Python read the trainable weights of version 0. Call [`check_start_weights`] first.
    pub(super) fn read_start_weights(&self, cx: &Context<'_>) -> Result<(), LearnerError> {
        let layout = &cx.parts.trainable;
        if cx.parts.lora.is_none() {
            return self.read_weights(&cx.model.stored()?, layout);
        }

        // Fresh adapters are in no file, so they are sent with the request.
        let adapters = cx.parts.fresh_adapters(cx.config.run.seed);
        let mut locations = Map::new();
        for entry in layout.entries() {
            let offset = size_of::<f32>() * entry.range.start;
            locations.insert(entry.name.clone(), describe_location(None, offset, SaveDtype::F32));
        }
        self.python.exchange::<()>("read", &json!({"places": locations}), &f32_to_le(&adapters))?;
        Ok(())
    }

    /// Writes the trainable weights as version `cx.step`, together with all ranks. Returns their digest.
    pub(super) fn write_version(&self, cx: &mut Context<'_>) -> Result<String, LearnerError> {
        const WHAT: &str = "writing the weights";
        // Asynchronous rollouts need old versions, which no checkpoint could restore after a crash.
        let durable = cx.config.rollout.max_lag > 0;

        // Rank 0 creates the directory. Its name is never reused, because other machines may have cached the old one.
        let parent = cx.run_dir.join(WEIGHTS);
        let name = make_unique_name(".tmp-");
        let created = if cx.group.leads() { create_draft(&parent.join(&name), cx) } else { Ok(()) };
        let names_by_rank = cx.group.gather(WHAT, created.map(|()| name))?;
        let draft = parent.join(&names_by_rank[0]);

        // Every rank writes its files and reports their digests.
        let shards = assign_shards(POLICY, cx);
        let request = json!({"directory": draft.to_string_lossy(), "shards": shards, "durable": durable});
        let written: Result<BTreeMap<String, String>, WriteFailure> = self.python.call("publish", request)?;
        let digests_by_rank = cx.group.gather(WHAT, written.map_err(|failure| failure.into_error(&draft).into()))?;
        let digests_by_file: BTreeMap<String, String> = digests_by_rank.into_iter().flatten().collect();
        let digest = combined(&digests_by_file.into_values().collect::<Vec<_>>());

        // Rank 0 gives the directory its final name.
        let version_dir = Shards::version_dir(cx.run_dir, cx.step, &digest);
        let renamed = if cx.group.leads() { rename_draft(&draft, &version_dir, durable) } else { Ok(()) };
        cx.group.ensure_all_ok(WHAT, renamed)?;
        Ok(digest)
    }
}

/// Creates the temporary directory of a version, with only the index of the shards in it.
fn create_draft(draft: &Path, cx: &Context<'_>) -> Result<(), LearnerError> {
    remove_leftovers(&cx.run_dir.join(WEIGHTS), |name| name.starts_with(".tmp"));

    let layout = &cx.parts.trainable;
    let mut weight_map = Map::new();
    for shard in shards(POLICY, layout) {
        for tensor in shard.tensors {
            weight_map.insert(tensor.name.clone(), json!(shard.file));
        }
    }
    let total_size = layout.total() * weight_size(cx.parts.precision);
    let index = json!({"metadata": {"total_size": total_size}, "weight_map": weight_map});

    fs::create_dir_all(draft).map_err(io_error(draft, "create it"))?;
    fs::write(draft.join("model.safetensors.index.json"), index.to_string()).map_err(io_error(draft, "create it"))?;
    Ok(())
}

fn rename_draft(draft: &Path, version_dir: &Path, durable: bool) -> Result<(), LearnerError> {
    // An earlier learner may have left this version there, but its files may not have reached the disk.
    let _ = fs::remove_dir_all(version_dir);
    let renamed =
        if durable { quorum_core::durable::commit(draft, version_dir) } else { fs::rename(draft, version_dir) };
    Ok(renamed.map_err(io_error(version_dir, "rename it into place"))?)
}
