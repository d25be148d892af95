//! Held-out accuracy: grades single questions and aggregates them into metrics with intervals. Pure.

use super::aliases::with_aliases;
use super::interval::{DIFFERENCE, SCORE, interval};
pub use crate::deprecated::evaluate::*;
use quorum_core::answer::{Grader, Notation};
use quorum_core::group::Group;
use quorum_core::health::Probe;
use quorum_core::task::TaskKind;
use quorum_core::types::Finish;
use quorum_core::vote::{VoteRule, vote_with};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// Characters at the end of a response that a judge sees.
const TAIL: usize = 1000;

/// The graded result of one evaluation task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Graded {
    /// One entry per sample.
    pub correct: Vec<bool>,
    pub answers: Vec<Option<String>>,
    /// The majority answer as written. `None` for a tie or if there are no answers.
    pub vote: Option<String>,
    /// A tie, or no answer at all, is wrong.
    pub vote_correct: bool,
    /// Samples that hit the length limit.
    pub truncated: u32,
    pub tokens: u64,
    /// End of the greedy response, for a judge. Stored only by evaluation-only runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<String>,
    /// The probabilities of the choices, where they were scored for `answer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scores: Option<super::scores::Scores>,
    /// The image's features as base64 of bf16, in a voter's run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<String>,
}

impl Graded {
    /// Grades a group against the label. The vote of an evaluation needs no quorum and no band; a tie is wrong.
    pub fn grade(group: &Group, answers: Vec<Option<String>>, label: &str, notation: Notation) -> Self {
        Self::by(&notation.into(), group, answers, label)
    }

    /// As [`Self::grade`], with a run's rules and the question's choices.
    pub fn by(grader: &Grader, group: &Group, answers: Vec<Option<String>>, label: &str) -> Self {
        let label = grader.label(label);
        let accepts = |answer| label.as_ref().is_some_and(|label| label.accepts_answer(&answer));
        let rule = VoteRule { min_votes: 1, min_answered: 0.0, ..VoteRule::default() };
        let record = vote_with(&answers, &rule, grader);
        let winner = record.winner();
        Self {
            correct: answers.iter().map(|a| a.as_deref().and_then(|a| grader.read(a)).is_some_and(accepts)).collect(),
            vote_correct: winner.is_some_and(|w| accepts(w.answer())),
            vote: winner.map(|w| w.example.clone()),
            truncated: group.completions.iter().filter(|c| c.finish == Finish::Length).count() as u32,
            tokens: group.completions.iter().map(|c| c.tokens.len() as u64).sum(),
            answers,
            tail: None,
            scores: None,
            features: None,
        }
    }

    /// Stores the end of the group's first response.
    pub fn with_tail(self, group: &Group) -> Self {
        let tail = |text: &str| text.chars().skip(text.chars().count().saturating_sub(TAIL)).collect();
        Self { tail: group.completions.first().map(|c| tail(&c.text)), ..self }
    }

    /// Fraction of correct samples.
    fn share(&self) -> f64 {
        ratio(self.right(), self.correct.len())
    }

    fn right(&self) -> usize {
        self.correct.iter().filter(|c| **c).count()
    }

    /// The result of a question that could not be sampled: every answer is missing and wrong.
    pub fn failed(samples: usize) -> Self {
        Self {
            correct: vec![false; samples],
            answers: vec![None; samples],
            vote: None,
            vote_correct: false,
            truncated: 0,
            tokens: 0,
            tail: None,
            scores: None,
            features: None,
        }
    }
}

/// All results for one question under one version.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Question {
    pub row: u64,
    outcomes: BTreeMap<TaskKind, Graded>,
}

impl Question {
    /// The result for one task kind.
    fn of(&self, kind: TaskKind) -> Option<&Graded> {
        self.outcomes.get(&kind)
    }
}

/// One version's results, by prompt index.
#[derive(Debug, Clone, Default)]
pub struct Evaluation {
    questions: BTreeMap<u32, Question>,
    /// Cached, because every status request reads them.
    metrics: OnceLock<EvalMetrics>,
}

/// One version's evaluation metrics. Ratios are in 0..=1, with 95 % intervals over questions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct EvalMetrics {
    pub greedy: f64,
    pub mean: f64,
    pub mean_cool: f64,
    pub vote: f64,
    pub n: u64,
    pub greedy_interval: [f64; 2],
    pub mean_interval: [f64; 2],
    pub mean_cool_interval: [f64; 2],
    pub vote_interval: [f64; 2],
    /// Share of sampled responses cut off by the length limit.
    pub truncated: f64,
}

impl EvalMetrics {
    /// These metrics as input to the health assessment of `version`.
    pub fn probe(&self, version: u64) -> Probe {
        Probe { version, n: self.n as f64, greedy: self.greedy, mean: self.mean }
    }
}

