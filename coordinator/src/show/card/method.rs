//! The card's account of how the model was trained.

use quorum_core::config::{ObjectiveKind, RunConfig};

/// Describes the training method in one paragraph.
/// `pool_steps` says which of the pool's steps applied, if that is known.
pub(super) fn method(config: &RunConfig, pool_steps: Option<[bool; 3]>) -> String {
    let by_field = match (config.data.schema.is_empty(), config.objective.kind.samples()) {
        (true, _) => "",
        (false, true) => " Each field was voted on separately, and a response got the mean of its fields' rewards.",
        (false, false) => " Fields without a label were left out of the loss.",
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
        return pseudo_labelled(config, pool_steps.unwrap_or([true; 3]));
    }
    if config.imitates() {
        return format!(
            "Self-training: the model answered each question {} times, and was fine-tuned to give the best of these \
             responses, judged {}.",
            config.teacher.samples,
            config.rollout.reward.rule().paid
        );
    }
    if config.objective.distils() {
        return format!(
            "On-policy self-distillation: the model gave {} responses to each question from augmented images, and was \
             trained to match the token probabilities of {} on the original images.",
            config.rollout.group_size,
            match config.objective.teacher_rate {
                0.0 => "the start model",
                1.0 => "the model itself",
                _ => "a moving average of the model",
            }
        );
    }
    if config.objective.kind == ObjectiveKind::Dpo {
        return format!(
            "Direct preference optimisation (DPO): of {} sampled responses to each question the best and the worst \
             were compared, rewarded {}.",
            config.rollout.group_size,
            config.rollout.reward.rule().paid
        );
    }
    format!(
        "Group-relative policy optimisation (GRPO) after MM-UPT (arXiv 2505.22453): {} sampled responses to each \
         question, rewarded {}.",
        config.rollout.group_size,
        config.rollout.reward.rule().paid
    )
}

/// Describes training on scored or pooled pseudo-labels.
fn pseudo_labelled(config: &RunConfig, applied: [bool; 3]) -> String {
    let pool = &config.pool;
    let samples = config.teacher.samples;
    let choices = config.data.choices.len();
    let source = match config.teacher.scores {
        _ if config.teacher.has_voters() => "the weighted vote of the start model and the voters below".to_owned(),
        true if choices > 0 => format!("its probabilities of {choices} given answers"),
        true if samples == 0 => "its probabilities of each question's options".to_owned(),
        true => {
            format!("its probabilities of a question's options if it has any, or else a vote of {samples} responses")
        }
        false => format!("a vote of {samples} of its responses"),
    };
    let steps = [
        (pool.prior > 0.0).then(|| "corrected for each answer's share of the data".to_owned()),
        (pool.neighbours > 0).then(|| format!("averaged over the {} most similar images", pool.neighbours)),
        (pool.keep < 1.0).then(|| format!("limited to the most confident {:.0} % of each answer", 100.0 * pool.keep)),
    ];
    let steps = Vec::from_iter(steps.into_iter().zip(applied).filter_map(|(step, applied)| step.filter(|_| applied)))
        .join(", then ");
    let pooled =
        if steps.is_empty() { steps } else { format!(" Where questions and answers recur, they were {steps}.") };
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
