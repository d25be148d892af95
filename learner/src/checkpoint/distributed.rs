//! Checkpoints of format 2, the torch backend's: f32 weights as safetensors shards, which `export` reads without
//! Python, and Adam's moments as files of `torch.distributed.checkpoint`. Any number of ranks can load them.

use super::{Entry, Origin, State, check_files, first_usable, open};
use crate::error::LearnerError;
use crate::group::Group;
use crate::share::balance;
use quorum_proto::v1::CheckpointRef;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub(crate) const FORMAT: u32 = 2;
/// How the names of shards begin.
pub(crate) const POLICY: &str = "model";
pub(crate) const TEACHER: &str = "teacher";

pub(crate) type Files = BTreeMap<String, Entry>;

/// The first of `named` that is whole and of this run. Each rank verifies a share of the files.
pub(crate) fn newest(
    run_dir: &Path,
    named: &[CheckpointRef],
    origin: Origin<'_>,
    group: &mut Group,
) -> Result<Option<(PathBuf, State)>, LearnerError> {
    let share = group.share();
    first_usable(named, group, |one| {
        let (dir, manifest, state) = open(run_dir, one, FORMAT)?;
        origin.check(&dir, &state)?;
        let ranks = balance(&manifest.files.values().map(|file| file.bytes as usize).collect::<Vec<_>>(), share.world);
        let own = manifest.files.keys().zip(ranks).filter(|(_, rank)| *rank == share.rank);
        check_files(&dir, &manifest, &own.map(|(name, _)| name.as_str()).collect::<Vec<_>>())?;
        Ok((dir, state))
    })
}
