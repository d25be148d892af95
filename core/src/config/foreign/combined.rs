//! The settings that take several keys of the other trainer, or a change of form. Each function covers one topic.

use super::trainer::Trainer;
use super::translation::{Found, Translation};
use super::tree::to_text;
use crate::config::sources::{self, expand_home};
use serde_json::Value;
use std::path::Path;

pub(super) fn convert(job: &mut Translation) {
    convert_paths(job);
    convert_prompts(job);
    convert_batches(job);
    convert_advantages(job);
    convert_loss(job);
    convert_kl_penalty(job);
    convert_optimizer(job);
    convert_adapters(job);
    convert_reward(job);
    convert_length_penalty(job);
    convert_schedule(job);
    convert_trackers(job);
}

/// The items of a list, or of text that commas separate.
fn list_words(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().map(to_text).collect(),
        other => to_text(other).split(',').map(|word| word.trim().to_owned()).collect(),
    }
}

fn convert_paths(job: &mut Translation) {
    if let Some(model) = job.find(&["worker.actor.model.model_path", "actor_rollout_ref.model.path"]) {
        job.set(model.path, "model.path", expand_home(&model.text()));
    }
    if let Some(dir) = job.find(&["trainer.save_checkpoint_path", "trainer.default_local_dir"]) {
        job.set(dir.path, "run.dir", expand_home(&dir.text()));
    }
    for (path, key) in [("data.train_files", "data.train"), ("data.val_files", "data.test")] {
        let Some(files) = job.find(&[path]) else { continue };
        let mut value = files.text();
        sources::edit(&mut value, |place| {
            *place = expand_home(place);
            // EasyR1 reads the training split of a data set on the hub.
            if job.trainer != Trainer::Verl && sources::is_hub_name(place) && Path::new(place).extension().is_none() {
                *place += "@train";
            }
        });
        job.set(path, key, value);
    }
}

fn convert_prompts(job: &mut Translation) {
    if let Some(column) = job.find(&["data.image_key"]) {
        // Data without that column is text alone.
        job.set(column.path, "data.image_column", format!("{}|none", column.text()));
    }
    if let Some(prompt) = job.find(&["data.format_prompt"]) {
        job.set(prompt.path, "data.format_prompt", prompt.text());
    }
    let temperature = job
        .find(&["worker.rollout.val_override_config.temperature", "actor_rollout_ref.rollout.val_kwargs.temperature"]);
    if let Some(temperature) = temperature.filter(|found| found.value.as_f64() != Some(0.0)) {
        job.copy(&temperature, "eval.temperature");
    }
}

fn convert_batches(job: &mut Translation) {
    let step = job.find_count(&["data.rollout_batch_size", "data.train_batch_size"]);
    let update = job.find_count(&["worker.actor.global_batch_size", "actor_rollout_ref.actor.ppo_mini_batch_size"]);
    if let (Some((step_path, step)), Some((update_path, update))) = (step, update) {
        if step % update == 0 {
            job.set(update_path, "optim.gradient_batches", step / update);
        } else {
            let origin = if job.is_given(update_path) { "" } else { ", its default," };
            job.refuse(update_path, &format!("{update}{origin} must divide {step_path} = {step}"));
        }
    }

    let length = job.find_count(&["data.max_response_length"]).map_or(0, |(_, length)| length);
    if let Some((path, sampled)) = job.find_count(&["actor_rollout_ref.rollout.response_length"])
        && sampled != length
    {
        job.refuse(path, &format!("it must equal data.max_response_length = {length}"));
    }
    let responses = job.find_count(&[
        "worker.actor.micro_batch_size_per_device_for_update",
        "actor_rollout_ref.actor.ppo_micro_batch_size_per_gpu",
    ]);
    let mut tokens = responses.map(|(path, responses)| (path, responses.saturating_mul(length)));
    if job.find_switch(&["actor_rollout_ref.actor.use_dynamic_bsz"]).is_some() {
        tokens = job.find_count(&["actor_rollout_ref.actor.ppo_max_token_len_per_gpu"]);
    }
    if let Some((path, tokens)) = tokens {
        job.set(path, "train.micro_batch_tokens", tokens);
    }
}

fn convert_advantages(job: &mut Translation) {
    if let Some(scales) = job.find(&["algorithm.norm_adv_by_std_in_grpo"]) {
        job.copy(&scales, "objective.scale_advantages");
    }
    match job.find(&["algorithm.adv_estimator"]) {
        None => job.note("algorithm.adv_estimator is not set: verl would train with PPO, and Quorum trains with GRPO"),
        Some(estimator) if estimator.value == "grpo" => {}
        Some(estimator) if estimator.value == "rloo" => {
            job.settings.retain(|setting| setting.key != "objective.scale_advantages");
            job.set(estimator.path, "objective.baseline", "leave_one_out");
            job.set(estimator.path, "objective.scale_advantages", false);
        }
        Some(estimator) => job.refuse_word(&estimator, "grpo and rloo"),
    }
    if let Some(path) = job.find_switch(&["algorithm.online_filtering", "algorithm.filter_groups.enable"]) {
        job.set(path, "objective.skip_flat_groups", true);
        job.note(format!(
            "{path}: groups whose rewards are all equal are left out, whatever the filter's key and bounds; sampling \
             others in their place has no counterpart"
        ));
    }
}

