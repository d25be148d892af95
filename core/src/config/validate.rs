//! Validates a configuration and reports all errors together, each with its key and a remedy.

use super::error::ConfigError;
use super::{AnswerForm, MOST_LAG, ObjectiveKind, RunConfig};
use crate::advantage::Baseline;
use crate::reward::RewardSource;
use crate::rules;

/// Records the message as an error if the condition is false.
pub(super) type Need<'a> = dyn FnMut(bool, &str) + 'a;

/// Checks ranges and combinations.
pub(super) fn validate(c: &RunConfig) -> Result<(), ConfigError> {
    let mut wrong = Vec::new();
    let mut need = |ok: bool, message: &str| {
        if !ok {
            wrong.push(message.to_owned());
        }
    };
    let sections: [fn(&RunConfig, &mut Need); 14] = [
        run,
        rollout_and_vote,
        augmentation,
        teacher,
        super::validate_pool::pool,
        super::validate_pool::choices,
        judge,
        objective_and_optimiser,
        doubt,
        replay,
        evaluation_and_checkpoints,
        learner,
        cluster,
        data,
    ];
    sections.iter().for_each(|section| section(c, &mut need));
    wrong.extend(super::train::mistakes(&c.train));
    if wrong.is_empty() { Ok(()) } else { Err(ConfigError::Invalid(wrong)) }
}

fn run(c: &RunConfig, need: &mut Need) {
    need(
        c.run.mirror.is_empty()
            || c.run.mirror.strip_prefix("s3://").is_some_and(|rest| !rest.starts_with('/') && !rest.is_empty()),
        "run.mirror must be s3://BUCKET/PREFIX, or empty",
    );
    need(
        (0.0..=1e6).contains(&c.run.epochs),
        "run.epochs must be between 0 and 1,000,000; 0 leaves the length to run.steps",
    );
    need(
        c.run.extended_from.first() != Some(&0)
            && c.run.extended_from.iter().chain([&c.run.steps]).collect::<Vec<_>>().windows(2).all(|w| w[0] < w[1]),
        "run.extended_from must rise and end below run.steps; `quorum extend RUN_DIR --steps N` writes it",
    );
}

fn replay(c: &RunConfig, need: &mut Need) {
    need((0.0..=0.9).contains(&c.replay.share), "replay.share must be between 0 and 0.9; 0 = off");
    need(
        c.replay.share <= 0.0 || !c.objective.kind.samples(),
        "replay.share needs objective.kind = \"imitation\" or \"sft\": choose such a recipe, or set replay.share=0",
    );
    need(
        !c.replay.sources.is_empty() && c.replay.sources.iter().all(|source| !source.is_empty()),
        "replay.sources must list \"own\", \"bundled\" or paths of questions; to turn replay off, set replay.share=0",
    );
}

fn rollout_and_vote(c: &RunConfig, need: &mut Need) {
    need(c.rollout.prompts_per_step > 0, "rollout.prompts_per_step must be at least 1");
    need(
        c.rollout.group_size >= 2 || !c.objective.kind.samples(),
        "rollout.group_size must be at least 2: a group of one has no advantage",
    );
    need(
        c.rollout.train_size <= c.rollout.group_size,
        "rollout.train_size must not exceed rollout.group_size; 0 trains on all",
    );
    lag(c, need);
    need(c.rollout.temperature > 0.0 && c.rollout.temperature.is_finite(), "rollout.temperature must be above 0");
    need(c.rollout.top_p > 0.0 && c.rollout.top_p <= 1.0, "rollout.top_p must be in (0, 1]; 1 switches it off");
    need(c.rollout.max_new_tokens > 0, "rollout.max_new_tokens must be at least 1");
    need(
        c.rollout.reward != RewardSource::Command || !c.rollout.reward_command.trim().is_empty(),
        "rollout.reward = \"command\" needs rollout.reward_command, the program that computes rewards",
    );
    need(
        c.rollout.overlong_buffer <= c.rollout.max_new_tokens,
        "rollout.overlong_buffer must not exceed rollout.max_new_tokens; 0 switches it off",
    );
    need((0.0..=1.0).contains(&c.rollout.blind_share), "rollout.blind_share must be between 0 and 1; 0 = none");
    need((0.0..=1.0).contains(&c.rollout.anchor_share), "rollout.anchor_share must be between 0 and 1; 0 = none");
    need(
        c.rollout.reward_seconds > 0.0 && c.rollout.reward_seconds <= 1e6,
        "rollout.reward_seconds must be above 0, at most 1,000,000",
    );
    need(
        c.vote.min_votes <= c.rollout.group_size || !c.objective.kind.samples(),
        "vote.min_votes must not exceed rollout.group_size: no group could ever be rewarded",
    );
    need(rules::data::is_known(c.data.rules), "data.rules must be 1, 2 or 3");
    need(rules::vote::is_known(c.vote.rules), "vote.rules must be 1 or 2");
    need(
        (0.0..=1.0).contains(&c.vote.min_answered),
        "vote.min_answered must lie in 0..1: the share of a group's samples that must have an answer; 0 switches it \
         off",
    );
    need(
        (0.0..=1.0).contains(&c.vote.band_low)
            && (0.0..=1.0).contains(&c.vote.band_high)
            && c.vote.band_low <= c.vote.band_high,
        "vote.band_low and vote.band_high must lie in 0..1, the low one first",
    );
}

