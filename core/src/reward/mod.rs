//! What each sample of a group is paid, given the vote: a file each, and a line here. A missing answer is paid 0 by all of them (INV-9).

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

            /// What it says of itself.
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
    /// SCRL: rewards only a clear majority (`vote.margin_share`, `vote.margin_lead`); otherwise penalises rare (below 12.5 %),
    /// low-confidence answers.
    Margin: margin,
    /// GMAE: a response's mean advantage over votes with different halves of the group.
    Expected: expected,
    /// 1 for the majority answer of the other half of the views, 0 otherwise.
    CrossView: cross_view,
    /// EVOL-RL: 0.5 to 1 for the majority and -1 to -0.5 for the rest, higher for unusual wording.
    Novelty: novelty,
    /// SRLM: the policy scores its own responses (`[judge]`).
    Judge: judge,
    /// STIC: 1 for responses to the original images, 0 for responses to augmented ones. DPO compares them as if all had the
    /// original prompt.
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
}
}

pub use command::bounded;

/// What a reward says of itself, so that nobody has to ask which one it is.
#[derive(Debug)]
pub struct Rule {
    /// As in the configuration and in metric labels.
    pub name: &'static str,
    /// It needs to know who gave the votes: those of a teacher say too little.
    pub own_votes: bool,
    /// It compares what different views of the images were answered.
    pub needs_views: bool,
    /// It compares with reference answers, which the training data must have.
    pub needs_labels: bool,
    /// It pays by the vote: a group whose vote pays nobody is dropped.
    pub by_vote: bool,
    /// It looks at texts or log-probs of the responses, not at their answers alone.
    pub reads_responses: bool,
    /// The policy says something of each response right after it gave it ([`Completion::judged`]): this much at most.
    pub judged: Option<f32>,
    /// It prefers one view to another: responses are compared between views, as if all had been given to the prompt as it is.
    pub between_views: bool,
    /// For model cards: how samples were "paid …".
    pub paid: &'static str,
    pay: fn(&Pool, &mut Payment),
}

/// The answers of a group, as they were voted on.
#[derive(Debug)]
pub struct Pool<'a> {
    pub record: &'a VoteRecord,
    /// The vote that pays: that of the group itself, or a teacher's.
    pub votes: &'a VoteRecord,
    pub rule: &'a VoteRule,
    /// The reference answer, if the record has one.
    pub label: Option<&'a str>,
    /// The group's responses, a sample each.
    pub responses: &'a [Completion],
}

impl Pool<'_> {
    /// Samples of the group that give the answer which has `key` in the paying vote. A teacher may have split it by other units.
    fn answering(&self, key: &str) -> &[u32] {
        let Some(paid) = self.votes.clusters.iter().find(|c| c.key == key).map(|c| c.answer()) else { return &[] };
        let matching = self.record.clusters.iter().filter(|c| c.answer().matches(&paid));
        matching.min_by_key(|c| c.unit != paid.unit).map_or(&[], |c| &c.samples)
    }

    /// Pays each answered response what the policy said of it.
    fn pay_judgements(&self, payment: &mut Payment) {
        for &i in self.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
            let judged = self.responses.get(i as usize).and_then(|response| response.judged);
            payment.pay(&[i], judged.unwrap_or(0.0));
        }
    }

    /// Mean log-prob of a response's tokens, nats: how sure the policy was.
    fn certainty(&self, sample: u32) -> f64 {
        self.responses.get(sample as usize).map_or(0.0, Completion::mean_logprob)
    }
}

/// The sum in an order of its own, so that it does not depend on that of the samples.
fn sum(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.into_iter().sum()
}

/// What the samples are paid.
struct Payment<'a> {
    amounts: Vec<f32>,
    /// A sequence of numbers in [0, 1), by place.
    uniform: &'a mut dyn FnMut(u32) -> f32,
}

impl Payment<'_> {
    fn pay(&mut self, samples: &[u32], amount: f32) {
        for &i in samples {
            if let Some(paid) = self.amounts.get_mut(i as usize) {
                *paid = amount;
            }
        }
    }
}

/// One reward a response of the pool. `uniform(i)` gives number `i` in [0, 1) of a sequence of the group's own; only rewards that draw ask for it.
pub fn rewards(source: RewardSource, pool: &Pool, uniform: &mut dyn FnMut(u32) -> f32) -> Vec<f32> {
    let mut payment = Payment { amounts: vec![0.0; pool.responses.len()], uniform };
    (source.rule().pay)(pool, &mut payment);
    payment.amounts
}
