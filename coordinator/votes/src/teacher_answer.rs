//! The stored form of a teacher's answers to a question: their vote, the voters' ballots and a representative response.
//! Pure.

use super::scores::Scores;
use quorum_core::pool::{Candidate, MIN_ROWS, PseudoLabel, Unpooled};
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{Cluster, VoteRecord};
use quorum_data::schema::ItemShares;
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
    /// For a list: the share of the vote that each cell of the voters' list has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item_shares: Option<ItemShares>,
    /// For a field's text: the label as the start model spells it, which is what that model is taught.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_spelling: Option<String>,
    /// Set by the pool stage if the voters give different answers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disputed: bool,
}

/// A row's label, given the known labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FinalLabel {
    /// `None` if no answer fits.
    pub answer: Option<String>,
    pub confidence: f32,
    /// Whether a person labelled this very row.
    pub by_person: bool,
    /// The values between which a person has yet to choose, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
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
    /// Whether the voter gave a typed number, which says nothing about how it writes numbers in texts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_typed: bool,
    /// The voter's words, if they were read as absent although the image may have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<String>,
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
    #[serde(rename = "paid")]
    pub is_rewarded: bool,
    /// Whether the response was truncated at the length limit. Truncated responses are not trained on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
}

impl TeacherAnswer {
    /// A teacher answer with only a vote.
    pub fn from_vote(vote: VoteRecord) -> Self {
        Self {
            vote,
            response: None,
            scores: None,
            features: None,
            ballots: Vec::new(),
            pool: None,
            known: None,
            item_shares: None,
            own_spelling: None,
            is_disputed: false,
        }
    }

    /// The pseudo-label with its evidence, if the pool stage chose one.
    pub fn pseudo_label(&self) -> Option<&PseudoLabel<String>> {
        if let Some(Pooled::Label(label)) = &self.pool { Some(label) } else { None }
    }

    /// The answer that the pool stage chose, if it chose one.
    fn chosen_candidate(&self) -> Option<&Candidate<String>> {
        self.pseudo_label()?.candidates.first()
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
        self.chosen_candidate().map_or(self.vote.agreement, |c| c.confidence)
    }

    /// The pseudo-label's answer, whether or not the row is selected for training.
    pub fn answer(&self) -> Option<&str> {
        if let Some(label) = &self.known {
            return label.answer.as_deref();
        }
        if let Some(chosen) = self.chosen_candidate() {
            return Some(&chosen.answer);
        }
        let leader = self.vote.winner().or(self.vote.clusters.first())?;
        Some(&leader.example)
    }

    /// The row's label, or the one that it would have if no person had labelled it.
    pub fn to_model_label(&self) -> FinalLabel {
        let mut voted = self.clone();
        voted.known.take_if(|label| label.by_person);
        let answer = voted.answer().map(str::to_owned);
        let confidence = if answer.is_none() && voted.known.is_none() { 0.0 } else { voted.confidence() };
        FinalLabel { answer, confidence, by_person: false, conflict: None }
    }

    /// Whether a person labelled this row.
    pub fn is_by_person(&self) -> bool {
        self.known.as_ref().is_some_and(|label| label.by_person)
    }

    /// [`Self::item_shares`], unless a person's list has replaced the voters'.
    pub fn find_standing_shares(&self) -> Option<&ItemShares> {
        self.item_shares.as_ref().filter(|_| !self.is_by_person())
    }

    /// Whether its list has a cell that is null only because it has no label.
    pub fn has_gap(&self) -> bool {
        self.find_standing_shares().is_some_and(|shares| shares.cells.iter().any(|item| item.contains(&0.0)))
    }

    /// Whether a student learns this cell's label.
    pub fn is_taught_cell(&self) -> bool {
        self.is_trained_on() && !self.has_gap()
    }

