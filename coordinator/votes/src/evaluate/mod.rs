//! Held-out accuracy: aggregates the grades of single questions into metrics with intervals. Pure.

mod form;
mod graded;
pub(crate) mod measure;
mod metrics;
mod obstacle;
mod question;
mod rewards;

pub use form::PromptEffect;
pub(crate) use graded::evaluation_rule;
pub use graded::{FieldGrade, FunctionScores, Graded, ListScores, Texts};
pub use metrics::{EvalMetrics, FieldAccuracy, Gain, Gains, average, mean_with_interval};
pub use obstacle::Obstacle;
pub use rewards::{RewardGain, RewardMetrics};

use crate::interval::{SCORE, interval};
use question::{QuestionAnswers, QuestionScores};
use quorum_core::task::TaskKind;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// One figure of a question, from 0 to 1. `None` if the result that it needs is missing.
type Measure = fn(&QuestionScores) -> Option<f64>;

/// One version's results, by prompt index.
#[derive(Debug, Clone, Default)]
pub struct Evaluation {
    questions: BTreeMap<u32, QuestionScores>,
    answers: BTreeMap<u32, QuestionAnswers>,
    /// Cached, because every status request reads them.
    metrics: OnceLock<EvalMetrics>,
}

impl Evaluation {
    /// Adds one graded lease.
    pub fn add(&mut self, index: u32, row: u64, kind: TaskKind, outcome: Graded) {
        self.metrics.take();
        let answers = self.answers.entry(index).or_default();
        answers.add(row, kind, outcome);
        self.questions.insert(index, answers.score());
    }

    /// Frees the answers to the complete questions, which only [`Self::lines`] and [`Self::tails`] need.
    pub fn forget_answers(&mut self) {
        self.answers.retain(|index, _| !self.questions[index].is_complete());
    }

    /// Number of questions with at least one result.
    pub fn answered_questions(&self) -> u32 {
        self.questions.len() as u32
    }

    /// The metrics, or `None` until every question has a result for every evaluation kind.
    pub fn metrics(&self, questions: u32) -> Option<EvalMetrics> {
        if !self.is_complete(questions) {
            return None;
        }
        Some(self.metrics.get_or_init(|| self.compute_metrics()).clone())
    }

    fn is_complete(&self, questions: u32) -> bool {
        let complete = self.questions.values().filter(|question| question.is_complete()).count();
        questions > 0 && complete == questions as usize
    }

    /// Each question's figure, or 0 where it is missing.
    fn measure_all(&self, measure: Measure) -> Vec<f64> {
        self.questions.values().map(|question| measure(question).unwrap_or(0.0)).collect()
    }

