//! Turns the coordinator's batch for one step into sequences with advantages, ordered by prompt index, augmentation,
//! then sample.

use crate::error::LearnerError;
use crate::share::{Share, balance};
use quorum_core::advantage::{AdvantageRule, advantages};
use quorum_core::config::{ObjectiveKind, RunConfig, Truncated};
use quorum_core::health::rollback;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::VoteRecord;
use quorum_model::EncodedPrompt;
use quorum_proto::v1;
use quorum_proto::wire::WireError;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// The worker that sampled a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SampledBy {
    pub worker: String,
    /// The instruction set that the worker announced; empty if unknown.
    pub instruction_set: String,
    /// Whether the worker's log-probs must equal the learner's bit for bit.
    pub exact: bool,
}

/// One step's prompts and groups.
#[derive(Debug, Clone)]
pub struct Batch {
    pub step: u64,
    /// Digest of the weights that a replayed step must produce; empty unless this is a replay.
    pub expected_digest: String,
    /// Whether to write a checkpoint after this step.
    pub checkpoint: bool,
    /// If set, the step restores this checkpoint instead of training.
    pub rollback_to: Option<v1::CheckpointRef>,
    /// Number of rollbacks before this step.
    pub rollbacks: u32,
    /// Number of groups with a reward signal that were dropped by the agreement gate, which applies after a rollback.
    pub gated: u64,
    /// Ordered by prompt index.
    pub items: Vec<Item>,
}

/// One prompt and the sequences to train on.
#[derive(Debug, Clone)]
pub struct Item {
    pub prompt: v1::PromptSpec,
    pub usage: Usage,
    /// In sample order; empty unless `usage` is `Train` or `Flat`.
    pub sequences: Vec<Sequence>,
    /// The worker that sampled the group and, below, its instruction set; empty if unknown.
    pub worker: String,
    pub instruction_set: String,
}

/// How a group is used in training.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// The group has non-zero advantages.
    Train,
    /// All advantages are 0, so only the KL term contributes a gradient.
    Flat,
    /// Not trained on, for example because the vote gives no reward signal, the prompt was quarantined or all samples
    /// are masked.
    Dropped,
}

/// One completion to train on.
#[derive(Debug, Clone, PartialEq)]
pub struct Sequence {
    pub view: u32,
    pub tokens: Vec<u32>,
    /// Log-probs that the worker reported, in nats.
    pub sampler: Vec<f32>,
    pub advantage: f32,
    pub truncated: bool,
    /// Indices of the tokens that supervised training leaves out of the loss.
    pub masked: Vec<u32>,
}

impl Sequence {
    fn of(c: Completion, advantage: f32) -> Self {
        let truncated = c.finish == Finish::Length;
        Self { view: c.view, tokens: c.tokens, sampler: c.logprobs, advantage, truncated, masked: c.masked }
    }
}

/// Sequences that share a prompt and an augmentation and fit in one pass.
/// The engine runs the prompt once for all of them.
#[derive(Debug, Clone)]
pub struct TrainPack {
    /// Position of the prompt in the step.
    pub slot: usize,
    pub prompt: Arc<EncodedPrompt>,
    /// The reference policy's input. Equal to `prompt`, except that a teacher sees the images without augmentation.
    pub reference: Arc<EncodedPrompt>,
    pub sequences: Vec<Sequence>,
}