    /// The likeliest answers and their confidence, without any known label.
    pub fn label_free(&self) -> Vec<(&str, f32)> {
        if let Some(label) = self.pseudo_label() {
            return label.candidates.iter().map(|one| (one.answer.as_str(), one.confidence)).collect();
        }
        if let Some(scores) = &self.scores {
            return scores.answers.iter().map(|(name, probability)| (name.as_str(), *probability)).collect();
        }
        if self.pool == Some(Pooled::Skipped(Unpooled::NoAnswer)) {
            return Vec::new();
        }
        let responses = self.vote.pool() as f32;
        let voted = self.vote.clusters.iter().filter(|cluster| !cluster.samples.is_empty());
        voted.map(|cluster| (cluster.example.as_str(), cluster.samples.len() as f32 / responses)).collect()
    }

    /// The answer with the most support after the label. A person's label has none.
    pub fn runner_up(&self) -> Option<&str> {
        if self.is_by_person() {
            return None;
        }
        let label = self.answer()?;
        let supported = self.label_free().into_iter().filter(|(_, confidence)| *confidence > 0.0);
        supported.map(|(answer, _)| answer).find(|answer| *answer != label)
    }

    /// The answer that the teacher found likeliest, whatever the pool chose.
    pub fn own_answer(&self) -> Option<&str> {
        if let Some(scores) = &self.scores
            && let Some((name, _)) = scores.answers.first()
        {
            return Some(name);
        }
        self.vote.clusters.first().map(|cluster| cluster.example.as_str())
    }

    /// Why the row is or is not trained on. `None` before the pool stage.
    pub fn reason(&self) -> Option<String> {
        let pooled = self.pool.as_ref()?;
        let why = if self.is_by_person() {
            self.explain_persons_label().to_owned()
        } else if self.is_changed_by_known_labels() {
            "the known labels changed its answer".to_owned()
        } else {
            self.explain_pool_result(pooled)
        };
        let verdict = if self.is_trained_on() { "kept" } else { "not kept" };
        Some(format!("{verdict}: {why}"))
    }

    fn is_changed_by_known_labels(&self) -> bool {
        self.known.is_some() && self.answer() != self.label_free().first().map(|(answer, _)| *answer)
    }

    fn explain_persons_label(&self) -> &'static str {
        if self.answer().is_none() {
            "a person found that no answer fits"
        } else if self.is_trained_on() {
            "a person's label"
        } else {
            "no whole response gives a person's label"
        }
    }

    fn explain_pool_result(&self, pooled: &Pooled) -> String {
        match pooled {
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
        }
    }

    /// Whether the pool chose an answer that the teacher found less likely than another.
    pub fn is_overruled(&self) -> bool {
        let chosen = self.chosen_candidate();
        chosen.is_some_and(|chosen| chosen.own < self.vote.agreement - 1e-6)
    }

    /// Whether the policy trains on this answer. In self-training, the response must also be complete.
    pub fn is_trained_on(&self) -> bool {
        self.response.as_ref().map_or(self.vote.outcome.has_winner(), |response| response.is_rewarded)
    }

    /// Pairs a vote with the response to train on: among the complete responses with the highest reward, the most
    /// frequent, then the most likely. This is independent of sample order, unless `any` is set, which takes the first
    /// of them. If none is rewarded, stores one for display, preferably a complete one from the largest cluster.
    pub fn with_response(vote: VoteRecord, completions: &[Completion], rewards: &[f32], any: bool) -> Self {
        let rewarded = find_best_rewarded(completions, rewards);
        let is_rewarded = !rewarded.is_empty();
        let chosen = if !is_rewarded {
            choose_for_display(&vote, completions)
        } else if any {
            rewarded.first().copied()
        } else {
            find_most_frequent(rewarded.into_iter())
        };
        let response = chosen.map(|completion| Response::from_completion(completion, is_rewarded));
        Self { response, ..Self::from_vote(vote) }
    }
}

impl Response {
    pub(super) fn from_completion(completion: &Completion, is_rewarded: bool) -> Self {
        Self {
            sample: completion.sample,
            text: completion.text.clone(),
            tokens: completion.tokens.clone(),
            is_rewarded,
            cut: completion.finish == Finish::Length,
        }
    }
}

/// The completions that ended before the length limit.
fn list_finished(completions: &[Completion]) -> impl Iterator<Item = &Completion> {
    completions.iter().filter(|completion| completion.finish == Finish::Stop)
}