    fn compute_metrics(&self) -> EvalMetrics {
        let greedy = self.measure_all(|question| question.greedy);
        let mean = self.measure_all(|question| question.sampled);
        let cool = self.measure_all(|question| question.cool);
        let vote = self.measure_all(|question| question.vote);
        let truncated = self.measure_all(|question| question.truncated);
        let valid = Vec::from_iter(self.questions.values().filter_map(|question| question.valid));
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
            sets: self.accuracy_by_set(),
            reward: self.measure_rewards(),
        }
    }

    fn accuracy_by_set(&self) -> Vec<FieldAccuracy> {
        let mut scores: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
        for question in self.questions.values() {
            if let Some(set) = &question.set {
                scores.entry(set).or_default().extend(question.greedy);
            }
        }
        scores.iter().map(|(set, scores)| FieldAccuracy::from_scores(set, scores)).collect()
    }

    fn accuracy_by_field(&self) -> Vec<FieldAccuracy> {
        let all_scores = || self.questions.values().flat_map(|question| &question.fields);
        let mut fields: Vec<FieldAccuracy> = Vec::new();
        for (name, _) in all_scores() {
            if fields.iter().any(|field| field.name == *name) {
                continue;
            }
            let scores = Vec::from_iter(all_scores().filter(|(other, _)| other == name).map(|(_, score)| *score));
            fields.push(FieldAccuracy::from_scores(name, &scores));
        }
        fields
    }

    /// The gains of `after` on the shared questions. `None` if there are none, or one of them lacks a result.
    pub fn gain(&self, after: &Evaluation) -> Option<Gains> {
        let gain_in = |measure: Measure| {
            let differences: Option<Vec<f64>> = self.list_differences(after, measure).collect();
            Gain::from_differences(&differences?)
        };
        let greedy_if_valid: Measure = |question| question.greedy.filter(|_| question.valid == Some(1.0));
        let where_valid = self.list_differences(after, greedy_if_valid).flatten();
        let greedy = gain_in(|question| question.greedy)?;
        let reward = self.measure_reward_gain(after, greedy);
        let valid = gain_in(|question| question.valid);
        // A schema's answers are its fields, and the share of valid objects speaks for them.
        let reads_answers = valid.is_none() && !reward.is_some_and(|reward| reward.decides);
        Some(Gains {
            greedy,
            mean: gain_in(|question| question.sampled)?,
            mean_cool: gain_in(|question| question.cool)?,
            vote: gain_in(|question| question.vote)?,
            valid,
            where_valid: Gain::from_differences(&Vec::from_iter(where_valid)),
            reward,
            obstacle: Obstacle::find(self, after, reads_answers),
            in_form: self.measure_gain_in_form(after),
        })
    }

    /// As [`Self::gain`], once both evaluations have all their `questions`.
    pub fn gain_if_complete(&self, after: &Evaluation, questions: u32) -> Option<Gains> {
        if self.is_complete(questions) && after.is_complete(questions) { self.gain(after) } else { None }
    }

    /// The change in a figure on each shared question, or `None` where either version lacks the figure.
    fn list_differences(&self, after: &Evaluation, measure: Measure) -> impl Iterator<Item = Option<f64>> {
        let shared = self.questions.iter().filter_map(|(index, old)| Some((old, after.questions.get(index)?)));
        shared.map(move |(old, new)| Some(measure(new)? - measure(old)?))
    }

    /// The end of the greedy response, if stored, for each of [`Self::lines`].
    pub fn tails(&self) -> impl Iterator<Item = Option<String>> {
        let tail = |question: &QuestionAnswers| question.result(TaskKind::EvalGreedy)?.tail.clone();
        self.answers.values().flat_map(move |question| vec![tail(question); question.parts().len()])
    }

    /// One JSON line per question, in prompt order; with a schema, one for each of its labelled fields.
    pub fn lines(&self) -> String {
        let mut lines = String::new();
        for question in self.answers.values() {
            for field in question.parts() {
                lines += &format!("{}\n", question.line(field));
            }
        }
        lines
    }
}

/// The metrics of each complete evaluation as JSON, by version. The newest also has its `gain` over the start model,
/// which is null unless the start model's evaluation is complete too.
pub fn metrics_by_version(evaluations: &BTreeMap<u64, Evaluation>, questions: u32) -> BTreeMap<u64, Value> {
    let mut metrics = BTreeMap::new();
    for (&version, evaluation) in evaluations {
        if let Some(complete) = evaluation.metrics(questions)
            && let Ok(json) = serde_json::to_value(complete)
        {
            metrics.insert(version, json);
        }
    }

    if let Some((version, newest)) = metrics.range_mut(1..).next_back() {
        let gains = evaluations.get(&0).and_then(|start| start.gain_if_complete(&evaluations[version], questions));
        newest["gain"] = serde_json::json!(gains);
    }
    metrics
}

/// The trained step with the best greedy responses.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct BestStep {
    pub step: u64,
    pub greedy: f64,
    /// The reward functions' score, if it decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reward: Option<f64>,
}

impl BestStep {
    /// All steps are rated by the measure that suits the `start` model.
    pub fn new(step: u64, metrics: &EvalMetrics, start: &EvalMetrics) -> Self {
        let is_by_reward = start.reward.is_some_and(|reward| reward.decides);
        let reward = metrics.reward.filter(|_| is_by_reward).map(|reward| reward.greedy);
        Self { step, greedy: metrics.greedy, reward }
    }

