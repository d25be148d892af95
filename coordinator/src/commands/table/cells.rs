//! Aggregates cells: metrics over questions and seeds, the change from the start model, and the cost.

use crate::answers::results::{Answered, BASE_METRICS, Mean, estimate_mean};
use crate::answers::synthesis::Summary;
use crate::runs::json::read_json;
use anyhow::{Context, ensure};
use quorum_labels::evaluate::average;
use quorum_labels::interval::{DIFFERENCE, SCORE};
use quorum_store::rundir::REPORT;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// A cell with all its stages and evaluations.
#[derive(Debug, Default)]
pub(super) struct FinishedCell {
    pub runs: Vec<Cost>,
    pub made: Vec<Summary>,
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
    pub made: Vec<Summary>,
}

/// The baseline and the column layout: the test sets, their mean if there are several, then the validation data.
pub(super) struct Columns {
    /// The start model's answers to the test sets, and then to the validation data.
    pub start: Vec<Option<Vec<Answered>>>,
    pub tests: usize,
}

impl Columns {
    /// Given one entry per data set, inserts the test sets' mean after them if there are several.
    pub fn with_mean<T>(&self, mut each: Vec<T>, mean: impl Fn(&[T]) -> T) -> Vec<T> {
        if let Some(mean) = each.get(..self.tests).filter(|tests| tests.len() > 1).map(mean) {
            each.insert(self.tests, mean);
        }
        each
    }

    pub fn start_model(&self) -> anyhow::Result<Vec<CellMetrics>> {
        let each = self.start.iter().map(|answers| CellMetrics::aggregate(answers, None));
        Ok(self.with_mean(each.collect::<anyhow::Result<_>>()?, CellMetrics::mean))
    }

