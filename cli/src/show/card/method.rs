//! The card's account of how the model was trained.

use quorum_core::config::{GroundTruth, ObjectiveKind, RunConfig};
use quorum_core::reward::{RewardFunction, RewardSource};

/// Describes the training method in one paragraph.
/// `pool_steps` says which of the pool's steps applied, if that is known.
pub(super) fn describe_method(config: &RunConfig, pool_steps: Option<[bool; 3]>) -> String {
    let by_field = if config.data.schema.is_empty() {
        ""
    } else if config.objective.kind.samples() {
        " Each field was voted on separately, and a response got the mean of its fields' rewards."
    } else {
        " Fields without a label were left out of the loss."
    };
    let replay = match config.replay_rows() {
        0 => String::new(),
        rows => format!(
            " In each step, {rows} of {} rows replayed the start model's own answers to general questions.",
            rows + config.rollout.prompts_per_step
        ),
    };
    describe_objective(config, pool_steps) + by_field + &replay
}

fn describe_objective(config: &RunConfig, pool_steps: Option<[bool; 3]>) -> String {
    if config.objective.kind.needs_responses() {
        return "Supervised fine-tuning on worked responses.".into();
    }
    if config.pools() {
        return describe_pseudo_labels(config, pool_steps.unwrap_or([true; 3]));
    }
    if config.imitates() {
        return format!(
            "Self-training: the model answered each question {} times, and was fine-tuned to give the best of these \
             responses, judged {}.",
            config.teacher.samples,
            describe_reward(config)
        );
    }
    if config.objective.distils() {
        let teacher = match config.objective.teacher_rate {
            0.0 => "the start model",
            1.0 => "the model itself",
            _ => "a moving average of the model",
        };
        return format!(
            "On-policy self-distillation: the model gave {} responses to each question from augmented images, and was \
             trained to match the token probabilities of {} on the original images.",
            config.rollout.group_size, teacher
        );
    }
    if config.objective.kind == ObjectiveKind::Dpo {
        return format!(
            "Direct preference optimisation (DPO): of {} sampled responses to each question the best and the worst \
             were compared, rewarded {}.",
            config.rollout.group_size,
            describe_reward(config)
        );
    }
    format!(
        "Group-relative policy optimisation (GRPO) after MM-UPT (arXiv 2505.22453): {} sampled responses to each \
         question, rewarded {}.",
        config.rollout.group_size,
        describe_reward(config)
    )
}

fn describe_reward(config: &RunConfig) -> String {
    let rule = config.rollout.reward.rule();
    if config.rollout.reward == RewardSource::Majority && config.teacher.votes() && !config.imitates() {
        let teacher = if config.teacher.every == 0 { "the start model" } else { "an earlier version of the model" };
        return rule
            .description
            .replace("the group's own majority answer", &format!("the majority answer of {teacher}"));
    }
    let truth = match config.rollout.ground_truth {
        _ if config.rollout.reward != RewardSource::Function => "",
        GroundTruth::Label => ", which were given the training data's **labels**, where it had any",
        GroundTruth::Majority => ", whose ground truth was the group's own majority answer",
        GroundTruth::None => ", which were given the rows' columns and no other ground truth",
    };
    let vote = RewardFunction::find_majority_weight(config).map_or("", |_| ", and by agreement with the majority");
    format!("{}{truth}{vote}", rule.description)
}

/// Describes training on scored or pooled pseudo-labels.
fn describe_pseudo_labels(config: &RunConfig, applied: [bool; 3]) -> String {
    let source = describe_label_source(config);
    let pooled = describe_pool_steps(config, applied);
    let how = if config.imitates() { "fine-tuned on" } else { "rewarded for giving" };
    if config.teacher.has_known_labels() {
        return format!(
            "The model was {how} **a person's labels** where the data had any, and otherwise pseudo-labels from \
             {source}.{pooled}"
        );
    }
    if config.teacher.has_voters() {
        return format!(
            "The model was {how} pseudo-labels from {source}, so its training data is **model-labelled**.{pooled}"
        );
    }
    format!(
        "Self-training: the model was {how} pseudo-labels from {source}: **no label of the training data was \
         used**.{pooled}"
    )
}

fn describe_label_source(config: &RunConfig) -> String {
    let samples = config.teacher.samples;
    let choices = config.data.choices.len();
    if config.teacher.has_voters() {
        "the weighted vote of the start model and the voters below".to_owned()
    } else if !config.teacher.scores {
        format!("a vote of {samples} of its responses")
    } else if choices > 0 {
        format!("its probabilities of {choices} given answers")
    } else if samples == 0 {
        "its probabilities of each question's options".to_owned()
    } else {
        format!("its probabilities of a question's options if it has any, or else a vote of {samples} responses")
    }
}

/// A sentence on the pool's steps that were enabled and applied to some row; empty if there were none.
fn describe_pool_steps(config: &RunConfig, applied: [bool; 3]) -> String {
    let [prior_applied, neighbours_applied, selection_applied] = applied;
    let pool = &config.pool;
    let mut steps = Vec::new();
    if prior_applied && pool.prior > 0.0 {
        steps.push("corrected for each answer's share of the data".to_owned());
    }
    if neighbours_applied && pool.neighbours > 0 {
        steps.push(format!("averaged over the {} most similar images", pool.neighbours));
    }
    if selection_applied && pool.keep < 1.0 {
        steps.push(format!("limited to the most confident {:.0} % of each answer", 100.0 * pool.keep));
    }

    if steps.is_empty() {
        return String::new();
    }
    format!(" Where questions and answers recur, they were {}.", steps.join(", then "))
}