/// Checks for settings that conflict with asynchronous rollouts.
fn lag(c: &RunConfig, need: &mut Need) {
    let lag = c.rollout.max_lag;
    need(lag <= MOST_LAG, &format!("rollout.max_lag must be at most {MOST_LAG}: older samples are too far off-policy"));
    need(lag > 0 || !c.rollout.partial, "rollout.partial needs asynchronous rollouts: set rollout.max_lag to 1");
    need(
        lag == 0 || !c.cluster.colocate,
        "--colocate (cluster.colocate) never samples while it trains: set rollout.max_lag to 0",
    );
    let without = |ok: bool, other: &str| {
        (lag > 0 && !ok)
            .then(|| format!("rollout.max_lag is {lag}, which conflicts with {other}: set one of them to 0"))
    };
    let mistakes = [
        without(c.rollout.refill == 0, "rollout.refill"),
        without(c.rollout.blind_share == 0.0, "rollout.blind_share"),
    ];
    mistakes.iter().flatten().for_each(|mistake| need(false, mistake));
    need(
        lag == 0 || c.run.mirror.is_empty(),
        "rollout.max_lag needs two checkpoints to resume from, and run.mirror copies one: set rollout.max_lag to 0 or \
         run.mirror to \"\"",
    );
}

fn augmentation(c: &RunConfig, need: &mut Need) {
    need(c.view.count > 0, "view.count must be at least 1; 1 means no augmentation");
    let augmentations = c.view.count;
    let group = c.rollout.group_size.max(1);
    let (seen, key) = if c.imitates() { (c.teacher.views, "teacher.views") } else { (augmentations, "view.count") };
    let reward = c.rollout.reward.rule();
    need(
        seen > 1 || !reward.needs_views,
        &format!(
            "rollout.reward = \"{}\" compares views of the images, and {key} is {seen}: set it to 2 or more",
            reward.name
        ),
    );
    need(
        augmentations <= group || !c.objective.kind.samples(),
        &format!(
            "view.count is {augmentations}, more than rollout.group_size {group}; set view.count to {group} or less \
             (1 = no augmentation)"
        ),
    );
    for (key, v) in [("shift", c.view.shift), ("scale", c.view.scale), ("contrast", c.view.contrast)] {
        need((0.0..=0.5).contains(&v), &format!("view.{key} must be between 0 and 0.5"));
    }
    need((0.0..=180.0).contains(&c.view.rotate), "view.rotate must be between 0 and 180 degrees");
    let asks = |paraphrase: &String| paraphrase.matches("{question}").count() == 1 && !paraphrase.contains("<image>");
    need(
        c.data.paraphrases.iter().all(asks),
        "data.paraphrases must hold {question} once each, and no <image>: the question brings its images along",
    );
}

