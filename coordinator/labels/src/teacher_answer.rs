//! The stored form of a teacher's answers to a question: their vote, the voters' ballots and a representative response.
//! Pure.

use super::scores::Scores;
use quorum_core::pool::{MIN_ROWS, PseudoLabel, Unpooled};
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{Cluster, VoteRecord};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The teacher's answer to one question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TeacherAnswer {
    #[serde(flatten)]
    pub vote: VoteRecord,
    /// The response to train on. Stored only in self-training.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<Response>,
    /// Set if choices were scored. The vote then has a single response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scores: Option<Scores>,
    /// The image's features as base64 of bf16, until the pool stage has used them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<String>,
    /// Each voter's ballot, in a run with voters. The pool stage keeps only each voter's most likely answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ballots: Vec<Ballot>,
    /// Set by the pool stage, after which the vote's majority is the pseudo-label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<Pooled>,
    /// In a run with known labels, the row's final label. `pool` then holds what the label would be without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known: Option<FinalLabel>,
}

/// A row's label, given the known labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FinalLabel {
    /// `None` if no answer fits.
    pub answer: Option<String>,
    pub confidence: f32,
    /// Whether a person labelled this very row.
    pub by_person: bool,
}

/// One voter's answers to one row.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Ballot {
    /// Answers with their probabilities, the likeliest first. Empty if the voter gave none.
    pub answers: Vec<(String, f32)>,
    /// The image's features as base64 of bf16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<String>,
    /// The full response, if the student is trained on reasoning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// Why there is no answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The pool stage's result for a teacher answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pooled {
    /// Every step of the pool stage is disabled.
    Off,
    Skipped(Unpooled),
    Label(PseudoLabel<String>),
}

/// A response as it was sampled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// Its sample index in the group.
    pub sample: u32,
    pub text: String,
    /// Includes the stop token.
    pub tokens: Vec<u32>,
    /// Whether the policy trains on this response. If not, it is stored only for display.
    pub paid: bool,
    /// Whether the response was truncated at the length limit. Truncated responses are not trained on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
}

impl TeacherAnswer {
    /// A teacher answer with only a vote.
    pub fn of(vote: VoteRecord) -> Self {
        Self { vote, response: None, scores: None, features: None, ballots: Vec::new(), pool: None, known: None }
    }

    /// The pseudo-label with its evidence, if the pool stage chose one.
    pub fn pseudo_label(&self) -> Option<&PseudoLabel<String>> {
        if let Some(Pooled::Label(label)) = &self.pool { Some(label) } else { None }
    }

    /// The teacher's response, if it is not truncated and belongs to `cluster`.
    pub(crate) fn whole_response_in(&self, cluster: &Cluster) -> Option<&Response> {
        self.response.as_ref().filter(|response| !response.cut && cluster.samples.contains(&response.sample))
    }

    /// Confidence in the pseudo-label, from 0 to 1.
    pub fn confidence(&self) -> f32 {
        if let Some(label) = &self.known {
            return label.confidence;
        }
        self.pseudo_label().and_then(|label| label.candidates.first()).map_or(self.vote.agreement, |c| c.confidence)
    }

    /// The pseudo-label's answer, whether or not the row is selected for training.
    pub fn answer(&self) -> Option<&str> {
        if let Some(label) = &self.known {
            return label.answer.as_deref();
        }
        let chosen = self.pseudo_label().and_then(|label| label.candidates.first()).map(|c| c.answer.as_str());
        chosen.or(self.vote.winner().or(self.vote.clusters.first()).map(|cluster| cluster.example.as_str()))
    }

    /// Whether a person labelled this row.
    pub fn is_by_person(&self) -> bool {
        self.known.as_ref().is_some_and(|label| label.by_person)
    }

    /// The likeliest answers and their confidence, without any known label.
    pub fn label_free(&self) -> Vec<(&str, f32)> {
        let share = |samples: usize| samples as f32 / self.vote.pool() as f32;
        match (self.pseudo_label(), &self.scores) {
            (Some(label), _) => label.candidates.iter().map(|c| (c.answer.as_str(), c.confidence)).collect(),
            (None, Some(scores)) => scores.answers.iter().map(|(name, p)| (name.as_str(), *p)).collect(),
            _ if self.pool == Some(Pooled::Skipped(Unpooled::NoAnswer)) => Vec::new(),
            (None, None) => {
                let voted = self.vote.clusters.iter().filter(|cluster| !cluster.samples.is_empty());
                voted.map(|cluster| (cluster.example.as_str(), share(cluster.samples.len()))).collect()
            }
        }
    }

