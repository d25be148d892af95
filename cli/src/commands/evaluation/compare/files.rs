//! Lists the files of a comparison.
//!
//! `compare` keeps everything in `RUN_DIR/compare/`. `KEY` is a digest of the start model, the questions and the answer
//! settings, and `PAIR` is `step-NNNNNN-WEIGHTS` or `pseudo-labels-DIGEST`.
//!
//! - `KEY/start.jsonl`, `KEY/PAIR/trained.jsonl` or `pseudo-labels.jsonl`: One line per row, with the columns of
//!   `answer`.
//! - `KEY/PAIR/judgements-JUDGE.jsonl`: `item`, `row`, the answers `start` and `candidate`, `start_right` and
//!   `candidate_right`.
//! - `KEY/PAIR/sample-JUDGE.json`: The sample's size, seed and order.
//! - `KEY/rows.json`: A digest of each row, by which other data reuses its answers.
//! - `results.json`: The finished comparisons, newest last.
//!
//! `--start-answers FILE` takes the start model's answers from another run's `start.jsonl` or from `quorum answer`, and
//! copies them to `KEY/PAIR/start-given.jsonl`. Their ids, image names and questions must match the data; that the
//! model and settings match is up to you.

use std::fs;
use std::path::{Path, PathBuf};

/// The entries of a folder, the most recently changed last.
pub(super) fn list_oldest_first(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort_by_cached_key(|path| {
        let modified = path.metadata().and_then(|metadata| metadata.modified());
        (modified.ok(), path.clone())
    });
    paths
}
