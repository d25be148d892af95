//! Formats the metrics of steps and evaluations, for both the progress display and `quorum status`.

use quorum_core::text::{duration, row_rate};
use quorum_core::vote::Outcome;
use quorum_scheduler::model_after;
use quorum_store::record::text::thousands;
use quorum_votes::evaluate::EvalMetrics;
use serde_json::Value;

/// How fast the newest step was.
#[derive(Clone, Copy)]
pub(super) struct StepPace {
    pub seconds: f64,
    /// The estimate for the rest of the run.
    pub seconds_left: f64,
    pub tokens_per_second: f64,
}

/// Formats a step's line of metrics.jsonl and its pace, most important metric first.
pub(super) fn format_step_metrics(metrics: &Value, pace: StepPace) -> Vec<String> {
    // A step may have no value for a metric.
    let value = |key: &str| metrics.get(key).and_then(Value::as_f64);
    let number = |key: &str, digits: usize| value(key).map_or("–".into(), |value| format!("{value:.digits$}"));
    let left = format!("{} left", duration(pace.seconds_left));

    // Only a step that samples has rewards and votes of its own.
    if metrics.get("entropy_sampled").is_none() {
        return vec![
            format!("loss {}", number("loss", 4)),
            left,
            row_rate(value("samples").unwrap_or(0.0), pace.seconds),
        ];
    }

    let rows = Outcome::ALL.iter().filter_map(|outcome| value(&format!("votes_{}", outcome.label()))).sum();
    let reward = number("reward_mean", 3);
    let agreement = number("agreement_mean", 3);
    let mut parts =
        vec![format!("reward {reward}"), format!("agreement {agreement}"), left, row_rate(rows, pace.seconds)];
    // After a resume, all of a step's responses may come from the ledger.
    if pace.tokens_per_second > 0.0 {
        parts.push(format!("{} tok/s", thousands(pace.tokens_per_second)));
    }
    parts
}

pub(super) fn format_evaluation(version: u64, metrics: &EvalMetrics) -> String {
    let percent =
        |value: f64, [low, high]: [f64; 2]| format!("{:.1} % [{:.1}, {:.1}]", 100.0 * value, 100.0 * low, 100.0 * high);
    let mut figures = Vec::from_iter(metrics.reward.map(|reward| format!("reward {reward}")));
    if metrics.has_accuracy() {
        figures.push(format!(
            "greedy {}  mean {}  mean at low temperature {}  vote {}",
            percent(metrics.greedy, metrics.greedy_interval),
            percent(metrics.mean, metrics.mean_interval),
            percent(metrics.mean_cool, metrics.mean_cool_interval),
            percent(metrics.vote, metrics.vote_interval)
        ));
    }
    format!("{} on {} held-out rows: {}", model_after(version), metrics.n, figures.join("  "))
}
