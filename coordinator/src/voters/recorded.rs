//! Voters that have answered already: an earlier run, or its voters. Their answers follow each row's content.

use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::known::{
    answers_again, find_reviewed_run, implies_teacher_run, last_decisions, read_review,
};
use quorum_preflight::prepare::stored_run::StoredRun;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

/// The labels of a run, as its review has corrected them.
pub(super) fn read_run(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let run = StoredRun::open(dir, inputs.train())?;
    let shown = shell::path(dir);
    let instead = match run.history.steps.is_empty() {
        true => "give its own voters instead".to_owned(),
        false => {
            format!("let its model answer with `quorum answer {shown} --data … --to FILE`, and give that file")
        }
    };
    // Rows are in generation order, so later pseudo-labels overwrite earlier ones.
    let stored: HashMap<_, _> = run.history.teacher_answers().map(|row| (row.row, row)).collect();
    ensure!(!stored.is_empty(), "that run has no pseudo-labels; {instead}");
    let shared = run.shared_rows(inputs.train());
    ensure!(!shared.is_empty(), "that run had other questions or images; {instead}");
    if !run.is_exact {
        notify(&format!(
            "warning: the data has changed, and the older run {shown} knows its images only by their names"
        ));
    }
    let labels = read_review(&run, inputs)?;
    let decided = last_decisions(&labels);
    let mut ballots = Ballots::new();
    for record in inputs.train().records() {
        let scored =
            match (decided.get(record.content().as_str()), shared.get(&record.row).and_then(|row| stored.get(row))) {
                (Some(label), _) => Vec::from_iter(label.answer.clone().map(|answer| (answer, 1.0))),
                (None, Some(row)) => scores(&row.read()?),
                (None, None) => continue,
            };
        ballots.insert(record.row, Ballot::from_answers(inputs, record, scored));
    }
    let is_known =
        inputs.config.teacher.known_labels.iter().any(|source| find_reviewed_run(source).as_deref() == Some(dir));
    if !decided.is_empty() && !is_known {
        let labels = count(decided.len() as u64, "label");
        notify(&format!("the review of {shown} ({labels}) only votes; to make it final, give --known-labels {shown}"));
    }
    Ok(ballots)
}

/// The models' answers for a row. A person's label that the review no longer has was taken back.
fn scores(answer: &TeacherAnswer) -> Vec<(String, f32)> {
    if answer.is_by_person() || answer.known.is_none() && answer.pseudo_label().is_some() {
        return answer.label_free().into_iter().map(|(name, confidence)| (name.to_owned(), confidence)).collect();
    }
    Vec::from_iter(answer.answer().map(|name| (name.to_owned(), answer.confidence())))
}

/// A run whose voters have answered some of the present rows.
pub(super) struct Earlier {
    pub run: StoredRun,
    /// Its number of each such row.
    shared: BTreeMap<u64, u64>,
}

impl Earlier {
    /// The run of `teacher.run`, those that give known labels, and the one that the new run `replaces`.
    pub fn open_all(inputs: &RunInputs, replaces: bool) -> anyhow::Result<Vec<Self>> {
        let config = &inputs.config;
        let mut all = Vec::new();
        if !config.teacher.run.is_empty() {
            match Self::open(config.teacher.run.as_ref(), inputs) {
                Ok(earlier) => {
                    let is_of_use = !earlier.shared.is_empty() || implies_teacher_run(config);
                    ensure!(is_of_use, "teacher.run: its questions are not those of --data");
                    all.push(earlier);
                }
                Err(error) => {
                    notify(&answers_again(config, &format!("{error:#}")).ok_or(error).context("teacher.run")?)
                }
            }
        }
        let mut seen = HashSet::from([PathBuf::from(&config.teacher.run)]);
        let sources = config.teacher.known_labels.iter().chain(replaces.then_some(&config.run.dir));
        let others = sources.filter_map(|source| find_reviewed_run(source)).filter(|dir| seen.insert(dir.clone()));
        all.extend(others.filter_map(|dir| Self::open(&dir, inputs).ok()));
        all.retain(|earlier| !earlier.shared.is_empty());
        Ok(all)
    }

    fn open(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Self> {
        let run = StoredRun::open(dir, inputs.train())?;
        ensure!(run.config.teacher.has_voters(), "it had no voters; to let its pseudo-labels vote, give it as --voter");
        let shared = run.shared_rows(inputs.train());
        ensure!(
            run.is_exact || shared.is_empty(),
            "the data has changed, and that older run did not record its images"
        );
        Ok(Self { run, shared })
    }

    /// The ballots of its voter with this index, by present row.
    pub fn ballots(&self, index: usize) -> anyhow::Result<Ballots> {
        let answered = self.run.answered()?;
        let ballot = |(now, then): (&u64, &u64)| Some((*now, answered.get(then)?.ballots.get(index)?.clone()));
        Ok(self.shared.iter().filter_map(ballot).filter(|(_, ballot)| *ballot != super::ballots::unasked()).collect())
    }
}
