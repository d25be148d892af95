//! Voters that have answered already: an earlier run, or its voters. Their answers follow each row's content.

use super::ballots::make_unasked_ballot;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::known::{
    answers_again, find_reviewed_run, implies_teacher_run, last_decisions, read_review,
};
use quorum_preflight::prepare::stored_run::StoredRun;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

/// The labels of a run, as its review has corrected them.
pub(super) fn read_run(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let run = StoredRun::open(dir, inputs)?;
    let run_name = shell::path(dir);
    let remedy = if run.history.steps.is_empty() {
        "give its own voters instead".to_owned()
    } else {
        format!("let its model answer with `quorum answer {run_name} --data … --to FILE`, and give that file")
    };

    // Rows are in generation order, so later pseudo-labels overwrite earlier ones.
    let stored: HashMap<_, _> = run.history.teacher_answers().map(|row| (row.row, row)).collect();
    ensure!(!stored.is_empty(), "that run has no pseudo-labels; {remedy}");
    let shared = run.shared_rows(inputs.train());
    ensure!(!shared.is_empty(), "that run had other questions or images; {remedy}");
    if !run.is_exact {
        notify(&format!("{} ({run_name})", quorum_store::upgrade::KNOWN_BY_NAME));
    }

    let labels = read_review(&run, inputs)?;
    let decided = last_decisions(&labels);
    let mut ballots = Ballots::new();
    for record in inputs.train().records() {
        let stored_answer = shared.get(&record.row).and_then(|row| stored.get(row));
        let scored = if let Some(decision) = decided.get(record.content().as_str()) {
            match &decision.answer {
                Some(answer) => vec![(answer.clone(), 1.0)],
                None => Vec::new(),
            }
        } else if let Some(answer) = stored_answer {
            list_model_answers(&answer.read()?)
        } else {
            continue;
        };
        ballots.insert(record.row, Ballot::from_answers(inputs, record, scored));
    }

    let known_sources = &inputs.config.teacher.known_labels;
    let is_review_final = known_sources.iter().any(|source| find_reviewed_run(source).as_deref() == Some(dir));
    if !decided.is_empty() && !is_review_final {
        let labels = count(decided.len() as u64, "label");
        notify(&format!(
            "the review of {run_name} ({labels}) only votes; to make it final, give --known-labels {run_name}"
        ));
    }
    Ok(ballots)
}

/// The models' answers for a row that the review does not decide, each with its confidence. If a person's label is
/// stored for such a row, it has been taken back and does not count.
fn list_model_answers(answer: &TeacherAnswer) -> Vec<(String, f32)> {
    let is_by_models_alone = answer.known.is_none() && answer.pseudo_label().is_some();
    if answer.is_by_person() || is_by_models_alone {
        return answer.label_free().into_iter().map(|(name, confidence)| (name.to_owned(), confidence)).collect();
    }
    match answer.answer() {
        Some(name) => vec![(name.to_owned(), answer.confidence())],
        None => Vec::new(),
    }
}

/// A run whose voters have answered some of the present rows.
pub(super) struct EarlierRun {
    pub run: StoredRun,
    /// Maps the present number of each such row to its number in that run.
    shared: BTreeMap<u64, u64>,
}

impl EarlierRun {
    /// Opens `teacher.run`, the runs that give known labels and, if the new run `replaces` one, the run in `run.dir`.
    pub fn open_all(inputs: &RunInputs, replaces: bool) -> anyhow::Result<Vec<Self>> {
        let config = &inputs.config;
        let mut runs = Vec::new();
        if let Some(run) = Self::open_teacher_run(inputs)? {
            runs.push(run);
        }

        let mut sources: Vec<_> = config.teacher.known_labels.iter().collect();
        if replaces {
            sources.push(&config.run.dir);
        }
        let mut seen = HashSet::from([PathBuf::from(&config.teacher.run)]);
        for source in sources {
            let Some(dir) = find_reviewed_run(source) else { continue };
            if seen.insert(dir.clone())
                && let Ok(run) = Self::open(&dir, inputs)
            {
                runs.push(run);
            }
        }

        runs.retain(|run| !run.shared.is_empty());
        Ok(runs)
    }

    /// Opens `teacher.run`, if there is one. It must be usable unless other settings merely imply it.
    fn open_teacher_run(inputs: &RunInputs) -> anyhow::Result<Option<Self>> {
        let config = &inputs.config;
        if config.teacher.run.is_empty() {
            return Ok(None);
        }
        match Self::open(config.teacher.run.as_ref(), inputs) {
            Ok(run) => {
                let is_acceptable = !run.shared.is_empty() || implies_teacher_run(config);
                ensure!(is_acceptable, "teacher.run: its questions are not those of --data");
                Ok(Some(run))
            }
            Err(error) => {
                let Some(note) = answers_again(config, &format!("{error:#}")) else {
                    return Err(error).context("teacher.run");
                };
                notify(&note);
                Ok(None)
            }
        }
    }

    fn open(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Self> {
        let run = StoredRun::open(dir, inputs)?;
        ensure!(run.config.teacher.has_voters(), "it had no voters; to let its pseudo-labels vote, give it as --voter");
        let shared = run.shared_rows(inputs.train());
        ensure!(run.is_exact || shared.is_empty(), "the data has changed, and that run did not record its images");
        Ok(Self { run, shared })
    }

    /// The ballots of its voter with this index, by present row.
    pub fn read_ballots(&self, voter_index: usize) -> anyhow::Result<Ballots> {
        let answers = self.run.answered()?;
        let unasked = make_unasked_ballot();
        let mut ballots = Ballots::new();
        for (&present_row, stored_row) in &self.shared {
            let Some(answer) = answers.get(stored_row) else { continue };
            if let Some(ballot) = answer.ballots.get(voter_index)
                && *ballot != unasked
            {
                ballots.insert(present_row, ballot.clone());
            }
        }
        Ok(ballots)
    }
}