impl Batch {
    /// Builds a batch from the coordinator's messages.
    ///
    /// # Errors
    /// The messages do not form a complete batch of that step, ordered by prompt index.
    pub fn read(head: &v1::BatchHead, items: Vec<v1::BatchItem>, config: &RunConfig) -> Result<Self, LearnerError> {
        let step = head.step;
        let broken = |reason: String| LearnerError::Batch { step, reason };
        if items.len() != head.items as usize {
            return Err(broken(format!("{} groups arrived, {} were promised", items.len(), head.items)));
        }
        let mut read = Vec::with_capacity(items.len());
        let mut gated = 0;
        for (prompt_index, item) in items.into_iter().enumerate() {
            let (Some(prompt), Some(mut group)) = (item.prompt, item.group) else {
                return Err(broken(format!("item {prompt_index} lacks its prompt or group")));
            };
            if (group.step, group.slot as usize, group.prompt) != (step, prompt_index, prompt.row) {
                return Err(broken(format!("item {prompt_index} is slot {} of step {}", group.slot, group.step)));
            }
            // All samples of a step must come from the one policy version that the configuration prescribes (INV-3).
            if group.version != config.sampled_by(step)
                && config.objective.kind.samples()
                && !group.completions.is_empty()
            {
                return Err(broken(format!("slot {prompt_index} was sampled by version {}", group.version)));
            }
            let worker = std::mem::take(&mut group.worker);
            let instruction_set = std::mem::take(&mut group.instruction_set);
            let below = below_gate(&group, head.rollbacks, config)?;
            gated += u64::from(below);
            let barred = below || head.rollback_to.is_some();
            let (usage, sequences) =
                if barred { (Usage::Dropped, Vec::new()) } else { sequences(group, head, config)? };
            read.push(Item { prompt, usage, sequences, worker, instruction_set });
        }
        let v1::BatchHead { expected_digest, checkpoint, rollback_to, rollbacks, .. } = head.clone();
        Ok(Self { step, expected_digest, checkpoint, rollback_to, rollbacks, gated, items: read })
    }

    /// Whether the step was committed before a crash.
    pub fn is_replay(&self) -> bool {
        !self.expected_digest.is_empty()
    }
}

/// Whether a group that is rewarded by its own vote falls below the agreement gate that applies after a rollback.
fn below_gate(group: &v1::GroupMsg, rollbacks: u32, config: &RunConfig) -> Result<bool, WireError> {
    let gated = rollbacks > 0 && config.rewards_by_own_vote() && !group.completions.is_empty();
    Ok(gated && !vote_drops(group)? && record(group)?.agreement < rollback::gate(config, rollbacks))
}

/// Returns a group's training sequences. Advantages are computed over the trained samples, including masked ones, which
/// are then left out.
fn sequences(
    group: v1::GroupMsg,
    head: &v1::BatchHead,
    config: &RunConfig,
) -> Result<(Usage, Vec<Sequence>), WireError> {
    let supervised = !config.objective.kind.samples();
    let no_reward_signal = || match config.rewards_by_own_vote() {
        true => vote_drops(&group),
        // When a teacher votes, a group without a reward signal arrives with no rewards.
        false => Ok(config.teacher.votes() && group.rewards.is_empty()),
    };
    if group.completions.is_empty() || (!config.objective.kind.needs_responses() && no_reward_signal()?) {
        return Ok((Usage::Dropped, Vec::new()));
    }
    if group.rewards.len() != group.completions.len() {
        return Err(WireError(format!(
            "group has {} completions but {} rewards",
            group.completions.len(),
            group.rewards.len()
        )));
    }
    let limit = config.rollout.train_size as usize;
    let trained = if limit == 0 || supervised { group.completions.len() } else { limit.min(group.completions.len()) };
    let masks = !supervised && config.rollout.truncated == Truncated::Mask;
    if config.objective.kind == ObjectiveKind::Dpo {
        // A response without an answer is left out of preference pairs: moving away from it teaches little.
        let answered: BTreeSet<u32> = record(&group)?.clusters.into_iter().flat_map(|c| c.samples).collect();
        let mut judged = Vec::with_capacity(trained);
        for (completion, reward) in group.completions.into_iter().zip(group.rewards).take(trained) {
            let completion = Completion::try_from(completion)?;
            let whole = !masks || completion.finish == Finish::Stop;
            // So is a response that the judge could not score.
            let known = config.rollout.reward.rule().judged.is_none() || completion.judged.is_some();
            if whole && known && answered.contains(&completion.sample) {
                judged.push((completion, reward));
            }
        }
        return Ok(preferred(&judged, config.rollout.reward.rule().between_views));
    }
    // Rewards are unused when the responses are given (supervised) or a teacher scores each token (distillation).
    let advantages = if !config.objective.kind.uses_rewards() || supervised {
        vec![1.0; trained]
    } else {
        let whole =
            advantages(group.rewards.get(..trained).unwrap_or_default(), &AdvantageRule::from(&config.objective));
        let doubted = is_doubted(&group, head, config)?;
        whole.into_iter().map(|a| if doubted && a > 0.0 { 0.0 } else { a }).collect()
    };
    let mut out = Vec::with_capacity(trained);
    for (completion, advantage) in group.completions.into_iter().zip(advantages) {
        let c = Completion::try_from(completion)?;
        if masks && c.finish == Finish::Length {
            continue;
        }
        out.push(Sequence::of(c, advantage));
    }
    let usage = match out.iter().all(|s: &Sequence| s.advantage == 0.0) {
        _ if out.is_empty() => Usage::Dropped,
        true => Usage::Flat,
        false => Usage::Train,
    };
    // Scaled after `usage` is set, so that a group of weight 0 still counts in the mean and the KL term, like one of
    // small weight.
    if head.same_blind.contains(&group.slot) {
        out.iter_mut().for_each(|s| s.advantage *= config.objective.blind_weight);
    }
    Ok((usage, out))
}

