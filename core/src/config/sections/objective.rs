//! `[objective]` and `[optim]`: what the learner maximises, and how it steps.

use crate::advantage::{AdvantageRule, Baseline};
use crate::objective::{Aggregation, GrpoRule};
use crate::preference::DpoRule;
use serde::{Deserialize, Serialize};

/// What the learner maximises.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectiveKind {
    /// Clipped group-relative policy optimisation.
    #[default]
    Grpo,
    /// Supervised fine-tuning (SFT) on the data's responses. `--recipe sft` chooses the settings for it.
    Sft,
    /// Self-training on the majority responses of `[teacher]`, from augmented images.
    Imitation,
    /// On-policy distillation: the policy responds to augmented images, and a teacher that sees the originals scores
    /// each token. Works with free text.
    Distillation,
    /// Direct preference optimisation on each group's best and worst response to one view.
    Dpo,
}

impl ObjectiveKind {
    /// Whether the objective trains on rollouts, which are sampled by workers and have their log-probs compared.
    /// If not, it trains on fixed responses.
    pub fn samples(self) -> bool {
        match self {
            Self::Grpo | Self::Distillation | Self::Dpo => true,
            Self::Sft | Self::Imitation => false,
        }
    }

    /// Whether votes and rewards affect training. If not, they are only reported.
    pub fn uses_rewards(self) -> bool {
        match self {
            Self::Grpo | Self::Imitation | Self::Dpo => true,
            Self::Sft | Self::Distillation => false,
        }
    }

    /// Whether the training data must have worked responses.
    pub fn needs_responses(self) -> bool {
        match self {
            Self::Sft => true,
            Self::Grpo | Self::Imitation | Self::Distillation | Self::Dpo => false,
        }
    }
}

/// Over what the loss is averaged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossMean {
    /// Over all tokens of the gradient batch (MM-UPT's code, DAPO).
    Token,
    /// Within each response, then over responses (the MM-UPT paper).
    #[default]
    Sequence,
    /// The token sum divided by responses × `rollout.max_new_tokens` (Dr. GRPO).
    Constant,
}

/// `[objective]`: the loss.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ObjectiveSection {
    /// Training objective.
    pub kind: ObjectiveKind,
    /// Lower clip of the ratio: 1 − ε_low. In [0, 1).
    pub epsilon_low: f32,
    /// Upper clip of the ratio: 1 + ε_high.
    pub epsilon_high: f32,
    /// Bound c on the loss of negative advantages, above 1; 0 = off.
    pub dual_clip: f32,
    /// Weight β of the KL penalty against the initial model; 0 = no reference model, which saves 4 bytes per parameter.
    /// With "dpo", the β of its loss, usually 0.1.
    pub beta: f32,
    /// For "distillation": how far the teacher moves towards the policy after each step. 0 = the initial model; 1 = the
    /// current policy; in between, a moving average that costs 4 bytes per parameter, in checkpoints too.
    pub teacher_rate: f32,
    /// Weight of the entropy bonus, typically 0.001 to 0.01; 0 = off.
    pub entropy_bonus: f32,
    /// For "dpo": assumed share of mislabelled pairs (cDPO), 0 to 0.5.
    pub label_smoothing: f32,
    /// For "dpo": weight of an SFT loss on the chosen response.
    pub sft_weight: f32,
    /// KL estimator, with d = logπ_ref − logπ. "k3" = exp(d) − d − 1, with an unbounded gradient; "k3_clamped" clamps d
    /// to [−20, 20] and the value to 10, as MM-UPT's code does; "k3_corrected" = k3 times the importance ratio,
    /// unbiased over several gradient batches.
    pub kl_estimator: crate::objective::KlEstimator,
    /// How the loss is averaged.
    pub loss_mean: LossMean,
    /// Level of the importance ratio: "token" (GRPO) or "sequence", the geometric mean over a response (GSPO).
    pub ratio: crate::objective::RatioLevel,
    /// "ratio" = tokens outside the clip range get no gradient (PPO, GRPO); "weight" = the capped ratio weights each
    /// token's log-prob, without a lower or dual clip (CISPO).
    pub clip: crate::objective::Clipping,
    /// Advantage baseline: "mean" of the group, or "leave_one_out" (RLOO), which needs `objective.scale_advantages` =
    /// false.
    pub baseline: Baseline,
    /// Added to the standard deviation of the group's rewards.
    pub advantage_epsilon: f32,
    /// Importance sampling correction between sampler and learner. "truncated" = weight the loss by their probability
    /// ratio, up to `objective.correction_cap`; "masked" = also mask tokens outside the cap and floor (IcePop uses 5
    /// and 0.5); "none" = off. Its level follows `objective.ratio`. "sequence_truncated" and "sequence_masked"
    /// take the product of a response's ratios, as TRL does.
    pub correction: crate::objective::Correction,
    /// Largest ratio of that correction.
    pub correction_cap: f32,
    /// Smallest ratio where tokens are masked; 0 = none.
    pub correction_floor: f32,
    /// Divide advantages by the group's standard deviation.
    pub scale_advantages: bool,
    /// Remove groups with zero advantage from the batch. Otherwise they still count in the loss mean and the KL term.
    pub skip_flat_groups: bool,
    /// Negative sample reinforcement: in groups with lower agreement (the teacher's, if there is one), train only on
    /// negative advantages; 0 = off. `vote.band_low` still applies.
    pub negative_below: f32,
    /// Factor (0 to 1) on the advantages of groups whose majority is the same without images. Only the prompts of
    /// `rollout.blind_share` are tested, and no refills.
    pub blind_weight: f32,
}

