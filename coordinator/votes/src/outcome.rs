//! Did the model get better? The headline of every report, from the paired change in held-out greedy accuracy, or
//! in the score of the reward functions.

use super::evaluate::{Gain, Gains, RewardGain};
use super::forgetting::Forgetting;
use quorum_core::health::NoSignal;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::path::Path;

/// Said if there is no image for which both models write a valid object.
pub const ONLY_FORMAT: &str = "as the two never both write it, this does not show which reads better; `quorum label` \
                               asks the start model field by field";

/// The advice if training did harm.
pub const KEEP_START_MODEL: &str = "keep the start model; docs/troubleshooting.md lists the usual causes";

const KEEP_BARE_QUESTION: &str =
    "keep the start model, and ask it the bare question; to train on that question, add --set data.suffix=";

/// Whether so much more JSON is valid that the start model's objects do not show how well it reads.
pub fn is_gain_in_format(valid_change: f64, both_write_any: bool) -> bool {
    valid_change >= 0.1 || (valid_change > 0.0 && !both_write_any)
}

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
    pub fn from_gain(gain: Gain) -> Self {
        match gain.interval {
            [low, _] if low > 0.0 => Self::Improved,
            [_, high] if high < 0.0 => Self::Worse,
            _ => Self::CannotTell,
        }
    }
}

/// The labelled rows that a run measures its model on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TestRows {
    pub count: u64,
    /// Those whose image, or without images whose question, is also in the training data.
    pub trained_on: u64,
}

impl fmt::Display for TestRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.trained_on {
            0 => f.write_str(&count(self.count, "held-out row")),
            shared => write!(f, "{} ({shared} also in the training data)", count(self.count, "test row")),
        }
    }
}

/// Whether the model improved. `finding`, `evidence` and `next` are for people, and empty in what older releases
/// stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub level: Level,
    /// The step whose model this is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<u64>,
    /// The change in accuracy that `level` rests on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gain: Option<Gain>,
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
    /// What the prompt gained without any training. Empty unless the prompt has an instruction and the run a test.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prompt: String,
    /// Whether no step had anything to train on. `finding` is then the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nothing_learned: bool,
    /// Whether only the start model has been measured, in a run that will measure again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_start_only: bool,
}

impl Default for Outcome {
    fn default() -> Self {
        let line = "`quorum compare RUN_DIR --data HELD_OUT` needs no labels; a run with --test is measured after its \
                    last step";
        Self {
            level: Level::NotMeasured,
            step: None,
            gain: None,
            line: line.into(),
            finding: "nothing shows yet whether the model got better".into(),
            evidence: "it was not tested on held-out rows; unlabelled ones will do".into(),
            next: "measure it with quorum compare RUN_DIR --data HELD_OUT".into(),
            other_questions: String::new(),
            prompt: String::new(),
            nothing_learned: false,
            is_start_only: false,
        }
    }
}

impl Outcome {
    /// The outcome after `steps` steps, given the gains on these `rows`.
    pub fn from_gains(steps: u64, gains: Gains, rows: TestRows) -> Self {
        let steps = count(steps, "step");
        let mut outcome = match gains.reward.filter(|reward| reward.decides) {
            Some(reward) => Self::from_reward(reward, gains.greedy, &format!("in {steps}, on {rows}"), rows),
            None => Self::from_accuracy(&steps, gains, rows),
        };
        if let Some(obstacle) = gains.obstacle.filter(|_| outcome.level == Level::CannotTell) {
            outcome.next = obstacle.advise();
        }
        outcome
    }

