//! Translates small experiments, and compares them with settings that were worked out by hand.

use super::BARE_OVERRIDES;
use crate::config::{ALIASES, Conversion, Examined, RunConfig, examine, load};

const EASY_R1: &str = "
data: {train_files: someone/shapes@train, val_files: null, rollout_batch_size: 8, max_response_length: 100, max_pixels: null}
algorithm: {use_kl_loss: true, kl_penalty: low_var_kl, kl_coef: 1.0e-2}
worker:
  actor: {global_batch_size: 4, padding_free: true, model: {model_path: m}}
  rollout: {n: 6, top_k: -1, val_override_config: {n: 2, temperature: 0.5, top_p: 0.9}}
  reward: {reward_function: 'r.py:score', reward_function_kwargs: {weight: 0.2}}
trainer: {total_epochs: 2, logger: [console, wandb], val_freq: -1, experiment_name: 'n${worker.rollout.n}'}
";

const VERL: [&str; 8] = [
    BARE_OVERRIDES,
    "algorithm.adv_estimator=grpo",
    "data.train_files=['a.parquet','b.parquet']",
    "data.train_batch_size=512",
    "actor_rollout_ref.actor.use_kl_loss=True",
    "actor_rollout_ref.rollout.n=5",
    "+actor_rollout_ref.rollout.engine_kwargs.vllm.disable_cache=True",
    "trainer.total_training_steps=7",
];

fn to_strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

fn read(yaml: &str, overrides: &[&str]) -> Examined {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("experiment.yaml");
    std::fs::write(&file, yaml).unwrap();
    examine((!yaml.is_empty()).then_some(&file), &to_strings(overrides))
}

fn translate(yaml: &str, overrides: &[&str]) -> RunConfig {
    let examined = read(yaml, overrides);
    assert_eq!(examined.mistakes, [""; 0]);
    examined.config
}

/// Settings that spaces separate.
fn own(settings: &str) -> RunConfig {
    load(None, &to_strings(&Vec::from_iter(settings.split_whitespace()))).unwrap()
}

