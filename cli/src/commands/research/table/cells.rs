//! Aggregates cells: metrics over questions and seeds, the change from the start model, and the cost.

use crate::answers::results::{Answered, BASE_METRICS, Mean, estimate_mean};
use crate::answers::synthesis::Summary;
use crate::runs::json::read_json;
use anyhow::{Context, ensure};
use quorum_store::rundir::REPORT;
use quorum_votes::evaluate::average;
use quorum_votes::interval::{DIFFERENCE, SCORE};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// A cell with all its stages and evaluations.
#[derive(Debug, Default)]
pub(super) struct FinishedCell {
    pub runs: Vec<Cost>,
    pub syntheses: Vec<Summary>,
    /// One entry per evaluated data set.
    pub answers: Vec<Vec<Answered>>,
}

/// The results of one method on one training set, or on all of them.
#[derive(Debug, Clone, Default)]
pub(super) struct MethodRow {
    pub method: String,
    pub train: String,
    /// One entry per table column.
    pub cells: Vec<CellMetrics>,
    /// Number of finished cells.
    pub runs: usize,
    /// Mean cost of the finished cells.
    pub cost: Cost,
    pub syntheses: Vec<Summary>,
}

/// The baseline and the column layout: the test sets, their mean if there are several, then the validation data.
pub(super) struct TableColumns {
    /// The start model's answers to the test sets, and then to the validation data.
    pub start: Vec<Option<Vec<Answered>>>,
    pub tests: usize,
}

impl TableColumns {
    /// Given one entry per data set, inserts the test sets' mean after them if there are several.
    pub fn insert_mean<T>(&self, mut columns: Vec<T>, compute_mean: impl Fn(&[T]) -> T) -> Vec<T> {
        if let Some(tests) = columns.get(..self.tests)
            && tests.len() > 1
        {
            let mean = compute_mean(tests);
            columns.insert(self.tests, mean);
        }
        columns
    }

    pub fn aggregate_start_model(&self) -> anyhow::Result<Vec<CellMetrics>> {
        let mut metrics = Vec::new();
        for answers in &self.start {
            metrics.push(CellMetrics::aggregate(answers, None)?);
        }
        Ok(self.insert_mean(metrics, CellMetrics::mean))
    }

    pub fn aggregate_row(&self, method: &str, train: &str, cells: &[&FinishedCell]) -> anyhow::Result<MethodRow> {
        let mut metrics = Vec::new();
        for (column, start) in self.start.iter().enumerate() {
            let answers = cells.iter().filter_map(|cell| cell.answers.get(column));
            metrics.push(CellMetrics::aggregate(answers, start.as_deref())?);
        }
        Ok(MethodRow {
            method: method.into(),
            train: train.into(),
            cells: self.insert_mean(metrics, CellMetrics::mean),
            runs: cells.len(),
            cost: Cost::average(cells),
            syntheses: cells.iter().flat_map(|cell| &cell.syntheses).copied().collect(),
        })
    }
}

/// `samples` and `tokens` count training steps only.
/// Sampling by teachers, judges and synthesis shows only in `seconds`.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Cost {
    pub samples: f64,
    pub tokens: f64,
    pub seconds: f64,
}

impl Cost {
    /// The mean cost of a cell, with all its stages.
    fn average(cells: &[&FinishedCell]) -> Self {
        let mut total = Self::default();
        for run in cells.iter().flat_map(|cell| &cell.runs) {
            total.samples += run.samples;
            total.tokens += run.tokens;
            total.seconds += run.seconds;
        }
        for synthesis in cells.iter().flat_map(|cell| &cell.syntheses) {
            total.seconds += synthesis.seconds;
        }
        let count = cells.len().max(1) as f64;
        Self { samples: total.samples / count, tokens: total.tokens / count, seconds: total.seconds / count }
    }

    /// Reads the cost of the finished run in `dir`.
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let report: Value = read_json(&dir.join(REPORT))?;
        let path = dir.join("metrics.jsonl");
        let steps = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let steps = steps.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(Self {
            samples: report["samples"].as_f64().unwrap_or(0.0),
            tokens: steps.filter_map(|step| step["tokens"].as_f64()).sum(),
            seconds: report["seconds"].as_f64().unwrap_or(0.0),
        })
    }
}

/// The metrics on one test set.
#[derive(Debug, Clone, Default)]
pub(super) struct CellMetrics {
    /// Number of finished evaluations, one per seed.
    pub seeds: usize,
    pub questions: usize,
    /// Each metric's mean over questions and seeds.
    pub after: BTreeMap<&'static str, Mean>,
    /// Each metric's paired difference from the start model.
    pub change: BTreeMap<&'static str, Mean>,
    /// Greedy change of each seed.
    pub change_by_seed: Vec<f64>,
}