    fn from_accuracy(steps: &str, gains: Gains, rows: TestRows) -> Self {
        let greedy = gains.greedy;
        let questions = rows.to_string();
        let Shortfall { questions: more, change } = Shortfall::estimate(greedy, rows.count);

        let mut outcome = Self::measured(greedy, &questions, &format!("{more:.0} more labelled rows"));
        outcome.line = format!("greedy accuracy changed by {greedy} points in {steps}, on {questions}");
        if outcome.level == Level::CannotTell {
            outcome.line +=
                &format!("; about {more:.0} more labels would show a change of {:.1} points", 100.0 * change);
        }
        let format = describe_format(&gains).or_else(|| describe_gain_in_form(&gains));
        let reward = gains.reward.filter(|reward| reward.gain.change != 0.0);
        for remark in format.into_iter().chain(reward.map(|reward| format!("the reward changed by {reward}"))) {
            outcome.line += &format!("; {remark}");
            outcome.evidence += &format!("; {remark}");
        }
        if let Some(valid) = gains.valid
            && is_gain_in_format(valid.change, gains.where_valid.is_some())
            && outcome.level != Level::Worse
        {
            outcome.level = Level::NotMeasured;
            outcome.gain = None;
            outcome.finding = "the model writes more valid JSON, which does not show whether it reads better".into();
            outcome.evidence =
                format!("on {questions}, the share of valid JSON rose by {:.1} points", 100.0 * valid.change);
            outcome.next = "ask the start model field by field with quorum compare RUN_DIR --by-labels".into();
        }
        outcome
    }

    /// `accuracy` is only mentioned, since Quorum may be unable to read the answers that the functions read.
    fn from_reward(reward: RewardGain, accuracy: Gain, circumstances: &str, rows: TestRows) -> Self {
        let Gain { change, interval: [low, high] } = reward.gain;
        let mut outcome = Self::measured(reward.gain, "", "four times as many held-out rows");
        outcome.line = format!("the reward of greedy responses changed by {reward} {circumstances}");
        outcome.finding = match outcome.level {
            Level::Improved => format!("the reward is {change:.3} higher than the start model's"),
            Level::Worse => format!("the reward is {:.3} lower than the start model's", -change),
            _ if change == 0.0 => "the reward is the same on these rows".into(),
            _ => format!("the reward changed by {change:+.3}, which may be chance"),
        };
        outcome.evidence = format!("on {rows}, the 95 % interval is {low:+.3} to {high:+.3}");
        if accuracy.change != 0.0 {
            let remark = format!("; accuracy by Quorum's grader changed by {accuracy} points");
            outcome.line += &remark;
            outcome.evidence += &remark;
        }
        outcome
    }

    /// A trained model's `gain` on these `questions`, without a line.
    /// `more` is the data that would settle an unclear result.
    pub fn measured(gain: Gain, questions: &str, more: &str) -> Self {
        let level = Level::from_gain(gain);
        let change = 100.0 * gain.change;
        let [low, high] = gain.interval.map(|end| 100.0 * end);
        let (finding, next) = match level {
            Level::Improved => (
                format!("accuracy is {change:.1} points higher than the start model's"),
                "export the model with quorum export RUN_DIR --to DIR".into(),
            ),
            Level::Worse => {
                (format!("accuracy is {:.1} points lower than the start model's", -change), KEEP_START_MODEL.into())
            }
            _ if gain.change == 0.0 => {
                ("accuracy is the same on these rows".into(), format!("about {more} would narrow this down"))
            }
            _ => (
                format!("accuracy changed by {change:+.1} points, which may be chance"),
                format!("about {more} would show whether it is real"),
            ),
        };
        let evidence = format!("on {questions}, the 95 % interval is {low:+.1} to {high:+.1} points");
        Self { level, gain: Some(gain), line: String::new(), finding, evidence, next, ..Self::default() }
    }

    /// Leads with a clear loss beside the start model that is asked the bare question, whatever training gained.
    /// `gain` is the change from that model.
    #[must_use]
    pub fn held_against_bare(self, gain: Gain, rows: TestRows) -> Self {
        if self.level == Level::Worse || Level::from_gain(gain) != Level::Worse {
            return self;
        }
        let mut outcome = Self::measured(gain, &rows.to_string(), "");
        outcome.finding += " with the bare question";
        outcome.line =
            format!("greedy accuracy is {gain} points from the start model's with the bare question, on {rows}");
        outcome.next = KEEP_BARE_QUESTION.into();
        outcome
    }

