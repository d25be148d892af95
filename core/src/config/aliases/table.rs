//! The table of all aliases.

use super::Conversion::{self, Combined, Same, Words, ZeroIfUnset};
use super::{Alias, BOTH, EASY_R1, MM_UPT, TRL, VERL};

const fn map(name: &'static str, system: &'static str, key: &'static str, conversion: Conversion) -> Alias {
    Alias { name, system, key, remark: "", conversion }
}

const fn hint(name: &'static str, system: &'static str, key: &'static str) -> Alias {
    map(name, system, key, Conversion::HintOnly)
}

impl Alias {
    const fn note(self, remark: &'static str) -> Self {
        Self { remark, ..self }
    }
}

const SCHEDULES: Conversion = Words(&[("constant", "constant"), ("cosine", "cosine")]);
const MEANS: Conversion = Words(&[("token", "token"), ("seq", "sequence")]);
const AGGREGATIONS: Conversion =
    Words(&[("token-mean", "token"), ("seq-mean-token-mean", "sequence"), ("seq-mean-token-sum-norm", "constant")]);
const TRL_SCHEDULES: Conversion = Words(&[
    ("constant", "constant"),
    ("constant_with_warmup", "constant"),
    ("linear", "linear"),
    ("cosine", "cosine"),
]);
const TRL_LOSSES: Conversion =
    Words(&[("grpo", "sequence"), ("dapo", "token"), ("bnpo", "token"), ("dr_grpo", "constant")]);
const TRL_SCALES: Conversion = Words(&[("group", "true"), ("true", "true"), ("none", "false"), ("false", "false")]);
const THINKING: Conversion = Words(&[("true", "on"), ("false", "off")]);
const IN_PROMPTS: &str = "TRL counts responses, for each device";
const PER_UPDATE: &str = "gradient_batches = prompts_per_step / this size";
const IN_TOKENS: &str = "in tokens: this size times the longest prompt and response";
const ESTIMATORS: &str = "grpo is \"mean\"; rloo is \"leave_one_out\" with scale_advantages = false";
const LOSSES: &str = "gspo is \"sequence\"; cispo is objective.clip = \"weight\"";
const KL: &str = "low_var_kl is \"k3_clamped\"";
const FLAT: &str = "flat groups are left out, and not sampled again";
const FUNCTION: &str = "--reward FILE.py:FUNCTION; a program of your own is rollout.reward_command";