impl CellMetrics {
    /// The unweighted mean over test sets. It has only the metrics and seeds that all of them have.
    fn mean(tests: &[Self]) -> Self {
        let mut combined = Self {
            seeds: tests.iter().map(|test| test.seeds).min().unwrap_or(0),
            questions: tests.iter().map(|test| test.questions).sum(),
            ..Self::default()
        };
        for (name, _) in BASE_METRICS {
            if let Some(mean) = combine_means(tests.iter().map(|test| test.after.get(name))) {
                combined.after.insert(name, mean);
            }
            if let Some(mean) = combine_means(tests.iter().map(|test| test.change.get(name))) {
                combined.change.insert(name, mean);
            }
        }
        for seed in 0..combined.seeds {
            let terms = tests.iter().map(|test| Some(test.change_by_seed.get(seed)? / tests.len() as f64));
            if let Some(change) = terms.sum::<Option<f64>>() {
                combined.change_by_seed.push(change);
            }
        }
        combined
    }

    /// Aggregates one evaluation per seed. Intervals are over questions, each averaged over seeds first.
    pub fn aggregate<'a>(
        seeds: impl IntoIterator<Item = &'a Vec<Answered>>,
        base: Option<&[Answered]>,
    ) -> anyhow::Result<Self> {
        let seeds: Vec<&Vec<Answered>> = seeds.into_iter().collect();
        let Some(first) = seeds.first() else { return Ok(Self::default()) };
        let has_same_rows = |other: &[Answered]| other.iter().map(|a| a.row).eq(first.iter().map(|a| a.row));
        ensure!(
            seeds.iter().all(|seed| has_same_rows(seed)) && base.is_none_or(has_same_rows),
            "evaluations of one test set asked different questions: the data changed; remove the *-on-*.jsonl and \
             start-*.jsonl in `out`"
        );

        let base_by_row: HashMap<u64, &Answered> = base.unwrap_or_default().iter().map(|a| (a.row, a)).collect();
        let subtract_base = |mut scores: Vec<f64>, metric: fn(&Answered) -> f64| {
            for (score, answer) in scores.iter_mut().zip(first.iter()) {
                *score -= base_by_row.get(&answer.row).copied().map_or(0.0, metric);
            }
            scores
        };

        let mut cell = Self { seeds: seeds.len(), questions: first.len(), ..Self::default() };
        for (name, metric) in BASE_METRICS {
            let scores: Vec<f64> = (0..first.len()).map(|question| average_seeds(&seeds, question, metric)).collect();
            cell.after.insert(name, estimate_mean(&scores, SCORE));
            if base.is_some() {
                cell.change.insert(name, estimate_mean(&subtract_base(scores, metric), DIFFERENCE));
            }
        }
        if base.is_some() {
            let (_, greedy) = BASE_METRICS[0];
            for answers in &seeds {
                let scores = answers.iter().map(greedy).collect();
                cell.change_by_seed.push(average(&subtract_base(scores, greedy)));
            }
        }
        Ok(cell)
    }
}

/// Averages the score of one question over the seeds.
fn average_seeds(seeds: &[&Vec<Answered>], question: usize, metric: fn(&Answered) -> f64) -> f64 {
    let total: f64 = seeds.iter().filter_map(|answers| answers.get(question)).map(metric).sum();
    total / seeds.len() as f64
}

/// Averages means, unless one is missing. They are assumed independent, so their margins add in quadrature.
fn combine_means<'a>(means: impl Iterator<Item = Option<&'a Mean>>) -> Option<Mean> {
    let means: Vec<&Mean> = means.collect::<Option<_>>()?;
    let count = means.len() as f64;
    let mean = means.iter().map(|m| m.mean).sum::<f64>() / count;
    let margin = |end: usize| {
        let squares: f64 = means.iter().map(|m| (m.interval[end] - m.mean).powi(2)).sum();
        squares.sqrt() / count
    };
    Some(Mean { mean, interval: [mean - margin(0), mean + margin(1)] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_sets_count_alike_and_their_errors_add_in_squares() {
        let test = |mean, half: f64, questions| {
            let change = BTreeMap::from([("greedy", Mean { mean, interval: [mean - half, mean + 2.0 * half] })]);
            CellMetrics { seeds: 1, questions, change, change_by_seed: vec![mean], ..CellMetrics::default() }
        };
        let both = CellMetrics::mean(&[test(10.0, 3.0, 100), test(20.0, 4.0, 900)]);
        assert_eq!(both.change["greedy"], Mean { mean: 15.0, interval: [12.5, 20.0] });
        assert_eq!((both.questions, both.change_by_seed), (1000, vec![15.0]));
        assert!(CellMetrics::mean(&[test(10.0, 3.0, 100), CellMetrics::default()]).change.is_empty());
    }
}