fn teacher(c: &RunConfig, need: &mut Need) {
    let t = &c.teacher;
    need(
        !t.votes() || !c.objective.distils(),
        "teacher.samples has no effect with objective.kind = \"distillation\", whose teacher does not vote: set it to \
         0; objective.teacher_rate says who it is",
    );
    need(
        !c.imitates() || c.rollout.reward != RewardSource::Command,
        "rollout.reward = \"command\" scores rollouts; with objective.kind = \"imitation\" there are none, so choose \
         another reward or objective",
    );
    need(
        t.votes() || !c.imitates(),
        "objective.kind = \"imitation\" learns from a teacher's responses: set teacher.samples, e.g. to 16",
    );
    need(
        t.rate > 0.0 && t.rate <= 1.0,
        "teacher.rate must be above 0 and at most 1; with teacher.every = 0 the initial model is the teacher",
    );
    need(
        t.final_rate == 0.0 || (t.rate < 1.0 && (0.0..=t.rate).contains(&t.final_rate)),
        "teacher.final_rate must be between 0 and teacher.rate, which must be below 1 for it",
    );
    need(
        t.rate >= 1.0 || (t.votes() && t.every > 0),
        "teacher.rate below 1 needs a teacher that relabels: set teacher.samples and teacher.every, e.g. to 8 and 1",
    );
    need(t.votes() || t.run.is_empty(), "teacher.run needs a teacher: set teacher.samples, e.g. to 16");
    if !t.votes() {
        return;
    }
    need(
        t.samples == 0 || t.samples >= c.vote.min_votes.max(2),
        "teacher.samples must be at least 2, and not below vote.min_votes; 0 = no teacher",
    );
    need(t.temperature > 0.0 && t.temperature.is_finite(), "teacher.temperature must be above 0");
    need((1..=t.samples.max(1)).contains(&t.views), "teacher.views must be from 1 to teacher.samples");
    need((0.0..=4.0).contains(&t.view_strength), "teacher.view_strength must be between 0 and 4");
    let reward = c.rollout.reward.rule();
    need(
        !c.objective.kind.needs_responses(),
        "teacher.samples has no effect with objective.kind = \"sft\", which learns from the data's responses; \
         \"imitation\" learns from the teacher's",
    );
    need(
        reward.by_vote && !reward.own_votes || !c.objective.kind.samples(),
        &format!(
            "teacher.samples is {}, but rollout.reward = \"{}\" has no use for a teacher's votes; 0 = no teacher",
            t.samples, reward.name
        ),
    );
}

fn judge(c: &RunConfig, need: &mut Need) {
    let j = &c.judge;
    need(
        j.prompt.trim().is_empty()
            || j.prompt.contains("{response}")
                && j.prompt.matches("{question}").count() == 1
                && !j.prompt.contains("<image>"),
        "judge.prompt must hold {question} once, which brings its images along, and {response}; empty = the built-in \
         prompt",
    );
    let rule = c.rollout.reward.rule();
    need(
        !rule.between_views || c.objective.kind == ObjectiveKind::Dpo,
        "rollout.reward = \"clear_view\" says which view a response is from, not how good it is: it needs \
         objective.kind = \"dpo\"",
    );
    need(j.samples > 0, "judge.samples must be at least 1");
    need(j.points > 0, "judge.points must be at least 1");
    need(j.temperature > 0.0 && j.temperature.is_finite(), "judge.temperature must be above 0");
    need(j.max_new_tokens > 0, "judge.max_new_tokens must be at least 1");
}

/// Checks the settings that weight a group's vote by its confidence.
fn doubt(c: &RunConfig, need: &mut Need) {
    need(
        c.vote.soft_power > 0.0 && c.vote.soft_power.is_finite(),
        "vote.soft_power must be above 0; with 1 the reward is the share itself",
    );
    need(
        (0.0..=1.0).contains(&c.vote.margin_share) && (0.0..1.0).contains(&c.vote.margin_lead),
        "vote.margin_share must be in [0, 1] and vote.margin_lead in [0, 1): they are shares of a group",
    );
    let o = &c.objective;
    need(
        (0.0..=1.0).contains(&o.negative_below),
        "objective.negative_below must be between 0 and 1; 0 switches it off",
    );
    need((0.0..=1.0).contains(&o.blind_weight), "objective.blind_weight must be between 0 and 1; 1 changes nothing");
    need(
        o.blind_weight == 1.0 || c.rollout.blind_share > 0.0,
        "objective.blind_weight is for prompts that are also asked without their images: set rollout.blind_share \
         above 0",
    );
    need(
        (o.negative_below == 0.0 && o.blind_weight == 1.0) || o.kind == ObjectiveKind::Grpo,
        "objective.negative_below and objective.blind_weight weigh advantages: they need objective.kind = \"grpo\"",
    );
}

