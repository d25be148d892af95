//! Voters that have answered already: an earlier run, or its voters.

use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::Voter;
use quorum_core::{RunConfig, TaskKind, config, shell};
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::known::answers_again;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use std::path::Path;

/// The pseudo-labels of a run on the same data.
pub(super) fn of_run(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let instead = format!(
        "let its model answer with `coordinator answer {} --data … --to FILE`, and give that file",
        shell::path(dir)
    );
    ensure!(history.meta.get("data_shown") == Some(&inputs.shown_digest()), "that run had other questions; {instead}");
    let mut ballots = Ballots::new();
    // Rows are in generation order, so later pseudo-labels overwrite earlier ones.
    for row in history.teacher_answers() {
        let (teacher_answer, Some(record)) = (row.read::<TeacherAnswer>()?, inputs.training_record(row.row)) else {
            continue;
        };
        let scored = match teacher_answer.pseudo_label() {
            Some(label) if teacher_answer.known.is_none() => {
                label.candidates.iter().map(|c| (c.answer.clone(), c.confidence)).collect()
            }
            _ => Vec::from_iter(teacher_answer.answer().map(|answer| (answer.to_owned(), teacher_answer.confidence()))),
        };
        ballots.insert(row.row, Ballot::of(inputs, record, scored));
    }
    ensure!(!ballots.is_empty(), "that run has no pseudo-labels; {instead}");
    Ok(ballots)
}

/// The run of `teacher.run`: its settings, and each of its voters' ballots.
pub(super) struct Earlier {
    pub config: RunConfig,
    ballots: Vec<(Voter, Ballots)>,
}

impl Earlier {
    /// `None` without `teacher.run`, or if a run that was given for its known labels had other questions or no voters.
    pub fn of(inputs: &RunInputs) -> anyhow::Result<Option<Self>> {
        Self::read(inputs).or_else(|error| {
            let note = answers_again(&inputs.config, &format!("{error:#}")).ok_or(error)?;
            notify(&note);
            Ok(None)
        })
    }

    fn read(inputs: &RunInputs) -> anyhow::Result<Option<Self>> {
        let dir = Path::new(&inputs.config.teacher.run);
        if dir.as_os_str().is_empty() {
            return Ok(None);
        }
        let history = Ledger::inspect(&dir.join(LEDGER))?;
        let config = config::from_toml(history.meta.get("config").context("it holds no run")?, "its ledger")?;
        ensure!(config.teacher.has_voters(), "it had no voters; to let its pseudo-labels vote, give it as --voter");
        ensure!(
            history.meta.get("data_shown") == Some(&inputs.shown_digest()),
            "its questions are not those of --data"
        );
        let voters = Voter::all(&config).map_err(anyhow::Error::msg)?;
        let mut ballots = Vec::from_iter(voters.into_iter().map(|voter| (voter, Ballots::new())));
        for row in history.evals.iter().filter(|row| row.purpose == TaskKind::Teach.name()) {
            for ((_, all), ballot) in ballots.iter_mut().zip(row.read::<TeacherAnswer>()?.ballots) {
                all.insert(row.row, ballot);
            }
        }
        Ok(Some(Self { config, ballots }))
    }

    pub fn voters(&self) -> usize {
        self.ballots.len()
    }

    /// Takes the ballots of the voter with this `source`; empty if the run had no such voter.
    pub fn take(&mut self, source: &str) -> Ballots {
        let found = self.ballots.iter_mut().find(|(voter, _)| voter.source == source);
        found.map(|(_, ballots)| std::mem::take(ballots)).unwrap_or_default()
    }
}