    /// Leads with the reason why the run learned nothing, if there is one. A measured change takes precedence, since
    /// replay or an entropy bonus can move the weights too.
    #[must_use]
    pub fn with_no_signal(self, no_signal: Option<NoSignal>) -> Self {
        let has_changed = matches!(self.level, Level::Improved | Level::Worse);
        let Some(NoSignal { cause, remedy }) = no_signal.filter(|_| !has_changed) else { return self };
        Self {
            line: format!("{cause}; {remedy}"),
            finding: cause,
            evidence: "none of the training questions gave a signal to learn from".into(),
            next: remedy,
            nothing_learned: true,
            ..self
        }
    }

    /// Names the step whose model this is about.
    #[must_use]
    pub fn at_step(mut self, step: u64) -> Self {
        if !self.finding.is_empty() {
            let when = if self.nothing_learned { "up to" } else { "after" };
            self.finding.insert_str(0, &format!("{when} step {step}, "));
        }
        Self { step: Some(step), ..self }
    }

    /// The words that introduce the finding.
    pub fn heading(&self) -> String {
        if self.nothing_learned {
            "nothing was learned".to_owned()
        } else if self.is_start_only {
            "measured so far".to_owned()
        } else {
            self.level.to_string()
        }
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
        let mut lines = vec![format!("{}: {}", self.heading(), self.finding), format!("evidence: {}", self.evidence)];
        lines.extend((!self.prompt.is_empty()).then(|| format!("prompt: {}", self.prompt)));
        lines.extend(other);
        lines.push(format!("next: {}", self.next));
        lines
    }

    /// The finding and its evidence.
    pub fn in_brief(&self) -> String {
        if self.finding.is_empty() { self.line.clone() } else { format!("{}; {}", self.finding, self.evidence) }
    }

    /// The strongest of several measurements of one model: that with the narrowest interval, or the latest of those.
    /// Mentions another that disagrees, so remeasuring hides nothing.
    pub fn combined_with(self, later: &[Self]) -> Self {
        let all = Vec::from_iter(std::iter::once(&self).chain(later));
        let strongest = all.iter().rev().min_by(|a, b| a.measure_width().total_cmp(&b.measure_width()));
        let mut outcome = strongest.map_or(&self, |strongest| strongest).clone();

        let find_other = |level| all.iter().rfind(|other| other.level == level && level != outcome.level);
        if let Some(other) = find_other(Level::Worse).or_else(|| find_other(Level::Improved)) {
            outcome.line += &format!(". Another measurement said {other}");
            outcome.evidence += &format!(". Another measurement said {}", other.level);
        }
        outcome
    }

    fn measure_width(&self) -> f64 {
        self.gain.map_or(f64::INFINITY, |gain| gain.interval[1] - gain.interval[0])
    }

    /// The outcome of the newest evaluation in the output of
    /// [`metrics_by_version`](super::evaluate::metrics_by_version).
    pub fn from_newest(evaluations: &Value, trained_on: u64) -> Self {
        for (version, metrics) in evaluations.as_object().into_iter().flatten() {
            // Only the newest evaluation has a gain.
            let Ok(gains) = serde_json::from_value(metrics["gain"].clone()) else { continue };
            let Ok(step) = version.parse() else { continue };
            let rows = TestRows { count: metrics["n"].as_u64().unwrap_or(0), trained_on };
            return Self::from_gains(step, gains, rows).at_step(step);
        }
        Self::default()
    }
}

/// With a schema, tells the gain in format from that in content, if the share of valid objects has changed.
fn describe_format(gains: &Gains) -> Option<String> {
    let valid = gains.valid.filter(|valid| valid.change != 0.0)?;
    let content = match gains.where_valid {
        Some(gain) => format!("where both models write it, accuracy changed by {gain} points"),
        None => ONLY_FORMAT.to_owned(),
    };
    let verb = if valid.change < 0.0 { "has fallen" } else { "rose" };
    Some(format!("the share of valid JSON {verb} by {:.1} points, and {content}", 100.0 * valid.change.abs()))
}

/// Says so if most of a clear gain is one that a prompt might bring too.
fn describe_gain_in_form(gains: &Gains) -> Option<String> {
    let is_mostly_form = gains.greedy.interval[0] > 0.0 && 2.0 * gains.in_form > gains.greedy.change;
    let points = 100.0 * gains.in_form.min(gains.greedy.change);
    is_mostly_form.then(|| {
        format!("{points:.1} points come from shorter or newly readable answers, which a prompt alone may give")
    })
}