/// The finished completions with the highest reward, if that is above 0.
fn find_best_rewarded<'a>(completions: &'a [Completion], rewards: &[f32]) -> Vec<&'a Completion> {
    let reward = |completion: &Completion| rewards.get(completion.sample as usize).copied().unwrap_or(0.0);
    let highest = list_finished(completions).map(reward).fold(0.0, f32::max);
    if highest <= 0.0 {
        return Vec::new();
    }
    list_finished(completions).filter(|completion| reward(completion) == highest).collect()
}

/// Prefers a finished completion of the largest cluster, and then any finished one.
fn choose_for_display<'a>(vote: &VoteRecord, completions: &'a [Completion]) -> Option<&'a Completion> {
    let largest_cluster = vote.clusters.first().map_or(&[][..], |cluster| &cluster.samples);
    let leading = list_finished(completions).filter(|completion| largest_cluster.contains(&completion.sample));
    find_most_frequent(leading)
        .or_else(|| find_most_frequent(list_finished(completions)))
        .or_else(|| find_most_frequent(completions.iter()))
}

/// Completions that have the same tokens.
struct Repeats<'a> {
    first: &'a Completion,
    count: usize,
    best_logprob: f64,
}

/// The most frequent completion. Ties go to the likeliest, and then to the one whose tokens sort first.
fn find_most_frequent<'a>(completions: impl Iterator<Item = &'a Completion>) -> Option<&'a Completion> {
    let mut by_tokens = BTreeMap::new();
    for completion in completions {
        let unseen = Repeats { first: completion, count: 0, best_logprob: f64::MIN };
        let repeats = by_tokens.entry(&completion.tokens).or_insert(unseen);
        repeats.count += 1;
        repeats.best_logprob = repeats.best_logprob.max(completion.mean_logprob());
    }
    let compare = |a: &Repeats, b: &Repeats| a.count.cmp(&b.count).then(a.best_logprob.total_cmp(&b.best_logprob));
    let best = by_tokens.into_values().rev().max_by(compare)?;
    Some(best.first)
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
        assert!(cut.cut, "what was cut off is no example: {cut:?}");
        assert!(!cut.is_rewarded, "what was cut off is no example: {cut:?}");
        assert_eq!(text(&[]), None);
        let tie = teacher_answer(&all[..2]).response.unwrap();
        assert!(!tie.is_rewarded, "a tie rewards nothing: {tie:?}");
        assert!(teacher_answer(&all).response.unwrap().is_rewarded, "a tie rewards nothing: {tie:?}");
    }

    #[test]
    fn other_rewards_choose_other_responses() {
        let all = [completion("a 2", &[9], -0.1, Finish::Stop), completion("b 1", &[3], -0.9, Finish::Stop)];
        let all: Vec<Completion> = (0..4).map(|i| Completion { sample: i, ..all[i as usize / 3].clone() }).collect();
        let vote = vote(&["2", "2", "2", "1"].map(|a| Some(a.to_owned())), &VoteRule::default());
        let chosen = |rewards: &[f32], any| {
            let response = TeacherAnswer::with_response(vote.clone(), &all, rewards, any).response.unwrap();
            (response.sample, response.is_rewarded)
        };
        assert_eq!(chosen(&[0.5, 0.5, 0.5, 1.0], false), (3, true));
        assert_eq!(chosen(&[0.0, 1.0, 0.0, 1.0], true), (1, true));
        assert_eq!(chosen(&[], false), (0, false));
    }

    #[test]
    fn a_vote_alone_is_read_as_a_teacher_answer() {
        let with = teacher_answer(&[
            completion("1", &[5, 1], -0.3, Finish::Stop),
            completion("1", &[5, 1], -0.3, Finish::Stop),
        ]);
        let alone = serde_json::to_string(&with.vote).unwrap();
        assert_eq!(serde_json::from_str::<TeacherAnswer>(&alone).unwrap(), TeacherAnswer::from_vote(with.vote.clone()));
        assert_eq!(serde_json::to_string(&TeacherAnswer::from_vote(with.vote.clone())).unwrap(), alone);
        assert_eq!(serde_json::from_str::<TeacherAnswer>(&serde_json::to_string(&with).unwrap()).unwrap(), with);
    }
}
