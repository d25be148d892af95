//! Turns a group's vote into one reward for each response. MM-UPT's reward is in `majority.rs`, and each other choice
//! of `rollout.reward` has a file like it.
//!
//! A response without an answer never gets more than 0 (INV-9), except from the user's Python functions and
//! from another trainer's reward for a format.

mod clear_view;
mod command;
mod confidence_weighted;
mod cross_view;
mod entropy;
mod expected;
mod function;
mod ground_truth;
mod judge;
mod label_reward;
mod majority;
mod margin;
mod novelty;
mod random;
mod self_certainty;
mod soft;

pub use command::bounded;
pub use function::RewardFunction;
pub use label_reward::LabelReward;

use crate::types::Completion;
use crate::vote::{VoteRecord, VoteRule};
use serde::{Deserialize, Serialize};

/// Where rewards come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RewardSource {
    /// 1 for the majority answer, 0 otherwise.
    #[default]
    Majority,
    /// The share of the group with the same answer, to the power of `vote.soft_power`.
    Soft,
    /// 1 for the answer with the highest total confidence (geometric mean token probability).
    ConfidenceWeighted,
    /// SCRL: rewards only a clear majority (`vote.margin_share`, `vote.margin_lead`); otherwise penalises rare (below
    /// 12.5 %), low-confidence answers.
    Margin,
    /// GMAE: a response's mean advantage over votes with different halves of the group.
    Expected,
    /// 1 for the majority answer of the other half of the views, 0 otherwise.
    CrossView,
    /// EVOL-RL: 0.5 to 1 for the majority and -1 to -0.5 for the rest, higher for unusual wording.
    Novelty,
    /// SRLM: the policy scores its own responses (`[judge]`).
    Judge,
    /// STIC: 1 for responses to the original images, 0 for responses to augmented ones.
    /// DPO compares them as if all had the original prompt.
    ClearView,
    /// Intuitor: divergence of the token distributions from uniform, in nats. Rewards confidence, not correctness.
    SelfCertainty,
    /// Geometric mean token probability, whatever the answer (baseline).
    Entropy,
    /// 1 for matching the label (supervised baseline).
    GroundTruth,
    /// A coin flip for each response with an answer (control).
    Random,
    /// The output of `rollout.reward_command`.
    Command,
    /// The weighted sum of the Python functions in `rollout.reward_functions`.
    Function,
}

impl RewardSource {
    /// Every reward.
    pub const ALL: &[Self] = &[
        Self::Majority,
        Self::Soft,
        Self::ConfidenceWeighted,
        Self::Margin,
        Self::Expected,
        Self::CrossView,
        Self::Novelty,
        Self::Judge,
        Self::ClearView,
        Self::SelfCertainty,
        Self::Entropy,
        Self::GroundTruth,
        Self::Random,
        Self::Command,
        Self::Function,
    ];

    /// Returns the properties of this reward.
    pub fn rule(self) -> &'static Rule {
        match self {
            Self::Majority => &majority::RULE,
            Self::Soft => &soft::RULE,
            Self::ConfidenceWeighted => &confidence_weighted::RULE,
            Self::Margin => &margin::RULE,
            Self::Expected => &expected::RULE,
            Self::CrossView => &cross_view::RULE,
            Self::Novelty => &novelty::RULE,
            Self::Judge => &judge::RULE,
            Self::ClearView => &clear_view::RULE,
            Self::SelfCertainty => &self_certainty::RULE,
            Self::Entropy => &entropy::RULE,
            Self::GroundTruth => &ground_truth::RULE,
            Self::Random => &random::RULE,
            Self::Command => &command::RULE,
            Self::Function => &function::RULE,
        }
    }
}

/// The properties of a reward, so that callers need not match on its source.
#[derive(Debug)]
pub struct Rule {
    /// The reward's name in the configuration and in the labels of metrics.
    pub name: &'static str,
    /// The reward needs the vote of the group itself, and cannot use a teacher's.
    pub own_votes: bool,
    /// The reward compares the answers to different augmentations of the images.
    pub needs_views: bool,
    /// The reward compares with reference answers, which the training data must have.
    pub needs_labels: bool,
    /// The reward depends on the vote, so a group whose vote has no winner is dropped.
    pub by_vote: bool,
    /// The reward reads the responses' texts or log-probs, not just their answers.
    pub reads_responses: bool,
    /// The maximum score, if the policy scores each response right after sampling it ([`Completion::judged`]).
    pub judged: Option<f32>,
    /// The reward prefers one augmentation to another. Responses are then compared across augmentations, as if all had
    /// the original prompt.
    pub between_views: bool,
    /// Completes the sentence of a model card that says how responses were rewarded.
    pub description: &'static str,
    /// Computes the rewards, which all start at 0.
    assign: fn(&Pool, &mut Rewards),
}

/// A group's responses and votes, from which rewards are computed.
#[derive(Debug)]
pub struct Pool<'a> {
    /// The group's own vote.
    pub record: &'a VoteRecord,
    /// The vote that decides the rewards. It is a teacher's if there is a teacher, and otherwise the group's own.
    pub votes: &'a VoteRecord,
    pub rule: &'a VoteRule,
    /// The reference answer, if the row has one.
    pub label: Option<&'a str>,
    /// The group's responses, one per sample.
    pub responses: &'a [Completion],
}

impl Pool<'_> {
    /// Returns the indices of the group's responses that give the answer of the cluster `key` in `votes`.
    fn find_responses(&self, key: &str) -> &[u32] {
        let Some(wanted) = self.votes.clusters.iter().find(|cluster| cluster.key == key) else { return &[] };
        let wanted = wanted.answer();
        // If `votes` is a teacher's, the group may have that answer with several units. The same unit is preferred.
        let matching = self.record.clusters.iter().filter(|cluster| cluster.answer().matches(&wanted));
        matching.min_by_key(|cluster| cluster.unit != wanted.unit).map_or(&[], |cluster| &cluster.samples)
    }

    /// Rewards each response that has an answer with the policy's own score for it.
    fn assign_judgements(&self, rewards: &mut Rewards) {
        for &i in self.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
            let judged = self.responses.get(i as usize).and_then(|response| response.judged);
            rewards.assign(&[i], judged.unwrap_or(0.0));
        }
    }

    /// Returns the mean log-prob of a response's tokens, in nats.
    fn mean_logprob(&self, sample: u32) -> f64 {
        self.responses.get(sample as usize).map_or(0.0, Completion::mean_logprob)
    }
}

/// Sums in sorted order, so that the result does not depend on the order of the samples.
fn sum(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.into_iter().sum()
}

/// The rewards being assigned to a group's samples.
struct Rewards<'a> {
    amounts: Vec<f32>,
    /// Returns the random number in [0, 1) at a given index.
    uniform: &'a mut dyn FnMut(u32) -> f32,
}

impl Rewards<'_> {
    fn assign(&mut self, samples: &[u32], amount: f32) {
        for &i in samples {
            if let Some(reward) = self.amounts.get_mut(i as usize) {
                *reward = amount;
            }
        }
    }
}

/// Returns one reward per response. `uniform(i)` is the `i`-th number in [0, 1) of the group's random stream; only
/// randomised rewards call it.
pub fn rewards(source: RewardSource, pool: &Pool, uniform: &mut dyn FnMut(u32) -> f32) -> Vec<f32> {
    let mut out = Rewards { amounts: vec![0.0; pool.responses.len()], uniform };
    (source.rule().assign)(pool, &mut out);
    out.amounts
}
