//! What users of other trainers bring along: YAML, prompt files, labels in their data, and habits of validation.
//! Reward functions need Python, so `tests/python/test_rewards.py` has them.

use quorum_tests::{Cluster, TINY_LABELS, TINY_MODEL, coordinator, get, repository, small, stdout, tiny};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);

fn read_lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn write_lines(path: &Path, rows: impl IntoIterator<Item = Value>) {
    fs::write(path, String::from_iter(rows.into_iter().map(|row| format!("{row}\n")))).unwrap();
}

/// The standard error of a command that must fail.
fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{command:?} succeeded");
    String::from_utf8(output.stderr).unwrap()
}

/// Runs a command that must succeed, and returns all that it has printed for the run in `dir`.
fn finish(dir: &Path, command: &mut Command) -> String {
    Cluster::spawn(dir, command.args(["--progress", "plain"])).finish(LIMIT);
    fs::read_to_string(dir.with_extension("log")).unwrap()
}

/// `quorum` in a folder of its own, with free ports.
fn quorum_in(home: &Path, line: &str) -> Command {
    let mut command = coordinator(&Vec::from_iter(line.split_whitespace()));
    command.current_dir(home).env("QUORUM_SET", "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0");
    command
}

/// A folder with the tiny model as `model`, and questions without images.
fn make_home() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(repository().join(TINY_MODEL), home.path().join("model")).unwrap();
    let ask = |count| (0..count).map(|number| json!({"problem": format!("What is {number}?"), "answer": "1"}));
    fs::create_dir(home.path().join("sums")).unwrap();
    write_lines(&home.path().join("sums/train.jsonl"), ask(4));
    write_lines(&home.path().join("sums/test.jsonl"), ask(3));
    write_lines(&home.path().join("more.jsonl"), ask(2));
    home
}

#[test]
fn an_easyr1_experiment_trains_with_its_prompt_and_keeps_it_on_resume() {
    let home = make_home();
    let home = home.path();
    let experiment = "
data: {train_files: sums@train, rollout_batch_size: 4, max_response_length: 8, format_prompt: ./format.jinja}
worker:
  actor: {global_batch_size: 2, model.model_path: model, fsdp.mp_param_dtype: fp32}
  rollout: {n: 3, gpu_memory_utilization: 0.6}
trainer: {max_steps: 5, val_freq: -1}
";
    fs::write(home.join("experiment.yaml"), experiment).unwrap();
    fs::write(home.join("format.jinja"), "{{ content | trim }} Use \\boxed{}.\n").unwrap();
    let dir = home.join("run");
    let line = "train config=experiment.yaml trainer.max_steps=2 data.val_files=[sums@test,more.jsonl] --out run";
    let log = finish(&dir, &mut quorum_in(home, line));
    assert_eq!(log.matches("the first prompt").count(), 1, "{log}");
    assert!(log.contains("? Use \\boxed{}.<|im_end|>"), "{log}");

    let config = quorum_core::config::load(Some(&dir.join("config.resolved.toml")), &[]).unwrap();
    assert_eq!((config.run.steps, config.optim.gradient_batches, config.rollout.group_size), (2, 2, 3));
    let evaluations = read_lines(&dir.join("evaluations.jsonl"));
    assert_eq!(evaluations.len(), 2);
    assert!(evaluations[1]["greedy_by_set/sums#test"].is_number(), "{}", evaluations[1]);
    assert!(evaluations[1]["greedy_by_set/more.jsonl"].is_number(), "{}", evaluations[1]);

    fs::write(home.join("format.jinja"), "Other words: {{ content }}").unwrap();
    stdout(&mut quorum_in(home, "extend run --steps 3"));
    let log = finish(&dir, &mut quorum_in(home, "resume run"));
    assert!(log.contains("format.jinja has changed since the run began"), "{log}");
    assert!(!stdout(&mut quorum_in(home, "ledger run show 3 0")).contains("Other words"));
}

#[test]
fn a_template_that_drops_the_questions_by_mistake_is_refused() {
    let home = make_home();
    fs::copy(repository().join("tests/fixtures/images/img_84x56.png"), home.path().join("a.png")).unwrap();
    write_lines(&home.path().join("more.jsonl"), [json!({"problem": "What is it?", "image": "a.png"})]);
    let mut command = quorum_in(home.path(), "train --model model --data more.jsonl --out run");
    let message = refusal(command.args(["--set", "data.template=Think step by step."]));
    assert!(message.contains("data.template lacks {question}"), "{message}");
}

