//! The answers in a local voter's own run. If the data changes while that is interrupted, they are kept by content and
//! the run starts again on the other rows.

use crate::runs::json::read_json;
use anyhow::Context;
use quorum_core::{TaskKind, durable};
use quorum_data::Record;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::evaluate::Graded;
use quorum_labels::inputs::RunInputs;
use quorum_labels::sample_only::SampleOnly;
use quorum_preflight::prepare::stored_run::StoredRun;
use quorum_store::ledger::{EvalRow, ROW_KEYS};
use quorum_store::rundir::{LEDGER, RunDir};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// Stored beside the voter's run.
#[derive(Default, Serialize, Deserialize)]
struct SavedProgress {
    /// Digests of the voter's weights and settings, and of the rows that it was to answer.
    voter: String,
    rows: String,
    /// The ballots of the runs before this one, by content.
    kept: BTreeMap<String, Ballot>,
}

impl SavedProgress {
    fn save(&self, path: &Path) -> anyhow::Result<()> {
        let json = serde_json::to_vec(self)?;
        let written = std::fs::create_dir_all(durable::parent(path)).and_then(|()| durable::write(path, &json));
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

/// The directory of a voter's run, and what it asks.
pub(super) struct VoterRun<'a> {
    pub dir: &'a Path,
    pub kind: SampleOnly,
    pub inputs: &'a RunInputs,
}

impl VoterRun<'_> {
    /// Readies the directory for a run of `voter` on those `records` that lack a ballot. Returns the others' ballots.
    pub fn salvage(&self, voter: String, records: &[&Record]) -> anyhow::Result<Ballots> {
        let path = self.dir.with_added_extension("json");
        let mut progress: SavedProgress = read_json(&path).unwrap_or_default();
        let rows = super::digest::digest(&Vec::from_iter(
            records.iter().map(|record| (record.row, &record.id, record.content())),
        ));
        let has_begun = self.dir.join(LEDGER).is_file();
        if progress.voter != voter {
            if has_begun {
                // The run itself resumes, or says which setting differs.
                return Ok(Ballots::new());
            }
            progress = SavedProgress { voter, ..SavedProgress::default() };
        }
        if has_begun && progress.rows != rows {
            crate::runs::subrun::wait_for_release(self.dir);
            drop(RunDir::open(self.dir)?);
            let mut ballots = self.read(records)?;
            progress.kept.extend(records.iter().filter_map(|r| Some((r.content(), ballots.remove(&r.row)?))));
            progress.save(&path)?;
            std::fs::remove_dir_all(self.dir).with_context(|| format!("cannot remove {}", self.dir.display()))?;
        }
        progress.rows = rows;
        progress.save(&path)?;
        Ok(records.iter().filter_map(|r| Some((r.row, progress.kept.get(&r.content())?.clone()))).collect())
    }

    /// The ballots that the run has finished for these records.
    pub fn read(&self, records: &[&Record]) -> anyhow::Result<Ballots> {
        let run = StoredRun::open(self.dir, self.inputs.train())?;
        // The run reads the data for itself, which may have changed since. An older run resumes only if it has not.
        let shared = run.history.meta.contains_key(ROW_KEYS).then(|| run.shared_rows(self.inputs.train()));
        let answers = |kind: TaskKind| -> HashMap<u64, &EvalRow> {
            run.history.evals.iter().filter(|row| row.purpose == kind.name()).map(|row| (row.row, row)).collect()
        };
        let greedy = answers(TaskKind::EvalGreedy);
        let sampled = answers(TaskKind::EvalSampled);
        let mut ballots = Ballots::new();
        for record in records {
            let Some(row) = shared.as_ref().map_or(Some(&record.row), |shared| shared.get(&record.row)) else {
                continue;
            };
            let first = greedy.get(row).map(|row| row.read::<Graded>()).transpose()?;
            let more = sampled.get(row).map(|row| row.read::<Graded>()).transpose()?;
            let is_whole = more.is_some() || self.kind != SampleOnly::SampledBallots;
            if let Some(first) = first.filter(|graded| graded.tokens > 0 && is_whole) {
                ballots.insert(record.row, Ballot::from_run(self.inputs, record, first, more));
            }
        }
        Ok(ballots)
    }
}
