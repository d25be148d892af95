//! Held-out accuracy: aggregates the grades of single questions into metrics with intervals. Pure.

mod graded;

pub use graded::{FieldGrade, Graded};

use super::aliases::with_aliases;
use super::interval::{DIFFERENCE, SCORE, interval};
pub use crate::deprecated::evaluate::*;
use quorum_core::health::Probe;
use quorum_core::task::TaskKind;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::OnceLock;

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

    /// The names of its labelled fields, or one `None` without a schema.
    fn parts(&self) -> Vec<Option<&str>> {
        let fields = self.of(TaskKind::EvalGreedy).map_or(&[][..], |graded| &graded.fields);
        if fields.is_empty() { vec![None] } else { fields.iter().map(|field| Some(field.name.as_str())).collect() }
    }

    /// With a schema: 1 if the greedy response is a valid object, and otherwise 0.
    fn valid(&self) -> Option<f64> {
        self.of(TaskKind::EvalGreedy)?.valid.map(f64::from)
    }

    /// Its line in a file of results, or that of one of its fields.
    fn line(&self, field: Option<&str>) -> Value {
        let of = |kind| self.of(kind)?.part(field);
        let greedy = of(TaskKind::EvalGreedy);
        let sampled = of(TaskKind::EvalSampled);
        let mut line = serde_json::json!({
            "row": self.row,
            "greedy": greedy.is_some_and(|o| o.correct.first() == Some(&true)),
            "greedy_answer": greedy.and_then(|o| o.answers.first().cloned().flatten()),
            "correct": sampled.map(Graded::right),
            "correct_cool": of(TaskKind::EvalCool).map(Graded::right),
            "samples": sampled.map(|o| o.correct.len()),
            "vote": sampled.is_some_and(|o| o.vote_correct),
            "vote_answer": sampled.and_then(|o| o.vote.clone()),
        });
        if let Some(field) = field {
            line["field"] = field.into();
            line["valid"] = (self.valid() == Some(1.0)).into();
        }
        with_aliases(line)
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
    /// With a schema: the share of greedy responses that are a JSON object with a fitting value for every field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<f64>,
    /// With a schema: each field's greedy accuracy. The other metrics are then means over each image's fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldAccuracy>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FieldAccuracy {
    pub name: String,
    /// Images that have a label for it.
    pub n: u64,
    pub greedy: f64,
    pub greedy_interval: [f64; 2],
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
    /// With a schema, the gain in format: the change in [`EvalMetrics::valid`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<Gain>,
    /// With a schema, the gain in content: that of `greedy` on the images for which both versions wrote a valid object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub where_valid: Option<Gain>,
}

impl Gain {
    /// The mean of paired differences; `None` if there are none.
    fn from_differences(differences: &[f64]) -> Option<Self> {
        let gain = Self { change: average(differences), interval: interval(differences, DIFFERENCE) };
        (!differences.is_empty()).then_some(gain)
    }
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
        let vote = of(&|q| q.of(TaskKind::EvalSampled).map_or(0.0, Graded::vote_share));
        let truncated =
            of(&|q| q.of(TaskKind::EvalSampled).map_or(0.0, |o| ratio(o.truncated as usize, o.correct.len())));
        let valid = Vec::from_iter(self.questions.values().filter_map(Question::valid));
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
            valid: (!valid.is_empty()).then(|| average(&valid)),
            fields: self.accuracy_by_field(),
        }
    }

    fn accuracy_by_field(&self) -> Vec<FieldAccuracy> {
        let greedy = || self.questions.values().filter_map(|question| question.of(TaskKind::EvalGreedy));
        let mut fields: Vec<FieldAccuracy> = Vec::new();
        for FieldGrade { name, .. } in greedy().flat_map(|graded| &graded.fields) {
            if fields.iter().any(|field| field.name == *name) {
                continue;
            }
            let scores = Vec::from_iter(greedy().filter_map(|graded| graded.part(Some(name))).map(Graded::share));
            fields.push(FieldAccuracy {
                name: name.clone(),
                n: scores.len() as u64,
                greedy: average(&scores),
                greedy_interval: interval(&scores, SCORE),
            });
        }
        fields
    }

    /// The gains of `after` on the shared questions. `None` if there are none, or one of them lacks a result.
    pub fn gain(&self, after: &Evaluation) -> Option<Gains> {
        let share = |o: Option<&Graded>| o.map(Graded::share);
        let vote = |q: &Question| q.of(TaskKind::EvalSampled).map(Graded::vote_share);
        let pairs = || self.questions.iter().filter_map(|(index, q)| Some((q, after.questions.get(index)?)));
        let of = |f: &dyn Fn(&Question) -> Option<f64>| {
            let differences: Option<Vec<f64>> = pairs().map(|(b, a)| Some(f(a)? - f(b)?)).collect();
            Gain::from_differences(&differences?)
        };
        let greedy_if_valid = |q: &Question| share(q.of(TaskKind::EvalGreedy)).filter(|_| q.valid() == Some(1.0));
        let where_valid = pairs().filter_map(|(b, a)| Some(greedy_if_valid(a)? - greedy_if_valid(b)?));
        Some(Gains {
            greedy: of(&|q| share(q.of(TaskKind::EvalGreedy)))?,
            mean: of(&|q| share(q.of(TaskKind::EvalSampled)))?,
            mean_cool: of(&|q| share(q.of(TaskKind::EvalCool)))?,
            vote: of(&vote)?,
            valid: of(&Question::valid),
            where_valid: Gain::from_differences(&Vec::from_iter(where_valid)),
        })
    }

    /// The end of the greedy response, if stored, for each of [`Self::lines`].
    pub fn tails(&self) -> impl Iterator<Item = Option<String>> {
        let tail = |q: &Question| q.of(TaskKind::EvalGreedy)?.tail.clone();
        self.questions.values().flat_map(move |q| vec![tail(q); q.parts().len()])
    }

    /// One JSON line per question, in prompt order; with a schema, one for each of its labelled fields.
    pub fn lines(&self) -> String {
        let lines = self.questions.values().flat_map(|q| q.parts().into_iter().map(move |field| q.line(field)));
        lines.map(|line| format!("{line}\n")).collect()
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
    use quorum_core::answer::{Label, Notation};
    use quorum_core::group::Group;
    use quorum_core::vote::{VoteRule, vote};

    fn outcome(correct: &[bool], vote_correct: bool) -> Graded {
        Graded {
            tail: None,
            scores: None,
            features: None,
            fields: Vec::new(),
            valid: None,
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
