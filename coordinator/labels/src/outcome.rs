//! Did the model get better? The headline of every report, from the paired change in held-out greedy accuracy alone.

use super::evaluate::{Gain, Gains};
use quorum_core::text::count;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    Improved,
    Worse,
    CannotTell,
    NotMeasured,
}

impl Level {
    /// Classifies a gain by whether its interval is above, below or around zero.
    pub fn of(gain: Gain) -> Self {
        match gain.interval {
            [low, _] if low > 0.0 => Self::Improved,
            [_, high] if high < 0.0 => Self::Worse,
            _ => Self::CannotTell,
        }
    }
}

/// Whether the model improved, with the evidence or a next step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub level: Level,
    pub line: String,
}

impl Default for Outcome {
    fn default() -> Self {
        let line = "`coordinator compare RUN_DIR --data HELD_OUT` needs no labels; a run with --test is measured after its last step";
        Self { level: Level::NotMeasured, line: line.into() }
    }
}

impl Outcome {
    /// The outcome after `steps` steps, given the gains on `n` questions.
    pub fn of(steps: u64, gains: Option<Gains>, n: Option<u64>) -> Self {
        let Some((Gains { greedy, .. }, n)) = gains.zip(n) else { return Self::default() };
        let (steps, questions) = (count(steps, "step"), count(n, "held-out question"));
        let line = format!("greedy accuracy changed by {greedy} points in {steps}, on {questions}");
        match Level::of(greedy) {
            Level::CannotTell => Self { level: Level::CannotTell, line: format!("{line}; {}", more_labels(greedy, n)) },
            level => Self { level, line },
        }
    }

    /// The latest of several measurements of one model. Mentions an earlier one that disagrees, so remeasuring hides nothing.
    pub fn followed_by(self, later: &[Self]) -> Self {
        let Some((last, between)) = later.split_last() else { return self };
        let earlier_with =
            |level| between.iter().rev().chain([&self]).find(|one| one.level == level && level != last.level);
        match earlier_with(Level::Worse).or_else(|| earlier_with(Level::Improved)) {
            Some(other) => {
                Self { level: last.level, line: format!("{}. An earlier measurement said {other}", last.line) }
            }
            None => last.clone(),
        }
    }

    /// The outcome of the newest evaluation in the output of [`metrics_by_version`](super::evaluate::figures_by_version).
    pub fn of_newest(evaluations: &Value) -> Self {
        let of = |(version, metrics): (&String, &Value)| {
            Some(Self::of(
                version.parse().ok()?,
                serde_json::from_value(metrics.get("gain")?.clone()).ok(),
                metrics["n"].as_u64(),
            ))
        };
        evaluations.as_object().into_iter().flatten().find_map(of).unwrap_or_default()
    }
}

fn more_labels(gain: Gain, n: u64) -> String {
    let (more, size) = shortfall(gain, n);
    format!("about {more:.0} more labels would show a change of {:.1} points", 100.0 * size)
}

/// Returns how many questions beyond `n` (rounded up to tens) would detect a change with 80 % power, and the size of
/// that change: the observed one, or half the current margin if it is zero.
pub(super) fn shortfall(Gain { change, interval: [low, high] }: Gain, n: u64) -> (f64, f64) {
    let margin = (high - low) / 2.0;
    let size = if change == 0.0 { margin / 2.0 } else { change.abs() };
    // The margin shrinks with √n. 80 % power needs twice the n at which the margin equals the change.
    let more = (n as f64 * (2.0 * (margin / size).powi(2) - 1.0)).max(1.0);
    ((more / 10.0).ceil() * 10.0, size)
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Improved => "improved",
            Self::Worse => "worse",
            Self::CannotTell => "cannot tell",
            Self::NotMeasured => "not measured",
        })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.level, self.line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluate::{Evaluation, Graded, metrics_by_version};
    use quorum_core::TaskKind;

    /// The outcome of evaluations after 0, 1, … steps, with the first `right` of 100 questions correct in each.
    fn of(right: &[u32]) -> Outcome {
        let evaluation = |&right: &u32| {
            let mut evaluation = Evaluation::default();
            for (index, kind) in (0..100).flat_map(|index| TaskKind::EVALUATION.map(|kind| (index, kind))) {
                evaluation.add(index, index.into(), kind, Graded { correct: vec![index < right], ..Graded::failed(1) });
            }
            evaluation
        };
        Outcome::of_newest(&serde_json::json!(metrics_by_version(
            &(0..).zip(right.iter().map(evaluation)).collect(),
            100
        )))
    }

    #[test]
    fn a_later_measurement_leads_but_hides_no_loss() {
        let (worse, unclear) = (of(&[73, 60]), of(&[73, 73]));
        assert_eq!(Outcome::default().followed_by(&[unclear.clone(), worse.clone()]), worse);
        let both = worse.clone().followed_by(&[unclear]);
        assert!(both.level == Level::CannotTell && both.line.ends_with(&worse.to_string()), "{both}");
    }

    #[test]
    fn the_newest_evaluation_is_held_against_the_start() {
        assert_eq!([of(&[]), of(&[73])].map(|outcome| outcome.level), [Level::NotMeasured; 2]);
        assert_eq!(of(&[73, 90, 64]).level, Level::Worse);
        assert_eq!(of(&[73, 90, 82]).level, Level::Improved);
        assert_eq!(of(&[73, 73]).level, Level::CannotTell);
        let unclear = of(&[73, 76]).to_string();
        assert!(unclear.starts_with("cannot tell: greedy accuracy changed by +3.0 [-2.1, 7.8]"), "{unclear}");
        assert!(unclear.contains("about 450 more labels"), "{unclear}");
    }
}
