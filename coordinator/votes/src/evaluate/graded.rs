//! The grades of the responses to one held-out question. Pure.

use super::metrics::{average, ratio};
use crate::scores::Scores;
use quorum_core::answer::{Grader, Notation};
use quorum_core::group::Group;
use quorum_core::vote::{VoteRule, vote_with};
use serde::{Deserialize, Serialize};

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
    pub scores: Option<Scores>,
    /// The image's features as base64 of bf16, in a voter's run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<String>,
    /// With a schema: the grades of the fields that have a label. `correct` then says whether all of them are right.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldGrade>,
    /// With a schema: the samples that are a JSON object with a fitting value for every field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<u32>,
    /// For a list. Accuracies count these in place of `correct` and `vote_correct`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub f1: Option<ListScores>,
    /// With the greedy response: the question's test set, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
    /// With the greedy response of a run that trains, as far as `checkpoint.texts_mb` has room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub texts: Option<Box<Texts>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewards: Option<FunctionScores>,
    /// With the greedy response: the number of the question's lettered options.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub options: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// What a run's reward functions give the responses to a held-out question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FunctionScores {
    pub samples: Vec<f32>,
    /// Whether they show if the model got better, where accuracy cannot.
    pub decides: bool,
}

/// What a person needs to read in order to follow a grade.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Texts {
    pub question: String,
    pub label: String,
    pub response: String,
    /// By their hashes.
    pub images: Vec<String>,
}

/// The F1 of each sample's list, and that of their vote.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ListScores {
    pub samples: Vec<f64>,
    pub vote: f64,
}

/// The graded answers to one field of an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FieldGrade {
    pub name: String,
    pub graded: Graded,
}

impl Graded {
    /// Grades a group against the label. The vote of an evaluation needs no quorum and no band; a tie is wrong.
    pub fn grade(group: &Group, answers: Vec<Option<String>>, label: &str, notation: Notation) -> Self {
        Self::by(&notation.into(), group, answers, label)
    }

    /// As [`Self::grade`], with the question's choices.
    pub fn by(grader: &Grader, group: &Group, answers: Vec<Option<String>>, label: &str) -> Self {
        let label = grader.label(label);
        let accepts = |answer| label.as_ref().is_some_and(|label| label.accepts_answer(&answer));
        let is_correct = |text: &str| grader.read(text).is_some_and(accepts);
        let vote = vote_with(&answers, &evaluation_rule(), grader);
        let winner = vote.winner();
        Self {
            correct: answers.iter().map(|answer| answer.as_deref().is_some_and(is_correct)).collect(),
            vote_correct: winner.is_some_and(|winner| accepts(winner.answer())),
            vote: winner.map(|winner| winner.example.clone()),
            truncated: group.count_truncated(),
            tokens: group.count_tokens(),
            answers,
            ..Self::failed(0)
        }
    }

    /// Stores the end of the group's first response.
    pub fn with_tail(self, group: &Group) -> Self {
        let tail = |text: &str| text.chars().skip(text.chars().count().saturating_sub(TAIL)).collect();
        Self { tail: group.completions.first().map(|c| tail(&c.text)), ..self }
    }

    /// Fraction of correct samples; with a schema, its mean over the fields.
    pub(crate) fn share(&self) -> f64 {
        self.mean_over_fields(|graded| match &graded.f1 {
            Some(f1) => average(&f1.samples),
            None => ratio(graded.count_right(), graded.correct.len()),
        })
    }

    /// The mean of the functions' scores, if they gave any.
    pub(crate) fn average_reward(&self) -> Option<f64> {
        Some(average(&Vec::from_iter(self.rewards.as_ref()?.samples.iter().copied().map(f64::from))))
    }

    /// 1 if the vote is right; with a schema, the share of the fields whose vote is.
    pub(super) fn vote_share(&self) -> f64 {
        self.mean_over_fields(|graded| graded.f1.as_ref().map_or(graded.vote_correct.into(), |f1| f1.vote))
    }

    fn mean_over_fields(&self, score: impl Fn(&Self) -> f64) -> f64 {
        if self.fields.is_empty() {
            return score(self);
        }
        let scores = Vec::from_iter(self.fields.iter().map(|field| score(&field.graded)));
        average(&scores)
    }

    /// The grade of one field, or without a name of the whole answer.
    pub(super) fn part(&self, name: Option<&str>) -> Option<&Self> {
        let Some(name) = name else { return Some(self) };
        self.fields.iter().find(|field| field.name == name).map(|field| &field.graded)
    }

    pub(super) fn count_right(&self) -> usize {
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
            fields: Vec::new(),
            valid: None,
            f1: None,
            set: None,
            texts: None,
            rewards: None,
            options: 0,
        }
    }
}

/// The vote of an evaluation needs no quorum and no band.
pub(crate) fn evaluation_rule() -> VoteRule {
    VoteRule { min_votes: 1, min_answered: 0.0, ..VoteRule::default() }
}
