//! Validates how responses are sampled, voted on and judged.

use super::Need;
use crate::config::{MOST_LAG, ObjectiveKind, RunConfig};

pub(super) fn check_rollout(config: &RunConfig, need: &mut Need) {
    need(config.rollout.prompts_per_step > 0, "rollout.prompts_per_step must be at least 1");
    need(
        config.rollout.group_size >= 2 || !config.objective.kind.samples(),
        "rollout.group_size must be at least 2: a group of one has no advantage",
    );
    need(
        config.rollout.train_size <= config.rollout.group_size,
        "rollout.train_size must not exceed rollout.group_size; 0 trains on all",
    );
    check_lag(config, need);
    need(
        config.rollout.temperature > 0.0 && config.rollout.temperature.is_finite(),
        "rollout.temperature must be above 0",
    );
    need(
        config.rollout.top_p > 0.0 && config.rollout.top_p <= 1.0,
        "rollout.top_p must be in (0, 1]; 1 switches it off",
    );
    need(config.rollout.max_new_tokens > 0, "rollout.max_new_tokens must be at least 1");
    need(
        config.rollout.overlong_buffer <= config.rollout.max_new_tokens,
        "rollout.overlong_buffer must not exceed rollout.max_new_tokens; 0 switches it off",
    );
    need((0.0..=1.0).contains(&config.rollout.blind_share), "rollout.blind_share must be between 0 and 1; 0 = none");
    need(
        config.rollout.reward_seconds > 0.0 && config.rollout.reward_seconds <= 1e6,
        "rollout.reward_seconds must be above 0, at most 1,000,000",
    );
}

/// Checks for settings that conflict with asynchronous rollouts.
fn check_lag(config: &RunConfig, need: &mut Need) {
    let lag = config.rollout.max_lag;
    need(lag <= MOST_LAG, &format!("rollout.max_lag must be at most {MOST_LAG}: older samples are too far off-policy"));
    need(lag > 0 || !config.rollout.partial, "rollout.partial needs asynchronous rollouts: set rollout.max_lag to 1");
    need(
        lag == 0 || !config.cluster.colocate,
        "--colocate (cluster.colocate) never samples while it trains: set rollout.max_lag to 0",
    );
    let conflict =
        |other: &str| format!("rollout.max_lag is {lag}, which conflicts with {other}: set one of them to 0");
    need(lag == 0 || config.rollout.refill == 0, &conflict("rollout.refill"));
    need(lag == 0 || config.rollout.blind_share == 0.0, &conflict("rollout.blind_share"));
    need(
        lag == 0 || config.run.mirror.is_empty(),
        "rollout.max_lag needs two checkpoints to resume from, and run.mirror copies one: set rollout.max_lag to 0 or \
         run.mirror to \"\"",
    );
}

pub(super) fn check_vote(config: &RunConfig, need: &mut Need) {
    need(
        config.vote.min_votes <= config.rollout.group_size || !config.objective.kind.samples(),
        "vote.min_votes must not exceed rollout.group_size: no group could ever be rewarded",
    );
    need(
        (0.0..=1.0).contains(&config.vote.min_answered),
        "vote.min_answered must lie in 0..1: the share of a group's samples that must have an answer; 0 switches it \
         off",
    );
    need(
        (0.0..=1.0).contains(&config.vote.band_low)
            && (0.0..=1.0).contains(&config.vote.band_high)
            && config.vote.band_low <= config.vote.band_high,
        "vote.band_low and vote.band_high must lie in 0..1, the low one first",
    );
}

pub(super) fn check_augmentation(config: &RunConfig, need: &mut Need) {
    need(config.view.count > 0, "view.count must be at least 1; 1 means no augmentation");
    let augmentations = config.view.count;
    let group = config.rollout.group_size.max(1);
    let (seen, key) =
        if config.imitates() { (config.teacher.views, "teacher.views") } else { (augmentations, "view.count") };
    let reward = config.rollout.reward.rule();
    need(
        seen > 1 || !reward.needs_views,
        &format!(
            "rollout.reward = \"{}\" compares views of the images, and {key} is {seen}: set it to 2 or more",
            reward.name
        ),
    );
    need(
        augmentations <= group || !config.objective.kind.samples(),
        &format!(
            "view.count is {augmentations}, more than rollout.group_size {group}; set view.count to {group} or less \
             (1 = no augmentation)"
        ),
    );
    for (key, value) in [("shift", config.view.shift), ("scale", config.view.scale), ("contrast", config.view.contrast)]
    {
        need((0.0..=0.5).contains(&value), &format!("view.{key} must be between 0 and 0.5"));
    }
    need((0.0..=180.0).contains(&config.view.rotate), "view.rotate must be between 0 and 180 degrees");
    let asks = |paraphrase: &String| paraphrase.matches("{question}").count() == 1 && !paraphrase.contains("<image>");
    need(
        config.data.paraphrases.iter().all(asks),
        "data.paraphrases must hold {question} once each, and no <image>: the question brings its images along",
    );
}

pub(super) fn check_option_orders(config: &RunConfig, need: &mut Need) {
    if let Some(obstacle) = config.find_obstacle_to_rotation() {
        need(!config.view.rotate_options, &format!("view.rotate_options does not work with {obstacle}; remove one"));
    }
}

pub(super) fn check_judge(config: &RunConfig, need: &mut Need) {
    let judge = &config.judge;
    need(
        judge.prompt.trim().is_empty()
            || judge.prompt.contains("{response}")
                && judge.prompt.matches("{question}").count() == 1
                && !judge.prompt.contains("<image>"),
        "judge.prompt must hold {question} once, which brings its images along, and {response}; empty = the built-in \
         prompt",
    );
    let rule = config.rollout.reward.rule();
    need(
        !rule.between_views || config.objective.kind == ObjectiveKind::Dpo,
        "rollout.reward = \"clear_view\" says which view a response is from, not how good it is: it needs \
         objective.kind = \"dpo\"",
    );
    need(judge.samples > 0, "judge.samples must be at least 1");
    need(judge.points > 0, "judge.points must be at least 1");
    need(judge.temperature > 0.0 && judge.temperature.is_finite(), "judge.temperature must be above 0");
    need(judge.max_new_tokens > 0, "judge.max_new_tokens must be at least 1");
}