    pub fn row(&self, method: &str, train: &str, cells: &[&FinishedCell]) -> anyhow::Result<MethodRow> {
        let answers = |at: usize| cells.iter().filter_map(move |cell| cell.answers.get(at));
        let each =
            self.start.iter().enumerate().map(|(at, start)| CellMetrics::aggregate(answers(at), start.as_deref()));
        let made: Vec<Summary> = cells.iter().flat_map(|cell| &cell.made).copied().collect();
        let making = made.iter().map(|made| Cost { seconds: made.seconds, ..Cost::default() });
        let costs: Vec<Cost> = cells.iter().flat_map(|cell| &cell.runs).copied().chain(making).collect();
        let mean =
            |of: fn(&Cost) -> f64| costs.iter().fold(0.0, |sum, cost| sum + of(cost)) / cells.len().max(1) as f64;
        Ok(MethodRow {
            method: method.into(),
            train: train.into(),
            cells: self.with_mean(each.collect::<anyhow::Result<_>>()?, CellMetrics::mean),
            runs: cells.len(),
            cost: Cost { samples: mean(|c| c.samples), tokens: mean(|c| c.tokens), seconds: mean(|c| c.seconds) },
            made,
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
    /// Reads the cost of the finished run in `dir`.
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let report: Value = read_json(&dir.join(REPORT))?;
        let path = dir.join("metrics.jsonl");
        let steps = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let tokens =
            steps.lines().filter_map(|step| serde_json::from_str::<Value>(step).ok()?["tokens"].as_f64()).sum();
        let [samples, seconds] = ["samples", "seconds"].map(|key| report[key].as_f64().unwrap_or(0.0));
        Ok(Self { samples, tokens, seconds })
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
    pub each: Vec<f64>,
}

impl CellMetrics {
    /// Unweighted mean over test sets. They are assumed independent, so their interval half-widths add in quadrature.
    fn mean(tests: &[Self]) -> Self {
        let n = tests.len() as f64;
        let over = |of: fn(&Self) -> &BTreeMap<&'static str, Mean>| {
            let one = |name: &'static str| {
                let all: Vec<&Mean> = tests.iter().map(|test| of(test).get(name)).collect::<Option<_>>()?;
                let mean = all.iter().map(|m| m.mean).sum::<f64>() / n;
                let [below, above] =
                    [0, 1].map(|end| all.iter().map(|m| (m.interval[end] - m.mean).powi(2)).sum::<f64>().sqrt() / n);
                Some((name, Mean { mean, interval: [mean - below, mean + above] }))
            };
            BASE_METRICS.iter().filter_map(|(name, _)| one(name)).collect()
        };
        let seeds = tests.iter().map(|test| test.seeds).min().unwrap_or(0);
        let each = (0..seeds).filter_map(|i| tests.iter().map(|test| Some(test.each.get(i)? / n)).sum::<Option<f64>>());
        let questions = tests.iter().map(|test| test.questions).sum();
        Self { seeds, questions, after: over(|t| &t.after), change: over(|t| &t.change), each: each.collect() }
    }

    /// Aggregates one evaluation per seed. Intervals are over questions, each averaged over seeds first.
    pub fn aggregate<'a>(
        seeds: impl IntoIterator<Item = &'a Vec<Answered>>,
        base: Option<&[Answered]>,
    ) -> anyhow::Result<Self> {
        let seeds: Vec<&Vec<Answered>> = seeds.into_iter().collect();
        let Some(first) = seeds.first() else { return Ok(Self::default()) };
        let same = |other: &[Answered]| other.iter().map(|a| a.row).eq(first.iter().map(|a| a.row));
        ensure!(
            seeds.iter().all(|seed| same(seed)) && base.is_none_or(same),
            "evaluations of one test set asked different questions: the data changed; remove the *-on-*.jsonl and \
             start-*.jsonl in `out`"
        );
        let before: HashMap<u64, &Answered> = base.unwrap_or_default().iter().map(|a| (a.row, a)).collect();
        let over_seeds = |of: fn(&Answered) -> f64| {
            let at = |i: usize| seeds.iter().filter_map(|seed| seed.get(i)).map(of).sum::<f64>() / seeds.len() as f64;
            (0..first.len()).map(at).collect::<Vec<f64>>()
        };
        let less = |values: Vec<f64>, of: fn(&Answered) -> f64| {
            let base = |a: &Answered| before.get(&a.row).map_or(0.0, |b| of(b));
            values.into_iter().zip(first.iter()).map(|(value, a)| value - base(a)).collect::<Vec<f64>>()
        };
        let metrics = |range, f: &dyn Fn(fn(&Answered) -> f64) -> Vec<f64>| {
            BASE_METRICS.iter().map(|(name, of)| (*name, estimate_mean(&f(*of), range))).collect::<BTreeMap<_, _>>()
        };
        let greedy = BASE_METRICS[0].1;
        let each = |seed: &&Vec<Answered>| average(&less(seed.iter().map(greedy).collect(), greedy));
        let compared = base.is_some();
        Ok(Self {
            seeds: seeds.len(),
            questions: first.len(),
            after: metrics(SCORE, &over_seeds),
            change: if compared { metrics(DIFFERENCE, &|of| less(over_seeds(of), of)) } else { BTreeMap::new() },
            each: if compared { seeds.iter().map(each).collect() } else { Vec::new() },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_sets_count_alike_and_their_errors_add_in_squares() {
        let test = |mean, half: f64, questions| {
            let change = BTreeMap::from([("greedy", Mean { mean, interval: [mean - half, mean + 2.0 * half] })]);
            CellMetrics { seeds: 1, questions, change, each: vec![mean], ..CellMetrics::default() }
        };
        let both = CellMetrics::mean(&[test(10.0, 3.0, 100), test(20.0, 4.0, 900)]);
        assert_eq!(both.change["greedy"], Mean { mean: 15.0, interval: [12.5, 20.0] });
        assert_eq!((both.questions, both.each), (1000, vec![15.0]));
        assert!(CellMetrics::mean(&[test(10.0, 3.0, 100), CellMetrics::default()]).change.is_empty());
    }
}
