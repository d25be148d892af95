//! Turns the coordinator's batch for one step into sequences with advantages, ordered by prompt index, augmentation,
//! then sample.

mod packs;
mod preference;
mod sequences;

pub use packs::{Outline, PackName, Packs, Part, TrainPack, gradient_batches, own_packs};

use crate::error::LearnerError;
use quorum_core::config::RunConfig;
use quorum_core::types::{Completion, Finish};
use quorum_proto::v1;
use sequences::{is_below_gate, select_sequences};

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
    /// The worker that sampled the group; empty if unknown.
    pub worker: String,
    /// That worker's instruction set; empty if unknown.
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
    /// The augmentation of the prompt that the completion answers; 0 is the unchanged prompt.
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
    fn new(completion: Completion, advantage: f32) -> Self {
        Self {
            view: completion.view,
            tokens: completion.tokens,
            sampler: completion.logprobs,
            advantage,
            truncated: completion.finish == Finish::Length,
            masked: completion.masked,
        }
    }
}

impl Batch {
    /// Builds a batch from the coordinator's messages.
    ///
    /// # Errors
    /// The messages do not form a complete batch of that step, ordered by prompt index.
    pub fn read(head: &v1::BatchHead, items: Vec<v1::BatchItem>, config: &RunConfig) -> Result<Self, LearnerError> {
        let step = head.step;
        let invalid = |reason: String| LearnerError::Batch { step, reason };
        if items.len() != head.items as usize {
            return Err(invalid(format!("{} groups arrived, {} were promised", items.len(), head.items)));
        }

        let mut batch = Self {
            step,
            expected_digest: head.expected_digest.clone(),
            checkpoint: head.checkpoint,
            rollback_to: head.rollback_to.clone(),
            rollbacks: head.rollbacks,
            gated: 0,
            items: Vec::with_capacity(items.len()),
        };
        for (prompt_index, item) in items.into_iter().enumerate() {
            let (prompt, mut group) = check_item(item, step, prompt_index, config).map_err(invalid)?;
            let worker = std::mem::take(&mut group.worker);
            let instruction_set = std::mem::take(&mut group.instruction_set);

            let is_gated = is_below_gate(&group, head.rollbacks, config)?;
            if is_gated {
                batch.gated += 1;
            }
            let (usage, sequences) = if is_gated || head.rollback_to.is_some() {
                (Usage::Dropped, Vec::new())
            } else {
                select_sequences(group, head, config)?
            };
            batch.items.push(Item { prompt, usage, sequences, worker, instruction_set });
        }
        Ok(batch)
    }

    /// Whether the step was committed before a crash.
    pub fn is_replay(&self) -> bool {
        !self.expected_digest.is_empty()
    }
}

/// Returns an item's prompt and group, or the reason why it does not belong at `prompt_index` of `step`.
fn check_item(
    item: v1::BatchItem,
    step: u64,
    prompt_index: usize,
    config: &RunConfig,
) -> Result<(v1::PromptSpec, v1::GroupMsg), String> {
    let v1::BatchItem { prompt: Some(prompt), group: Some(group), .. } = item else {
        return Err(format!("item {prompt_index} lacks its prompt or group"));
    };
    if group.step != step || group.slot as usize != prompt_index || group.prompt != prompt.row {
        return Err(format!("item {prompt_index} is slot {} of step {}", group.slot, group.step));
    }
    // All samples of a step must come from the one policy version that the configuration prescribes (INV-3).
    let has_samples = config.objective.kind.samples() && !group.completions.is_empty();
    if has_samples && group.version != config.sampled_by(step) {
        return Err(format!("slot {prompt_index} was sampled by version {}", group.version));
    }
    Ok((prompt, group))
}

#[cfg(test)]
mod tests {
    use super::preference::{Candidate, pick_pair};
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
        let candidates = judged.map(|(completion, reward)| Candidate { completion, reward });
        assert_eq!(pick_pair(&candidates, false), (Usage::Flat, Vec::new()), "no view has two");
        let (usage, pair) = pick_pair(&candidates, true);
        let sides: Vec<_> = pair.iter().map(|s| (s.view, s.tokens[0], s.advantage, s.sampler.len())).collect();
        assert_eq!(
            (usage, sides),
            (Usage::Train, vec![(0, 0, 1.0, 1), (0, 2, -1.0, 0)]),
            "the likeliest of the others"
        );
    }
}
