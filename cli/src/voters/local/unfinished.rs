//! The answers in a local voter's own run. If the data changes while that is interrupted, they are kept by content and
//! the run starts again on the other rows.

use super::digest::digest;
use crate::runs::json::read_json;
use crate::runs::subrun::wait_for_release;
use anyhow::Context;
use quorum_core::{TaskKind, durable};
use quorum_data::Record;
use quorum_preflight::prepare::stored_run::StoredRun;
use quorum_store::ledger::{EvalRow, ROW_KEYS};
use quorum_store::rundir::{LEDGER, RunDir};
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::evaluate::Graded;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// Stored beside the voter's run.
#[derive(Default, Serialize, Deserialize)]
struct SavedProgress {
    /// The digest of the voter's weights and settings.
    voter: String,
    /// The digest of the rows that it was to answer.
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
    /// Returns the ballots that interrupted runs left for these `records`, and readies the directory for the rest.
    pub fn salvage(&self, voter_digest: String, records: &[&Record]) -> anyhow::Result<Ballots> {
        let path = self.dir.with_added_extension("json");
        let mut progress: SavedProgress = read_json(&path).unwrap_or_default();
        let rows_digest = digest_rows(records);
        let has_begun = self.dir.join(LEDGER).is_file();
        if progress.voter != voter_digest {
            if has_begun {
                // The run itself resumes, or says which setting differs.
                return Ok(Ballots::new());
            }
            progress = SavedProgress { voter: voter_digest, ..SavedProgress::default() };
        }

        // A run cannot resume on other rows, so its ballots are saved and it is removed.
        if has_begun && progress.rows != rows_digest {
            self.keep_finished_ballots(records, &mut progress)?;
            progress.save(&path)?;
            std::fs::remove_dir_all(self.dir).with_context(|| format!("cannot remove {}", self.dir.display()))?;
        }
        progress.rows = rows_digest;
        progress.save(&path)?;

        let mut ballots = Ballots::new();
        for record in records {
            if let Some(ballot) = progress.kept.get(&record.content()) {
                ballots.insert(record.row, ballot.clone());
            }
        }
        Ok(ballots)
    }

    fn keep_finished_ballots(&self, records: &[&Record], progress: &mut SavedProgress) -> anyhow::Result<()> {
        wait_for_release(self.dir);
        // Opening fails if another process still owns the run.
        drop(RunDir::open(self.dir)?);

        let mut ballots = self.read_ballots(records)?;
        for record in records {
            if let Some(ballot) = ballots.remove(&record.row) {
                progress.kept.insert(record.content(), ballot);
            }
        }
        Ok(())
    }

    /// The ballots that the run has finished for these records.
    pub fn read_ballots(&self, records: &[&Record]) -> anyhow::Result<Ballots> {
        let run = StoredRun::open(self.dir, self.inputs)?;
        // The data may have changed since the run read it. A run without row keys resumes only on unchanged data.
        let has_row_keys = run.history.meta.contains_key(ROW_KEYS);
        let stored_rows = has_row_keys.then(|| run.shared_rows(self.inputs.train()));
        let greedy_answers = index_answers_by_row(&run, TaskKind::EvalGreedy);
        let sampled_answers = index_answers_by_row(&run, TaskKind::EvalSampled);

        let mut ballots = Ballots::new();
        let mut coverages = Vec::new();
        for record in records {
            let stored_row = match &stored_rows {
                Some(stored_rows) => stored_rows.get(&record.row),
                None => Some(&record.row),
            };
            let Some(stored_row) = stored_row else { continue };

            let greedy = greedy_answers.get(stored_row).map(|answer| answer.read::<Graded>()).transpose()?;
            let sampled = sampled_answers.get(stored_row).map(|answer| answer.read::<Graded>()).transpose()?;
            let Some(greedy) = greedy else { continue };
            let lacks_samples = self.kind == SampleOnly::SampledBallots && sampled.is_none();
            if greedy.tokens > 0 && !lacks_samples {
                coverages.extend(greedy.scores.as_ref().map(|scores| scores.coverage));
                ballots.insert(record.row, Ballot::from_run(self.inputs, record, greedy, sampled));
            }
        }
        if let Some(warning) = quorum_votes::scores::low_coverage(coverages) {
            quorum_cluster::logging::notify(&format!("warning: {warning}"));
        }
        Ok(ballots)
    }
}

fn digest_rows(records: &[&Record]) -> String {
    let rows: Vec<_> = records.iter().map(|record| (record.row, &record.id, record.content())).collect();
    digest(&rows)
}

fn index_answers_by_row(run: &StoredRun, kind: TaskKind) -> HashMap<u64, &EvalRow> {
    let answers = run.history.evals.iter().filter(|answer| answer.purpose == kind.name());
    answers.map(|answer| (answer.row, answer)).collect()
}