fn objective_and_optimiser(c: &RunConfig, need: &mut Need) {
    need(c.objective.epsilon_low >= 0.0 && c.objective.epsilon_low < 1.0, "objective.epsilon_low must be in [0, 1)");
    need(c.objective.epsilon_high >= 0.0, "objective.epsilon_high must not be negative");
    need(
        c.objective.dual_clip == 0.0 || c.objective.dual_clip > 1.0,
        "objective.dual_clip must exceed 1, or be 0 to switch it off",
    );
    need(c.objective.beta >= 0.0 && c.objective.beta.is_finite(), "objective.beta must be a number of at least 0");
    need(
        (0.0..=1.0).contains(&c.objective.teacher_rate),
        "objective.teacher_rate must be between 0 (the initial model) and 1 (the policy itself)",
    );
    need(
        (0.0..=1.0).contains(&c.objective.entropy_bonus),
        "objective.entropy_bonus must be between 0 and 1; 0 = none, typical values are 0.001 to 0.01",
    );
    let cap = c.objective.correction_cap;
    let floor = c.objective.correction_floor;
    need(
        cap > 0.0 && cap.is_finite() && (0.0..cap).contains(&floor),
        "objective.correction_cap must be above 0, and objective.correction_floor from 0 to below it",
    );
    let prefers = c.objective.kind == ObjectiveKind::Dpo;
    let trained = if c.rollout.train_size == 0 { c.rollout.group_size } else { c.rollout.train_size };
    need(
        !prefers || c.objective.beta > 0.0,
        "objective.kind = \"dpo\" needs objective.beta above 0, e.g. 0.1: it says how far the policy may move for a \
         preference",
    );
    need(
        !prefers || c.rollout.reward.rule().between_views || 2 * c.view.count <= trained,
        &format!(
            "objective.kind = \"dpo\" pairs responses of one view: {trained} are trained on (rollout.train_size, \
             rollout.group_size), and view.count = {} needs twice as many",
            c.view.count
        ),
    );
    need((0.0..=0.5).contains(&c.objective.label_smoothing), "objective.label_smoothing must be between 0 and 0.5");
    need(
        c.objective.sft_weight >= 0.0 && c.objective.sft_weight.is_finite(),
        "objective.sft_weight must not be negative; 0 = none",
    );
    need(
        !c.objective.distils() || c.view.count > 1,
        "objective.kind = \"distillation\" needs augmented inputs for the student: set view.count, e.g. to 4, or \
         data.paraphrases with it for text",
    );
    need(
        !c.objective.distils() || c.rollout.reward != RewardSource::Command,
        "rollout.reward = \"command\" conflicts with objective.kind = \"distillation\", which uses no rewards: change \
         one of them",
    );
    need(
        c.objective.advantage_epsilon > 0.0 && c.objective.advantage_epsilon.is_finite(),
        "objective.advantage_epsilon must be above 0",
    );
    need(
        c.objective.baseline == Baseline::Mean || !c.objective.scale_advantages,
        "objective.baseline = \"leave_one_out\" needs objective.scale_advantages = false: RLOO does not divide by the \
         standard deviation",
    );
    need(c.optim.epsilon > 0.0 && c.optim.epsilon.is_finite(), "optim.epsilon must be above 0");
    need(
        c.optim.grad_clip >= 0.0 && c.optim.weight_decay >= 0.0 && c.optim.weight_decay.is_finite(),
        "optim.grad_clip and optim.weight_decay must not be negative; a grad_clip of 0 switches clipping off",
    );
    need(c.optim.learning_rate >= 0.0 && c.optim.learning_rate.is_finite(), "optim.learning_rate must not be negative");
    need(
        (0.0..1.0).contains(&c.optim.beta1) && (0.0..1.0).contains(&c.optim.beta2),
        "optim.beta1 and optim.beta2 must be in [0, 1)",
    );
    need(c.optim.gradient_batches > 0, "optim.gradient_batches must be at least 1");
}

fn evaluation_and_checkpoints(c: &RunConfig, need: &mut Need) {
    need(c.eval.samples > 0, "eval.samples must be at least 1");
    need(
        c.eval.temperature > 0.0 && c.eval.cool_temperature > 0.0,
        "eval.temperature and eval.cool_temperature must be above 0",
    );
    need(c.checkpoint.every > 0, "checkpoint.every must be at least 1");
    need(
        c.checkpoint.keep >= 2,
        "checkpoint.keep must be at least 2, so that one valid checkpoint is left if the newest is damaged",
    );
    need(
        c.checkpoint.every == 0 || c.checkpoint.keep_every.is_multiple_of(c.checkpoint.every),
        "checkpoint.keep_every must be a multiple of checkpoint.every: other steps have no checkpoint; 0 switches it \
         off",
    );
    if c.sentinel.on_trip == super::OnTrip::Rollback {
        need(
            !c.teacher.votes() || (c.teacher.every == 0 && c.run.extended_from.is_empty()),
            "sentinel.on_trip = \"rollback\" cannot take back what a collapsed teacher has answered: choose \"stop\", \
             or teacher.every = 0 in a run that is not extended",
        );
        need(
            c.run.mirror.is_empty(),
            "sentinel.on_trip = \"rollback\" needs older checkpoints, which the copies in run.mirror lack: choose \
             \"stop\"",
        );
    }
    need(c.sentinel.patience > 0, "sentinel.patience must be at least 1");
}