fn convert_loss(job: &mut Translation) {
    let clip = job.find(&["actor_rollout_ref.actor.clip_ratio"]);
    for (path, key) in [
        ("actor_rollout_ref.actor.clip_ratio_low", "objective.epsilon_low"),
        ("actor_rollout_ref.actor.clip_ratio_high", "objective.epsilon_high"),
    ] {
        if let (Some(clip), None) = (&clip, job.find(&[path])) {
            job.copy(clip, key);
        }
    }

    let Some(loss) = job.find(&["worker.actor.loss_type", "actor_rollout_ref.actor.policy_loss.loss_mode"]) else {
        return;
    };
    match loss.text().as_str() {
        "default" | "vanilla" => {}
        "gspo" | "gspo_token" => job.set(loss.path, "objective.ratio", "sequence"),
        "cispo" => {
            job.set(loss.path, "objective.clip", "weight");
            job.note(format!("{} = cispo: a token's weight is clipped only from above", loss.path));
        }
        _ => job.refuse_word(&loss, "the default loss, gspo and cispo"),
    }
}

fn convert_kl_penalty(job: &mut Translation) {
    let is_verl = job.trainer == Trainer::Verl;
    let in_loss = job.find_switch(&["algorithm.use_kl_loss", "actor_rollout_ref.actor.use_kl_loss"]).is_some();
    if let Some(path) = job.find_switch(&["algorithm.disable_kl"]) {
        return job.set(path, "objective.beta", 0.0);
    }
    if is_verl && !in_loss {
        return job.set("actor_rollout_ref.actor.use_kl_loss", "objective.beta", 0.0);
    }
    let Some(weight) = job.find(&["algorithm.kl_coef", "actor_rollout_ref.actor.kl_loss_coef"]) else { return };
    job.copy(&weight, "objective.beta");
    if weight.value.as_f64() == Some(0.0) {
        return;
    }

    let estimator = job.find(&[if is_verl { "actor_rollout_ref.actor.kl_loss_type" } else { "algorithm.kl_penalty" }]);
    let other = estimator.filter(|estimator| estimator.value != "low_var_kl" && estimator.value != "k3");
    match other {
        Some(other) if in_loss && job.is_given(other.path) => job.refuse_word(&other, "low_var_kl"),
        None if in_loss => {}
        _ if in_loss => job.note("the KL penalty is low_var_kl, and not the trainer's default estimator"),
        _ => job.note("without use_kl_loss, the KL penalty would be in the reward; Quorum has low_var_kl in the loss"),
    }
}

fn convert_optimizer(job: &mut Translation) {
    // verl has a name for each of its backends, and one of them may be left at its default.
    let clips = ["actor_rollout_ref.actor.grad_clip", "actor_rollout_ref.actor.optim.clip_grad"];
    let clips = clips.map(|path| job.find(&[path]));
    if let Some(clip) = clips.iter().flatten().find(|clip| clip.value.as_f64() != Some(1.0)) {
        job.copy(clip, "optim.grad_clip");
    }
    let Some(betas) = job.find(&["worker.actor.optim.betas", "actor_rollout_ref.actor.optim.betas"]) else { return };
    let Some([first, second]) = betas.value.as_array().map(Vec::as_slice) else {
        return job.refuse(betas.path, "expects two numbers, such as [0.9, 0.999]");
    };
    job.copy(&Found { path: betas.path, value: first.clone() }, "optim.beta1");
    job.copy(&Found { path: betas.path, value: second.clone() }, "optim.beta2");
}

fn convert_adapters(job: &mut Translation) {
    let ranks =
        ["worker.actor.model.lora.rank", "actor_rollout_ref.model.lora_rank", "actor_rollout_ref.model.lora.rank"];
    let Some((path, rank)) = ranks.into_iter().find_map(|path| job.find_count(&[path])) else {
        let switches = ["worker.actor.model.freeze_vision_tower", "actor_rollout_ref.actor.freeze_vision_tower"];
        if let Some(path) = job.find_switch(&switches) {
            job.set(path, "train.freeze", vec!["vision"]);
        }
        return;
    };
    job.set(path, "train.lora.rank", rank);
    // verl has a pair of keys for each of its backends.
    let alphas: &[&str] = match path {
        "actor_rollout_ref.model.lora_rank" => &["actor_rollout_ref.model.lora_alpha"],
        _ => &["worker.actor.model.lora.alpha", "actor_rollout_ref.model.lora.alpha"],
    };
    if let Some(alpha) = job.find(alphas) {
        job.copy(&alpha, "train.lora.alpha");
    }
    let targets = job.find(&["worker.actor.model.lora.target_modules", "actor_rollout_ref.model.target_modules"]);
    if let Some(targets) = targets.filter(|targets| targets.value != "all-linear") {
        job.set(targets.path, "train.lora.targets", list_words(&targets.value));
    }
    match job.find(&["worker.actor.model.lora.exclude_modules", "actor_rollout_ref.model.exclude_modules"]) {
        None => job.note("only the language model gets adapters, and not the vision tower"),
        Some(excluded) if excluded.text().contains("vis") => {}
        Some(excluded) => job.refuse_word(&excluded, "a list of the layers to adapt (target_modules)"),
    }
}

