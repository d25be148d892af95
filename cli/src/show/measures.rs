//! The measures of an evaluation that tables and model cards show.

use quorum_votes::evaluate::{EvalMetrics, Gain, Gains};

/// One way to measure accuracy.
pub(super) struct AccuracyMeasure {
    pub name: &'static str,
    /// The accuracy, from 0 to 1.
    pub value: fn(&EvalMetrics) -> f64,
    /// Its 95 % interval.
    interval: fn(&EvalMetrics) -> [f64; 2],
    /// How training changed it.
    pub gain: fn(&Gains) -> Gain,
}

/// All measures, in the order they are shown.
pub(super) const MEASURES: [AccuracyMeasure; 4] = [
    AccuracyMeasure {
        name: "greedy",
        value: |metrics| metrics.greedy,
        interval: |metrics| metrics.greedy_interval,
        gain: |gains| gains.greedy,
    },
    AccuracyMeasure {
        name: "mean of samples",
        value: |metrics| metrics.mean,
        interval: |metrics| metrics.mean_interval,
        gain: |gains| gains.mean,
    },
    AccuracyMeasure {
        name: "mean, low temperature",
        value: |metrics| metrics.mean_cool,
        interval: |metrics| metrics.mean_cool_interval,
        gain: |gains| gains.mean_cool,
    },
    AccuracyMeasure {
        name: "vote",
        value: |metrics| metrics.vote,
        interval: |metrics| metrics.vote_interval,
        gain: |gains| gains.vote,
    },
];

impl AccuracyMeasure {
    /// Formats the accuracy and its interval in percent, padded for a table.
    pub fn format_cell(&self, metrics: &EvalMetrics) -> String {
        let value = (self.value)(metrics);
        let [low, high] = (self.interval)(metrics);
        format!("{:5.1} [{:4.1}, {:4.1}]", 100.0 * value, 100.0 * low, 100.0 * high)
    }
}
