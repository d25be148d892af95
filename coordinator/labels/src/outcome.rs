//! Did the model get better? The headline of every report, from the paired change in held-out greedy accuracy alone.

use super::evaluate::{Gain, Gains};
use super::forgetting::Forgetting;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::path::Path;

/// Said if there is no image for which both models write a valid object.
pub const ONLY_FORMAT: &str = "as the two never both write it, this does not show which reads better; `quorum label` \
                               asks the start model field by field";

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

/// Whether the model improved. `finding`, `evidence` and `next` are for people, and empty in what older releases
/// stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub level: Level,
    /// All figures in one line.
    pub line: String,
    #[serde(default)]
    pub finding: String,
    #[serde(default)]
    pub evidence: String,
    /// What to do now. `RUN_DIR` stands for the run until [`Outcome::in_run`] names it.
    #[serde(default)]
    pub next: String,
    /// What changed on other questions than the task's. Empty if that was not checked.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub other_questions: String,
}

impl Default for Outcome {
    fn default() -> Self {
        let line = "`quorum compare RUN_DIR --data HELD_OUT` needs no labels; a run with --test is measured after its \
                    last step";
        Self {
            level: Level::NotMeasured,
            line: line.into(),
            finding: "nothing shows yet whether the model got better".into(),
            evidence: "that takes questions that it has not trained on, but no labels".into(),
            next: "measure it with quorum compare RUN_DIR --data HELD_OUT".into(),
            other_questions: String::new(),
        }
    }
}

impl Outcome {
    /// The outcome after `steps` steps, given the gains on `n` questions.
    pub fn of(steps: u64, gains: Option<Gains>, n: Option<u64>) -> Self {
        let Some((gains, n)) = gains.zip(n) else { return Self::default() };
        let greedy = gains.greedy;
        let steps = count(steps, "step");
        let questions = count(n, "held-out question");
        let mut outcome =
            Self::measured(greedy, &questions, &format!("{:.0} more labelled questions", shortfall(greedy, n).0));
        outcome.line = format!("greedy accuracy changed by {greedy} points in {steps}, on {questions}");
        if outcome.level == Level::CannotTell {
            outcome.line += &format!("; {}", more_labels(greedy, n));
        }
        if let Some(format) = describe_format(&gains) {
            outcome.line += &format!("; {format}");
            outcome.evidence += &format!("; {format}");
        }
        outcome
    }

    /// A trained model's `gain` on these `questions`, without a line.
    /// `more` is the data that would settle an unclear result.
    pub fn measured(gain: Gain, questions: &str, more: &str) -> Self {
        let level = Level::of(gain);
        let [change, low, high] = [gain.change, gain.interval[0], gain.interval[1]].map(|x| 100.0 * x);
        let (finding, next) = match level {
            Level::Improved => (
                format!("accuracy is {change:.1} points higher than the start model's"),
                "export the model with quorum export RUN_DIR --to DIR".into(),
            ),
            Level::Worse => (
                format!("accuracy is {:.1} points lower than the start model's", -change),
                "keep the start model; docs/troubleshooting.md lists the usual causes".into(),
            ),
            _ if gain.change == 0.0 => {
                ("accuracy is the same on these questions".into(), format!("about {more} would narrow this down"))
            }
            _ => (
                format!("accuracy changed by {change:+.1} points, which may be chance"),
                format!("about {more} would show whether it is real"),
            ),
        };
        let evidence = format!("on {questions}, the 95 % interval is {low:+.1} to {high:+.1} points");
        Self { level, line: String::new(), finding, evidence, next, other_questions: String::new() }
    }

    /// Names the run in the next step.
    #[must_use]
    pub fn in_run(self, dir: &Path) -> Self {
        Self { next: self.next.replacen("RUN_DIR", &quorum_core::shell::path(dir), 1), ..self }
    }

    /// Adds the result of the check for forgetting, if there is one.
    #[must_use]
    pub fn with_forgetting(self, forgetting: Option<&Forgetting>) -> Self {
        Self { other_questions: forgetting.map(|result| result.line.clone()).unwrap_or_default(), ..self }
    }

    /// The finding, the evidence, what changed on other questions and the next step, a line each.
    pub fn lines(&self) -> Vec<String> {
        let other = (!self.other_questions.is_empty()).then(|| format!("other questions: {}", self.other_questions));
        if self.finding.is_empty() {
            return std::iter::once(self.to_string()).chain(other).collect();
        }
        let mut lines = vec![format!("{}: {}", self.level, self.finding), format!("evidence: {}", self.evidence)];
        lines.extend(other);
        lines.push(format!("next: {}", self.next));
        lines
    }

    /// The finding and its evidence.
    pub fn in_brief(&self) -> String {
        if self.finding.is_empty() { self.line.clone() } else { format!("{}; {}", self.finding, self.evidence) }
    }

    /// The latest of several measurements of one model.
    /// Mentions an earlier one that disagrees, so remeasuring hides nothing.
    pub fn followed_by(self, later: &[Self]) -> Self {
        let Some((last, between)) = later.split_last() else { return self };
        let earlier_with =
            |level| between.iter().rev().chain([&self]).find(|one| one.level == level && level != last.level);
        match earlier_with(Level::Worse).or_else(|| earlier_with(Level::Improved)) {
            Some(other) => Self {
                line: format!("{}. An earlier measurement said {other}", last.line),
                evidence: format!("{}. An earlier measurement said {}", last.evidence, other.level),
                ..last.clone()
            },
            None => last.clone(),
        }
    }

    /// The outcome of the newest evaluation in the output of
    /// [`metrics_by_version`](super::evaluate::figures_by_version).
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

/// With a schema, tells the gain in format from that in content, if the share of valid objects has changed.
fn describe_format(gains: &Gains) -> Option<String> {
    let valid = gains.valid.filter(|valid| valid.change != 0.0)?;
    let content = match gains.where_valid {
        Some(gain) => format!("where both models write it, accuracy changed by {gain} points"),
        None => ONLY_FORMAT.to_owned(),
    };
    Some(format!("the share of valid JSON changed by {:+.1} points, and {content}", 100.0 * valid.change))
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
        let worse = of(&[73, 60]);
        let unclear = of(&[73, 73]);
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

    #[test]
    fn people_get_the_finding_the_evidence_and_the_next_step() {
        let expected = [
            "cannot tell: accuracy changed by +3.0 points, which may be chance",
            "evidence: on 100 held-out questions, the 95 % interval is -2.1 to +7.8 points",
            "next: about 450 more labelled questions would show whether it is real",
        ];
        assert_eq!(of(&[73, 76]).lines(), expected);
        assert!(of(&[73, 90]).in_run("my run".as_ref()).lines()[2].ends_with("quorum export 'my run' --to DIR"));
        let stored: Outcome = serde_json::from_str(r#"{"level": "worse", "line": "so"}"#).unwrap();
        assert_eq!(stored.lines(), ["worse: so"]);
    }
}
