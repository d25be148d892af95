//! `quorum ledger … rescore` for the pool stage: the pseudo-labels that other settings would give, from the teacher's
//! recorded answers.

use super::recorded_run::RecordedRun;
use super::tally::AccuracyCount;
use anyhow::{Context, ensure};
use quorum_core::{RunConfig, TaskKind};
use quorum_store::ledger::EvalRow;
use quorum_votes::interval::{SCORE, interval};
use quorum_votes::pool::pooled;
use quorum_votes::teacher::Votes;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde_json::{Value, json};

/// The pseudo-labels of all generations under one rule.
#[derive(Default)]
struct PseudoLabelCounts {
    rows: u64,
    selected: u64,
    /// Accuracy on labelled rows: `all_right` over all of them, `selected_right` over those selected for training.
    all_right: AccuracyCount,
    selected_right: AccuracyCount,
}

/// Recorded and recomputed pseudo-labels.
#[derive(Default)]
pub(super) struct Relabelled {
    /// The recomputed votes.
    pub votes: Votes,
    recorded: PseudoLabelCounts,
    recomputed: PseudoLabelCounts,
    /// Number of rows whose pseudo-label would be added, changed or dropped.
    changed: u64,
}

impl PseudoLabelCounts {
    fn add(&mut self, run: &RecordedRun, row: u64, teacher_answer: &TeacherAnswer) {
        self.rows += 1;
        if teacher_answer.is_trained_on() {
            self.selected += 1;
        }

        let Some(label) = run.inputs.training_label(row) else { return };
        let grader = run.inputs.grader(run.inputs.training_record(row));
        let answer = teacher_answer.answer().and_then(|answer| grader.read(answer));
        let right = answer.is_some_and(|answer| label.accepts_answer(&answer));
        self.all_right.add(right);
        if teacher_answer.is_trained_on() {
            self.selected_right.add(right);
        }
    }

    fn to_json(&self) -> Value {
        json!({
            "rows": self.rows,
            "kept": self.selected,
            "right": self.all_right.share(),
            "kept_right": self.selected_right.share(),
        })
    }

    fn to_text(&self) -> String {
        let selected = format_accuracy("accuracy of the kept", self.selected_right);
        let all = format_accuracy("of all", self.all_right);
        format!("{} of {} kept{selected}{all}\n", self.selected, self.rows)
    }
}

/// A clause with the accuracy and its interval; empty if no row has a label.
fn format_accuracy(name: &str, accuracy: AccuracyCount) -> String {
    let Some(share) = accuracy.share() else { return String::new() };
    let grades: Vec<f64> = (0..accuracy.total).map(|i| f64::from(i < accuracy.right)).collect();
    let [low, high] = interval(&grades, SCORE);
    format!("; {name} {:.1} % [{:.1}, {:.1}]", 100.0 * share, 100.0 * low, 100.0 * high)
}

/// The key of the answer that a row is trained on, if any.
fn trained_label(teacher_answer: &TeacherAnswer) -> Option<&str> {
    if teacher_answer.is_trained_on() { teacher_answer.vote.majority.as_deref() } else { None }
}

/// Decodes the teacher's answers of one generation, sorted by row.
fn read_generation(generation: &[&EvalRow]) -> anyhow::Result<Vec<(u64, TeacherAnswer)>> {
    let mut answers = Vec::new();
    for stored in generation {
        answers.push((stored.row, stored.read()?));
    }
    answers.sort_by_key(|(row, _)| *row);
    Ok(answers)
}

impl Relabelled {
    /// Recomputes the pseudo-labels under `rule`. If that is the run's own, they must match the recorded ones.
    pub fn recompute(run: &RecordedRun, rule: &RunConfig, is_own_rule: bool) -> anyhow::Result<Self> {
        let mut relabelled = Self::default();
        let answers: Vec<&EvalRow> = run.history.evals.iter().filter(|e| e.purpose == TaskKind::Teach.name()).collect();
        for generation in answers.chunk_by(|a, b| a.version == b.version) {
            let version = generation[0].version;
            let answered = read_generation(generation)?;
            let adds_neighbours = rule.pool.neighbours > 0 && run.inputs.config.pool.neighbours == 0;
            ensure!(
                !adds_neighbours || answered.iter().any(|(_, answer)| answer.features.is_some()),
                "pool.neighbours: this run recorded no image features; only a run with pool.neighbours above 0 does"
            );

            for (row, teacher_answer) in pooled(&run.inputs, rule, &answered)? {
                let recorded = run.inputs.teacher.get(version, row).context("the ledger lacks a pseudo-label")?;
                let differs = trained_label(&recorded) != trained_label(&teacher_answer);
                ensure!(
                    !(is_own_rule && differs && recorded.pool.is_some()),
                    "row {row}: the recorded pseudo-label does not follow from the run's own rule: the ledger is of \
                     another version of Quorum"
                );
                if differs {
                    relabelled.changed += 1;
                }
                relabelled.recorded.add(run, row, &recorded);
                relabelled.recomputed.add(run, row, &teacher_answer);
                relabelled.votes.add(version, row, teacher_answer);
            }
        }
        ensure!(relabelled.recorded.rows > 0, "the teacher of this run has not answered yet");
        Ok(relabelled)
    }

    pub fn to_json(&self) -> Value {
        json!({"was": self.recorded.to_json(), "would": self.recomputed.to_json(), "changed": self.changed})
    }

    pub fn to_text(&self, is_own_rule: bool) -> String {
        let recorded = format!("pseudo-labels: {}", self.recorded.to_text());
        if is_own_rule {
            recorded
        } else {
            format!("{recorded}     would be: {}{} rows would change\n", self.recomputed.to_text(), self.changed)
        }
    }
}