/// Whether the vote behind a group's rewards (its own or the teacher's) has an agreement below
/// `objective.negative_below`.
fn is_doubted(group: &v1::GroupMsg, head: &v1::BatchHead, config: &RunConfig) -> Result<bool, WireError> {
    let below = config.objective.negative_below;
    Ok(match config.teacher.votes() {
        true => head.doubted.contains(&group.slot),
        false => below > 0.0 && record(group)?.agreement < below,
    })
}

/// Picks the DPO pair: the highest-reward (advantage 1, first) and lowest-reward (advantage −1) responses of the
/// augmentation with the largest reward gap. Ties go to the likeliest response, so sample order does not matter. With
/// `between`, the pair is picked across all augmentations, and both responses are treated as responses to the
/// unaugmented prompt.
fn preferred(judged: &[(Completion, f32)], between: bool) -> (Usage, Vec<Sequence>) {
    let mut best: Option<(f32, &Completion, &Completion)> = None;
    let augmentations: BTreeSet<u32> = judged.iter().map(|(c, _)| if between { 0 } else { c.view }).collect();
    for augmentation in augmentations {
        let candidates = || judged.iter().filter(|(c, _)| between || c.view == augmentation);
        let likelier = |a: &Completion, b: &Completion| {
            a.mean_logprob().total_cmp(&b.mean_logprob()).then_with(|| b.tokens.cmp(&a.tokens))
        };
        let better =
            candidates().max_by(|(a, reward), (b, other)| reward.total_cmp(other).then_with(|| likelier(a, b)));
        let worse = candidates().max_by(|(a, reward), (b, other)| other.total_cmp(reward).then_with(|| likelier(a, b)));
        if let Some(((better, most), (worse, least))) = better.zip(worse)
            && best.is_none_or(|(gap, ..)| most - least > gap)
        {
            best = Some((most - least, better, worse));
        }
    }
    match best {
        None => (Usage::Dropped, Vec::new()),
        Some((gap, better, worse)) if gap > 0.0 => {
            let mut pair = vec![Sequence::of(better.clone(), 1.0), Sequence::of(worse.clone(), -1.0)];
            for sequence in pair.iter_mut().filter(|s| between && s.view != 0) {
                // The sampler's log-probs belong to the augmented prompt, so they no longer apply.
                sequence.view = 0;
                sequence.sampler = Vec::new();
            }
            (Usage::Train, pair)
        }
        Some(_) => (Usage::Flat, Vec::new()),
    }
}

/// Whether the group's own vote gives no reward signal.
fn vote_drops(group: &v1::GroupMsg) -> Result<bool, WireError> {
    Ok(!record(group)?.outcome.has_winner())
}

fn record(group: &v1::GroupMsg) -> Result<VoteRecord, WireError> {
    serde_json::from_str(&group.vote_json).map_err(|e| WireError(format!("vote record: {e}")))
}

/// A pack's prompt index, augmentation and pass. Packs are sorted by this key.
pub type PackName = (usize, u32, u32);

