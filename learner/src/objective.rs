//! Glue between the pure objectives of core and the engine's trainer: which log-probs go where, the loss mean of a gradient batch, and what each pack adds to its losses.

use crate::batch::{Outline, Part, TrainPack};
use crate::losses::{PackLosses, SequencePart};
use crate::mismatch;
use quorum_core::config::{ObjectiveKind, ObjectiveSection};
use quorum_core::objective::{self, Aggregation, GrpoRule, ObjectiveError, SequenceLoss};
use quorum_core::preference::{DpoRule, Judged, dpo};
use quorum_engine::PackScores;

/// Log-probs of every pack of the step: `[pack][sequence][token]`, nats. A pack without any belongs to a gradient batch whose numbers are not finite.
pub type LogProbs = Vec<Vec<Vec<f32>>>;

/// The objective of a run.
#[derive(Debug, Clone)]
pub enum Rule {
    Grpo(GrpoRule),
    /// The same with a teacher's word on each token for an advantage; the reference policy is the teacher.
    Distillation(GrpoRule),
    Sft(Aggregation),
    Dpo(DpoRule),
}

impl Rule {
    /// As configured.
    pub fn of(section: &ObjectiveSection) -> Self {
        match section.kind {
            ObjectiveKind::Grpo => Self::Grpo(section.into()),
            ObjectiveKind::Distillation => Self::Distillation(section.into()),
            ObjectiveKind::Dpo => Self::Dpo(section.into()),
            ObjectiveKind::Sft | ObjectiveKind::Imitation => Self::Sft(section.loss_mean.into()),
        }
    }

    /// Divisor of a gradient batch. Flat groups that are not computed count too: leaving out a zero must not change the mean.
    pub fn normaliser(&self, outline: &Outline, part: &Part, length_limit: usize) -> f64 {
        let aggregation = match self {
            // Each pair counts once.
            Self::Dpo(_) => Aggregation::Sequence,
            Self::Grpo(rule) | Self::Distillation(rule) => rule.aggregation,
            Self::Sft(aggregation) => *aggregation,
        };
        let lengths = outline.counted.iter().filter(|(slot, _)| part.slots.contains(slot)).map(|(_, n)| *n);
        let all = objective::normaliser(aggregation, lengths, length_limit);
        if matches!(self, Self::Dpo(_)) { (all / 2.0).max(1.0) } else { all }
    }

    /// Loss of sequence `k` of a pack given its scores; without `old` the policy that sampled is the one being trained.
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
            Self::Sft(aggregation) => Ok(objective::sft(logp, *aggregation, normaliser)),
            // Its loss is one of two sequences: `pair`.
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

/// One gradient batch with everything its loss needs.
pub struct GradientBatch<'a> {
    pub rule: &'a Rule,
    pub packs: &'a [TrainPack],
    /// Of the same packs; none = ratio exactly 1.
    pub old: Option<&'a [Vec<Vec<f32>>]>,
    pub reference: Option<&'a [Vec<Vec<f32>>]>,
    pub normaliser: f64,
}

impl GradientBatch<'_> {
    /// Whether every log-prob that it needs is a number.
    pub fn is_finite(&self) -> bool {
        [self.old, self.reference].into_iter().flatten().flatten().all(|pack| !pack.is_empty())
    }

    /// dL/dlogp of pack `i`. An objective that cannot be formed gives the wrong shape, which the trainer refuses by name.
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
            let (old, reference) = (of(self.old, k), of(self.reference, k));
            self.rule.loss(pack, k, logp, old.as_deref(), reference.as_deref(), self.normaliser)
        };
        scores.logprobs.iter().enumerate().map(one).collect()
    }

    /// The losses of a pack that is a pair, the better response first.
    fn pair(&self, i: usize, scores: &PackScores, rule: &DpoRule) -> Result<Vec<SequenceLoss>, ObjectiveError> {
        let reference = self.reference.and_then(|table| table.get(i)).ok_or(ObjectiveError::NoReference(rule.beta))?;
        let ([better, worse], [first, second]) = (scores.logprobs.as_slice(), reference.as_slice()) else {
            return Ok(Vec::new());
        };
        let judged = |logp, reference| Judged { logp, reference };
        dpo(judged(better, first), judged(worse, second), rule, self.normaliser).map(Vec::from)
    }

    /// What each pack adds to the losses of the batch.
    ///
    /// # Errors
    /// Log-probs of different lengths.
    pub fn pack_losses(&self, scores: &[PackScores]) -> Result<Vec<PackLosses>, ObjectiveError> {
        let one = |(i, scores): (usize, &PackScores)| {
            let part = |l: SequenceLoss| SequencePart { policy: l.policy, kl: l.kl, stats: l.stats };
            let sequences = self.losses(i, scores)?.into_iter().map(part).collect();
            let entropy = scores.entropy.iter().flatten().map(|h| f64::from(*h)).sum::<f64>();
            // Ours are those of the weights that sampled: before the first update of the step.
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
