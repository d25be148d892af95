//! What identifies a new run in its ledger.

use super::PrepareError;
use super::model::Hashes;
use super::stored_run::{RowKey, json_write};
use quorum_data::Dataset;
use quorum_store::ledger::{EARLIER_ROWS, KNOWN_LABELS, ROW_KEYS, TRAINED_TEST_ROWS, Write};
use quorum_store::upgrade;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

pub(super) fn new_run_id(path: &Path) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos());
    let seed = format!("{} {now} {}", path.display(), std::process::id());
    blake3::hash(seed.as_bytes()).to_hex().chars().take(16).collect()
}

/// The metadata rows that identify a run and begin its ledger.
pub(super) fn make_first_writes(run_id: &str, inputs: &RunInputs, hashes: Hashes) -> Result<Vec<Write>, PrepareError> {
    let (skipped_train, skipped_test) = inputs.skipped_counts();
    let facts = [
        ("run_id", run_id.to_owned()),
        ("config_digest", inputs.config_digest.clone()),
        ("config", inputs.config_toml.clone()),
        ("train_rows", inputs.train_len().to_string()),
        ("test_rows", inputs.questions().to_string()),
        (TRAINED_TEST_ROWS, inputs.count_trained_test_rows().to_string()),
        ("positions", inputs.positions().to_string()),
        ("set_aside", (skipped_train + skipped_test).to_string()),
        ("data_shown", inputs.shown_digest()),
        ("quorum_version", env!("CARGO_PKG_VERSION").to_owned()),
    ];
    let mut writes = Vec::from_iter(facts.into_iter().chain(hashes).map(|(key, value)| Write::Meta { key, value }));

    writes.push(upgrade::mark_release());
    if !inputs.known_labels.is_empty() {
        writes.push(json_write(KNOWN_LABELS, &inputs.known_labels)?);
    }
    if !inputs.earlier_rows.is_empty() {
        writes.push(json_write(EARLIER_ROWS, &inputs.earlier_rows)?);
    }
    if let Some(data) = find_data_voted_on(inputs) {
        writes.push(json_write(ROW_KEYS, &RowKeyList(data))?);
    }
    Ok(writes)
}

/// Writes the keys of all rows as a list, without holding them all in memory.
struct RowKeyList<'a>(&'a Dataset);

impl serde::Serialize for RowKeyList<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.records().iter().map(|record| RowKey::new(self.0, record)))
    }
}

/// A voter's own run votes on its test data, and a teacher on the training data.
fn find_data_voted_on(inputs: &RunInputs) -> Option<&Dataset> {
    let is_voter = inputs.sample_only.is_some_and(SampleOnly::votes);
    match inputs.test() {
        Some(questions) if is_voter => Some(questions),
        _ if inputs.config.teacher.votes() => Some(inputs.train()),
        _ => None,
    }
}