impl ObjectiveSection {
    /// Whether the learner holds reference weights besides the policy's: the initial model's or a teacher's.
    pub fn keeps_reference(&self) -> bool {
        self.kind.samples() && if self.distils() { self.teacher_rate < 1.0 } else { self.beta > 0.0 }
    }

    /// Whether the policy learns from a teacher's scores of its tokens.
    pub fn distils(&self) -> bool {
        self.kind == ObjectiveKind::Distillation
    }

    /// Whether the teacher is a moving average of the policy, with weights of its own.
    pub fn averages(&self) -> bool {
        self.distils() && self.teacher_rate > 0.0 && self.teacher_rate < 1.0
    }
}

impl Default for ObjectiveSection {
    fn default() -> Self {
        Self {
            kind: ObjectiveKind::Grpo,
            epsilon_low: 0.2,
            epsilon_high: 0.3,
            dual_clip: 3.0,
            beta: 0.01,
            teacher_rate: 0.0,
            entropy_bonus: 0.0,
            label_smoothing: 0.0,
            sft_weight: 0.0,
            kl_estimator: crate::objective::KlEstimator::K3Clamped,
            loss_mean: LossMean::Sequence,
            ratio: crate::objective::RatioLevel::Token,
            clip: crate::objective::Clipping::Ratio,
            baseline: Baseline::Mean,
            advantage_epsilon: 1e-6,
            correction: crate::objective::Correction::Truncated,
            correction_cap: 2.0,
            correction_floor: 0.0,
            scale_advantages: true,
            skip_flat_groups: false,
            negative_below: 0.0,
            blind_weight: 1.0,
        }
    }
}

impl From<&ObjectiveSection> for GrpoRule {
    fn from(c: &ObjectiveSection) -> Self {
        Self {
            epsilon_low: c.epsilon_low,
            epsilon_high: c.epsilon_high,
            dual_clip: (c.dual_clip > 0.0).then_some(c.dual_clip),
            // The teacher already regularises the policy, so there is no KL penalty.
            beta: if c.distils() { 0.0 } else { c.beta },
            entropy_bonus: c.entropy_bonus,
            aggregation: c.loss_mean.into(),
            ratio: c.ratio,
            clip: c.clip,
            kl: c.kl_estimator,
            correction: c.correction,
            importance_cap: c.correction_cap,
            importance_floor: c.correction_floor,
        }
    }
}

impl From<&ObjectiveSection> for DpoRule {
    fn from(c: &ObjectiveSection) -> Self {
        Self { beta: c.beta, label_smoothing: c.label_smoothing, sft_weight: c.sft_weight }
    }
}

impl From<LossMean> for Aggregation {
    fn from(mean: LossMean) -> Self {
        match mean {
            LossMean::Token => Aggregation::Token,
            LossMean::Sequence => Aggregation::Sequence,
            LossMean::Constant => Aggregation::Constant,
        }
    }
}

impl From<&ObjectiveSection> for AdvantageRule {
    fn from(c: &ObjectiveSection) -> Self {
        Self { baseline: c.baseline, epsilon: c.scale_advantages.then_some(c.advantage_epsilon) }
    }
}

/// How the learning rate falls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Schedule {
    /// No decay.
    #[default]
    Constant,
    /// Linearly to 0 at `run.steps`.
    Linear,
    /// Half a cosine to 0 at `run.steps`.
    Cosine,
}

/// `[optim]`: AdamW.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OptimSection {
    /// MM-UPT uses 1e-6 for billions of parameters. Adapters and models below about 100 M need 1e-5 to 1e-4.
    pub learning_rate: f32,
    /// Learning-rate decay.
    pub schedule: Schedule,
    /// Steps over which the rate rises linearly from 0; 0 = none.
    pub warmup_steps: u64,
    /// The warm-up as a share of the run, if `optim.warmup_steps` is 0. A run's resolved configuration has the
    /// resulting steps, and 0 here.
    pub warmup_ratio: f64,
    /// Decay of the mean of gradients, in [0, 1).
    pub beta1: f32,
    /// Decay of the mean of squared gradients, in [0, 1).
    pub beta2: f32,
    /// Added to the root of the second moment, above 0.
    pub epsilon: f32,
    /// Decoupled weight decay (AdamW).
    pub weight_decay: f32,
    /// Largest global gradient norm; 0 = no clipping.
    pub grad_clip: f32,
    /// Optimiser steps per training step. The step's prompts are split between them.
    pub gradient_batches: u32,
}

impl Default for OptimSection {
    fn default() -> Self {
        Self {
            learning_rate: 1e-6,
            schedule: Schedule::Constant,
            warmup_steps: 0,
            warmup_ratio: 0.0,
            beta1: 0.9,
            beta2: 0.999,
            epsilon: 1e-8,
            weight_decay: 0.01,
            grad_clip: 1.0,
            gradient_batches: 4,
        }
    }
}
