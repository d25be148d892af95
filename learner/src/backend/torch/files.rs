//! The torch backend's weights on disk: where each rank reads its rows, and which rank writes which file.

use super::Torch;
use crate::backend::Context;
use crate::checkpoint::distributed::POLICY;
use crate::checkpoint::io;
use crate::error::{CheckpointError, LearnerError};
use crate::share::balance;
use quorum_cluster::weights::{Shards, WEIGHTS};
use quorum_core::digest::{combined, f32_to_le, weight_size};
use quorum_model::weights::{Shard, sharded_digest, shards};
use quorum_model::{Entry, Layout, SaveDtype, StoredWeights};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// A write that failed in Python.
#[derive(Deserialize)]
pub(super) struct WriteFailure {
    reason: String,
    full: bool,
}

impl WriteFailure {
    pub fn at(self, dir: &Path) -> CheckpointError {
        io(dir, "write it")(std::io::Error::new(
            if self.full { ErrorKind::StorageFull } else { ErrorKind::Other },
            self.reason,
        ))
    }
}

/// A name that no earlier call gave.
pub(super) fn unique(prefix: &str) -> String {
    format!("{prefix}{}", std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos())
}

/// Removes what a killed learner left in `dir`.
pub(super) fn sweep(dir: &Path, is_left: impl Fn(&str) -> bool) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten().filter(|e| is_left(&e.file_name().to_string_lossy()))
    {
        let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
    }
}

/// The files `STEM-…` of the trainable weights, each with the rank that writes it.
pub(super) fn assigned(stem: &str, cx: &Context<'_>) -> Value {
    let shards = shards(stem, &cx.parts.trainable);
    let ranks = balance(&shards.iter().map(|shard| shard.range.len()).collect::<Vec<_>>(), cx.group.share().world);
    let one =
        |(shard, rank): (&Shard, usize)| json!({"file": shard.file, "tensors": names(shard.tensors), "rank": rank});
    shards.iter().zip(ranks).map(one).collect()
}

pub(super) fn shapes(layout: &Layout) -> Value {
    layout.entries().iter().map(|entry| (&*entry.name, &*entry.shape)).collect()
}

fn names(tensors: &[Entry]) -> Vec<&str> {
    tensors.iter().map(|entry| entry.name.as_str()).collect()
}

fn tensor_location(entry: &Entry, file: Option<&Path>, offset: usize, dtype: SaveDtype) -> (String, Value) {
    let file = file.map(Path::to_string_lossy);
    (entry.name.clone(), json!({"file": file, "offset": offset, "dtype": dtype.torch_name()}))
}

impl Torch {
    pub(super) fn read(&self, stored: &StoredWeights, layout: &Layout) -> Result<(), LearnerError> {
        let found = |entry: &Entry| match stored.location_of(entry) {
            Some((file, offset, dtype)) => Ok(tensor_location(entry, Some(file), offset, dtype)),
            None => Err(LearnerError::torch(format!("the model's files lack {}", entry.name))),
        };
        self.python.call("read", json!({"places": layout.entries().iter().map(found).collect::<Result<Value, _>>()?}))
    }

    /// The trainable weights of version 0, if they are those that the run began with. They are hashed unless `checked`.
    pub(super) fn read_start(&self, cx: &Context<'_>, checked: bool) -> Result<(), LearnerError> {
        let layout = &cx.parts.trainable;
        let precision = cx.parts.precision;
        let check = |digest: &dyn Fn() -> String| if checked { Ok(()) } else { cx.same_start(digest) };
        if cx.parts.lora.is_none() {
            let stored = cx.model.stored()?;
            check(&|| stored.sharded_digest(layout, precision))?;
            return self.read(&stored, layout);
        }
        let adapters = cx.parts.fresh_adapters(cx.config.run.seed);
        check(&|| sharded_digest(layout, &adapters, precision))?;
        let locations: Value =
            layout.entries().iter().map(|e| tensor_location(e, None, 4 * e.range.start, SaveDtype::F32)).collect();
        self.python.exchange::<()>("read", &json!({"places": locations}), &f32_to_le(&adapters)).map(drop)
    }

    /// Writes the trainable weights as version `cx.step`, together with all ranks. Returns their digest.
    pub(super) fn write_version(&self, cx: &mut Context<'_>) -> Result<String, LearnerError> {
        const WHAT: &str = "writing the weights";
        let parent = cx.run_dir.join(WEIGHTS);
        let leads = cx.group.leads();
        // A name of its own each time, because other machines may remember a directory that was renamed.
        let name = unique(".tmp-");
        let begun = if leads { begin(&parent.join(&name), cx) } else { Ok(()) };
        let draft = parent.join(&cx.group.gather(WHAT, begun.map(|()| name))?[0]);
        // Asynchronous rollouts need versions that no checkpoint brings back.
        let durable = cx.config.rollout.max_lag > 0;
        let request = json!({"directory": draft.to_string_lossy(), "shards": assigned(POLICY, cx), "durable": durable});
        let own: Result<BTreeMap<String, String>, WriteFailure> = self.python.call("publish", request)?;
        let by_file: BTreeMap<_, _> =
            cx.group.gather(WHAT, own.map_err(|e| e.at(&draft).into()))?.into_iter().flatten().collect();
        let digest = combined(&by_file.into_values().collect::<Vec<_>>());
        let named = || {
            let version_dir = Shards::version_dir(cx.run_dir, cx.step, &digest);
            // What an earlier learner left there may not have reached the disk.
            let _ = fs::remove_dir_all(&version_dir);
            let renamed = if durable {
                quorum_core::durable::commit(&draft, &version_dir)
            } else {
                fs::rename(&draft, &version_dir)
            };
            renamed.map_err(io(&version_dir, "rename it into place"))
        };
        let named = if leads { named() } else { Ok(()) };
        cx.group.all_did(WHAT, named.map(|()| digest).map_err(Into::into))
    }
}

/// An otherwise empty directory with the index of the shards.
fn begin(draft: &Path, cx: &Context<'_>) -> Result<(), LearnerError> {
    sweep(&cx.run_dir.join(WEIGHTS), |name| name.starts_with(".tmp"));
    let layout = &cx.parts.trainable;
    let size = weight_size(cx.parts.precision);
    let files: Value =
        shards(POLICY, layout).iter().flat_map(|s| s.tensors.iter().map(|e| (&*e.name, &*s.file))).collect();
    let index = json!({"metadata": {"total_size": layout.total() * size}, "weight_map": files});
    let made = fs::create_dir_all(draft)
        .and_then(|()| fs::write(draft.join("model.safetensors.index.json"), index.to_string()));
    Ok(made.map_err(io(draft, "create it"))?)
}