fn learner(c: &RunConfig, need: &mut Need) {
    need(c.learner.lanes > 0, "learner.lanes must be at least 1");
    need(c.learner.ranks > 0, "learner.ranks must be at least 1");
    need(
        c.learner.max_mismatch_nats > 0.0 && c.learner.max_mismatch_nats.is_finite(),
        "learner.max_mismatch_nats must be a number above 0, in nats; 1.0 is the default",
    );
    need(
        !c.learner.uses_torch() || c.learner.reduction == super::Reduction::Fast,
        "learner.reduction = \"fixed\" needs learner.backend = \"native\": PyTorch chooses the order of its sums",
    );
    let ranks = c.learner.ranks;
    let lanes = c.learner.lanes;
    need(
        ranks <= lanes.max(1) || c.learner.uses_torch(),
        &format!(
            "learner.ranks is {ranks}, but {lanes} lanes have work for {lanes}: set learner.lanes to {ranks} or more"
        ),
    );
}

fn cluster(c: &RunConfig, need: &mut Need) {
    for (key, v) in [
        ("heartbeat_seconds", c.cluster.heartbeat_seconds),
        ("join_seconds", c.cluster.join_seconds),
        ("stall_seconds", c.cluster.stall_seconds),
        ("preempt_seconds", c.cluster.preempt_seconds),
        ("relay_seconds", c.cluster.relay_seconds),
        ("broadcast_seconds", c.cluster.broadcast_seconds),
    ] {
        need(v > 0.0 && v.is_finite(), &format!("cluster.{key} must be above 0: every wait has a deadline"));
    }
    for (key, v) in [("lease_seconds", c.cluster.lease_seconds), ("step_seconds", c.cluster.step_seconds)] {
        need(v >= 0.0 && v.is_finite(), &format!("cluster.{key} must not be negative; 0 derives it from the workload"));
    }
    need(c.cluster.prompts_per_lease > 0, "cluster.prompts_per_lease must be at least 1");
    need(
        c.cluster.tls_cert.is_empty() == c.cluster.tls_key.is_empty(),
        "cluster.tls_cert and cluster.tls_key belong together: set both or neither",
    );
    need(
        c.cluster.tls_member_cert.is_empty() == c.cluster.tls_member_key.is_empty(),
        "cluster.tls_member_cert and cluster.tls_member_key belong together: set both or neither",
    );
    need(
        c.cluster.tls_client_ca.is_empty() || !c.cluster.tls_cert.is_empty(),
        "cluster.tls_client_ca asks callers for certificates, which needs TLS: set cluster.tls_cert and \
         cluster.tls_key",
    );
    need(
        c.cluster.tls_revoked.is_empty() || !c.cluster.tls_client_ca.is_empty(),
        "cluster.tls_revoked refuses certificates, but callers are not asked for one: set cluster.tls_client_ca",
    );
}

fn data(c: &RunConfig, need: &mut Need) {
    need(
        !c.rollout.reward.rule().needs_labels || !c.data.train_labels.is_empty(),
        "rollout.reward = \"ground_truth\" needs data.train_labels",
    );
    let presets = super::preset_names();
    need(
        c.data.preset.is_empty() || presets.contains(&c.data.preset.as_str()),
        &format!("data.preset `{}` is unknown; there are {}", c.data.preset, presets.join(", ")),
    );
    for (key, v) in [
        ("max_image_pixels", c.data.max_image_pixels),
        ("max_image_bytes", c.data.max_image_bytes),
        ("max_record_bytes", c.data.max_record_bytes),
    ] {
        need(v > 0, &format!("data.{key} must be at least 1"));
    }
    let low = c.data.min_pixels;
    let high = c.data.max_pixels;
    need(
        low == 0 || high == 0 || low <= high,
        &format!("data.min_pixels is {low}, above data.max_pixels {high}; 0 = the image processor's limit"),
    );
    need(
        low <= 1 << 24,
        &format!("data.min_pixels is {low}: images would be enlarged to more than any model takes; MM-UPT uses 262144"),
    );
    need(
        c.data.answer_form != AnswerForm::Letter
            || c.data.behaviours().prompts
            || c.data.template.replace("{question}", "").contains('{'),
        "data.answer_form = \"letter\" needs a data.template that shows the choices, e.g. \"{question}\\n{choices}\"",
    );
}