/// A difference of two ratios, with its 95 % paired interval over questions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Gain {
    pub change: f64,
    pub interval: [f64; 2],
}

/// `+1.9 [0.5, 3.3]`, in points.
impl std::fmt::Display for Gain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [low, high] = self.interval.map(|v| 100.0 * v);
        write!(f, "{:+.1} [{low:.1}, {high:.1}]", 100.0 * self.change)
    }
}

/// The change in each metric between two versions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Gains {
    pub greedy: Gain,
    pub mean: Gain,
    pub mean_cool: Gain,
    pub vote: Gain,
}

impl Evaluation {
    /// Adds one graded lease.
    pub fn add(&mut self, index: u32, row: u64, kind: TaskKind, outcome: Graded) {
        // Scores and features are only read from the ledger, and would dominate the memory of a large run.
        let outcome = Graded { scores: None, features: None, ..outcome };
        self.metrics.take();
        let q = self.questions.entry(index).or_default();
        q.row = row;
        q.outcomes.insert(kind, outcome);
    }

    /// Number of questions with at least one result.
    pub fn answered_questions(&self) -> u32 {
        self.questions.len() as u32
    }

    /// The metrics, or `None` until every question has a result for every evaluation kind.
    pub fn metrics(&self, questions: u32) -> Option<EvalMetrics> {
        let complete = |q: &&Question| TaskKind::EVALUATION.into_iter().all(|kind| q.of(kind).is_some());
        if questions == 0 || self.questions.values().filter(complete).count() != questions as usize {
            return None;
        }
        Some(self.metrics.get_or_init(|| self.compute()).clone())
    }

    fn compute(&self) -> EvalMetrics {
        let share = |o: Option<&Graded>| o.map_or(0.0, Graded::share);
        let of = |f: &dyn Fn(&Question) -> f64| self.questions.values().map(f).collect::<Vec<f64>>();
        let greedy = of(&|q| share(q.of(TaskKind::EvalGreedy)));
        let mean = of(&|q| share(q.of(TaskKind::EvalSampled)));
        let cool = of(&|q| share(q.of(TaskKind::EvalCool)));
        let vote = of(&|q| f64::from(u8::from(q.of(TaskKind::EvalSampled).is_some_and(|o| o.vote_correct))));
        let truncated =
            of(&|q| q.of(TaskKind::EvalSampled).map_or(0.0, |o| ratio(o.truncated as usize, o.correct.len())));
        EvalMetrics {
            greedy: average(&greedy),
            mean: average(&mean),
            mean_cool: average(&cool),
            vote: average(&vote),
            n: greedy.len() as u64,
            greedy_interval: interval(&greedy, SCORE),
            mean_interval: interval(&mean, SCORE),
            mean_cool_interval: interval(&cool, SCORE),
            vote_interval: interval(&vote, SCORE),
            truncated: average(&truncated),
        }
    }

    /// The gains of `after` on the shared questions. `None` if there are none, or one of them lacks a result.
    pub fn gain(&self, after: &Evaluation) -> Option<Gains> {
        let share = |o: Option<&Graded>| o.map(Graded::share);
        let vote = |q: &Question| q.of(TaskKind::EvalSampled).map(|o| f64::from(u8::from(o.vote_correct)));
        let of = |f: &dyn Fn(&Question) -> Option<f64>| {
            let pairs = self.questions.iter().filter_map(|(index, q)| Some((q, after.questions.get(index)?)));
            let differences: Option<Vec<f64>> = pairs.map(|(b, a)| Some(f(a)? - f(b)?)).collect();
            differences
                .filter(|d| !d.is_empty())
                .map(|d| Gain { change: average(&d), interval: interval(&d, DIFFERENCE) })
        };
        Some(Gains {
            greedy: of(&|q| share(q.of(TaskKind::EvalGreedy)))?,
            mean: of(&|q| share(q.of(TaskKind::EvalSampled)))?,
            mean_cool: of(&|q| share(q.of(TaskKind::EvalCool)))?,
            vote: of(&vote)?,
        })
    }

    /// The end of each greedy response, if stored, in prompt order.
    pub fn tails(&self) -> impl Iterator<Item = Option<String>> {
        self.questions.values().map(|q| q.of(TaskKind::EvalGreedy)?.tail.clone())
    }

