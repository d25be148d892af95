//! Connects core's pure objectives to the engine's trainer: routes log-probs, normalises a gradient batch's loss and
//! computes per-pack losses.

use crate::batch::{Outline, Part, Sequence, TrainPack};
use crate::losses::{PackLosses, SequencePart};
use crate::mismatch::{self, Spread};
use quorum_core::config::{ObjectiveKind, ObjectiveSection};
use quorum_core::objective::{self, Aggregation, GrpoRule, ObjectiveError, SequenceLoss};
use quorum_core::preference::{DpoRule, Judged, dpo};
use quorum_engine::{Objective, PackScores};
use std::sync::OnceLock;

/// Log-probs of a step, indexed `[pack][sequence][token]`, in nats.
/// An empty pack marks a gradient batch with non-finite values.
pub type LogProbs = Vec<Vec<Vec<f32>>>;

/// The objective of a run.
#[derive(Debug, Clone)]
pub enum Rule {
    Grpo(GrpoRule),
    /// GRPO with per-token advantages from a teacher. The reference policy is the teacher.
    Distillation(GrpoRule),
    Sft(Aggregation),
    Dpo(DpoRule),
}

impl Rule {
    /// Returns the configured objective.
    pub fn from_config(section: &ObjectiveSection) -> Self {
        match section.kind {
            ObjectiveKind::Grpo => Self::Grpo(section.into()),
            ObjectiveKind::Distillation => Self::Distillation(section.into()),
            ObjectiveKind::Dpo => Self::Dpo(section.into()),
            ObjectiveKind::Sft | ObjectiveKind::Imitation => Self::Sft(section.loss_mean.into()),
        }
    }

    /// The divisor of a gradient batch's loss.
    /// Flat groups count even when they are not computed: skipping a zero must not change the mean.
    pub fn normaliser(&self, outline: &Outline, part: &Part, length_limit: usize) -> f64 {
        let counted = outline.counted.iter().filter(|(prompt_index, _)| part.slots.contains(prompt_index));
        let lengths = counted.map(|(_, length)| *length);
        match self {
            Self::Grpo(rule) | Self::Distillation(rule) => {
                objective::normaliser(rule.aggregation, lengths, length_limit)
            }
            Self::Sft(aggregation) => objective::normaliser(*aggregation, lengths, length_limit),
            Self::Dpo(_) => {
                // Each pair counts once.
                let sequences = objective::normaliser(Aggregation::Sequence, lengths, length_limit);
                (sequences / 2.0).max(1.0)
            }
        }
    }

    /// Computes one sequence's loss. If `old` is `None`, the policy being trained is also the sampling policy.
    fn compute_loss(
        &self,
        sequence: Option<&Sequence>,
        logp: &[f32],
        old: Option<&[f32]>,
        reference: Option<&[f32]>,
        normaliser: f64,
    ) -> Result<SequenceLoss, ObjectiveError> {
        match self {
            Self::Sft(aggregation) => {
                let masked = sequence.map(|sequence| sequence.masked.as_slice()).unwrap_or_default();
                let mut loss = objective::sft(&zero_at(logp, masked), *aggregation, normaliser);
                loss.grad = zero_at(&loss.grad, masked);
                Ok(loss)
            }
            // DPO's loss needs two sequences; see `GradientBatch::compute_pair_losses`.
            Self::Dpo(rule) => Err(ObjectiveError::NoReference(rule.beta)),
            Self::Grpo(rule) | Self::Distillation(rule) => {
                let inputs = objective::Sequence {
                    logp,
                    old: old.unwrap_or(logp),
                    reference,
                    sampler: sequence.map(|sequence| sequence.sampler.as_slice()),
                    teacher: if matches!(self, Self::Distillation(_)) { reference } else { None },
                    advantage: sequence.map_or(0.0, |sequence| sequence.advantage),
                };
                objective::grpo(&inputs, rule, normaliser)
            }
        }
    }
}

/// A copy of `values` with 0 at these indices. Masked tokens still count in the mean, so the others weigh no more
/// for it.
fn zero_at(values: &[f32], indices: &[u32]) -> Vec<f32> {
    let mut values = values.to_vec();
    for &index in indices {
        if let Some(value) = values.get_mut(index as usize) {
            *value = 0.0;
        }
    }
    values
}

/// One gradient batch with everything its loss needs.
pub struct GradientBatch<'a> {
    pub rule: &'a Rule,
    pub packs: &'a [TrainPack],
    /// Log-probs of the same packs under the sampling policy. `None` means an importance ratio of exactly 1.
    pub old: Option<&'a [Vec<Vec<f32>>]>,
    pub reference: Option<&'a [Vec<Vec<f32>>]>,
    pub normaliser: f64,
}