    /// The answer with the most support after the label. A person's label has none.
    pub fn runner_up(&self) -> Option<&str> {
        let label = self.answer().filter(|_| !self.is_by_person())?;
        let supported = self.label_free().into_iter().filter(|(_, confidence)| *confidence > 0.0);
        supported.map(|(answer, _)| answer).find(|answer| *answer != label)
    }

    /// The answer that the teacher found likeliest, whatever the pool chose.
    pub fn own_answer(&self) -> Option<&str> {
        let scored = self.scores.as_ref().and_then(|scores| scores.answers.first()).map(|(name, _)| name);
        scored.or(self.vote.clusters.first().map(|cluster| &cluster.example)).map(String::as_str)
    }

    /// Why the row is or is not trained on. `None` before the pool stage.
    pub fn reason(&self) -> Option<String> {
        let moved = self.known.is_some() && self.answer() != self.label_free().first().map(|(answer, _)| *answer);
        let why = match self.pool.as_ref()? {
            _ if self.is_by_person() && self.answer().is_none() => "a person found that no answer fits".to_owned(),
            _ if self.is_by_person() && !self.is_trained_on() => "no whole response gives a person's label".to_owned(),
            _ if self.is_by_person() => "a person's label".to_owned(),
            _ if moved => "the known labels changed its answer".to_owned(),
            Pooled::Label(PseudoLabel { rank: 0, .. }) => "the filters of [vote] drop it".to_owned(),
            Pooled::Label(PseudoLabel { kept: true, .. }) if !self.is_trained_on() => {
                "no whole response gives this answer".to_owned()
            }
            Pooled::Label(PseudoLabel { rank, of, .. }) => {
                format!("number {rank} by confidence of the {of} rows with this answer")
            }
            Pooled::Off => "the teacher's own answer".to_owned(),
            Pooled::Skipped(Unpooled::NoAnswer) => "the teacher gave no answer".to_owned(),
            Pooled::Skipped(Unpooled::RareQuestion) => {
                format!("the teacher's own answer, as fewer than {MIN_ROWS} rows have its question")
            }
            Pooled::Skipped(Unpooled::RareAnswers) => "the teacher's own answer, as answers do not recur".to_owned(),
        };
        Some(format!("{}: {why}", if self.is_trained_on() { "kept" } else { "not kept" }))
    }

    /// Whether the pool chose an answer that the teacher found less likely than another.
    pub fn is_overruled(&self) -> bool {
        let chosen = self.pseudo_label().and_then(|label| label.candidates.first());
        chosen.is_some_and(|chosen| chosen.own < self.vote.agreement - 1e-6)
    }

    /// Whether the policy trains on this answer. In self-training, the response must also be complete.
    pub fn is_trained_on(&self) -> bool {
        self.response.as_ref().map_or(self.vote.outcome.has_winner(), |response| response.paid)
    }

    /// Pairs a vote with the response to train on: among the complete responses with the highest reward, the most
    /// frequent, then the most likely. This is independent of sample order, unless `any` is set, which takes the first
    /// of them. If none is rewarded, stores one for display, preferably a complete one from the largest cluster.
    pub fn with_response(vote: VoteRecord, completions: &[Completion], rewards: &[f32], any: bool) -> Self {
        let reward = |c: &Completion| rewards.get(c.sample as usize).copied().unwrap_or(0.0);
        let ended = || completions.iter().filter(|c| c.finish == Finish::Stop);
        let most = ended().map(reward).fold(0.0, f32::max);
        let rewarded: Vec<&Completion> = ended().filter(|c| most > 0.0 && reward(c) == most).collect();
        let response = if rewarded.is_empty() {
            let first = vote.clusters.first().map_or(&[][..], |cluster| &cluster.samples);
            let shown = usual(ended().filter(|c| first.contains(&c.sample)));
            shown.or_else(|| usual(ended())).or_else(|| usual(completions.iter())).map(|c| Response::of(c, false))
        } else if any {
            rewarded.first().map(|c| Response::of(c, true))
        } else {
            usual(rewarded.into_iter()).map(|c| Response::of(c, true))
        };
        Self { response, ..Self::of(vote) }
    }
}

impl Response {
    pub(super) fn of(c: &Completion, rewarded: bool) -> Self {
        let cut = c.finish == Finish::Length;
        Self { sample: c.sample, text: c.text.clone(), tokens: c.tokens.clone(), paid: rewarded, cut }
    }
}