    /// The best of these steps that was evaluated, or the newest of the best.
    pub fn find(
        evaluations: &BTreeMap<u64, Evaluation>,
        questions: u32,
        steps: impl IntoIterator<Item = u64>,
    ) -> Option<Self> {
        let measure = |step| evaluations.get(&step)?.metrics(questions);
        let start = measure(0);
        let rate = |step| measure(step).map(|metrics| Self::new(step, &metrics, start.as_ref().unwrap_or(&metrics)));
        steps.into_iter().filter_map(rate).max_by(|a, b| a.score().total_cmp(&b.score()).then(a.step.cmp(&b.step)))
    }

    /// The figure by which steps are compared.
    pub fn score(&self) -> f64 {
        self.reward.unwrap_or(self.greedy)
    }

    pub fn describe_score(&self) -> String {
        self.reward
            .map_or_else(|| format!("{:.1} % greedy", 100.0 * self.greedy), |score| format!("a reward of {score:.3}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::answer::{Label, Notation};
    use quorum_core::group::Group;
    use quorum_core::vote::{VoteRule, vote};

    fn outcome(correct: &[bool], vote_correct: bool) -> Graded {
        Graded { correct: correct.to_vec(), vote_correct, tokens: 1, ..Graded::failed(correct.len()) }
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
    fn a_gain_needs_the_whole_first_evaluation() {
        let evaluate = |questions: u32, is_right: bool| {
            let mut evaluation = Evaluation::default();
            for index in 0..questions {
                for kind in TaskKind::EVALUATION {
                    evaluation.add(index, index.into(), kind, outcome(&[is_right], is_right));
                }
            }
            evaluation
        };
        let gain_over = |start: Evaluation| {
            let evaluations = BTreeMap::from([(0, start), (1, evaluate(4, true))]);
            metrics_by_version(&evaluations, 4)[&1]["gain"].clone()
        };
        assert_eq!(gain_over(evaluate(3, false)), Value::Null);
        assert_eq!(gain_over(evaluate(4, false))["greedy"]["change"], 1.0);
    }

    #[test]
    fn figures_wait_for_every_answer() {
        let mut evaluation = Evaluation::default();
        for index in 0..4 {
            evaluation.add(index, u64::from(index), TaskKind::EvalGreedy, outcome(&[index != 0], false));
            evaluation.add(index, u64::from(index), TaskKind::EvalSampled, outcome(&[true, index > 1], index > 1));
            assert!(evaluation.metrics(4).is_none());
            evaluation.add(index, u64::from(index), TaskKind::EvalCool, outcome(&[true, true], true));
        }
        let metrics = evaluation.metrics(4).unwrap();
        assert_eq!(
            (metrics.greedy, metrics.mean, metrics.mean_cool, metrics.vote, metrics.n),
            (0.75, 0.75, 1.0, 0.5, 4)
        );
        assert!(metrics.greedy_interval[0] < 0.75);
        assert!(metrics.greedy_interval[1] > 0.75);
        assert!(metrics.mean_cool_interval[0] < 0.5);
        assert!(metrics.mean_cool_interval[1] == 1.0);
        assert_eq!(evaluation.lines().lines().count(), 4);
        let mut better = evaluation.clone();
        for index in 0..4 {
            better.add(index, u64::from(index), TaskKind::EvalGreedy, outcome(&[true], false));
        }
        let gains = evaluation.gain(&better).unwrap();
        assert_eq!((gains.greedy.change, gains.mean.change, gains.mean.interval), (0.25, 0.0, [-0.49, 0.49]));
        assert!(gains.greedy.interval[0] < 0.25, "paired over questions");
        assert!(gains.greedy.interval[1] > 0.25, "paired over questions");
        assert!(evaluation.gain(&Evaluation::default()).is_none());

        better.forget_answers();
        assert_eq!(better.lines(), "");
        assert_eq!(better.metrics(4).unwrap().greedy, 1.0);
        assert_eq!(evaluation.gain(&better), Some(gains));
    }
}
