//! Checkpoints of several ranks: each writes the moments of its stretch, `optimizer-00002-of-00004.safetensors` with
//! the flat tensors `m` and `v`; rank 0 writes the rest, and the manifest when all are done. The run directory is one
//! that all ranks see.

use super::draft::Draft;
use super::{Contents, Entry, Written, damaged, measure};
use crate::collective::shares;
use crate::error::{CheckpointError, LearnerError};
use crate::group::Group;
use quorum_core::parallel::parallel;
use quorum_engine::OptimState;
use quorum_model::{Layout, load_buffers, save_buffers};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

const TENSOR: &str = "moment";
const PREFIXES: [&str; 2] = ["m.", "v."];

/// File of rank `rank` of `world`.
fn file_of(rank: usize, world: usize) -> String {
    format!("optimizer-{:05}-of-{world:05}.safetensors", rank + 1)
}

/// Rank and world of such a file.
fn parse(name: &str) -> Option<(usize, usize)> {
    let (rank, world) = name
        .strip_prefix("optimizer-")?
        .strip_suffix(".safetensors")?
        .split_once("-of-")
        .map(|(r, w)| (r.parse(), w.parse()))?;
    let rank: usize = rank.ok()?;
    let world: usize = world.ok()?;
    (rank >= 1 && rank <= world && file_of(rank - 1, world) == name).then(|| (rank - 1, world))
}

/// Whether a file of a manifest holds the moments of one of several ranks.
pub(super) fn is_shard(name: &str) -> bool {
    parse(name).is_some()
}

/// A flat stretch as a layout.
fn flat(length: usize) -> Layout {
    Layout::new([(TENSOR.to_owned(), vec![length])])
}

/// Writes `run_dir/checkpoints/step-NNNNNN` together with all other ranks; the result is the same on each.
///
/// # Errors
/// Names the file that could not be written, here or on another rank.
pub fn write(
    group: &mut Group,
    run_dir: &Path,
    held: Contents<'_>,
    optim: OptimState<'_>,
) -> Result<Written, LearnerError> {
    let share = group.share();
    // Rank 0 makes the directory, everybody a file in it, rank 0 the rest.
    let (draft, temporary) = Draft::begin_together(group, run_dir, held.state.step)?;
    let own = write_own(&temporary, share.rank, share.world, optim).map_err(LearnerError::from);
    let entries = group.agree("writing a checkpoint", own)?;
    let written = match draft {
        Some(draft) => finish(draft, held, &entries).map_err(LearnerError::from),
        None => Ok(Vec::new()),
    };
    let replies = group.agree("finishing a checkpoint", written)?;
    replies.first().and_then(|bytes| serde_json::from_slice(bytes).ok()).ok_or_else(unsaid)
}

fn unsaid() -> LearnerError {
    LearnerError::Peer { rank: 0, what: "writing a checkpoint", reason: "its answer cannot be read".into() }
}

/// Writes this rank's moments; name, size and digest as JSON. Nothing for a stretch without elements.
fn write_own(dir: &Path, rank: usize, world: usize, optim: OptimState<'_>) -> Result<Vec<u8>, CheckpointError> {
    let files: BTreeMap<String, Entry> = write_stretch(dir, rank, world, optim)?.into_iter().collect();
    serde_json::to_vec(&files).map_err(|e| damaged(dir, e.to_string()))
}

fn write_stretch(
    dir: &Path,
    rank: usize,
    world: usize,
    optim: OptimState<'_>,
) -> Result<Option<(String, Entry)>, CheckpointError> {
    if optim.m.is_empty() {
        return Ok(None);
    }
    let name = file_of(rank, world);
    let path = dir.join(&name);
    save_buffers(&path, &flat(optim.m.len()), &[(PREFIXES[0], optim.m), (PREFIXES[1], optim.v)])?;
    let entry = measure(&path)?;
    Ok(Some((name, entry)))
}

/// All moments, as so many ranks would write them: one thread each.
pub(super) fn write_all(
    dir: &Path,
    stretches: usize,
    optim: OptimState<'_>,
) -> Result<BTreeMap<String, Entry>, CheckpointError> {
    let ranges = shares(optim.m.len(), stretches);
    let ended = |message: String| damaged(dir, format!("writing it ended abnormally: {message}"));
    let written = parallel(stretches, ranges.len(), ended, |i| {
        let own = ranges.get(i).cloned().unwrap_or_default();
        let of = |buffer| <[f32]>::get(buffer, own.clone()).unwrap_or_default();
        write_stretch(dir, i, stretches, OptimState { m: of(optim.m), v: of(optim.v), t: optim.t })
    })?;
    Ok(written.into_iter().flatten().collect())
}

fn finish(draft: Draft, held: Contents<'_>, entries: &[Vec<u8>]) -> Result<Vec<u8>, CheckpointError> {
    let mut moments: BTreeMap<String, Entry> = BTreeMap::new();
    let draft_dir = draft.temporary.clone();
    for bytes in entries {
        let files: BTreeMap<String, Entry> =
            serde_json::from_slice(bytes).map_err(|e| damaged(&draft_dir, format!("a rank's entry: {e}")))?;
        moments.extend(files);
    }
    let written = draft.finish(held, moments)?;
    serde_json::to_vec(&written).map_err(|e| damaged(&draft_dir, e.to_string()))
}

/// The stretch `owned` of both moments from the files of another number of ranks (or the same).
pub(super) fn load(
    dir: &Path,
    files: &[String],
    total: usize,
    owned: &Range<usize>,
) -> Result<[Vec<f32>; 2], CheckpointError> {
    let world = files.first().and_then(|f| parse(f)).map_or(0, |(_, world)| world);
    let mut out = [vec![0.0; owned.len()], vec![0.0; owned.len()]];
    let stretches: Vec<(PathBuf, Range<usize>)> = shares(total, world)
        .into_iter()
        .enumerate()
        .filter(|(_, stretch)| !stretch.is_empty())
        .map(|(rank, stretch)| (dir.join(file_of(rank, world)), stretch))
        .collect();
    let names: Vec<String> = stretches.iter().filter_map(|(p, _)| Some(p.file_name()?.to_str()?.to_owned())).collect();
    if names != files || world > total {
        return Err(damaged(dir, format!("its optimizer files are {}, not {}", files.join(", "), names.join(", "))));
    }
    for (path, stretch) in stretches {
        let overlap = stretch.start.max(owned.start)..stretch.end.min(owned.end);
        if overlap.is_empty() {
            continue;
        }
        let buffers = load_buffers(&path, &flat(stretch.len()), &PREFIXES)?;
        for (buffer, out) in buffers.iter().zip(&mut out) {
            let from = buffer.get(overlap.start - stretch.start..overlap.end - stretch.start);
            let to = out.get_mut(overlap.start - owned.start..overlap.end - owned.start);
            if let (Some(from), Some(to)) = (from, to) {
                to.copy_from_slice(from);
            }
        }
    }
    Ok(out)
}