#[test]
fn the_sampler_and_the_learner_both_continue_an_unfinished_turn() {
    let home = make_home();
    let home = home.path();
    let train = |name: &str, beginning: &str| {
        let turns = json!([{"role": "user", "content": "What is it?"}, {"role": "assistant", "content": beginning}]);
        write_lines(&home.join("turns.jsonl"), [json!({"prompt": turns}), json!({"prompt": turns})]);
        let line = format!(
            "train --model model --data turns.jsonl --out {name} run.steps=1 rollout.prompts_per_step=2 \
             rollout.max_new_tokens=24 rollout.reward=entropy optim.gradient_batches=1 vote.extract.whole=true"
        );
        let log = finish(&home.join(name), &mut quorum_in(home, &line));
        (log, read_lines(&home.join(name).join("metrics.jsonl")).remove(0))
    };
    let (log, continued) = train("continued", "<think>");
    assert!(log.contains("assistant\n  | <think>"), "{log}");
    let (log, finished) = train("finished", "It is 7.");
    assert!(!log.contains("It is 7."), "{log}");

    assert_ne!(continued["entropy"], finished["entropy"]);
    assert!(continued["entropy"].is_number(), "{continued}");
    assert_eq!(continued["mismatch_nats"], 0.0, "{continued}");
}

#[test]
fn an_answer_that_the_unfinished_turn_opens_is_read() {
    use quorum_core::types::Completion;
    use quorum_core::vote::{Truncated, VoteRule, answers_after};

    let responses = [Completion { text: "18}.".to_owned(), ..Completion::blank(0) }];
    let read = |prefill| answers_after(prefill, &responses, &VoteRule::default(), Truncated::Punish).remove(0);
    assert_eq!([read(Some("So \\boxed{")), read(None)], [Some("18".to_owned()), None]);
}

#[test]
fn labels_give_a_label_free_run_curves_of_accuracy_and_do_not_change_its_weights() {
    let scratch = tempfile::tempdir().unwrap();
    let wrong_labels = scratch.path().join("wrong.jsonl");
    write_lines(&wrong_labels, (0..64).map(|row| json!({"row": row, "answer": "77"})));
    let wrong_labels = format!("data.train_labels={}", wrong_labels.display());
    let train = |name: &str, labels: &str| {
        let dir = scratch.path().join(name);
        let report = Cluster::fresh(&dir, 1, &tiny(&[labels, "eval.enabled=false"])).finish(LIMIT);
        assert!(report["groups_used"].as_f64() > Some(0.0));
        let metrics = read_lines(&dir.join("metrics.jsonl"));
        let sum = |name: &str| metrics.iter().map(|step| step[name].as_f64()).sum::<Option<f64>>();
        (report["weights_sha256"].clone(), [sum("pseudo_label_accuracy"), sum("response_accuracy")])
    };

    let (weights, curves) = train("none", "data.answer_column=none");
    assert_eq!(curves, [None, None]);
    assert_eq!(train("wrong", &wrong_labels), (weights.clone(), [Some(0.0), Some(0.0)]));
    let (own_weights, own_curves) = train("own", "run.seed=7");
    assert_eq!(own_weights, weights);
    assert!(own_curves.iter().all(|sum| *sum > Some(0.0)), "{own_curves:?}");
    assert_eq!(train("apart", TINY_LABELS), (weights, own_curves));
}

#[test]
fn supervised_training_takes_the_labels_in_the_data_and_refuses_data_without_any() {
    let scratch = tempfile::tempdir().unwrap();
    let train = |name: &str, labels: &str| {
        let sets = tiny(&["recipe=grpo", "run.steps=2", "eval.enabled=false", labels]);
        Cluster::fresh(&scratch.path().join(name), 1, &sets).finish(LIMIT)["weights_sha256"].clone()
    };
    assert_eq!(train("own", "run.seed=7"), train("apart", TINY_LABELS));

    let sets = tiny(&["recipe=grpo", "data.answer_column=none", "eval.enabled=false"]);
    let message = refusal(&mut small(&scratch.path().join("none"), 1, &sets));
    assert!(message.contains("data.train_labels"), "{message}");
}

