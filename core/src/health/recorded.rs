//! Test data: piecewise-linear approximations of recorded runs' charts.

use super::tests::{line, with};
use super::{Level, Point, Probe};
use serde_json::{Value, json};

/// Metrics of a step with `groups` groups of 8.
/// The array holds agreement, vote entropy, and the shares of unanimous, dropped and common-answer groups.
pub(super) fn votes(
    groups: f64,
    [agreement, entropy, unanimous, dropped, common]: [f64; 5],
    tokens: f64,
    kl: Option<f64>,
) -> Value {
    let whole = unanimous * groups;
    let left = dropped * groups;
    with(json!({
        "agreement_mean": agreement, "vote_entropy_mean": entropy, "distinct_answers_mean": entropy.exp(), "common_answer_ratio": common,
        "votes_zero_variance": whole, "votes_below_threshold": left, "votes_tie": 0.0, "votes_used": groups - whole - left,
        "groups_used": groups - whole - left, "groups_dropped": left, "samples": 8.0 * groups, "entropy": tokens, "kl": kl
    }))
}

/// Interpolates metrics linearly between (step, metrics) corners. The last corner marks the end.
pub(super) fn curve(corners: &[(usize, Value)]) -> Vec<Point> {
    corners.windows(2).flat_map(|c| line(c[1].0 - c[0].0, &c[0].1, &c[1].1)).collect()
}

/// `quorum-bench collapse --kinds hard`, seed 1: images rotated so far that the model reads few.
/// Greedy accuracy was 84 % at the start, 59 % after 10 steps and 8 % after 20.
pub(super) fn hard() -> Vec<Point> {
    curve(&[
        (0, votes(128.0, [0.38, 1.5, 0.02, 0.3, 0.16], 0.1, None)),
        (10, votes(128.0, [0.45, 1.26, 0.03, 0.25, 0.21], 0.08, None)),
        (15, votes(128.0, [0.56, 1.02, 0.1, 0.15, 0.27], 0.05, None)),
        (20, votes(128.0, [0.92, 0.21, 0.6, 0.02, 0.32], 0.01, None)),
        (30, votes(128.0, [0.99, 0.03, 0.92, 0.0, 0.4], 0.002, None)),
        (140, votes(128.0, [0.99, 0.02, 0.95, 0.0, 0.35], 0.001, None)),
    ])
}

pub(super) struct DocumentedRun {
    pub name: &'static str,
    pub points: Vec<Point>,
    /// The evaluations before and after training.
    pub probes: [Probe; 2],
    pub level: Level,
}

/// The runs of docs/training/monitoring.md, as their charts show them.
pub(super) fn documented() -> [DocumentedRun; 4] {
    let default = curve(&[
        (0, votes(128.0, [0.74, 0.65, 0.27, 0.24, 0.12], 0.05, Some(0.0))),
        (5, votes(128.0, [0.80, 0.45, 0.36, 0.18, 0.11], 0.03, Some(0.01))),
        (20, votes(128.0, [0.85, 0.33, 0.48, 0.12, 0.11], 0.02, Some(0.03))),
        (140, votes(128.0, [0.89, 0.24, 0.59, 0.09, 0.10], 0.013, Some(0.06))),
    ]);
    let greedy = curve(&[
        (0, votes(128.0, [0.74, 0.65, 0.27, 0.24, 0.15], 0.03, None)),
        (7, votes(128.0, [0.71, 0.62, 0.25, 0.28, 0.25], 0.025, None)),
        (16, votes(128.0, [0.99, 0.02, 0.97, 0.0, 0.35], 0.004, None)),
        (30, votes(128.0, [1.0, 0.0, 1.0, 0.0, 0.5], 0.001, None)),
        (100, votes(128.0, [1.0, 0.0, 1.0, 0.0, 0.63], 0.0, None)),
    ]);
    let mut words = curve(&[
        (0, votes(32.0, [0.44, 1.2, 0.0, 0.5, 0.08], 0.5, Some(0.0))),
        (3, votes(32.0, [0.55, 1.0, 0.1, 0.3, 0.07], 0.4, Some(0.05))),
        (10, votes(32.0, [0.88, 0.23, 0.5, 0.05, 0.06], 0.25, Some(0.2))),
        (24, votes(32.0, [0.95, 0.13, 0.78, 0.0, 0.06], 0.17, Some(0.3))),
    ]);
    words[10].kl = Some(2.8);
    words[12].kl = Some(4.0);
    let mut random = curve(&[
        (0, votes(128.0, [0.73, 0.65, 0.25, 0.25, 0.12], 0.05, Some(0.0))),
        (45, votes(128.0, [0.48, 1.25, 0.05, 0.65, 0.16], 0.1, Some(0.16))),
        (140, votes(128.0, [0.5, 1.19, 0.04, 0.65, 0.16], 0.1, Some(0.1))),
    ]);
    random.iter_mut().for_each(|p| p.dropped = Some(0.0));
    let probe = |greedy, mean| Probe { version: 0, n: 2000.0, greedy, mean };
    [
        DocumentedRun {
            name: "default",
            points: default,
            probes: [probe(0.837, 0.567), probe(0.839, 0.805)],
            level: Level::Healthy,
        },
        DocumentedRun {
            name: "greedy",
            points: greedy,
            probes: [probe(0.837, 0.567), probe(0.073, 0.072)],
            level: Level::Collapsing,
        },
        DocumentedRun {
            name: "words",
            points: words,
            probes: [probe(0.385, 0.06), probe(0.783, 0.644)],
            level: Level::Healthy,
        },
        DocumentedRun {
            name: "random",
            points: random,
            probes: [probe(0.837, 0.567), probe(0.538, 0.283)],
            level: Level::Collapsing,
        },
    ]
}
