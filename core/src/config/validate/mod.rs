//! Validates a configuration and reports all errors together, each with its key and a remedy.

mod cluster;
mod data;
mod objective;
mod pool;
mod reward;
mod rollout;
mod run;
mod teacher;

use super::RunConfig;
use super::error::ConfigError;

/// Records the message as an error if the condition is false.
type Need<'a> = dyn FnMut(bool, &str) + 'a;

/// Errors are reported in this order.
const CHECKS: &[fn(&RunConfig, &mut Need)] = &[
    run::check_run,
    rollout::check_rollout,
    reward::check_command,
    reward::check_functions,
    rollout::check_vote,
    rollout::check_augmentation,
    rollout::check_option_orders,
    teacher::check_teacher,
    pool::check_pool,
    pool::check_choices,
    rollout::check_judge,
    objective::check_objective,
    objective::check_preferences,
    objective::check_distillation,
    objective::check_advantages,
    objective::check_optimiser,
    objective::check_vote_weights,
    data::check_replay,
    run::check_evaluation,
    run::check_checkpoints,
    run::check_sentinel,
    cluster::check_learner,
    cluster::check_cluster,
    data::check_data,
];

/// Checks ranges and combinations.
pub(super) fn validate(config: &RunConfig) -> Result<(), ConfigError> {
    let mut mistakes = Vec::new();
    let mut need = |ok: bool, message: &str| {
        if !ok {
            mistakes.push(message.to_owned());
        }
    };
    for check in CHECKS {
        check(config, &mut need);
    }
    mistakes.extend(super::train::mistakes(&config.train));
    if mistakes.is_empty() { Ok(()) } else { Err(ConfigError::Invalid(mistakes)) }
}