/// All known aliases.
pub const ALIASES: &[Alias] = &[
    map("data.train_files", BOTH, "data.train", Combined),
    map("data.val_files", BOTH, "data.test", Combined),
    map("data.prompt_key", BOTH, "data.question_column", Same),
    map("data.answer_key", EASY_R1, "data.answer_column", Same),
    map("data.image_key", BOTH, "data.image_column", Combined),
    map("data.image_dir", EASY_R1, "data.image_root", Same),
    map("data.format_prompt", EASY_R1, "data.template", Combined).note("the text after the question is data.suffix"),
    map("data.min_pixels", EASY_R1, "data.min_pixels", ZeroIfUnset),
    map("data.max_pixels", EASY_R1, "data.max_pixels", ZeroIfUnset),
    map("data.max_prompt_length", BOTH, "rollout.max_prompt_tokens", Same)
        .note("longer prompts are skipped, never truncated"),
    map("data.max_response_length", BOTH, "rollout.max_new_tokens", Same),
    map("data.rollout_batch_size", EASY_R1, "rollout.prompts_per_step", Same),
    map("data.train_batch_size", VERL, "rollout.prompts_per_step", Same),
    map("data.val_max_samples", VERL, "eval.questions", ZeroIfUnset).note("the first questions, not a random sample"),
    map("data.system_prompt", EASY_R1, "template.system", Same),
    map("data.shuffle", BOTH, "data.shuffle", Same),
    map("data.seed", BOTH, "run.seed", Same),
    map("data.apply_chat_template_kwargs.enable_thinking", VERL, "template.thinking", THINKING),
    map("algorithm.adv_estimator", BOTH, "objective.baseline", Combined).note(ESTIMATORS),
    map("algorithm.norm_adv_by_std_in_grpo", VERL, "objective.scale_advantages", Combined),
    map("algorithm.kl_coef", EASY_R1, "objective.beta", Combined),
    map("algorithm.disable_kl", EASY_R1, "objective.beta", Combined).note("true is objective.beta = 0"),
    map("algorithm.use_kl_loss", EASY_R1, "objective.beta", Combined).note("the penalty is always a part of the loss"),
    map("algorithm.kl_penalty", BOTH, "objective.kl_estimator", Combined).note(KL),
    map("algorithm.online_filtering", EASY_R1, "objective.skip_flat_groups", Combined).note(FLAT),
    map("algorithm.filter_groups.enable", VERL, "objective.skip_flat_groups", Combined).note(FLAT),
    map("worker.actor.global_batch_size", EASY_R1, "optim.gradient_batches", Combined).note(PER_UPDATE),
    map("worker.actor.micro_batch_size_per_device_for_update", EASY_R1, "train.micro_batch_tokens", Combined)
        .note(IN_TOKENS),
    map("worker.actor.max_grad_norm", EASY_R1, "optim.grad_clip", Same),
    map("worker.actor.use_kl_loss", EASY_R1, "objective.beta", Combined),
    map("worker.actor.kl_loss_coef", EASY_R1, "objective.beta", Combined),
    map("worker.actor.kl_loss_type", EASY_R1, "objective.kl_estimator", Combined).note(KL),
    map("worker.actor.entropy_coeff", EASY_R1, "objective.entropy_bonus", Same),
    map("worker.actor.clip_ratio", EASY_R1, "objective.epsilon_low", Combined).note("and objective.epsilon_high"),
    map("worker.actor.clip_ratio_low", EASY_R1, "objective.epsilon_low", Same),
    map("worker.actor.clip_ratio_high", EASY_R1, "objective.epsilon_high", Same),
    map("worker.actor.clip_ratio_dual", EASY_R1, "objective.dual_clip", Same),
    map("worker.actor.loss_avg_mode", EASY_R1, "objective.loss_mean", MEANS).note("seq is \"sequence\""),
    map("worker.actor.loss_type", EASY_R1, "objective.ratio", Combined).note(LOSSES),
    map("worker.actor.model.model_path", EASY_R1, "model.path", Combined),
    map("worker.actor.model.enable_gradient_checkpointing", EASY_R1, "train.checkpointing", Same),
    map("worker.actor.model.freeze_vision_tower", EASY_R1, "train.freeze", Combined).note("true is [\"vision\"]"),
    map("worker.actor.model.lora.rank", EASY_R1, "train.lora.rank", Combined),
    map("worker.actor.model.lora.alpha", EASY_R1, "train.lora.alpha", Combined),
    map("worker.actor.model.lora.target_modules", EASY_R1, "train.lora.targets", Combined),
    map("worker.actor.model.lora.exclude_modules", EASY_R1, "train.lora.targets", Combined)
        .note("the vision tower never gets adapters"),
    map("worker.actor.optim.lr", EASY_R1, "optim.learning_rate", Same),
    map("worker.actor.optim.betas", EASY_R1, "optim.beta1", Combined).note("and optim.beta2"),
    map("worker.actor.optim.weight_decay", EASY_R1, "optim.weight_decay", Same),
    map("worker.actor.optim.lr_warmup_ratio", EASY_R1, "optim.warmup_ratio", Same),
    map("worker.actor.optim.lr_warmup_steps", EASY_R1, "optim.warmup_steps", ZeroIfUnset),
    map("worker.actor.optim.lr_scheduler_type", EASY_R1, "optim.schedule", SCHEDULES),
    map("worker.actor.optim.warmup_style", EASY_R1, "optim.schedule", SCHEDULES),
    map("worker.actor.fsdp.mp_param_dtype", EASY_R1, "train.precision", Words(&[("bf16", "bf16"), ("fp32", "f32")])),
    map("worker.rollout.n", EASY_R1, "rollout.group_size", Same),
    map("worker.rollout.temperature", EASY_R1, "rollout.temperature", Same),
    map("worker.rollout.top_p", EASY_R1, "rollout.top_p", Same),
    map("worker.rollout.top_k", EASY_R1, "rollout.top_k", ZeroIfUnset),
    map("worker.rollout.val_override_config.n", EASY_R1, "eval.samples", Same),
    map("worker.rollout.val_override_config.temperature", EASY_R1, "eval.temperature", Combined)
        .note("greedy accuracy is always reported too"),
    map("worker.reward.reward_function", EASY_R1, "rollout.reward_functions", Combined).note(FUNCTION),
    map("worker.reward.reward_function_kwargs", EASY_R1, "rollout.reward_kwargs", Combined),
    map("worker.reward.score_function", EASY_R1, "rollout.reward_functions", Combined).note(FUNCTION),
    map("worker.reward.score_function_kwargs", EASY_R1, "rollout.reward_kwargs", Combined),
    map("worker.reward.compute_score", EASY_R1, "rollout.label_reward", Combined)
        .note("math is \"think_and_box\", and r1v is \"think_and_tags\""),
    map("worker.reward.n", MM_UPT, "rollout.group_size", Combined).note("a group votes as a whole"),
    map("actor_rollout_ref.model.path", VERL, "model.path", Combined),
    map("actor_rollout_ref.model.enable_gradient_checkpointing", VERL, "train.checkpointing", Same),
    map("actor_rollout_ref.model.lora_rank", VERL, "train.lora.rank", Combined),
    map("actor_rollout_ref.model.lora_alpha", VERL, "train.lora.alpha", Combined),
    map("actor_rollout_ref.model.lora.rank", VERL, "train.lora.rank", Combined),
    map("actor_rollout_ref.model.lora.alpha", VERL, "train.lora.alpha", Combined),
    map("actor_rollout_ref.model.target_modules", VERL, "train.lora.targets", Combined),
    map("actor_rollout_ref.model.exclude_modules", VERL, "train.lora.targets", Combined)
        .note("the vision tower never gets adapters"),
    map("actor_rollout_ref.actor.ppo_mini_batch_size", VERL, "optim.gradient_batches", Combined).note(PER_UPDATE),
    map("actor_rollout_ref.actor.ppo_micro_batch_size_per_gpu", VERL, "train.micro_batch_tokens", Combined)
        .note(IN_TOKENS),
    map("actor_rollout_ref.actor.ppo_max_token_len_per_gpu", VERL, "train.micro_batch_tokens", Combined)
        .note("with use_dynamic_bsz"),
    map("actor_rollout_ref.actor.clip_ratio", VERL, "objective.epsilon_low", Combined)
        .note("and objective.epsilon_high"),
    map("actor_rollout_ref.actor.clip_ratio_low", VERL, "objective.epsilon_low", Same),
    map("actor_rollout_ref.actor.clip_ratio_high", VERL, "objective.epsilon_high", Same),
    map("actor_rollout_ref.actor.clip_ratio_c", VERL, "objective.dual_clip", Same),
    map("actor_rollout_ref.actor.loss_agg_mode", VERL, "objective.loss_mean", AGGREGATIONS)
        .note("token-mean is \"token\", seq-mean-token-mean is \"sequence\""),
    map("actor_rollout_ref.actor.policy_loss.loss_mode", VERL, "objective.ratio", Combined).note(LOSSES),
    map("actor_rollout_ref.actor.entropy_coeff", VERL, "objective.entropy_bonus", Same),
    map("actor_rollout_ref.actor.kl_loss_coef", VERL, "objective.beta", Combined),
    map("actor_rollout_ref.actor.use_kl_loss", VERL, "objective.beta", Combined).note("false is objective.beta = 0"),
    map("actor_rollout_ref.actor.kl_loss_type", VERL, "objective.kl_estimator", Combined).note(KL),
    map("actor_rollout_ref.actor.freeze_vision_tower", VERL, "train.freeze", Combined).note("true is [\"vision\"]"),
    map("actor_rollout_ref.actor.grad_clip", VERL, "optim.grad_clip", Combined),
    map("actor_rollout_ref.actor.optim.clip_grad", VERL, "optim.grad_clip", Combined),
    map("actor_rollout_ref.actor.optim.lr", VERL, "optim.learning_rate", Same),
    map("actor_rollout_ref.actor.optim.betas", VERL, "optim.beta1", Combined).note("and optim.beta2"),
    map("actor_rollout_ref.actor.optim.weight_decay", VERL, "optim.weight_decay", Same),
    map("actor_rollout_ref.actor.optim.lr_warmup_steps", VERL, "optim.warmup_steps", ZeroIfUnset),
    map("actor_rollout_ref.actor.optim.lr_warmup_steps_ratio", VERL, "optim.warmup_ratio", Same),
    map("actor_rollout_ref.actor.optim.lr_scheduler_type", VERL, "optim.schedule", SCHEDULES),
    map("actor_rollout_ref.actor.optim.warmup_style", VERL, "optim.schedule", SCHEDULES),
    map("actor_rollout_ref.actor.optim.lr_decay_style", VERL, "optim.schedule", SCHEDULES),
    map("actor_rollout_ref.rollout.n", VERL, "rollout.group_size", Same),
    map("actor_rollout_ref.rollout.response_length", VERL, "rollout.max_new_tokens", Combined),
    map("actor_rollout_ref.rollout.temperature", VERL, "rollout.temperature", Same),
    map("actor_rollout_ref.rollout.top_p", VERL, "rollout.top_p", Same),
    map("actor_rollout_ref.rollout.top_k", VERL, "rollout.top_k", ZeroIfUnset),
    map("actor_rollout_ref.rollout.val_kwargs.n", VERL, "eval.samples", Same),
    map("actor_rollout_ref.rollout.val_kwargs.temperature", VERL, "eval.temperature", Combined)
        .note("greedy accuracy is always reported too"),
    map("reward.custom_reward_function.path", VERL, "rollout.reward_functions", Combined).note(FUNCTION),
    map("reward.custom_reward_function.name", VERL, "rollout.reward_functions", Combined).note(FUNCTION),
    map("reward.custom_reward_function.reward_kwargs", VERL, "rollout.reward_kwargs", Combined),
    map("reward.reward_kwargs.overlong_buffer_cfg.enable", VERL, "rollout.overlong_buffer", Combined),
    map("reward.reward_kwargs.overlong_buffer_cfg.len", VERL, "rollout.overlong_buffer", Combined),
    map("reward.reward_kwargs.overlong_buffer_cfg.penalty_factor", VERL, "rollout.overlong_buffer", Combined)
        .note("the factor is always 1"),
    map("custom_reward_function.path", VERL, "rollout.reward_functions", Combined).note(FUNCTION),
    map("custom_reward_function.name", VERL, "rollout.reward_functions", Combined).note(FUNCTION),
    map("custom_reward_function.reward_kwargs", VERL, "rollout.reward_kwargs", Combined),
    map("reward_model.reward_kwargs.overlong_buffer_cfg.enable", VERL, "rollout.overlong_buffer", Combined),
    map("reward_model.reward_kwargs.overlong_buffer_cfg.len", VERL, "rollout.overlong_buffer", Combined),
    map("reward_model.reward_kwargs.overlong_buffer_cfg.penalty_factor", VERL, "rollout.overlong_buffer", Combined)
        .note("the factor is always 1"),
    map("reward_model.overlong_buffer.enable", VERL, "rollout.overlong_buffer", Combined),
    map("reward_model.overlong_buffer.len", VERL, "rollout.overlong_buffer", Combined),
    map("reward_model.overlong_buffer.penalty_factor", VERL, "rollout.overlong_buffer", Combined)
        .note("the factor is always 1"),
    map("trainer.total_epochs", BOTH, "run.epochs", Combined),
    map("trainer.total_episodes", EASY_R1, "run.epochs", Combined),
    map("trainer.max_steps", EASY_R1, "run.steps", Combined),
    map("trainer.total_training_steps", VERL, "run.steps", Combined),
    map("trainer.val_freq", EASY_R1, "eval.every", ZeroIfUnset),
    map("trainer.test_freq", BOTH, "eval.every", ZeroIfUnset),
    map("trainer.save_freq", BOTH, "checkpoint.every", Combined),
    map("trainer.save_limit", EASY_R1, "checkpoint.keep", Combined),
    map("trainer.max_actor_ckpt_to_keep", VERL, "checkpoint.keep", Combined),
    map("trainer.save_checkpoint_path", EASY_R1, "run.dir", Combined),
    map("trainer.default_local_dir", VERL, "run.dir", Combined),
    map("trainer.logger", BOTH, "run.report_to", Combined)
        .note("--report-to wandb,mlflow; --exec-on-step reaches other trackers"),
    map("trainer.project_name", BOTH, "run.project", Same),
    map("trainer.experiment_name", BOTH, "run.name", Same),
    map("model_name_or_path", TRL, "model.path", Combined),
    map("model_revision", TRL, "model.path", Combined),
    map("dataset_name", TRL, "data.train", Combined),
    map("dataset_config", TRL, "data.train", Combined),
    map("dataset_train_split", TRL, "data.train", Combined),
    map("dataset_test_split", TRL, "data.test", Combined),
    map("eval_strategy", TRL, "data.test", Combined),
    map("dataset_prompt_column", TRL, "data.question_column", Same),
    map("shuffle_dataset", TRL, "data.shuffle", Same),
    map("system_prompt", TRL, "template.system", Same),
    map("chat_template_kwargs.enable_thinking", TRL, "template.thinking", THINKING),
    map("output_dir", TRL, "run.dir", Combined),
    map("run_name", TRL, "run.name", Same),
    map("report_to", TRL, "run.report_to", Combined),
    map("seed", TRL, "run.seed", Same),
    map("num_train_epochs", TRL, "run.epochs", Combined),
    map("max_steps", TRL, "run.steps", Combined),
    map("num_generations", TRL, "rollout.group_size", Same),
    map("num_generations_eval", TRL, "eval.samples", Same),
    map("generation_batch_size", TRL, "rollout.prompts_per_step", Combined).note("TRL counts responses"),
    map("per_device_train_batch_size", TRL, "rollout.prompts_per_step", Combined).note(IN_PROMPTS),
    map("gradient_accumulation_steps", TRL, "rollout.prompts_per_step", Combined).note(IN_PROMPTS),
    map("steps_per_generation", TRL, "optim.gradient_batches", Combined),
    map("max_prompt_length", TRL, "rollout.max_prompt_tokens", ZeroIfUnset),
    map("max_completion_length", TRL, "rollout.max_new_tokens", Same),
    map("temperature", TRL, "rollout.temperature", Same),
    map("top_p", TRL, "rollout.top_p", Same),
    map("top_k", TRL, "rollout.top_k", ZeroIfUnset),
    map("mask_truncated_completions", TRL, "rollout.truncated", Words(&[("true", "mask"), ("false", "as_voted")])),
    map("reward_funcs", TRL, "rollout.reward_functions", Combined).note("--reward FILE.py:FUNCTION, once for each"),
    map("reward_weights", TRL, "rollout.reward_functions", Combined).note("--reward FILE.py:FUNCTION=WEIGHT"),
    map("beta", TRL, "objective.beta", Same),
    map("use_bias_correction_kl", TRL, "objective.kl_estimator", Words(&[("true", "k3_corrected"), ("false", "k3")])),
    map("epsilon", TRL, "objective.epsilon_low", Combined).note("the lower clip; optim.epsilon is AdamW's"),
    map("epsilon_high", TRL, "objective.epsilon_high", Combined),
    map("delta", TRL, "objective.dual_clip", Same),
    map("loss_type", TRL, "objective.loss_mean", TRL_LOSSES).note("grpo is \"sequence\", and dapo is \"token\""),
    map("scale_rewards", TRL, "objective.scale_advantages", TRL_SCALES),
    map("importance_sampling_level", TRL, "objective.ratio", Words(&[("token", "token"), ("sequence", "sequence")])),
    map("entropy_coef", TRL, "objective.entropy_bonus", Same),
    map("use_vllm", TRL, "objective.correction", Combined).note("--device auto samples with vLLM"),
    map("vllm_importance_sampling_correction", TRL, "objective.correction", Combined),
    map("learning_rate", TRL, "optim.learning_rate", Same),
    map("lr_scheduler_type", TRL, "optim.schedule", TRL_SCHEDULES),
    map("warmup_steps", TRL, "optim.warmup_steps", Combined),
    map("warmup_ratio", TRL, "optim.warmup_ratio", Same),
    map("weight_decay", TRL, "optim.weight_decay", Same),
    map("max_grad_norm", TRL, "optim.grad_clip", Same),
    map("adam_beta1", TRL, "optim.beta1", Same),
    map("adam_beta2", TRL, "optim.beta2", Same),
    map("adam_epsilon", TRL, "optim.epsilon", Same),
    map("save_steps", TRL, "checkpoint.every", Combined),
    map("save_total_limit", TRL, "checkpoint.keep", Combined),
    map("eval_steps", TRL, "eval.every", Combined),
    map("gradient_checkpointing", TRL, "train.checkpointing", Same),
    map("bf16", TRL, "train.precision", Words(&[("true", "bf16"), ("false", "f32")])),
    map("use_peft", TRL, "train.lora.rank", Combined),
    map("lora_r", TRL, "train.lora.rank", Combined),
    map("lora_alpha", TRL, "train.lora.alpha", Combined),
    map("lora_target_modules", TRL, "train.lora.targets", Combined),
    hint("soft_overlong_punishment", TRL, "rollout.overlong_buffer").note("a reward function in TRL"),
    hint("cispo", TRL, "objective.clip")
        .note("for this loss_type, use \"weight\", with objective.loss_mean = \"token\""),
    hint("max_tokens", "vLLM", "rollout.max_new_tokens"),
    hint("n_votes_per_prompt", "TTRL", "rollout.group_size").note("the vote pool"),
    hint("n_samples_per_prompt", "OpenRLHF", "rollout.group_size"),
    hint("n_samples_per_prompt", "TTRL", "rollout.train_size").note("the part of the pool that is trained on"),
    hint("generate_max_len", "OpenRLHF", "rollout.max_new_tokens"),
    hint("eps_clip", "OpenRLHF", "objective.epsilon_low").note("set objective.epsilon_high, too"),
    hint("init_kl_coef", "OpenRLHF", "objective.beta"),
    hint("advantage_estimator", "OpenRLHF", "objective.baseline").note("group_norm is \"mean\""),
    hint("actor_learning_rate", "OpenRLHF", "optim.learning_rate"),
    hint("pretrain", "OpenRLHF", "model.path"),
    hint("filter_groups", "DAPO", "objective.skip_flat_groups").note(FLAT),
    hint("overlong_buffer.len", "DAPO", "rollout.overlong_buffer").note("its penalty factor is 1"),
    hint("micro_batch_size", "", "train.micro_batch_tokens").note("in tokens, not responses"),
    hint("batch_size", "", "rollout.prompts_per_step").note("prompts, not responses"),
];