/// What it would take to detect a change with 80 % power.
pub(super) struct Shortfall {
    /// The further questions, rounded up to tens.
    pub questions: f64,
    /// The size of that change: the observed one, or half the current margin if that is zero.
    pub change: f64,
}

impl Shortfall {
    /// `gain` was measured on `n` questions.
    pub fn estimate(gain: Gain, n: u64) -> Self {
        let [low, high] = gain.interval;
        let margin = (high - low) / 2.0;
        let change = if gain.change == 0.0 { margin / 2.0 } else { gain.change.abs() };
        // The margin shrinks with √n. 80 % power needs twice the n at which the margin equals the change.
        let more = (n as f64 * (2.0 * (margin / change).powi(2) - 1.0)).max(1.0);
        Self { questions: (more / 10.0).ceil() * 10.0, change }
    }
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
        write!(f, "{}: {}", self.heading(), self.line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluate::{Evaluation, Graded, metrics_by_version};
    use quorum_core::TaskKind;

    /// The outcome of evaluations after 0, 1, … steps, with the first `right` of 100 questions correct in each.
    fn measure(right: &[u32]) -> Outcome {
        let evaluation = |&right: &u32| {
            let mut evaluation = Evaluation::default();
            for (index, kind) in (0..100).flat_map(|index| TaskKind::EVALUATION.map(|kind| (index, kind))) {
                let answers = vec![Some(u32::from(index < right).to_string())];
                let graded = Graded { correct: vec![index < right], answers, ..Graded::failed(1) };
                evaluation.add(index, index.into(), kind, graded);
            }
            evaluation
        };
        let evaluations = (0..).zip(right.iter().map(evaluation)).collect();
        Outcome::from_newest(&serde_json::json!(metrics_by_version(&evaluations, 100)), 0)
    }

    #[test]
    fn the_narrowest_interval_leads_but_hides_no_loss() {
        let measured = |change, interval| Outcome::measured(Gain { change, interval }, "rows", "more");
        let worse = measured(-0.56, [-0.6, -0.52]);
        let vague = measured(-0.3, [-0.7, 0.1]);
        let precise = measured(0.0, [-0.01, 0.01]);
        assert_eq!(Outcome::default().combined_with(&[vague.clone(), worse.clone()]), worse);
        assert_eq!(worse.clone().combined_with(&[vague]), worse);
        let both = worse.clone().combined_with(&[precise]);
        assert!(both.level == Level::CannotTell, "{both}");
        assert!(both.line.ends_with(&worse.to_string()), "{both}");
    }

    #[test]
    fn the_newest_evaluation_is_held_against_the_start() {
        assert_eq!([measure(&[]), measure(&[73])].map(|outcome| outcome.level), [Level::NotMeasured; 2]);
        assert_eq!(measure(&[73, 90, 64]).level, Level::Worse);
        assert_eq!(measure(&[73, 90, 82]).level, Level::Improved);
        assert_eq!(measure(&[73, 73]).level, Level::CannotTell);
        let unclear = measure(&[73, 76]).to_string();
        assert!(unclear.starts_with("cannot tell: greedy accuracy changed by +3.0 [-2.1, 7.8]"), "{unclear}");
        assert!(unclear.contains("about 450 more labels"), "{unclear}");
    }

    #[test]
    fn people_get_the_finding_the_evidence_and_the_next_step() {
        let expected = [
            "cannot tell: after step 1, accuracy changed by +3.0 points, which may be chance",
            "evidence: on 100 held-out rows, the 95 % interval is -2.1 to +7.8 points",
            "next: about 450 more labelled rows would show whether it is real",
        ];
        assert_eq!(measure(&[73, 76]).lines(), expected);
        assert!(measure(&[73, 90]).in_run("my run".as_ref()).lines()[2].ends_with("quorum export 'my run' --to DIR"));
        let stored: Outcome = serde_json::from_str(r#"{"level": "worse", "line": "so"}"#).unwrap();
        assert_eq!(stored.lines(), ["worse: so"]);
    }
}
