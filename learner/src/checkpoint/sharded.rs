//! Checkpoints of several ranks. Each rank writes its shard of the moments, as two flat tensors, to a file such as
//! `optimizer-00002-of-00004.safetensors`. Rank 0 then writes the rest. All ranks must see the same run directory.

use super::draft::Draft;
use super::manifest::{Files, measure};
use super::{Contents, MOMENTS, Written, damage_error};
use crate::collective::shares;
use crate::error::{CheckpointError, LearnerError};
use crate::group::Group;
use quorum_core::parallel::parallel;
use quorum_engine::OptimState;
use quorum_model::{Layout, load_buffers, save_buffers};
use std::ops::Range;
use std::path::Path;

const TENSOR: &str = "moment";

/// The name of a rank's file. It counts ranks from 1.
fn shard_name(rank: usize, world: usize) -> String {
    format!("optimizer-{:05}-of-{world:05}.safetensors", rank + 1)
}

/// Returns the number of ranks that a shard's file name states, or `None` if it is not such a name.
fn parse_world(name: &str) -> Option<usize> {
    let numbers = name.strip_prefix("optimizer-")?.strip_suffix(".safetensors")?;
    let (position, world) = numbers.split_once("-of-")?;
    let rank = position.parse::<usize>().ok()?.checked_sub(1)?;
    let world = world.parse().ok()?;
    (rank < world && shard_name(rank, world) == name).then_some(world)
}

/// Whether a file of a manifest holds the moments of one of several ranks.
pub(super) fn is_shard(name: &str) -> bool {
    parse_world(name).is_some()
}

/// The layout of one flat tensor.
fn flat_layout(length: usize) -> Layout {
    Layout::new([(TENSOR.to_owned(), vec![length])])
}

/// Writes `run_dir/checkpoints/step-NNNNNN` together with all other ranks; the result is the same on each.
///
/// # Errors
/// Names the file that could not be written, here or on another rank.
pub fn write(
    group: &mut Group,
    run_dir: &Path,
    contents: Contents<'_>,
    optim: OptimState<'_>,
) -> Result<Written, LearnerError> {
    let share = group.share();
    let (draft, temporary) = Draft::begin_together(group, run_dir, contents.state.step)?;
    let own = write_own_shard(&temporary, share.rank, share.world, optim).map_err(LearnerError::from);
    let entries = group.agree("writing a checkpoint", own)?;

    // Only rank 0 has the draft. It finishes the checkpoint and sends the result to the others.
    let written = match draft {
        Some(draft) => finish(draft, contents, &entries).map_err(LearnerError::from),
        None => Ok(Vec::new()),
    };
    let replies = group.agree("finishing a checkpoint", written)?;
    let written = replies.first().and_then(|bytes| serde_json::from_slice(bytes).ok());
    written.ok_or_else(|| LearnerError::Peer {
        rank: 0,
        what: "writing a checkpoint",
        reason: "its answer cannot be read".into(),
    })
}

/// Writes this rank's moments, and returns the manifest entry as JSON for rank 0.
fn write_own_shard(dir: &Path, rank: usize, world: usize, optim: OptimState<'_>) -> Result<Vec<u8>, CheckpointError> {
    let files = write_shard(dir, rank, world, optim)?;
    serde_json::to_vec(&files).map_err(|e| damage_error(dir, e.to_string()))
}

/// Writes one shard of the moments, and returns its manifest entry. An empty shard has no file and no entry.
fn write_shard(dir: &Path, rank: usize, world: usize, optim: OptimState<'_>) -> Result<Files, CheckpointError> {
    if optim.m.is_empty() {
        return Ok(Files::new());
    }
    let name = shard_name(rank, world);
    let path = dir.join(&name);
    save_buffers(&path, &flat_layout(optim.m.len()), &[(MOMENTS[0], optim.m), (MOMENTS[1], optim.v)])?;
    let entry = measure(&path)?;
    Ok(Files::from([(name, entry)]))
}

/// Writes all moments as `count` ranks would, with one thread for each shard.
pub(super) fn write_all(dir: &Path, count: usize, optim: OptimState<'_>) -> Result<Files, CheckpointError> {
    let ranges = shares(optim.m.len(), count);
    let on_panic = |message: String| damage_error(dir, format!("writing it ended abnormally: {message}"));
    let written = parallel(count, ranges.len(), on_panic, |index| {
        let m = optim.m.get(ranges[index].clone()).unwrap_or_default();
        let v = optim.v.get(ranges[index].clone()).unwrap_or_default();
        write_shard(dir, index, count, OptimState { m, v, t: optim.t })
    })?;
    Ok(written.into_iter().flatten().collect())
}

/// Finishes the checkpoint, given each rank's manifest entry as JSON. Returns [`Written`] as JSON.
fn finish(draft: Draft, contents: Contents<'_>, entries: &[Vec<u8>]) -> Result<Vec<u8>, CheckpointError> {
    let mut moments = Files::new();
    let draft_dir = draft.temporary.clone();
    for bytes in entries {
        let files: Files =
            serde_json::from_slice(bytes).map_err(|e| damage_error(&draft_dir, format!("a rank's entry: {e}")))?;
        moments.extend(files);
    }
    let written = draft.finish(contents, moments)?;
    serde_json::to_vec(&written).map_err(|e| damage_error(&draft_dir, e.to_string()))
}

/// Loads the range `owned` of both moments from shards that any number of ranks wrote.
pub(super) fn load(
    dir: &Path,
    files: &[String],
    total: usize,
    owned: &Range<usize>,
) -> Result<[Vec<f32>; 2], CheckpointError> {
    let world = files.first().and_then(|name| parse_world(name)).unwrap_or(0);
    let mut names = Vec::new();
    let mut shards = Vec::new();
    for (rank, shard) in shares(total, world).into_iter().enumerate() {
        if !shard.is_empty() {
            names.push(shard_name(rank, world));
            shards.push(shard);
        }
    }
    if names != files || world > total {
        let reason = format!("its optimizer files are {}, not {}", files.join(", "), names.join(", "));
        return Err(damage_error(dir, reason));
    }

    let mut moments = [vec![0.0; owned.len()], vec![0.0; owned.len()]];
    for (name, shard) in names.iter().zip(shards) {
        let overlap = shard.start.max(owned.start)..shard.end.min(owned.end);
        if overlap.is_empty() {
            continue;
        }
        let overlap_within = |range: &Range<usize>| overlap.start - range.start..overlap.end - range.start;
        let buffers = load_buffers(&dir.join(name), &flat_layout(shard.len()), &MOMENTS)?;
        for (buffer, moment) in buffers.iter().zip(&mut moments) {
            if let Some(values) = buffer.get(overlap_within(&shard)) {
                moment[overlap_within(owned)].copy_from_slice(values);
            }
        }
    }
    Ok(moments)
}
