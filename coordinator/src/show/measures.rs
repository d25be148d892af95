//! The measures of an evaluation that tables and model cards show.

use quorum_labels::evaluate::{EvalMetrics, Gain, Gains};

/// A measure: its name, its value with interval, and its change.
pub(crate) type Measure = (&'static str, fn(&EvalMetrics) -> (f64, [f64; 2]), fn(&Gains) -> Gain);

/// All measures, in the order they are shown.
pub(crate) const MEASURES: [Measure; 4] = [
    ("greedy", |f| (f.greedy, f.greedy_interval), |g| g.greedy),
    ("mean of samples", |f| (f.mean, f.mean_interval), |g| g.mean),
    ("mean, low temperature", |f| (f.mean_cool, f.mean_cool_interval), |g| g.mean_cool),
    ("vote", |f| (f.vote, f.vote_interval), |g| g.vote),
];

pub(crate) fn cell(metrics: &EvalMetrics, get: fn(&EvalMetrics) -> (f64, [f64; 2])) -> String {
    let (value, [low, high]) = get(metrics);
    format!("{:5.1} [{:4.1}, {:4.1}]", 100.0 * value, 100.0 * low, 100.0 * high)
}
