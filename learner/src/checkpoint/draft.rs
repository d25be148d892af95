//! Writes a checkpoint atomically. Its files are made durable in a temporary directory, the manifest last, and then the
//! directory is renamed.

use super::manifest::{Files, Manifest, measure, measure_files};
use super::{
    CheckpointError, Contents, MANIFEST, MOMENTS, OPTIMIZER, STATE, State, TEACHER, Written, damage_error, io_error,
    name_of, sharded, weights_file,
};
use crate::error::LearnerError;
use crate::group::Group;
use quorum_core::digest::sha256_hex;
use quorum_core::durable;
use quorum_core::footprint::LARGE_PARAMS;
use quorum_engine::OptimState;
use quorum_model::{save_buffers, save_safetensors};
use std::fs;
use std::path::{Path, PathBuf};

/// A large model's moments are split into this many files, which are written in parallel.
const LARGE_MODEL_SHARDS: usize = 8;

/// Writes `run_dir/checkpoints/step-NNNNNN`. An existing directory of that name is replaced: either it was never
/// committed, or it holds this same checkpoint.
///
/// # Errors
/// Names the file that could not be written; nothing under the final name has changed then.
pub fn write(run_dir: &Path, contents: Contents<'_>, optim: OptimState<'_>) -> Result<Written, CheckpointError> {
    let draft = Draft::begin(run_dir, contents.state.step)?;
    if optim.m.len() > LARGE_PARAMS {
        let moments = sharded::write_all(&draft.temporary, LARGE_MODEL_SHARDS, optim)?;
        return draft.finish(contents, moments);
    }
    let path = draft.temporary.join(OPTIMIZER);
    save_buffers(&path, &contents.parts.trainable, &[(MOMENTS[0], optim.m), (MOMENTS[1], optim.v)])?;
    let moments = [(OPTIMIZER.to_owned(), measure(&path)?)].into();
    draft.finish(contents, moments)
}

/// A checkpoint that is being written. Dropping it unfinished removes its files, so that a full disk gets no fuller.
pub(crate) struct Draft {
    parent: PathBuf,
    pub(super) temporary: PathBuf,
    name: String,
}

impl Draft {
    /// Creates an empty directory under a temporary name.
    pub(super) fn begin(run_dir: &Path, step: u64) -> Result<Self, CheckpointError> {
        let parent = run_dir.join("checkpoints");
        let name = name_of(step);
        let temporary = parent.join(format!(".tmp-{name}-{}", std::process::id()));
        remove_if_present(&temporary)?;
        let draft = Self { parent, temporary, name };
        fs::create_dir_all(&draft.temporary).map_err(io_error(&draft.temporary, "create it"))?;
        Ok(draft)
    }

    /// Rank 0 makes the directory and gets the draft; all get its path.
    pub(crate) fn begin_together(
        group: &mut Group,
        run_dir: &Path,
        step: u64,
    ) -> Result<(Option<Self>, PathBuf), LearnerError> {
        let created = if group.leads() { Self::begin(run_dir, step).map(Some) } else { Ok(None) };
        let (own_path, draft) = match created {
            Ok(Some(draft)) => (Ok(draft.temporary.clone()), Some(draft)),
            Ok(None) => (Ok(PathBuf::new()), None),
            Err(error) => (Err(error.into()), None),
        };
        let mut paths_by_rank = group.gather("beginning a checkpoint", own_path)?;
        Ok((draft, paths_by_rank.swap_remove(0)))
    }

    /// Writes the weights next to the `moments`, which are already in the directory, and commits the checkpoint.
    pub(super) fn finish(self, contents: Contents<'_>, moments: Files) -> Result<Written, CheckpointError> {
        let Contents { parts, state, weights, teacher } = contents;
        save_safetensors(&self.temporary.join(weights_file(parts)), &parts.trainable, weights)?;
        let mut names = vec![weights_file(parts)];
        if let Some(teacher) = teacher {
            save_safetensors(&self.temporary.join(TEACHER), &parts.trainable, teacher)?;
            names.push(TEACHER);
        }

        let mut files = moments;
        for (&name, entry) in names.iter().zip(measure_files(&self.temporary, &names)?) {
            files.insert(name.to_owned(), entry);
        }
        self.commit(state, files)
    }

    /// Writes the state and the manifest next to `files`, which are already durable, and renames the directory.
    pub(crate) fn commit(self, state: &State, files: Files) -> Result<Written, CheckpointError> {
        let Self { parent, temporary, name } = &self;
        let state_json = serde_json::to_vec_pretty(state).map_err(|e| damage_error(temporary, e.to_string()))?;
        write_durable(&temporary.join(STATE), &state_json)?;

        let mut manifest = Manifest { files };
        manifest.files.insert(STATE.to_owned(), measure(&temporary.join(STATE))?);
        let manifest_json = serde_json::to_vec_pretty(&manifest).map_err(|e| damage_error(temporary, e.to_string()))?;
        write_durable(&temporary.join(MANIFEST), &manifest_json)?;

        let target = parent.join(name);
        remove_if_present(&target)?;
        durable::rename(temporary, &target).map_err(io_error(&target, "rename it into place"))?;
        let bytes = manifest.files.values().map(|file| file.bytes).sum();
        Ok(Written { name: name.clone(), manifest_sha256: sha256_hex(&manifest_json), bytes })
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if let Err(error) = remove_if_present(&self.temporary) {
            tracing::warn!(%error, "what is left of a checkpoint");
        }
    }
}

fn write_durable(path: &Path, bytes: &[u8]) -> Result<(), CheckpointError> {
    durable::write(path, bytes).map_err(io_error(path, "write it"))
}

fn remove_if_present(path: &Path) -> Result<(), CheckpointError> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(io_error(path, "remove the old one")(e)),
        _ => Ok(()),
    }
}
