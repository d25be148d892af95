//! The results for one held-out question under one version: its graded answers, and the scores that they come to.

use super::metrics::ratio;
use super::{Graded, average};
use quorum_core::task::TaskKind;
use serde_json::Value;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// All that the metrics and the gains need of a question. A score is `None` while its result is missing.
#[derive(Debug, Clone)]
pub(super) struct QuestionScores {
    pub row: u64,
    pub greedy: Option<f64>,
    pub sampled: Option<f64>,
    pub cool: Option<f64>,
    pub vote: Option<f64>,
    /// The share of the samples that were cut off, and 1 if the greedy response was.
    pub truncated: Option<f64>,
    pub greedy_truncated: Option<f64>,
    /// With a schema: 1 if the greedy response is a valid object, and otherwise 0.
    pub valid: Option<f64>,
    pub greedy_reward: Option<f64>,
    pub sampled_reward: Option<f64>,
    /// As [`FunctionScores::decides`](super::FunctionScores::decides).
    pub reward_may_decide: bool,
    /// The words of the greedy answer; `None` if none could be read.
    pub answer_words: Option<u32>,
    pub answer_hash: u64,
    /// As [`Graded::options`].
    pub options: u32,
    /// The greedy response's score on each labelled field.
    pub fields: Box<[(String, f64)]>,
    pub set: Option<Box<str>>,
}

impl QuestionScores {
    pub fn is_complete(&self) -> bool {
        self.greedy.is_some() && self.sampled.is_some() && self.cool.is_some()
    }
}

/// The graded answers of each task kind.
#[derive(Debug, Clone, Default)]
pub(super) struct QuestionAnswers {
    row: u64,
    by_kind: Vec<(TaskKind, Graded)>,
}

impl QuestionAnswers {
    pub fn add(&mut self, row: u64, kind: TaskKind, outcome: Graded) {
        self.row = row;
        self.by_kind.retain(|(other, _)| *other != kind);
        // Scores and features are only read from the ledger, and would dominate the memory of a large run.
        self.by_kind.push((kind, Graded { scores: None, features: None, ..outcome }));
    }

    /// The result for one task kind.
    pub fn result(&self, kind: TaskKind) -> Option<&Graded> {
        self.by_kind.iter().find(|(other, _)| *other == kind).map(|(_, graded)| graded)
    }

    pub fn score(&self) -> QuestionScores {
        let greedy = self.result(TaskKind::EvalGreedy);
        let sampled = self.result(TaskKind::EvalSampled);
        let greedy_answer = greedy.and_then(|graded| graded.answers.first()?.as_ref());
        let fields = greedy.iter().flat_map(|graded| &graded.fields);
        QuestionScores {
            row: self.row,
            greedy: greedy.map(Graded::share),
            sampled: sampled.map(Graded::share),
            cool: self.result(TaskKind::EvalCool).map(Graded::share),
            vote: sampled.map(Graded::vote_share),
            truncated: sampled.map(|graded| ratio(graded.truncated as usize, graded.correct.len())),
            greedy_truncated: greedy.map(|graded| graded.truncated.into()),
            valid: self.valid(),
            greedy_reward: self.reward(TaskKind::EvalGreedy),
            sampled_reward: self.reward(TaskKind::EvalSampled),
            reward_may_decide: greedy.and_then(|graded| graded.rewards.as_ref()).is_some_and(|rewards| rewards.decides),
            answer_words: greedy_answer.map(|answer| answer.split_whitespace().count() as u32),
            answer_hash: BuildHasherDefault::<DefaultHasher>::default().hash_one(greedy_answer),
            options: greedy.map_or(0, |graded| graded.options),
            fields: fields.map(|field| (field.name.clone(), field.graded.share())).collect(),
            set: greedy.and_then(|graded| graded.set.as_deref()).map(Box::from),
        }
    }

    fn reward(&self, kind: TaskKind) -> Option<f64> {
        self.result(kind)?.average_reward()
    }

    fn valid(&self) -> Option<f64> {
        self.result(TaskKind::EvalGreedy)?.valid.map(f64::from)
    }

    /// The names of its labelled fields, or one `None` without a schema.
    pub fn parts(&self) -> Vec<Option<&str>> {
        let fields = self.result(TaskKind::EvalGreedy).map_or(&[][..], |graded| &graded.fields);
        if fields.is_empty() { vec![None] } else { fields.iter().map(|field| Some(field.name.as_str())).collect() }
    }

    /// Its line in a file of results, or that of one of its fields.
    pub fn line(&self, field: Option<&str>) -> Value {
        let grade = |kind| self.result(kind)?.part(field);
        let greedy = grade(TaskKind::EvalGreedy);
        let sampled = grade(TaskKind::EvalSampled);
        let mut line = serde_json::json!({
            "row": self.row,
            "greedy": greedy.is_some_and(|graded| graded.correct.first() == Some(&true)),
            "greedy_answer": greedy.and_then(|graded| graded.answers.first().cloned().flatten()),
            "correct": sampled.map(Graded::count_right),
            "correct_cool": grade(TaskKind::EvalCool).map(Graded::count_right),
            "samples": sampled.map(|graded| graded.correct.len()),
            "vote": sampled.is_some_and(|graded| graded.vote_correct),
            "vote_answer": sampled.and_then(|graded| graded.vote.clone()),
        });
        if let Some(field) = field {
            line["field"] = field.into();
            line["valid"] = (self.valid() == Some(1.0)).into();
        }
        if let Some(f1) = sampled.and_then(|graded| graded.f1.as_ref()) {
            line["f1"] = serde_json::json!({
                "greedy": greedy.map_or(0.0, Graded::share),
                "mean": average(&f1.samples),
                "mean_cool": grade(TaskKind::EvalCool).map_or(0.0, Graded::share),
                "vote": f1.vote,
                "pass": f1.samples.iter().copied().fold(0.0, f64::max),
            });
        }
        if let Some(reward) = self.reward(TaskKind::EvalGreedy) {
            line["reward"] = reward.into();
            line["reward_mean"] = self.reward(TaskKind::EvalSampled).into();
        }
        let whole = self.result(TaskKind::EvalGreedy);
        if let Some(set) = whole.and_then(|graded| graded.set.as_deref()) {
            line["set"] = set.into();
        }
        // The line of a row's first field has the texts of all.
        if let Some(texts) =
            whole.and_then(|graded| graded.texts.as_ref()).filter(|_| self.parts().first() == Some(&field))
        {
            line["question"] = texts.question.as_str().into();
            line["label"] = texts.label.as_str().into();
            line["response"] = texts.response.as_str().into();
        }
        line
    }
}
