//! Models split over several GGUF files (`split.count`).
//! All parts are read as one file, or the error names the missing ones and how to merge them.

use super::header::GgufFile;
use super::value::Metadata;
use crate::error::GgufError;
use std::path::{Path, PathBuf};

/// Parts a model may have; the largest have some dozens.
const MAX_PARTS: usize = 10_000;

/// Returns this part's number, counted from 1, and the number of parts. `None` if the model is not split.
pub(super) fn part_position(metadata: &Metadata) -> Result<Option<(usize, usize)>, GgufError> {
    let count = metadata.integer("split.count", MAX_PARTS)?.unwrap_or(1);
    if count <= 1 {
        return Ok(None);
    }
    let number = metadata.integer("split.no", MAX_PARTS)?.unwrap_or(0) + 1;
    if number > count {
        return Err(GgufError::Damaged(format!("it is part {number} of {count}")));
    }
    Ok(Some((number, count)))
}

/// The files of all parts, in order, by the name of one (`NAME-00001-of-00003.gguf`).
///
/// # Errors
/// The error names this part, what is missing, and how to merge the parts.
pub(super) fn parts(file: &Path, (number, count): (usize, usize)) -> Result<Vec<PathBuf>, GgufError> {
    let name = file.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    let end = format!("-of-{count:05}.gguf");
    let stem = name.strip_suffix(&format!("-{number:05}{end}"));
    let called = |i: usize| format!("{}-{i:05}{end}", stem.unwrap_or("NAME"));
    let lost = |problem: String| GgufError::Part { number, count, problem };
    let merge =
        format!("or merge them with `llama-gguf-split --merge {} MERGED.gguf` and import MERGED.gguf", called(1));
    if stem.is_none() {
        return Err(lost(format!(
            "but not named so; give all parts their names ({} to {}) in one directory and import one of them, {merge}",
            called(1),
            called(count)
        )));
    }
    let all: Vec<PathBuf> = (1..=count).map(|i| file.with_file_name(called(i))).collect();
    match (1..=count).find(|i| !all[i - 1].is_file()) {
        None => Ok(all),
        Some(gone) => Err(lost(format!(
            "and {} does not lie beside it; put all {count} parts into one directory and import one of them, {merge}",
            called(gone)
        ))),
    }
}

/// All parts as one file: metadata of the first, tensors of all.
///
/// # Errors
/// The parts do not belong together.
pub(super) fn join(parts: Vec<GgufFile<'_>>) -> Result<GgufFile<'_>, GgufError> {
    let count = parts.len();
    let mut joined: Option<GgufFile> = None;
    for (i, part) in parts.into_iter().enumerate() {
        if part_position(&part.metadata)? != Some((i + 1, count)) {
            let n = i + 1;
            return Err(GgufError::Contradiction(format!("a part {n} that is no part {n} of {count} inside")));
        }
        let Some(whole) = &mut joined else {
            joined = Some(part);
            continue;
        };
        for (name, tensor) in part.tensors {
            if whole.tensors.insert(name, tensor).is_some() {
                return Err(GgufError::Parts(format!("tensor {name} in two of its {count} parts")));
            }
        }
    }
    let whole = joined.ok_or_else(|| GgufError::Parts("no parts".into()))?;
    match whole.metadata.integer("split.tensors.count", usize::MAX)? {
        Some(all) if all != whole.tensors.len() => {
            let found = whole.tensors.len();
            Err(GgufError::Parts(format!("{found} tensors in its {count} parts, but declares {all}")))
        }
        _ => Ok(whole),
    }
}
