//! `quorum ledger … rescore` for the pool stage: the pseudo-labels that other settings would give, from the teacher's
//! recorded answers.

use super::books::Books;
use super::tally::Right;
use anyhow::{Context, ensure};
use quorum_core::{RunConfig, TaskKind};
use quorum_labels::interval::{SCORE, interval};
use quorum_labels::pool::pooled;
use quorum_labels::teacher::Votes;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_store::ledger::EvalRow;
use serde_json::{Value, json};

/// The pseudo-labels of all generations under one rule.
#[derive(Default)]
struct Count {
    rows: u64,
    selected: u64,
    /// Accuracy on labelled rows: `all_right` over all of them, `selected_right` over those selected for training.
    all_right: Right,
    selected_right: Right,
}

/// Recorded and recomputed pseudo-labels.
pub(super) struct Relabelled {
    pub votes: Votes,
    was: Count,
    would: Count,
    /// Number of rows whose pseudo-label would be added, changed or dropped.
    changed: u64,
}

impl Count {
    fn add(&mut self, books: &Books, row: u64, teacher_answer: &TeacherAnswer) {
        self.rows += 1;
        self.selected += u64::from(teacher_answer.is_trained_on());
        let Some(label) = books.inputs.training_label(row) else { return };
        let grader = books.inputs.grader(books.inputs.training_record(row));
        let right =
            teacher_answer.answer().and_then(|answer| grader.read(answer)).is_some_and(|a| label.accepts_answer(&a));
        self.all_right.add(right);
        if teacher_answer.is_trained_on() {
            self.selected_right.add(right);
        }
    }

    fn to_json(&self) -> Value {
        json!({"rows": self.rows, "kept": self.selected, "right": self.all_right.share(), "kept_right": self.selected_right.share()})
    }

    fn text(&self) -> String {
        let share = |name: &str, r: Right| {
            let [low, high] = interval(&Vec::from_iter((0..r.of).map(|i| f64::from(i < r.right))), SCORE);
            Some(format!("; {name} {:.1} % [{:.1}, {:.1}]", 100.0 * r.share()?, 100.0 * low, 100.0 * high))
        };
        let shares = [share("accuracy of the kept", self.selected_right), share("of all", self.all_right)];
        format!("{} of {} kept{}\n", self.selected, self.rows, String::from_iter(shares.into_iter().flatten()))
    }
}

impl Relabelled {
    /// Recomputes the pseudo-labels under `rule`. If it is the `same` as the run's, they must match the recorded ones.
    pub fn recompute(books: &Books, rule: &RunConfig, same: bool) -> anyhow::Result<Self> {
        let votes = Default::default();
        let was = Default::default();
        let would = Default::default();
        let mut this = Self { votes, was, would, changed: 0 };
        let answers: Vec<&EvalRow> =
            books.history.evals.iter().filter(|e| e.purpose == TaskKind::Teach.name()).collect();
        for generation in answers.chunk_by(|a, b| a.version == b.version) {
            let version = generation[0].version;
            let read = |e: &&EvalRow| Ok((e.row, e.read::<TeacherAnswer>()?));
            let mut answered = generation.iter().map(read).collect::<anyhow::Result<Vec<_>>>()?;
            answered.sort_by_key(|(row, _)| *row);
            ensure!(
                rule.pool.neighbours == 0
                    || books.inputs.config.pool.neighbours > 0
                    || answered.iter().any(|(_, l)| l.features.is_some()),
                "pool.neighbours: this run recorded no image features; only a run with pool.neighbours above 0 does"
            );
            for (row, teacher_answer) in pooled(&books.inputs, rule, &answered)? {
                let recorded = books.inputs.teacher.get(version, row).context("the ledger lacks a pseudo-label")?;
                let pseudo_label = |teacher_answer: &TeacherAnswer| {
                    teacher_answer.vote.majority.clone().filter(|_| teacher_answer.is_trained_on())
                };
                let differs = pseudo_label(&recorded) != pseudo_label(&teacher_answer);
                ensure!(
                    !(same && differs && recorded.pool.is_some()),
                    "row {row}: the recorded pseudo-label does not follow from the run's own rule: the ledger is of \
                     another version of Quorum"
                );
                this.changed += u64::from(differs);
                this.was.add(books, row, &recorded);
                this.would.add(books, row, &teacher_answer);
                this.votes.add(version, row, teacher_answer);
            }
        }
        ensure!(this.was.rows > 0, "the teacher of this run has not answered yet");
        Ok(this)
    }

    pub fn to_json(&self) -> Value {
        json!({"was": self.was.to_json(), "would": self.would.to_json(), "changed": self.changed})
    }

    pub fn text(&self, same: bool) -> String {
        let recorded = format!("pseudo-labels: {}", self.was.text());
        if same {
            recorded
        } else {
            format!("{recorded}     would be: {}{} rows would change\n", self.would.text(), self.changed)
        }
    }
}