/// The most frequent completion, with ties broken by likelihood.
fn usual<'a>(among: impl Iterator<Item = &'a Completion>) -> Option<&'a Completion> {
    let mut given: BTreeMap<&[u32], (usize, f64, &Completion)> = BTreeMap::new();
    for completion in among {
        let (count, sure, _) = given.entry(&completion.tokens).or_insert((0, f64::MIN, completion));
        *count += 1;
        *sure = sure.max(completion.mean_logprob());
    }
    let best = given.into_values().rev().max_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
    best.map(|(_, _, completion)| completion)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    fn completion(text: &str, tokens: &[u32], logprob: f32, finish: Finish) -> Completion {
        let text = text.to_owned();
        let logprobs = vec![logprob; tokens.len()];
        let tokens = tokens.to_vec();
        Completion { tokens, logprobs, finish, text, ..Completion::blank(0) }
    }

    /// Uses each response's last character as its answer, and rewards the majority.
    fn teacher_answer(completions: &[Completion]) -> TeacherAnswer {
        let numbered = |(i, c): (usize, &Completion)| Completion { sample: i as u32, ..c.clone() };
        let completions: Vec<Completion> = completions.iter().enumerate().map(numbered).collect();
        let answers: Vec<_> = completions.iter().map(|c| Some(c.text.chars().last()?.to_string())).collect();
        let vote = vote(&answers, &VoteRule::default());
        let rewarded = |c: &Completion| f32::from(vote.winner().is_some_and(|w| w.samples.contains(&c.sample)));
        let rewards: Vec<f32> = completions.iter().map(rewarded).collect();
        TeacherAnswer::with_response(vote, &completions, &rewards, false)
    }

    #[test]
    fn the_response_given_most_often_stands_for_the_majority() {
        let all = [
            completion("a 2", &[9, 1], -0.01, Finish::Stop),
            completion("c 1", &[4, 1], -0.1, Finish::Stop),
            completion("b 1", &[3, 1], -0.9, Finish::Stop),
            completion("b 1", &[3, 1], -0.8, Finish::Stop),
            completion("cut 1", &[7, 7], -0.01, Finish::Length),
            completion("cut 1", &[7, 7], -0.01, Finish::Length),
            completion("cut 1", &[7, 7], -0.01, Finish::Length),
        ];
        let text = |all: &[Completion]| teacher_answer(all).response.map(|r| r.text);
        assert_eq!(text(&all).as_deref(), Some("b 1"));
        assert_eq!(text(&all[..3]).as_deref(), Some("c 1"), "of several the likeliest");
        let mut turned = all[..3].to_vec();
        turned.reverse();
        assert_eq!(text(&turned).as_deref(), Some("c 1"));
        let cut = teacher_answer(&all[4..]).response.unwrap();
        assert!(cut.cut && !cut.paid, "what was cut off is no example: {cut:?}");
        assert_eq!(text(&[]), None);
        let tie = teacher_answer(&all[..2]).response.unwrap();
        assert!(!tie.paid && teacher_answer(&all).response.unwrap().paid, "a tie pays nobody: {tie:?}");
    }

    #[test]
    fn other_rewards_choose_other_responses() {
        let all = [completion("a 2", &[9], -0.1, Finish::Stop), completion("b 1", &[3], -0.9, Finish::Stop)];
        let all: Vec<Completion> = (0..4).map(|i| Completion { sample: i, ..all[i as usize / 3].clone() }).collect();
        let vote = vote(&["2", "2", "2", "1"].map(|a| Some(a.to_owned())), &VoteRule::default());
        let chosen = |rewards: &[f32], any| {
            let response = TeacherAnswer::with_response(vote.clone(), &all, rewards, any).response.unwrap();
            (response.sample, response.paid)
        };
        assert_eq!(chosen(&[0.5, 0.5, 0.5, 1.0], false), (3, true));
        assert_eq!(chosen(&[0.0, 1.0, 0.0, 1.0], true), (1, true));
        assert_eq!(chosen(&[], false), (0, false));
    }

    #[test]
    fn a_vote_alone_is_read_as_a_lesson() {
        let with = teacher_answer(&[
            completion("1", &[5, 1], -0.3, Finish::Stop),
            completion("1", &[5, 1], -0.3, Finish::Stop),
        ]);
        let alone = serde_json::to_string(&with.vote).unwrap();
        assert_eq!(serde_json::from_str::<TeacherAnswer>(&alone).unwrap(), TeacherAnswer::of(with.vote.clone()));
        assert_eq!(serde_json::to_string(&TeacherAnswer::of(with.vote.clone())).unwrap(), alone);
        assert_eq!(serde_json::from_str::<TeacherAnswer>(&serde_json::to_string(&with).unwrap()).unwrap(), with);
    }
}
