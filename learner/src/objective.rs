//! Connects core's pure objectives to the engine's trainer: routes log-probs, normalises a gradient batch's loss and
//! computes per-pack losses.

use crate::batch::{Outline, Part, TrainPack};
use crate::losses::{PackLosses, SequencePart};
use crate::mismatch;
use quorum_core::config::{ObjectiveKind, ObjectiveSection};
use quorum_core::objective::{self, Aggregation, GrpoRule, ObjectiveError, SequenceLoss};
use quorum_core::preference::{DpoRule, Judged, dpo};
use quorum_engine::PackScores;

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
    pub fn of(section: &ObjectiveSection) -> Self {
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
        let aggregation = match self {
            // Each pair counts once.
            Self::Dpo(_) => Aggregation::Sequence,
            Self::Grpo(rule) | Self::Distillation(rule) => rule.aggregation,
            Self::Sft(aggregation) => *aggregation,
        };
        let lengths =
            outline.counted.iter().filter(|(prompt_index, _)| part.slots.contains(prompt_index)).map(|(_, n)| *n);
        let all = objective::normaliser(aggregation, lengths, length_limit);
        if matches!(self, Self::Dpo(_)) { (all / 2.0).max(1.0) } else { all }
    }

    /// Loss of sequence `k` of a pack. If `old` is `None`, the policy being trained is also the sampling policy.
    fn loss(
        &self,
        pack: &TrainPack,
        k: usize,
        logp: &[f32],
        old: Option<&[f32]>,
        reference: Option<&[f32]>,
        normaliser: f64,
    ) -> Result<SequenceLoss, ObjectiveError> {
        match self {
            Self::Sft(aggregation) => {
                let masked = pack.sequences.get(k).map_or(&[][..], |sequence| &sequence.masked);
                let mut loss = objective::sft(&zero_at(logp, masked), *aggregation, normaliser);
                loss.grad = zero_at(&loss.grad, masked);
                Ok(loss)
            }
            // DPO's loss needs two sequences; see `pair`.
            Self::Dpo(rule) => Err(ObjectiveError::NoReference(rule.beta)),
            Self::Grpo(rule) | Self::Distillation(rule) => {
                let advantage = pack.sequences.get(k).map_or(0.0, |s| s.advantage);
                let teacher = reference.filter(|_| matches!(self, Self::Distillation(_)));
                let old = old.unwrap_or(logp);
                let sampler = pack.sequences.get(k).map(|s| s.sampler.as_slice());
                let sequence = objective::Sequence { logp, old, reference, sampler, teacher, advantage };
                objective::grpo(&sequence, rule, normaliser)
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
    /// Whether all the old and reference log-probs are finite.
    pub fn is_finite(&self) -> bool {
        [self.old, self.reference].into_iter().flatten().flatten().all(|pack| !pack.is_empty())
    }

    /// Returns dL/dlogp of pack `i`. If the loss cannot be computed the result is empty, which the trainer rejects as a
    /// shape error.
    pub fn gradient(&self, i: usize, scores: &PackScores) -> Vec<Vec<f32>> {
        self.losses(i, scores).map(|losses| losses.into_iter().map(|l| l.grad).collect()).unwrap_or_default()
    }

    fn losses(&self, i: usize, scores: &PackScores) -> Result<Vec<SequenceLoss>, ObjectiveError> {
        let Some(pack) = self.packs.get(i) else { return Ok(Vec::new()) };
        if let Rule::Dpo(rule) = self.rule {
            return self.pair(i, scores, rule);
        }
        let of = |table: Option<&'_ [Vec<Vec<f32>>]>, k: usize| table.and_then(|t| t.get(i)?.get(k)).cloned();
        let one = |(k, logp): (usize, &Vec<f32>)| {
            let old = of(self.old, k);
            let reference = of(self.reference, k);
            self.rule.loss(pack, k, logp, old.as_deref(), reference.as_deref(), self.normaliser)
        };
        scores.logprobs.iter().enumerate().map(one).collect()
    }

    /// The DPO losses of a pack that holds a preference pair, the preferred response first.
    fn pair(&self, i: usize, scores: &PackScores, rule: &DpoRule) -> Result<Vec<SequenceLoss>, ObjectiveError> {
        let reference = self.reference.and_then(|table| table.get(i)).ok_or(ObjectiveError::NoReference(rule.beta))?;
        let ([better, worse], [first, second]) = (scores.logprobs.as_slice(), reference.as_slice()) else {
            return Ok(Vec::new());
        };
        let judged = |logp, reference| Judged { logp, reference };
        dpo(judged(better, first), judged(worse, second), rule, self.normaliser).map(Vec::from)
    }

    /// Returns each pack's contribution to the batch's losses.
    ///
    /// # Errors
    /// The log-probs of a sequence differ in length.
    pub fn pack_losses(&self, scores: &[PackScores]) -> Result<Vec<PackLosses>, ObjectiveError> {
        let one = |(i, scores): (usize, &PackScores)| {
            let part = |l: SequenceLoss| SequencePart { policy: l.policy, kl: l.kl, stats: l.stats };
            let sequences = self.losses(i, scores)?.into_iter().map(part).collect();
            let entropy = scores.entropy.iter().flatten().map(|h| f64::from(*h)).sum::<f64>();
            // Compare the worker's log-probs with those of the sampling weights, from before the step's first update.
            let ours = self.old.and_then(|old| old.get(i)).unwrap_or(&scores.logprobs);
            let compared = self.packs.get(i).filter(|_| !matches!(self.rule, Rule::Sft(_)));
            let mismatch = compared.and_then(|p| mismatch::of_pack(p, ours));
            Ok(PackLosses {
                sequences,
                entropy,
                mismatch,
                apart: compared.map(|p| mismatch::Spread::of_pack(p, ours)).unwrap_or_default(),
            })
        };
        scores.iter().enumerate().map(one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Sequence;
    use quorum_model::EncodedPrompt;
    use std::sync::Arc;

    #[test]
    fn masked_tokens_have_neither_loss_nor_gradient() {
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
        let pack = TrainPack { slot: 0, prompt: prompt.clone(), reference: prompt, sequences: vec![sequence] };
        let loss =
            Rule::Sft(Aggregation::Sequence).loss(&pack, 0, &[-1.0, -50.0, -70.0, -3.0], None, None, 1.0).unwrap();
        assert_eq!(loss.policy, 1.0);
        assert_eq!(loss.grad, [-0.25, 0.0, 0.0, -0.25]);
    }
}
