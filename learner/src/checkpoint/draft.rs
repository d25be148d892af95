//! Writing a checkpoint: temporary directory → files, each durable → directory → MANIFEST.json with sizes and digests →
//! rename → parent directory.

use super::{
    CheckpointError, Contents, Entry, MANIFEST, MOMENTS, Manifest, OPTIMIZER, STATE, State, TEACHER, Written, damaged,
    io, measure, measured, name_of, sharded, weights_file,
};
use crate::error::LearnerError;
use crate::group::Group;
use quorum_core::digest::sha256_hex;
use quorum_core::durable;
use quorum_core::footprint::LARGE_PARAMS;
use quorum_engine::OptimState;
use quorum_model::{save_buffers, save_safetensors};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Files that the moments of a large model are written to at once.
const STRETCHES: usize = 8;

/// Writes `run_dir/checkpoints/step-NNNNNN`. One that is there already was never committed (or is this very one again)
/// and is replaced.
///
/// # Errors
/// Names the file that could not be written; nothing under the final name has changed then.
pub fn write(run_dir: &Path, held: Contents<'_>, optim: OptimState<'_>) -> Result<Written, CheckpointError> {
    let draft = Draft::begin(run_dir, held.state.step)?;
    if optim.m.len() > LARGE_PARAMS {
        let moments = sharded::write_all(&draft.temporary, STRETCHES, optim)?;
        return draft.finish(held, moments);
    }
    let path = draft.temporary.join(OPTIMIZER);
    save_buffers(&path, &held.parts.trainable, &[(MOMENTS[0], optim.m), (MOMENTS[1], optim.v)])?;
    let moments = [(OPTIMIZER.to_owned(), measure(&path)?)].into();
    draft.finish(held, moments)
}

/// A checkpoint while it is written. One that gets no name leaves nothing behind: a disk that is full must not get
/// fuller.
pub(crate) struct Draft {
    parent: PathBuf,
    pub(super) temporary: PathBuf,
    name: String,
}

impl Draft {
    /// An empty directory under a temporary name.
    pub(super) fn begin(run_dir: &Path, step: u64) -> Result<Self, CheckpointError> {
        let parent = run_dir.join("checkpoints");
        let name = name_of(step);
        let temporary = parent.join(format!(".tmp-{name}-{}", std::process::id()));
        remove(&temporary)?;
        let draft = Self { parent, temporary, name };
        fs::create_dir_all(&draft.temporary).map_err(io(&draft.temporary, "create it"))?;
        Ok(draft)
    }

    /// Rank 0 makes the directory and gets the draft; all get its path.
    pub(crate) fn begin_together(
        group: &mut Group,
        run_dir: &Path,
        step: u64,
    ) -> Result<(Option<Self>, PathBuf), LearnerError> {
        let mut draft = None;
        let begun = group.leads().then(|| Self::begin(run_dir, step)).transpose();
        let path = begun.map(|own| own.map(|own| draft.insert(own).temporary.clone()).unwrap_or_default());
        Ok((draft, group.gather("beginning a checkpoint", path.map_err(Into::into))?.swap_remove(0)))
    }

    /// Adds the other files to the moments that lie there, and gives the whole its name.
    pub(super) fn finish(
        self,
        held: Contents<'_>,
        mut moments: BTreeMap<String, Entry>,
    ) -> Result<Written, CheckpointError> {
        let Contents { parts, state, weights, teacher } = held;
        let file = weights_file(parts);
        let temporary = &self.temporary;
        save_safetensors(&temporary.join(file), &parts.trainable, weights)?;
        if let Some(teacher) = teacher {
            save_safetensors(&temporary.join(TEACHER), &parts.trainable, teacher)?;
        }
        let files: Vec<&str> = [file].into_iter().chain(teacher.map(|_| TEACHER)).collect();
        let entries = measured(temporary, &files)?;
        moments.extend(files.into_iter().map(str::to_owned).zip(entries));
        self.name(state, moments)
    }

    /// Adds state and manifest to the durable `files` that lie there, and gives the whole its name.
    pub(crate) fn name(self, state: &State, files: BTreeMap<String, Entry>) -> Result<Written, CheckpointError> {
        let Self { parent, temporary, name } = &self;
        let target = parent.join(name);
        let text = serde_json::to_vec_pretty(state).map_err(|e| damaged(temporary, e.to_string()))?;
        write_durable(&temporary.join(STATE), &text)?;
        let mut manifest = Manifest { files };
        manifest.files.insert(STATE.to_owned(), measure(&temporary.join(STATE))?);
        let text = serde_json::to_vec_pretty(&manifest).map_err(|e| damaged(temporary, e.to_string()))?;
        write_durable(&temporary.join(MANIFEST), &text)?;
        remove(&target)?;
        durable::rename(temporary, &target).map_err(io(&target, "rename it into place"))?;
        let bytes = manifest.files.values().map(|f| f.bytes).sum();
        Ok(Written { name: name.clone(), manifest_sha256: sha256_hex(&text), bytes })
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.temporary) {
            tracing::warn!(%error, "what is left of a checkpoint");
        }
    }
}

fn write_durable(path: &Path, bytes: &[u8]) -> Result<(), CheckpointError> {
    durable::write(path, bytes).map_err(io(path, "write it"))
}

fn remove(path: &Path) -> Result<(), CheckpointError> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(io(path, "remove the old one")(e)),
        _ => Ok(()),
    }
}
