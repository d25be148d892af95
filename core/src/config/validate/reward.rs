//! Validates the settings of rewards that the user's own code computes.

use super::Need;
use crate::config::RunConfig;
use crate::reward::{RewardFunction, RewardSource};

pub(super) fn check_command(config: &RunConfig, need: &mut Need) {
    if config.rollout.reward != RewardSource::Command {
        return;
    }
    let command = config.rollout.reward_command.trim();
    need(
        !command.is_empty(),
        "rollout.reward = \"command\" needs rollout.reward_command, the program that computes rewards",
    );
    let names_function = command.contains(".py:") && !command.contains(char::is_whitespace);
    need(
        !names_function,
        &format!("rollout.reward_command is a shell command; give a Python function as --reward {command} instead"),
    );
}

pub(super) fn check_functions(config: &RunConfig, need: &mut Need) {
    let rollout = &config.rollout;
    if rollout.reward != RewardSource::Function {
        return;
    }
    let is_function = |spec: &&String| RewardFunction::read_majority_weight(spec).is_none();
    let functions = Vec::from_iter(rollout.reward_functions.iter().filter(is_function));
    need(!functions.is_empty(), "rollout.reward = \"function\" needs a function: --reward FILE.py:FUNCTION");
    for spec in functions {
        if let Err(why) = spec.parse::<RewardFunction>() {
            need(
                false,
                &format!(
                    "rollout.reward_functions (--reward): {why}; of the built-in rewards, only `majority` combines"
                ),
            );
        }
    }

    let kwargs = serde_json::from_str::<serde_json::Value>(&rollout.reward_kwargs);
    need(
        rollout.reward_kwargs.is_empty() || kwargs.is_ok_and(|kwargs| kwargs.is_object()),
        "rollout.reward_kwargs must be a JSON object, such as {\"format_weight\": 0.2}",
    );
    let kind = config.objective.kind;
    need(
        kind.samples() && kind.uses_rewards(),
        "reward functions (--reward) score rollouts, so they need objective.kind = \"grpo\" or \"dpo\"; add --recipe \
         mm_upt",
    );
    need(config.data.schema.is_empty(), "reward functions (--reward) do not work with --schema; remove one of them");
}
