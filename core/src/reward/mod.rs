//! Rewards for a group's samples, given the vote.
//! Each reward has its own file and one line here. A missing answer never gets more than 0 (INV-9), except from
//! the user's Python functions.

use crate::types::Completion;
use crate::vote::{VoteRecord, VoteRule};
use serde::{Deserialize, Serialize};

/// Declares the choices of `rollout.reward`: a variant of the configuration's enum, and the module of its [`Rule`].
macro_rules! rewards {
    ($(#[$attribute:meta])* pub enum $name:ident { $($(#[$note:meta])* $variant:ident: $file:ident,)* }) => {
        $(mod $file;)*

        $(#[$attribute])*
        pub enum $name { $($(#[$note])* $variant,)* }

        impl $name {
            /// Every reward.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The properties of this reward.
            pub fn rule(self) -> &'static Rule {
                match self { $(Self::$variant => &$file::RULE,)* }
            }
        }
    };
}

rewards! {
/// Where rewards come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RewardSource {
    /// 1 for the majority answer, 0 otherwise.
    #[default]
    Majority: majority,
    /// The share of the group with the same answer, to the power of `vote.soft_power`.
    Soft: soft,
    /// 1 for the answer with the highest total confidence (geometric mean token probability).
    ConfidenceWeighted: confidence_weighted,
    /// SCRL: rewards only a clear majority (`vote.margin_share`, `vote.margin_lead`); otherwise penalises rare (below
    /// 12.5 %), low-confidence answers.
    Margin: margin,
    /// GMAE: a response's mean advantage over votes with different halves of the group.
    Expected: expected,
    /// 1 for the majority answer of the other half of the views, 0 otherwise.
    CrossView: cross_view,
    /// EVOL-RL: 0.5 to 1 for the majority and -1 to -0.5 for the rest, higher for unusual wording.
    Novelty: novelty,
    /// SRLM: the policy scores its own responses (`[judge]`).
    Judge: judge,
    /// STIC: 1 for responses to the original images, 0 for responses to augmented ones.
    /// DPO compares them as if all had the original prompt.
    ClearView: clear_view,
    /// Intuitor: divergence of the token distributions from uniform, in nats. Rewards confidence, not correctness.
    SelfCertainty: self_certainty,
    /// Geometric mean token probability, whatever the answer (baseline).
    Entropy: entropy,
    /// 1 for matching the label (supervised baseline).
    GroundTruth: ground_truth,
    /// A coin flip for each response with an answer (control).
    Random: random,
    /// The output of `rollout.reward_command`.
    Command: command,
    /// The weighted sum of the Python functions in `rollout.reward_functions`.
    Function: function,
}
}

pub use command::bounded;
#[doc(hidden)]
pub use function::RewardFunction;

/// The properties of a reward, so that callers need not match on its source.
#[derive(Debug)]
pub struct Rule {
    /// As in the configuration and in metric labels.
    pub name: &'static str,
    /// Needs the group's own per-sample votes; a teacher's vote is not enough.
    pub own_votes: bool,
    /// Compares the answers to different augmentations of the images.
    pub needs_views: bool,
    /// Compares with reference answers, which the training data must have.
    pub needs_labels: bool,
    /// Depends on the vote, so a group whose vote has no winner is dropped.
    pub by_vote: bool,
    /// Reads the responses' texts or log-probs, not just their answers.
    pub reads_responses: bool,
    /// The maximum score, if the policy scores each response right after sampling it ([`Completion::judged`]).
    pub judged: Option<f32>,
    /// Prefers one augmentation to another: responses are compared across augmentations, as if all had the original
    /// prompt.
    pub between_views: bool,
    /// Text for model cards that describes how samples were rewarded.
    pub paid: &'static str,
    assign: fn(&Pool, &mut Rewards),
}

/// A group's responses and votes, from which rewards are computed.
#[derive(Debug)]
pub struct Pool<'a> {
    pub record: &'a VoteRecord,
    /// The vote that determines rewards: the group's own, or a teacher's.
    pub votes: &'a VoteRecord,
    pub rule: &'a VoteRule,
    /// The reference answer, if the record has one.
    pub label: Option<&'a str>,
    /// The group's responses, one per sample.
    pub responses: &'a [Completion],
}

impl Pool<'_> {
    /// The group's samples whose answer matches cluster `key` of `votes`.
    /// A teacher's vote may have split that answer by different units.
    fn answering(&self, key: &str) -> &[u32] {
        let Some(target) = self.votes.clusters.iter().find(|c| c.key == key).map(|c| c.answer()) else { return &[] };
        let matching = self.record.clusters.iter().filter(|c| c.answer().matches(&target));
        matching.min_by_key(|c| c.unit != target.unit).map_or(&[], |c| &c.samples)
    }

    /// Rewards each response that has an answer with the policy's own score for it.
    fn assign_judgements(&self, rewards: &mut Rewards) {
        for &i in self.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
            let judged = self.responses.get(i as usize).and_then(|response| response.judged);
            rewards.assign(&[i], judged.unwrap_or(0.0));
        }
    }

    /// Mean log-prob of a response's tokens, in nats.
    fn certainty(&self, sample: u32) -> f64 {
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