/// The work of a step, known on every rank before anything is encoded.
#[derive(Debug, Clone, Default)]
pub struct Outline {
    /// All packs in order. Flat groups are left out when they contribute no gradient.
    pub packs: Vec<PackName>,
    /// Prompts in the step.
    pub prompts: usize,
    /// Prompt index and length of every sequence that counts in the loss mean, whether or not it is computed.
    pub counted: Vec<(usize, usize)>,
    /// Estimated tokens of each pack, if packs are balanced across ranks by size.
    /// `None` if ranks are assigned whole lanes.
    pub tokens: Option<Vec<usize>>,
}

impl Outline {
    /// Returns the rank that computes each pack of a gradient batch.
    pub(crate) fn owners(&self, packs: &Range<usize>, share: Share) -> Vec<usize> {
        match self.tokens.as_ref().and_then(|tokens| tokens.get(packs.clone())) {
            Some(tokens) => balance(tokens, share.world),
            None => (0..packs.len()).map(|i| share.owner(i)).collect(),
        }
    }
}

/// The part of a step that one rank computes.
#[derive(Debug, Clone)]
pub struct Packs {
    /// This rank's packs, ordered by prompt index, augmentation, then pass.
    pub packs: Vec<TrainPack>,
    /// The worker that sampled each group, by prompt index.
    pub sampled_by: Vec<SampledBy>,
    pub outline: Outline,
    /// The step's gradient batches that have at least one pack on some rank.
    pub parts: Vec<Part>,
}

/// One gradient batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub slots: Range<usize>,
    /// The packs of all ranks, as indices into `Outline::packs`.
    pub packs: Range<usize>,
    /// This rank's packs, as indices into `Packs::packs`; may be empty.
    pub own: Range<usize>,
}

/// Splits a step's `n` prompts into gradient batches: part k covers prompts `k·n/parts..(k+1)·n/parts`.
/// Parts without packs are omitted.
pub fn gradient_batches(outline: &Outline, parts: u32, share: Share) -> Vec<Part> {
    let parts = parts.max(1) as usize;
    let cut = |k: usize| k * outline.prompts / parts;
    let mut own = 0;
    (0..parts)
        .map(|k| {
            let prompt_indices = cut(k)..cut(k + 1);
            let first = outline.packs.partition_point(|(prompt_index, ..)| *prompt_index < prompt_indices.start);
            let end = outline.packs.partition_point(|(prompt_index, ..)| *prompt_index < prompt_indices.end);
            let start = own;
            own += outline.owners(&(first..end), share).iter().filter(|rank| **rank == share.rank).count();
            Part { slots: prompt_indices, packs: first..end, own: start..own }
        })
        .filter(|part| !part.packs.is_empty())
        .collect()
}

/// The packs of this rank, in order.
pub fn own_packs(outline: &Outline, parts: &[Part], share: Share) -> BTreeSet<PackName> {
    let of = |part: &Part| {
        outline.packs.get(part.packs.clone()).unwrap_or_default().iter().zip(outline.owners(&part.packs, share))
    };
    parts.iter().flat_map(of).filter(|(_, rank)| *rank == share.rank).map(|(pack, _)| *pack).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preferences_between_views_belong_to_the_prompt_as_it_is() {
        let completion = |sample: u32, augmentation: u32, logprob: f32| Completion {
            view: augmentation,
            tokens: vec![sample],
            logprobs: vec![logprob],
            ..Completion::blank(sample)
        };
        let judged = [(completion(0, 0, -0.5), 1.0), (completion(1, 1, -0.9), 0.0), (completion(2, 2, -0.1), 0.0)];
        assert_eq!(preferred(&judged, false), (Usage::Flat, Vec::new()), "no view has two");
        let (usage, pair) = preferred(&judged, true);
        let sides: Vec<_> = pair.iter().map(|s| (s.view, s.tokens[0], s.advantage, s.sampler.len())).collect();
        assert_eq!(
            (usage, sides),
            (Usage::Train, vec![(0, 0, 1.0, 1), (0, 2, -1.0, 0)]),
            "the likeliest of the others"
        );
    }
}