#[test]
fn an_experiment_of_easy_r1_gets_its_units_and_defaults() {
    let expected = own(r#"model.path=m data.train=hf://someone/shapes#train data.suffix= data.min_pixels=262144
        rollout.prompts_per_step=8 rollout.max_new_tokens=100 rollout.max_prompt_tokens=512 rollout.group_size=6
        rollout.temperature=1.0 rollout.reward=function rollout.reward_functions=["r.py:score"]
        rollout.reward_kwargs={"weight":0.2} objective.loss_mean=token optim.gradient_batches=2 train.precision=bf16
        train.checkpointing=true train.micro_batch_tokens=400 eval.samples=2 eval.temperature=0.5
        checkpoint.keep_best=true run.epochs=2 run.report_to=["wandb"] run.name=n6"#);
    assert_eq!(translate(EASY_R1, &[]), expected);
    let examined = read(EASY_R1, &[]);
    assert_eq!(examined.without_effect, ["worker.actor.padding_free"]);
    assert!(examined.notes.iter().any(|note| note.contains("top_p = 0.9 has no counterpart")), "{:?}", examined.notes);
}

#[test]
fn verl_s_launch_arguments_need_no_file() {
    let expected = own(r#"data.preset=verl data.train=["a.parquet","b.parquet"] vote.extract.phrase=true run.steps=7
        rollout.reward=ground_truth rollout.group_size=5 rollout.temperature=1.0 rollout.max_new_tokens=512
        rollout.max_prompt_tokens=512 objective.epsilon_high=0.2 objective.beta=0.001 objective.loss_mean=token
        optim.gradient_batches=2 train.precision=bf16 train.checkpointing=true"#);
    assert_eq!(translate("", &VERL), expected);
    assert!(read("", &VERL[1..]).mistakes.iter().any(|mistake| mistake.contains("is `rollout.group_size` here")));
}

#[test]
fn mm_upt_rewards_the_majority_and_drops_no_group() {
    let config = translate(EASY_R1, &["worker.reward.n=6", r"data.format_prompt=\nUse \boxed{}: now."]);
    assert_eq!((config.rollout.reward.rule().name, &*config.data.suffix), ("majority", r" \nUse \boxed{}: now."));
    assert_eq!(
        (config.vote.tie, config.vote.min_answered, config.vote.min_votes),
        (crate::vote::TiePolicy::First, 0.0, 1)
    );
}

#[test]
fn each_override_reaches_its_setting() {
    let easy_r1 = [
        ("data.rollout_batch_size=16", "rollout.prompts_per_step=16 optim.gradient_batches=4"),
        ("algorithm.disable_kl=True", "objective.beta=0"),
        ("algorithm.adv_estimator=rloo", "objective.baseline=leave_one_out objective.scale_advantages=false"),
        ("algorithm.online_filtering=true", "objective.skip_flat_groups=true"),
        ("worker.actor.loss_type=gspo_token", "objective.ratio=sequence"),
        ("worker.actor.loss_avg_mode=seq", "objective.loss_mean=sequence"),
        ("worker.actor.optim.lr=1e-5", "optim.learning_rate=1e-5"),
        ("worker.actor.optim.betas=[0.8,0.9]", "optim.beta1=0.8 optim.beta2=0.9"),
        ("worker.actor.optim.lr_warmup_ratio=0.05", "optim.warmup_ratio=0.05"),
        ("worker.actor.model.lora.rank=8", "train.lora.rank=8 train.lora.alpha=64"),
        ("worker.actor.model.freeze_vision_tower=true", "train.freeze=['vision']"),
        (r#"worker.rollout.val_override_config={"n":16}"#, "eval.samples=16"),
        ("trainer.max_steps=3", "run.steps=3"),
        ("trainer.save_freq=5", "checkpoint.every=5 checkpoint.keep_every=5"),
    ];
    for (theirs, ours) in easy_r1 {
        let ours = Vec::from_iter(ours.split(' '));
        assert_ne!(translate(EASY_R1, &ours), translate(EASY_R1, &[]), "{theirs}");
        assert_eq!(translate(EASY_R1, &[theirs]), translate(EASY_R1, &ours), "{theirs}");
    }
    let verl = [
        ("actor_rollout_ref.actor.use_kl_loss=False", "objective.beta=0"),
        ("actor_rollout_ref.actor.clip_ratio=0.1", "objective.epsilon_low=0.1 objective.epsilon_high=0.1"),
        ("actor_rollout_ref.actor.grad_clip=0.5", "optim.grad_clip=0.5"),
        ("actor_rollout_ref.actor.use_dynamic_bsz=True", "train.micro_batch_tokens=16384"),
        ("custom_reward_function.path=r.py", "rollout.reward=function rollout.reward_functions=['r.py']"),
    ];
    for (theirs, ours) in verl {
        let with = |more: &str| translate("", &Vec::from_iter(VERL.into_iter().chain(more.split(' '))));
        assert_eq!(with(theirs), with(ours), "{theirs}");
    }
}

#[test]
fn a_recipe_beats_the_file_and_an_override_beats_the_recipe() {
    let config = translate(EASY_R1, &["recipe=ttrl", "worker.rollout.n=40", "model.path=other"]);
    assert_eq!((config.rollout.prompts_per_step, config.rollout.group_size), (32, 40));
    assert_eq!((config.rollout.reward.rule().name, &*config.model.path), ("majority", "other"));
}

#[test]
fn what_would_change_the_result_is_refused_by_name() {
    for (setting, why) in [
        ("data.shuffle=false", "`data.shuffle`: false has no counterpart"),
        ("worker.actor.ppo_epochs=2", "trained on once"),
        ("worker.actor.loss_type=sapo", "`sapo` has no counterpart"),
        ("algorithm.adv_estimator=gae", "grpo and rloo"),
        ("algorithm.kl_penalty=mse", "low_var_kl"),
        ("worker.actor.global_batch_size=3", "must divide data.rollout_batch_size = 8"),
        ("worker.rollout.temprature=1", "did you mean `worker.rollout.temperature`"),
        ("worker.actor.invented=1", "`worker.actor.invented`: it has no counterpart"),
        ("data.train_batch_size=8", "verl's"),
        ("trainer.project_name=${nothing}", "${nothing} has no value"),
        ("trainer.project_name=${trainer.project_name}", "circle"),
    ] {
        let mistakes = read(EASY_R1, &[setting]).mistakes;
        assert!(matches!(&mistakes[..], [one] if one.contains(why)), "{setting}: {mistakes:?}");
    }
    assert!(read("defaults: [ppo_trainer, mine]", &[]).mistakes[0].contains("`mine`"));
    assert!(read("a: [", &[]).mistakes[0].contains("not valid YAML"));
    assert!(read("num_generations: 4", &[]).mistakes[0].contains("rollout.group_size"));
}

#[test]
fn every_combined_key_is_read() {
    let source = include_str!("combined.rs");
    for alias in ALIASES.iter().filter(|alias| alias.conversion == Conversion::Combined) {
        assert!(source.contains(&format!("\"{}\"", alias.name)), "{}", alias.name);
    }
}