#[test]
fn the_best_step_is_saved_named_and_exported_and_its_responses_are_kept() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    // Such a rising learning rate harms the model, so an early step is the best.
    let own = ["run.steps=6", "eval.every=1", "eval.questions=32", "checkpoint.every=100", "checkpoint.keep_best=true"];
    let sets =
        tiny(&[&own[..], &["optim.learning_rate=0.012", "optim.warmup_steps=50", "rollout.reward=random"]].concat());
    let log = finish(&dir, &mut small(&dir, 1, &sets));

    let evaluations = read_lines(&dir.join("evaluations.jsonl"));
    let accuracy = |step: &usize| evaluations[*step]["greedy"].as_f64().unwrap();
    let best = (1..=6).max_by(|a, b| accuracy(a).total_cmp(&accuracy(b))).unwrap();
    assert!(best < 5, "the best step is among the newest, which are kept anyway: {evaluations:?}");
    assert_eq!(quorum_tests::report(&dir)["best"]["step"], best);
    assert!(log.contains("--step best"), "{log}");

    let export = |step: &str| {
        let to = scratch.path().join(step);
        stdout(coordinator(&["export", "--step", step, "--to"]).arg(&to).arg(&dir));
        fs::read(to.join("model.safetensors")).unwrap()
    };
    assert!(export("best") == export(&best.to_string()));

    let first = &read_lines(&dir.join("eval-1.jsonl"))[0];
    assert!(["question", "label", "response"].iter().all(|key| first[key].as_str() > Some("")), "{first}");
    let viewer = scratch.path().join("viewer");
    let viewer = Cluster::spawn(&viewer, coordinator(&["view", "--http", "127.0.0.1:0"]).arg(&dir));
    let port = viewer.wait_for("the dashboard", LIMIT, |_| {
        Some(viewer.log().split_once("http://127.0.0.1:")?.1.split_once('/')?.0.to_owned())
    });
    let shown: Value = serde_json::from_reader(get(&format!("http://127.0.0.1:{port}/api/v1/evaluations/1"))).unwrap();
    assert_eq!(shown["responses"][0]["response"], first["response"]);
}

#[test]
fn validation_responses_stay_within_the_limit_on_texts() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let sets = tiny(&["run.steps=1", "eval.questions=64", "eval.max_new_tokens=1500", "checkpoint.texts_mb=1"]);
    Cluster::fresh(&dir, 1, &sets).finish(LIMIT);
    let kept = read_lines(&dir.join("eval-after.jsonl")).iter().filter(|line| line["response"].is_string()).count();
    assert!((1..64).contains(&kept), "{kept}");
}

#[test]
fn a_reward_program_gets_no_label_and_is_told_of_lowered_rewards() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let requests = scratch.path().join("requests");
    let program = format!(
        r#"rollout.reward_command=while read -r line; do printf '%s\n' "$line" >> {}; echo '{{"rewards": [1, 1, 1, 1]}}'; done"#,
        requests.display()
    );
    // One token holds no answer.
    let own = ["rollout.reward=command", &program, "rollout.max_new_tokens=1", "run.steps=2", "eval.enabled=false"];
    let log = finish(&dir, &mut small(&dir, 1, &tiny(&own)));
    assert_eq!(log.matches("rewards of rollout.reward_command were lowered").count(), 1, "{log}");
    assert_eq!(read_lines(&dir.join("metrics.jsonl"))[0]["rewards_lowered"], 40.0);

    let request = read_lines(&requests).remove(0);
    let mut fields = Vec::from_iter(request.as_object().unwrap().keys());
    fields.sort();
    assert_eq!(fields, ["question", "responses", "row", "step", "vote"]);
}

#[test]
fn a_resume_that_drops_the_hook_says_so() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let warning = "--exec-on-step";
    let log = finish(&dir, small(&dir, 1, &tiny(&["run.steps=1", "eval.enabled=false"])).args([warning, "true"]));
    assert!(!log.contains(warning), "{log}");

    let resume = |steps: &str, flags: &[&str]| {
        stdout(coordinator(&["extend", "--steps", steps]).arg(&dir));
        finish(&dir, coordinator(&["resume"]).arg(&dir).args(flags))
    };
    assert!(!resume("2", &[warning, "true"]).contains(warning));
    assert!(resume("3", &[]).contains(warning));
}

#[test]
fn a_truncated_response_is_no_answer_as_a_whole() {
    use quorum_core::types::{Completion, Finish};
    use quorum_core::vote::{Truncated, VoteRule, answers_after};

    let mut rule = VoteRule::default();
    rule.extract.whole = true;
    let respond = |finish| Completion { text: "a red".to_owned(), finish, ..Completion::blank(0) };
    let answers = answers_after(None, &[respond(Finish::Stop), respond(Finish::Length)], &rule, Truncated::Punish);
    assert_eq!(Vec::from_iter(answers.iter().map(Option::is_some)), [true, false]);
}

#[test]
fn the_command_that_began_a_run_with_jinja_resumes_it() {
    let home = make_home();
    let home = home.path();
    fs::write(home.join("run.toml"), "data.template = '{{ content }} Use a box.'").unwrap();
    let line = "train --config run.toml --model model --data more.jsonl --out run --continue run.steps=1 \
                rollout.prompts_per_step=2 rollout.max_new_tokens=4 optim.gradient_batches=1";
    finish(&home.join("run"), &mut quorum_in(home, line));
    stdout(&mut quorum_in(home, line));
}
