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
    references: HashMap<u64, [Vec<String>; 2]>,
}

/// The label's answers, including repeats, in two forms: with option letters replaced by their text, and as written.
fn references(record: &Record, notation: Notation) -> [Vec<String>; 2] {
    let written = Label::references(record.answer.as_deref().unwrap_or_default(), notation);
    let text = |answer: &String| {
        ('A'..='Z')
            .zip(&record.choices)
            .find(|(letter, _)| answer.chars().eq([*letter]))
            .map_or(answer, |(_, text)| text)
            .clone()
    };
    [written.iter().map(text).collect(), written]
}

impl Scorer {
    /// Fails if the labels do not suit a metric.
    pub fn new(metrics: &[Metric], records: &[Record], notation: Notation) -> anyhow::Result<Self> {
        let of = |record: &Record| references(record, notation);
        if metrics.contains(&Metric::Vqa)
            && let Some(Record { row, .. }) = records.iter().find(|record| of(record)[0].len() < 2)
        {
            bail!(
                "--metric vqa needs every annotator's answer, but the label of row {row} has only one; name the \
                 column that lists them, with repeats: --set data.answer_column=NAME"
            );
        }
        Ok(Self {
            metrics: metrics.to_vec(),
            references: records.iter().map(|record| (record.row, of(record))).collect(),
        })
    }

    /// Scores each greedy answer; a missing one gets 0.
    pub fn score(&self, answers: &mut [Answered]) {
        for answered in answers {
            let given = answered.greedy_answer.as_deref().zip(self.references.get(&answered.row));
            let score = |metric| {
                let score = match metric {
                    Metric::Vqa => benchmark::vqa_accuracy,
                    Metric::Anls => benchmark::anls,
                    Metric::Relaxed => benchmark::relaxed_accuracy,
                };
                given.map_or(0.0, |(answer, [texts, written])| score(answer, texts).max(score(answer, written)))
            };
            answered.metrics = self.metrics.iter().map(|&metric| (metric, score(metric))).collect();
        }
    }
}