fn convert_reward(job: &mut Translation) {
    if job.trainer == Trainer::MmUpt {
        return convert_majority(job);
    }
    let paths = ["worker.reward.reward_function", "worker.reward.score_function", "custom_reward_function.path"];
    let Some(function) = job.find(&paths) else {
        if job.trainer == Trainer::Verl {
            job.set("custom_reward_function.path", "rollout.reward", "ground_truth");
            job.note(
                "verl's built-in reward becomes \"ground_truth\": 1 if Quorum's grader accepts the answer, else 0",
            );
        }
        return;
    };

    let mut spec = expand_home(&function.text());
    if let Some(name) = job.find(&["custom_reward_function.name"]) {
        spec = format!("{spec}:{}", name.text());
    } else if job.trainer == Trainer::EasyR1 && spec.ends_with(".py") {
        spec += ":main";
    }
    job.set(function.path, "rollout.reward", "function");
    job.set(function.path, "rollout.reward_functions", vec![spec]);
    job.note("validation reports accuracy by Quorum's grader, and not the reward function's score");
    let kwargs = [
        "worker.reward.reward_function_kwargs",
        "worker.reward.score_function_kwargs",
        "custom_reward_function.reward_kwargs",
    ];
    if let Some(kwargs) = job.find(&kwargs) {
        job.set(kwargs.path, "rollout.reward_kwargs", kwargs.text());
    }
}

fn convert_majority(job: &mut Translation) {
    job.set("worker.reward.n", "rollout.reward", "majority");
    if let Some(function) = job.find(&["worker.reward.score_function", "worker.reward.reward_function"]) {
        job.note(format!("the reward is the majority vote; as in MM-UPT's code, {} is not called", function.path));
    }
    let voters = job.find_count(&["worker.reward.n"]);
    if let (Some((path, voters)), Some((_, group))) = (voters, job.find_count(&["worker.rollout.n"]))
        && voters != group
    {
        job.note(format!("{path} = {voters} is not used: all {group} responses to a question vote together"));
    }
}

fn convert_length_penalty(job: &mut Translation) {
    let switches = ["reward_model.reward_kwargs.overlong_buffer_cfg.enable", "reward_model.overlong_buffer.enable"];
    if job.find_switch(&switches).is_none() {
        return;
    }
    let lengths = ["reward_model.reward_kwargs.overlong_buffer_cfg.len", "reward_model.overlong_buffer.len"];
    if let Some(length) = job.find(&lengths) {
        job.copy(&length, "rollout.overlong_buffer");
    }
    let factor = job.find(&[
        "reward_model.reward_kwargs.overlong_buffer_cfg.penalty_factor",
        "reward_model.overlong_buffer.penalty_factor",
    ]);
    if let Some(factor) = factor.filter(|factor| factor.value.as_f64() != Some(1.0)) {
        job.refuse_word(&factor, "a factor of 1");
    }
}

fn convert_schedule(job: &mut Translation) {
    if let Some((path, steps)) = job.find_count(&["trainer.max_steps", "trainer.total_training_steps"]) {
        job.set(path, "run.steps", steps);
    } else if let Some(epochs) = job.find(&["trainer.total_epochs", "trainer.total_episodes"]) {
        job.copy(&epochs, "run.epochs");
    }

    // Without a frequency they save only at the end. Quorum still saves now and then, so that it can resume.
    let Some((path, every)) = job.find_count(&["trainer.save_freq"]) else { return };
    job.set(path, "checkpoint.every", every);
    match job.find_count(&["trainer.save_limit", "trainer.max_actor_ckpt_to_keep"]) {
        Some((path, limit)) => job.set(path, "checkpoint.keep", limit.max(2)),
        None => job.set(path, "checkpoint.keep_every", every),
    }
}

fn convert_trackers(job: &mut Translation) {
    let Some(loggers) = job.find(&["trainer.logger"]) else { return };
    let mut trackers = Vec::new();
    for name in list_words(&loggers.value) {
        match name.as_str() {
            "wandb" | "mlflow" => trackers.push(name),
            "console" | "file" => {}
            "tensorboard" => job.note("trainer.logger: TensorBoard's files are in RUN_DIR/tensorboard"),
            _ => job.note(format!("trainer.logger: {name} has no counterpart in Quorum; --exec-on-step can log to it")),
        }
    }
    job.set(loggers.path, "run.report_to", trackers);
}
