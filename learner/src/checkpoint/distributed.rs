//! Checkpoints of format 2, the torch backend's: f32 weights as safetensors shards, which `export` reads without
//! Python, and Adam's moments as files of `torch.distributed.checkpoint`. Any number of ranks can load them.

use super::{Metadata, State, check_origin, load_first_usable};
use crate::error::LearnerError;
use crate::group::Group;
use crate::share::balance;
use quorum_proto::v1::CheckpointRef;
use std::path::{Path, PathBuf};

pub(crate) const FORMAT: u32 = 2;
/// Prefixes of the file names of the policy's and the teacher's shards.
pub(crate) const POLICY: &str = "model";
pub(crate) const TEACHER: &str = "teacher";

/// Returns the directory and state of the first of `candidates` that is intact and belongs to this run.
/// Each rank verifies a share of the files.
pub(crate) fn find_newest(
    run_dir: &Path,
    candidates: &[CheckpointRef],
    run_id: &str,
    group: &mut Group,
) -> Result<Option<(PathBuf, State)>, LearnerError> {
    let share = group.share();
    load_first_usable(candidates, group, |checkpoint| {
        let Metadata { dir, manifest, state } = Metadata::read(run_dir, checkpoint, FORMAT)?;
        check_origin(&dir, &state, run_id)?;

        let sizes: Vec<usize> = manifest.files.values().map(|file| file.bytes as usize).collect();
        let mut own_files = Vec::new();
        for (name, rank) in manifest.files.keys().zip(balance(&sizes, share.world)) {
            if rank == share.rank {
                own_files.push(name.as_str());
            }
        }
        manifest.verify(&dir, &own_files)?;
        Ok((dir, state))
    })
}