impl GradientBatch<'_> {
    /// Whether all the old and reference log-probs are finite. Scoring leaves a pack empty if they are not.
    pub fn is_finite(&self) -> bool {
        let old = self.old.unwrap_or_default();
        let reference = self.reference.unwrap_or_default();
        old.iter().chain(reference).all(|pack| !pack.is_empty())
    }

    /// Returns dL/dlogp of one pack.
    ///
    /// # Errors
    /// The log-probs of a sequence differ in length, or the reference's are missing.
    pub fn try_gradient(&self, pack_index: usize, scores: &PackScores) -> Result<Vec<Vec<f32>>, ObjectiveError> {
        let losses = self.compute_losses(pack_index, scores)?;
        Ok(losses.into_iter().map(|loss| loss.grad).collect())
    }

    /// Runs `backward` with a callback that computes dL/dlogp. The callback cannot return an error, so on failure it
    /// returns an empty gradient, which stops the backend, and the cause is returned from here.
    pub(crate) fn with_objective<T>(&self, backward: impl FnOnce(&Objective) -> T) -> Result<T, ObjectiveError> {
        let first_error = OnceLock::new();
        let result = backward(&|pack_index, scores| {
            self.try_gradient(pack_index, scores).unwrap_or_else(|error| {
                first_error.get_or_init(|| error);
                Vec::new()
            })
        });
        match first_error.into_inner() {
            Some(error) => Err(error),
            None => Ok(result),
        }
    }

    /// Computes the loss of each sequence of a pack.
    fn compute_losses(&self, pack_index: usize, scores: &PackScores) -> Result<Vec<SequenceLoss>, ObjectiveError> {
        let Some(pack) = self.packs.get(pack_index) else { return Ok(Vec::new()) };
        if let Rule::Dpo(rule) = self.rule {
            return self.compute_pair_losses(pack_index, scores, rule);
        }

        let mut losses = Vec::with_capacity(scores.logprobs.len());
        for (index, logp) in scores.logprobs.iter().enumerate() {
            let old = find_logprobs(self.old, pack_index, index);
            let reference = find_logprobs(self.reference, pack_index, index);
            losses.push(self.rule.compute_loss(pack.sequences.get(index), logp, old, reference, self.normaliser)?);
        }
        Ok(losses)
    }

    /// Computes the DPO losses of a pack that holds a preference pair, the chosen response first.
    fn compute_pair_losses(
        &self,
        pack_index: usize,
        scores: &PackScores,
        rule: &DpoRule,
    ) -> Result<Vec<SequenceLoss>, ObjectiveError> {
        let Some(reference) = self.reference.and_then(|table| table.get(pack_index)) else {
            return Err(ObjectiveError::NoReference(rule.beta));
        };
        if scores.logprobs.len() != 2 || reference.len() != 2 {
            return Ok(Vec::new());
        }
        let chosen = Judged { logp: &scores.logprobs[0], reference: &reference[0] };
        let rejected = Judged { logp: &scores.logprobs[1], reference: &reference[1] };
        dpo(chosen, rejected, rule, self.normaliser).map(Vec::from)
    }

    /// Returns each pack's contribution to the batch's losses.
    ///
    /// # Errors
    /// The log-probs of a sequence differ in length.
    pub fn pack_losses(&self, scores: &[PackScores]) -> Result<Vec<PackLosses>, ObjectiveError> {
        scores.iter().enumerate().map(|(pack_index, scores)| self.summarise_pack(pack_index, scores)).collect()
    }

    fn summarise_pack(&self, pack_index: usize, scores: &PackScores) -> Result<PackLosses, ObjectiveError> {
        let mut summary = PackLosses::default();
        for loss in self.compute_losses(pack_index, scores)? {
            summary.sequences.push(SequencePart { policy: loss.policy, kl: loss.kl, stats: loss.stats });
        }
        summary.entropy = scores.entropy.iter().flatten().copied().map(f64::from).sum();

        let is_supervised = matches!(self.rule, Rule::Sft(_));
        if !is_supervised && let Some(pack) = self.packs.get(pack_index) {
            // Compare the worker's log-probs with those of the sampling weights, from before the step's first update.
            let ours = self.old.and_then(|old| old.get(pack_index)).unwrap_or(&scores.logprobs);
            summary.mismatch = mismatch::largest_difference(pack, ours);
            summary.apart = Spread::from_pack(pack, ours);
        }
        Ok(summary)
    }
}

/// Looks up one sequence in a table that is indexed like [`LogProbs`].
fn find_logprobs(table: Option<&[Vec<Vec<f32>>]>, pack: usize, sequence: usize) -> Option<&[f32]> {
    table?.get(pack)?.get(sequence).map(Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_model::EncodedPrompt;
    use std::sync::Arc;

    /// A pack with one sequence of four tokens, of which the middle two are masked.
    fn make_pack() -> TrainPack {
        let prompt =
            EncodedPrompt { ids: Vec::new(), positions: Default::default(), next_position: 0, images: Vec::new() };
        let prompt = Arc::new(prompt);
        let sequence = Sequence {
            view: 0,
            tokens: vec![7; 4],
            sampler: Vec::new(),
            advantage: 1.0,
            truncated: false,
            masked: vec![1, 2],
        };
        TrainPack { slot: 0, prompt: prompt.clone(), reference: prompt, sequences: vec![sequence] }
    }

    #[test]
    fn the_cause_of_a_missing_gradient_is_returned() {
        let scores = PackScores { logprobs: vec![vec![-1.0; 4]], ..PackScores::default() };
        let backward = |rule: Rule| {
            let batch =
                GradientBatch { rule: &rule, packs: &[make_pack()], old: None, reference: None, normaliser: 1.0 };
            batch.with_objective(|objective| objective(0, &scores))
        };
        assert_eq!(backward(Rule::Sft(Aggregation::Sequence)).unwrap(), [[-0.25, 0.0, 0.0, -0.25]]);
        let error = backward(Rule::Dpo(DpoRule::from(&ObjectiveSection::default()))).unwrap_err();
        assert!(matches!(error, ObjectiveError::NoReference(_)), "{error}");
    }

    #[test]
    fn masked_tokens_have_neither_loss_nor_gradient() {
        let rule = Rule::Sft(Aggregation::Sequence);
        let logp = [-1.0, -50.0, -70.0, -3.0];
        let loss = rule.compute_loss(make_pack().sequences.first(), &logp, None, None, 1.0).unwrap();
        assert_eq!(loss.policy, 1.0);
        assert_eq!(loss.grad, [-0.25, 0.0, 0.0, -0.25]);
    }
}
