//! Validates the objective and the optimiser.

use super::Need;
use crate::advantage::Baseline;
use crate::config::{ObjectiveKind, RunConfig};
use crate::reward::RewardSource;

pub(super) fn check_objective(config: &RunConfig, need: &mut Need) {
    need(
        config.objective.epsilon_low >= 0.0 && config.objective.epsilon_low < 1.0,
        "objective.epsilon_low must be in [0, 1)",
    );
    need(config.objective.epsilon_high >= 0.0, "objective.epsilon_high must not be negative");
    need(
        config.objective.dual_clip == 0.0 || config.objective.dual_clip > 1.0,
        "objective.dual_clip must exceed 1, or be 0 to switch it off",
    );
    need(
        config.objective.beta >= 0.0 && config.objective.beta.is_finite(),
        "objective.beta must be a number of at least 0",
    );
    need(
        (0.0..=1.0).contains(&config.objective.teacher_rate),
        "objective.teacher_rate must be between 0 (the initial model) and 1 (the policy itself)",
    );
    need(
        (0.0..=1.0).contains(&config.objective.entropy_bonus),
        "objective.entropy_bonus must be between 0 and 1; 0 = none, typical values are 0.001 to 0.01",
    );
    let cap = config.objective.correction_cap;
    let floor = config.objective.correction_floor;
    need(
        cap > 0.0 && cap.is_finite() && (0.0..cap).contains(&floor),
        "objective.correction_cap must be above 0, and objective.correction_floor from 0 to below it",
    );
}

pub(super) fn check_preferences(config: &RunConfig, need: &mut Need) {
    let prefers = config.objective.kind == ObjectiveKind::Dpo;
    let trained = if config.rollout.train_size == 0 { config.rollout.group_size } else { config.rollout.train_size };
    need(
        !prefers || config.objective.beta > 0.0,
        "objective.kind = \"dpo\" needs objective.beta above 0, e.g. 0.1: it says how far the policy may move for a \
         preference",
    );
    need(
        !prefers || config.rollout.reward.rule().between_views || 2 * config.view.count <= trained,
        &format!(
            "objective.kind = \"dpo\" pairs responses of one view: {trained} are trained on (rollout.train_size, \
             rollout.group_size), and view.count = {} needs twice as many",
            config.view.count
        ),
    );
    need(
        (0.0..=0.5).contains(&config.objective.label_smoothing),
        "objective.label_smoothing must be between 0 and 0.5",
    );
    need(
        config.objective.sft_weight >= 0.0 && config.objective.sft_weight.is_finite(),
        "objective.sft_weight must not be negative; 0 = none",
    );
}

pub(super) fn check_distillation(config: &RunConfig, need: &mut Need) {
    need(
        !config.objective.distils() || config.view.count > 1,
        "objective.kind = \"distillation\" needs augmented inputs for the student: set view.count, e.g. to 4, or \
         data.paraphrases with it for text",
    );
    need(
        !config.objective.distils() || config.rollout.reward != RewardSource::Command,
        "rollout.reward = \"command\" conflicts with objective.kind = \"distillation\", which uses no rewards: change \
         one of them",
    );
}

pub(super) fn check_advantages(config: &RunConfig, need: &mut Need) {
    need(
        config.objective.advantage_epsilon > 0.0 && config.objective.advantage_epsilon.is_finite(),
        "objective.advantage_epsilon must be above 0",
    );
    need(
        config.objective.baseline == Baseline::Mean || !config.objective.scale_advantages,
        "objective.baseline = \"leave_one_out\" needs objective.scale_advantages = false: RLOO does not divide by the \
         standard deviation",
    );
}

pub(super) fn check_optimiser(config: &RunConfig, need: &mut Need) {
    need(config.optim.epsilon > 0.0 && config.optim.epsilon.is_finite(), "optim.epsilon must be above 0");
    need(
        config.optim.grad_clip >= 0.0 && config.optim.weight_decay >= 0.0 && config.optim.weight_decay.is_finite(),
        "optim.grad_clip and optim.weight_decay must not be negative; a grad_clip of 0 switches clipping off",
    );
    need(
        config.optim.learning_rate >= 0.0 && config.optim.learning_rate.is_finite(),
        "optim.learning_rate must not be negative",
    );
    need(
        (0.0..1.0).contains(&config.optim.beta1) && (0.0..1.0).contains(&config.optim.beta2),
        "optim.beta1 and optim.beta2 must be in [0, 1)",
    );
    need((0.0..=1.0).contains(&config.optim.warmup_ratio), "optim.warmup_ratio must be between 0 and 1");
    need(config.optim.gradient_batches > 0, "optim.gradient_batches must be at least 1");
}

/// Checks the settings that weight a group's vote by its confidence.
pub(super) fn check_vote_weights(config: &RunConfig, need: &mut Need) {
    need(
        config.vote.soft_power > 0.0 && config.vote.soft_power.is_finite(),
        "vote.soft_power must be above 0; with 1 the reward is the share itself",
    );
    need(
        (0.0..=1.0).contains(&config.vote.margin_share) && (0.0..1.0).contains(&config.vote.margin_lead),
        "vote.margin_share must be in [0, 1] and vote.margin_lead in [0, 1): they are shares of a group",
    );
    let objective = &config.objective;
    need(
        (0.0..=1.0).contains(&objective.negative_below),
        "objective.negative_below must be between 0 and 1; 0 switches it off",
    );
    need(
        (0.0..=1.0).contains(&objective.blind_weight),
        "objective.blind_weight must be between 0 and 1; 1 changes nothing",
    );
    need(
        objective.blind_weight == 1.0 || config.rollout.blind_share > 0.0,
        "objective.blind_weight is for prompts that are also asked without their images: set rollout.blind_share \
         above 0",
    );
    need(
        (objective.negative_below == 0.0 && objective.blind_weight == 1.0) || objective.kind == ObjectiveKind::Grpo,
        "objective.negative_below and objective.blind_weight weigh advantages: they need objective.kind = \"grpo\"",
    );
}