    /// One JSON line per question, in prompt order.
    pub fn lines(&self) -> String {
        let count = |o: Option<&Graded>| o.map(Graded::right);
        self.questions.values().fold(String::new(), |mut out, q| {
            let line = serde_json::json!({
                "row": q.row,
                "greedy": q.of(TaskKind::EvalGreedy).is_some_and(|o| o.correct.first() == Some(&true)),
                "greedy_answer": q.of(TaskKind::EvalGreedy).and_then(|o| o.answers.first().cloned().flatten()),
                "correct": count(q.of(TaskKind::EvalSampled)),
                "correct_cool": count(q.of(TaskKind::EvalCool)),
                "samples": q.of(TaskKind::EvalSampled).map(|o| o.correct.len()),
                "vote": q.of(TaskKind::EvalSampled).is_some_and(|o| o.vote_correct),
                "vote_answer": q.of(TaskKind::EvalSampled).and_then(|o| o.vote.clone()),
            });
            out.push_str(&with_aliases(line).to_string());
            out.push('\n');
            out
        })
    }
}

/// The metrics of each complete evaluation as JSON, by version. The newest also has its `gain` over the start model.
pub fn metrics_by_version(evaluations: &BTreeMap<u64, Evaluation>, questions: u32) -> BTreeMap<u64, Value> {
    let of = |(version, e): (&u64, &Evaluation)| Some((*version, serde_json::to_value(e.metrics(questions)?).ok()?));
    let mut metrics: BTreeMap<u64, Value> = evaluations.iter().filter_map(of).collect();
    if let Some((version, newest)) = metrics.range_mut(1..).next_back() {
        newest["gain"] = serde_json::json!(evaluations.get(&0).and_then(|start| start.gain(evaluations.get(version)?)));
    }
    metrics
}

fn ratio(part: usize, whole: usize) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

pub fn average(values: &[f64]) -> f64 {
    if values.is_empty() { 0.0 } else { values.iter().sum::<f64>() / values.len() as f64 }
}

/// The mean over questions with its 95 % interval. Treats the values as scores, or as differences if any is negative.
pub fn mean_with_interval(values: &[f64]) -> (f64, [f64; 2]) {
    let largest = values.iter().fold(1.0, |largest, value| value.abs().max(largest));
    let range = if values.iter().any(|value| *value < 0.0) { DIFFERENCE } else { SCORE };
    (average(values), interval(values, range.map(|end| end * largest)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::answer::Label;
    use quorum_core::vote::vote;

    fn outcome(correct: &[bool], vote_correct: bool) -> Graded {
        Graded {
            tail: None,
            scores: None,
            features: None,
            correct: correct.to_vec(),
            answers: vec![None; correct.len()],
            vote: None,
            vote_correct,
            truncated: 0,
            tokens: 1,
        }
    }

    #[test]
    fn every_accepted_answer_is_correct() {
        let vote = vote(&[], &VoteRule::default());
        let group = Group { step: 0, slot: 0, prompt: 0, version: 0, completions: vec![], vote, rewards: vec![] };
        let answers = ["Aubergines.", "Aubergine", "An eggplant", "Plum"].map(|a| Some(a.to_owned())).to_vec();
        let label = Label::join(&["eggplant".into(), "aubergine".into()]).unwrap();
        let graded = Graded::grade(&group, answers, &label, Notation::Text);
        assert_eq!(graded.correct, [true, true, true, false]);
        assert_eq!((graded.vote.as_deref(), graded.vote_correct), (Some("Aubergine"), true));
    }

    #[test]
    fn figures_wait_for_every_answer() {
        let mut e = Evaluation::default();
        for index in 0..4 {
            e.add(index, u64::from(index), TaskKind::EvalGreedy, outcome(&[index != 0], false));
            e.add(index, u64::from(index), TaskKind::EvalSampled, outcome(&[true, index > 1], index > 1));
            assert!(e.metrics(4).is_none());
            e.add(index, u64::from(index), TaskKind::EvalCool, outcome(&[true, true], true));
        }
        let f = e.metrics(4).unwrap();
        assert_eq!((f.greedy, f.mean, f.mean_cool, f.vote, f.n), (0.75, 0.75, 1.0, 0.5, 4));
        assert!(f.greedy_interval[0] < 0.75 && f.greedy_interval[1] > 0.75);
        assert!(f.mean_cool_interval[0] < 0.5 && f.mean_cool_interval[1] == 1.0);
        assert_eq!(e.lines().lines().count(), 4);
        let mut better = e.clone();
        for index in 0..4 {
            better.add(index, u64::from(index), TaskKind::EvalGreedy, outcome(&[true], false));
        }
        let g = e.gain(&better).unwrap();
        assert_eq!((g.greedy.change, g.mean.change, g.mean.interval), (0.25, 0.0, [-0.49, 0.49]));
        assert!(g.greedy.interval[0] < 0.25 && g.greedy.interval[1] > 0.25, "paired over questions");
        assert!(e.gain(&Evaluation::default()).is_none());
    }
}
