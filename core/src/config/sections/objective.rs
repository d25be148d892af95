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
    /// Supervised fine-tuning on `data.response_column`; needs no rollout worker.
    Sft,
    /// Self-training: the policy learns to give the response that stands for the majority of `[teacher]`, from its own views of the images. No labels, and
    /// workers answer for the teacher alone.
    Imitation,
    /// On-policy distillation, token by token: the policy answers from views of the images, and a teacher that sees them as they are says how likely it finds
    /// each token. No labels, no votes, no answers to compare: responses may be free text.
    Distillation,
    /// Direct preference optimisation: of each group the best and the worst paid response of one view are a pair, and the policy learns to favour the better one.
    Dpo,
}

impl ObjectiveKind {
    /// Whether it learns from sampled responses: rollout workers answer, the vote pays, log-probs are compared. If not, from those in the data.
    pub fn samples(self) -> bool {
        match self {
            Self::Grpo | Self::Distillation | Self::Dpo => true,
            Self::Sft | Self::Imitation => false,
        }
    }

    /// Whether votes and rewards decide what is learned. If not, they are shown alone.
    pub fn is_paid(self) -> bool {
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
    /// Over all tokens of the gradient batch.
    Token,
    /// 1/|o_i| inside each sequence, then over sequences (the paper).
    #[default]
    Sequence,
    /// The sum over tokens by the number of sequences times `rollout.max_new_tokens` (Dr. GRPO).
    Constant,
}

/// `[objective]`: the loss.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ObjectiveSection {
    /// What the learner maximises.
    pub kind: ObjectiveKind,
    /// Lower clip of the ratio: 1 − ε_low. In [0, 1).
    pub epsilon_low: f32,
    /// Upper clip of the ratio: 1 + ε_high. The paper has one ε for both and no number for it; 0.2 and 0.3 are those of its code.
    pub epsilon_high: f32,
    /// Bound c on the loss of negative advantages, above 1; 0 = off.
    pub dual_clip: f32,
    /// Weight β of KL(π‖π_ref), which holds the policy to the start model; 0 = no reference model is kept (4 bytes a parameter less). With "dpo" the β of its loss,
    /// usually 0.1.
    pub beta: f32,
    /// For `objective.kind = "distillation"`: how fast the teacher follows the policy. After each step its weights are teacher + rate × (policy − teacher): 0 = it
    /// stays the start model; 1 = it is the policy itself, as it is at the step; between them a moving average, which costs 4 bytes a parameter, also in checkpoints.
    pub teacher_rate: f32,
    /// Weight of the policy's entropy, in nats, which is maximised besides, so that it does not settle on one way to answer; 0 = none. Usual are 0.001 to 0.01.
    pub entropy_bonus: f32,
    /// For `objective.kind = "dpo"`: share of the pairs that are taken to be the wrong way round (cDPO); 0 to 0.5.
    pub label_smoothing: f32,
    /// For `objective.kind = "dpo"`: weight of the better response's mean log-loss, which keeps it likely; 0 = none.
    pub sft_weight: f32,
    /// Estimator of that KL, with d = logπ_ref − logπ of a token: "k3" = exp(d) − d − 1, whose gradient has no bound (5·10⁸ at d = 20);
    /// "k3_clamped" = the same with d in [−20, 20] and the value at most 10, and no gradient beyond (d above about 2.6), as the method's code does;
    /// "k3_corrected" = k3 times the importance ratio: unbiased where a step has several gradient batches.
    pub kl_estimator: crate::objective::KlEstimator,
    /// What the loss is averaged over: "sequence" = 1/|o_i| inside each response, then over responses (the paper); "token" = over all tokens of the
    /// gradient batch (the method's code, DAPO); "constant" = the sum over tokens by responses × `rollout.max_new_tokens` (Dr. GRPO).
    pub loss_mean: LossMean,
    /// Level of the importance ratio: "token" (GRPO), or "sequence" = the geometric mean over a response's tokens, one for all of them (GSPO).
    pub ratio: crate::objective::RatioLevel,
    /// What the upper bound cuts: "ratio" = the loss of a token whose ratio has left the bounds, which then teaches nothing (PPO, GRPO); "weight" = the ratio
    /// alone, as a constant weight of the token's log-prob, so that every token teaches (CISPO); the lower bound and the dual clip have no part in it.
    pub clip: crate::objective::Clipping,
    /// What a reward is compared with: "mean" = the mean of its group; "leave_one_out" = the mean of the others of its group (RLOO), which makes every
    /// advantage n/(n − 1) times as large. RLOO does not scale, so it needs `objective.scale_advantages` = false.
    pub baseline: Baseline,
    /// Added to the standard deviation of the group's rewards.
    pub advantage_epsilon: f32,
    /// What becomes of a token that the learner finds more or less likely than the worker that sampled it did: where both compute on `cpu` there is none. "truncated" =
    /// its loss is multiplied by the ratio of both probabilities, at most `objective.correction_cap` (truncated importance sampling); "masked" = the same, but beyond
    /// cap or floor it teaches nothing (masked importance sampling; IcePop with cap 5 and floor 0.5); "none" = they count as alike. With `objective.ratio` =
    /// "sequence" one ratio holds for the whole response.
    pub correction: crate::objective::Correction,
    /// Largest ratio of that correction.
    pub correction_cap: f32,
    /// Smallest ratio with "masked"; 0 = none.
    pub correction_floor: f32,
    /// Divide advantages by the group's standard deviation.
    pub scale_advantages: bool,
    /// Leave groups whose samples are all paid alike out of the batch: they have no advantage, and without this flag
    /// they still count in the loss mean and, with β > 0, in the KL term.
    pub skip_flat_groups: bool,
    /// In groups whose agreement is below this (the teacher's, if one votes), only responses that are paid less than the others are learned from: a doubtful majority is not reinforced
    /// (negative sample reinforcement); 0 = in none. Groups below `vote.band_low` are dropped as ever.
    pub negative_below: f32,
    /// Factor on the advantages of a group whose majority is the same without its images, 0 to 1; 1 = it counts like any other. Only the prompts of
    /// `rollout.blind_share` are asked so, and none of `rollout.refill`.
    pub blind_weight: f32,
}

impl ObjectiveSection {
    /// Whether other weights than the policy's are kept for comparison: those of the start model, or a teacher's.
    pub fn keeps_reference(&self) -> bool {
        self.kind.samples() && if self.distils() { self.teacher_rate < 1.0 } else { self.beta > 0.0 }
    }

    /// Whether the policy learns from what a teacher thinks of its tokens.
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
            // A teacher holds the policy already.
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
    /// Not at all.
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
    /// Step size. 1e-6 is the method's for billions of parameters; small models (below about 100 M) and adapters take 1e-5 to 1e-4.
    pub learning_rate: f32,
    /// How the rate falls over the run.
    pub schedule: Schedule,
    /// Steps over which the rate rises linearly from 0; 0 = none.
    pub warmup_steps: u64,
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
    /// Optimiser steps a training step; the prompts of the step are split into this many gradient batches, of one prompt at least.
    pub gradient_batches: u32,
}

impl Default for OptimSection {
    fn default() -> Self {
        Self {
            learning_rate: 1e-6,
            schedule: Schedule::Constant,
            warmup_steps: 0,
            beta1: 0.9,
            beta2: 0.999,
            epsilon: 1e-8,
            weight_decay: 0.01,
            grad_clip: 1.0,
            gradient_batches: 4,
        }
    }
}
