//! Scores the greedy answers by the metrics of `--metric`.

use crate::answers::metric::Metric;
use crate::answers::results::Answered;
use anyhow::bail;
use quorum_core::answer::{Label, Notation, benchmark};
use quorum_data::Record;
use std::collections::HashMap;

/// The requested metrics, and each row's reference answers.
pub(super) struct Scorer {
    metrics: Vec<Metric>,
    references: HashMap<u64, ReferenceAnswers>,
}

/// The answers in a row's label, including repeats.
struct ReferenceAnswers {
    written: Vec<String>,
    /// The same answers, with option letters replaced by their text.
    spelled_out: Vec<String>,
}

impl ReferenceAnswers {
    fn new(record: &Record, notation: Notation) -> Self {
        let written = Label::references(record.answer.as_deref().unwrap_or_default(), notation);
        let spelled_out = written.iter().map(|answer| spell_out(answer, &record.choices)).collect();
        Self { written, spelled_out }
    }

    /// The better of the answer's scores against the two forms.
    fn score(&self, answer: &str, metric: Metric) -> f64 {
        let score = match metric {
            Metric::Vqa => benchmark::vqa_accuracy,
            Metric::Anls => benchmark::anls,
            Metric::Relaxed => benchmark::relaxed_accuracy,
        };
        score(answer, &self.spelled_out).max(score(answer, &self.written))
    }
}

/// Replaces the letter of an option by its text. Any other answer stays as it is.
fn spell_out(answer: &str, choices: &[String]) -> String {
    for (letter, text) in ('A'..='Z').zip(choices) {
        if answer.chars().eq([letter]) {
            return text.clone();
        }
    }
    answer.to_owned()
}

impl Scorer {
    /// Fails if the labels do not suit a metric.
    pub fn new(metrics: &[Metric], records: &[Record], notation: Notation) -> anyhow::Result<Self> {
        let mut references = HashMap::new();
        for record in records {
            let row = record.row;
            let answers = ReferenceAnswers::new(record, notation);
            if metrics.contains(&Metric::Vqa) && answers.written.len() < 2 {
                bail!(
                    "--metric vqa needs every annotator's answer, but the label of row {row} has only one; name the \
                     column that lists them, with repeats: --set data.answer_column=NAME"
                );
            }
            references.insert(row, answers);
        }
        Ok(Self { metrics: metrics.to_vec(), references })
    }

    /// Scores each greedy answer; a missing one gets 0.
    pub fn score(&self, answers: &mut [Answered]) {
        for answered in answers {
            let given = answered.greedy_answer.as_deref().zip(self.references.get(&answered.row));
            let score = |metric| given.map_or(0.0, |(answer, references)| references.score(answer, metric));
            answered.metrics = self.metrics.iter().map(|&metric| (metric, score(metric))).collect();
        }
    }
}
