//! Voters that have answered already: a file of answers from any tool, or an earlier run.

use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::Voter;
use quorum_core::{RunConfig, TaskKind, config, shell};
use quorum_data::Record;
use quorum_data::dataset::{Field, read_fields};
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::known::answers_again;
use quorum_preflight::prepare::matching::{KEYS, matched};
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use std::path::Path;

/// Candidate answer columns, with the one most likely to hold a model's output first.
const ANSWER: [&str; 4] = ["prediction", "label", "answer", "response"];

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

/// The answers of `FILE` or `FILE#COLUMN`.
pub(super) fn of_file(source: &str, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let file = file_of(source);
    let named = source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#'));
    let answer = named.as_ref().map_or(&ANSWER[..], std::slice::from_ref);
    let columns = [KEYS[0], KEYS[1], KEYS[2], KEYS[3], answer, &["confidence", "probability"], &["probabilities"]];
    let table = read_fields(Path::new(file), columns)?;
    let has = table.columns.join(", ");
    let [.., Some(column), _, _] = &table.found else {
        bail!("it has no column {}, only {has}; name the one with the answers as FILE#COLUMN", answer.join(" or "));
    };
    let (by, lines) = matched(&table.rows, inputs.train()).map_err(anyhow::Error::msg)?;
    notify(&format!("{}: the column `{column}` votes, matched by {by}", shell::path(Path::new(file))));
    let ballot = |(record, line): (&Record, &[Field; 7])| {
        let [.., answer, confidence, probabilities] = line;
        let share = |text: &str| {
            let share = text.replace(',', ".").parse::<f32>().ok().filter(|p| (0.0..=1.0).contains(p));
            share.with_context(|| format!("the answer to row {} has the probability `{text}`; give 0 to 1", record.row))
        };
        // These fields describe the default answer column, so ignore them if another is named.
        let (confidence, all) =
            if named.is_some() { (None, &[][..]) } else { (confidence.text.as_deref(), &probabilities.entries[..]) };
        let scored = all.iter().map(|(name, p)| Ok((name.clone(), share(p)?))).collect::<anyhow::Result<Vec<_>>>()?;
        let ballot = match &answer.text {
            Some(text) if column.eq_ignore_ascii_case("response") => Ballot::of_response(inputs, record, text),
            Some(text) if scored.is_empty() => {
                Ballot::of(inputs, record, [(text.clone(), confidence.map_or(Ok(1.0), share)?)])
            }
            _ => Ballot::of(inputs, record, scored),
        };
        Ok((record.row, ballot))
    };
    lines.into_iter().map(ballot).collect()
}
