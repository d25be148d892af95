//! The end state is a function of configuration, data and seed: not of the number of workers, and not of who was killed
//! when.

use quorum_tests::{Cluster, TINY_LABELS, coordinator, small, tiny};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

/// What must not differ: digest of the weights and the bytes of metrics.jsonl.
fn end_state(report: &Value, dir: &Path) -> (String, String) {
    let digest = report["weights_sha256"].as_str().expect("report has weights_sha256").to_owned();
    assert_eq!(digest.len(), 64, "a SHA-256 in hex");
    (digest, std::fs::read_to_string(dir.join("metrics.jsonl")).expect("metrics.jsonl"))
}

fn undisturbed(scratch: &Path, workers: u32) -> (String, String) {
    let dir = scratch.join(format!("workers-{workers}"));
    let report = Cluster::fresh(&dir, workers, &[]).finish(LIMIT);
    assert_eq!(report["steps"], 4);
    assert_eq!(report["mismatch_nats_max"], 0.0, "rollout and learner log-probs are the same bits");
    let delivered = report["workers"].as_object().expect("report names the workers");
    let busy = delivered.values().filter(|n| n.as_u64() > Some(0)).count();
    // One that comes late, or is slow, may be overtaken at every prompt.
    assert!(busy > workers as usize / 2, "several workers delivered groups: {delivered:?}");
    end_state(&report, &dir)
}

#[test]
fn any_number_of_workers_and_any_kill_ends_with_the_same_bits() {
    let scratch = tempfile::tempdir().unwrap();
    let reference = undisturbed(scratch.path(), 1);
    for workers in [2, 3] {
        assert!(undisturbed(scratch.path(), workers) == reference, "{workers} workers end elsewhere than one");
    }

    let dir = scratch.path().join("killed");
    let report = Cluster::killed_three_ways(&dir, &[], LIMIT);
    assert_eq!(report["epochs"], 2, "the run was resumed once");
    assert!(end_state(&report, &dir) == reference, "killed and resumed, the run ends elsewhere");
}

#[test]
fn another_seed_ends_elsewhere() {
    let scratch = tempfile::tempdir().unwrap();
    let runs: Vec<String> = ["run.seed=7", "run.seed=8"]
        .iter()
        .map(|seed| {
            let dir = scratch.path().join(seed);
            let report = Cluster::fresh(&dir, 1, &tiny(&["run.steps=1", "eval.enabled=false", seed])).finish(LIMIT);
            end_state(&report, &dir).0
        })
        .collect();
    assert_ne!(runs[0], runs[1]);
}

/// Asserts that a run ends identically undisturbed with one worker, and with two when each of its parts is killed.
/// Returns the step metrics.
fn survives(set: &[&str]) -> Vec<Value> {
    let set = &tiny(set);
    let scratch = tempfile::tempdir().expect("a scratch directory");
    let dir = scratch.path().join("whole");
    let report = Cluster::fresh(&dir, 1, set).finish(LIMIT);
    assert!(report["groups_used"].as_f64() > Some(0.0), "something was learned from");
    let reference = end_state(&report, &dir);
    let dir = scratch.path().join("killed");
    assert!(end_state(&Cluster::killed_three_ways(&dir, set, LIMIT), &dir) == reference, "{set:?}");
    step_metrics(&reference.1)
}

/// The lines of a metrics.jsonl.
fn step_metrics(metrics: &str) -> Vec<Value> {
    metrics.lines().map(|line| serde_json::from_str(line).expect("a line of metrics.jsonl")).collect()
}

#[test]
fn a_run_that_imitates_its_teacher_ends_with_the_same_bits() {
    let teacher = ["teacher.samples=4", "teacher.views=2", "teacher.every=2"];
    survives(&[&["objective.kind=imitation", "objective.beta=0"], &teacher[..]].concat());
}

#[test]
fn what_the_teacher_of_another_run_answered_is_learned_as_if_it_were_ones_own() {
    let scratch = tempfile::tempdir().expect("a scratch directory");
    let set = tiny(&[
        "run.steps=2",
        "eval.enabled=false",
        "objective.kind=imitation",
        "objective.beta=0",
        "teacher.samples=4",
    ]);
    let first = scratch.path().join("first");
    let second = scratch.path().join("second");
    let original = Cluster::fresh(&first, 1, &set).finish(LIMIT);
    let of = format!("teacher.run={}", first.display());
    let learned = Cluster::fresh(&second, 1, &[&set[..], &[&of]].concat()).finish(LIMIT);
    assert!(end_state(&learned, &second) == end_state(&original, &first));
    let log = |dir: &Path| std::fs::read_to_string(format!("{}.log", dir.display())).expect("a log");
    let teacher_line = "labelling with the start model";
    assert!(log(&first).contains(teacher_line), "nobody was asked again: {}", log(&second));
    assert!(!log(&second).contains(teacher_line), "nobody was asked again: {}", log(&second));
}

#[test]
fn a_run_that_a_moving_average_teaches_ends_with_the_same_bits() {
    let distils = ["objective.kind=distillation", "objective.teacher_rate=0.25", "objective.entropy_bonus=0.001"];
    let augmentations = ["view.count=2", "view.ramp_steps=3", r#"data.paraphrases=["Look closely. {question}"]"#];
    survives(&[&distils[..], &augmentations[..]].concat());
}

const MOVING_TEACHER: [&str; 4] =
    ["teacher.samples=4", "teacher.every=1", "teacher.rate=0.5", "optim.learning_rate=3e-4"];

#[test]
fn a_run_that_a_moving_average_rewards_ends_with_the_same_bits() {
    survives(&MOVING_TEACHER);
}

#[test]
#[ignore = "slow"]
fn runs_with_a_fixed_or_a_lagging_teacher_end_with_the_same_bits() {
    survives(&["teacher.samples=4"]);
    survives(&[&MOVING_TEACHER[..], &["rollout.max_lag=1", "eval.every=1"]].concat());
}

/// The teacher's votes at each step of a self-training run.
fn votes(dir: &Path, set: &[&str]) -> Vec<String> {
    let run = ["objective.kind=imitation", "objective.beta=0", "eval.enabled=false", "optim.learning_rate=1e-3"];
    let teacher = ["teacher.samples=8", "teacher.every=1", "checkpoint.every=1", "checkpoint.keep=4"];
    let report = Cluster::fresh(dir, 1, &tiny(&[&run[..], &teacher[..], set].concat())).finish(LIMIT);
    let entropy = |line| serde_json::from_str::<Value>(line).expect("JSON")["vote_entropy_mean"].to_string();
    end_state(&report, dir).1.lines().map(entropy).collect()
}

/// The trained weights in a file of a checkpoint, tensor by tensor.
fn weights(dir: &Path, step: u64, file: &str) -> Vec<f32> {
    let bytes = std::fs::read(dir.join(format!("checkpoints/step-{step:06}/{file}.safetensors"))).expect("a file");
    let mut tensors = safetensors::SafeTensors::deserialize(&bytes).expect("tensors").tensors();
    tensors.sort_by(|a, b| a.0.cmp(&b.0));
    tensors.iter().flat_map(|(_, t)| t.data().as_chunks().0).map(|value| f32::from_le_bytes(*value)).collect()
}

#[test]
fn the_average_follows_at_its_rate_and_is_the_one_that_votes() {
    let scratch = tempfile::tempdir().unwrap();
    let [still, slow, falling] = ["still", "slow", "falling"].map(|name| scratch.path().join(name));
    let start_model = votes(&still, &["optim.learning_rate=0"]);
    assert_eq!(votes(&slow, &["teacher.rate=1e-30"]), start_model, "however far the policy goes");
    assert_ne!(votes(&falling, &["teacher.rate=0.5", "teacher.final_rate=0.1"]), start_model);

    // 0.1 + 0.4 (1 + cos(π step / 4)) / 2
    let mut average = weights(&still, 1, "model");
    for (step, rate) in (1..).zip([0.5, 0.441_421, 0.3, 0.158_579]) {
        average.iter_mut().zip(weights(&falling, step, "model")).for_each(|(a, w)| *a = (1.0 - rate) * *a + rate * w);
        let apart = average.iter().zip(weights(&falling, step, "teacher")).map(|(a, t)| (a - t).abs());
        assert!(apart.max_by(f32::total_cmp).unwrap() < 2e-6, "step {step}");
    }
}

#[test]
fn a_run_that_learns_preferences_ends_with_the_same_bits() {
    survives(&["objective.kind=dpo", "objective.beta=0.1", "rollout.reward=soft", "view.count=1"]);
}

#[test]
fn a_run_that_judges_itself_ends_with_the_same_bits() {
    let judge = [
        "rollout.reward=judge",
        r"judge.prompt={question} {response} \boxed",
        "rollout.max_new_tokens=3",
        r#"vote.extract_command=while read -r line; do echo '{"answers": ["1", "1", "1", "1"]}'; done"#,
        "judge.points=18",
        "judge.samples=2",
        "judge.max_new_tokens=40",
        "eval.enabled=false",
    ];
    // The tiny model cannot give points.
    survives(
        &[&["model.path=assets/model", "objective.kind=dpo", "objective.beta=0.1", "view.count=1"], &judge[..]]
            .concat(),
    );
}

#[test]
fn a_run_that_samples_ahead_of_training_ends_with_the_same_bits() {
    survives(&["rollout.max_lag=1", "eval.every=2"]);
    survives(&["rollout.max_lag=2", "run.steps=6", "eval.enabled=false", "optim.gradient_batches=2"]);
}

#[test]
fn a_run_whose_batches_are_topped_up_ends_with_the_same_bits() {
    survives(&[
        "rollout.max_new_tokens=80",
        "rollout.prompts_per_step=24",
        "cluster.prompts_per_lease=3",
        "rollout.max_lag=1",
    ]);
}

#[test]
fn whoever_disturbs_his_own_run_is_told_that_it_ends_the_same() {
    let dir = tempfile::tempdir().expect("a scratch directory");
    let to = dir.path().join("both runs").display().to_string();
    let line = ["--config", "tests/configs/small.toml", "--workers", "2", "chaos", "--kills", "4", "--to", &to];
    let test = |more: &[&str]| coordinator(&[&line, more].concat()).output().expect("coordinator starts");
    let out = test(&[]);
    let printed = String::from_utf8_lossy(&out.stdout).into_owned();
    assert!(out.status.success(), "{printed}{}", String::from_utf8_lossy(&out.stderr));
    assert!(printed.contains("bitwise identical"), "{printed}{}", String::from_utf8_lossy(&out.stderr));
    assert!(!printed.contains("it was over before"), "{printed}");
    let other = test(&["--set", "run.seed=8"]);
    assert!(!other.status.success());
    assert!(String::from_utf8_lossy(&other.stderr).contains("run.seed (was 7, is 8)"));
}

#[test]
fn a_run_with_votes_across_views_ends_with_the_same_bits() {
    survives(&["rollout.reward=cross_view", "view.count=2"]);
    survives(&["rollout.reward=cross_view", "view.count=2", "rollout.refill=2", "vote.band_low=0.4"]);
}

#[test]
fn a_run_with_refilled_steps_ends_with_the_same_bits() {
    let steps = survives(&["rollout.refill=2", "vote.band_low=0.6"]);
    assert!(steps.iter().all(|step| step["groups_refilled"].as_f64() > Some(0.0)), "{steps:?}");
}

#[test]
fn a_run_with_random_rewards_ends_with_the_same_bits() {
    survives(&["rollout.reward=random"]);
}

#[test]
#[ignore = "slow"]
fn runs_with_every_other_reward_end_with_the_same_bits() {
    let rewards = ["confidence_weighted", "margin", "expected", "novelty", "entropy", "self_certainty"];
    for reward in rewards {
        survives(&[&format!("rollout.reward={reward}")]);
    }
    survives(&["rollout.reward=ground_truth", TINY_LABELS]);
}

#[test]
fn a_run_that_doubts_its_votes_learns_otherwise_and_ends_with_the_same_bits() {
    // No checkpoint before the kills: every step is replayed, with its blind votes.
    let set =
        ["rollout.blind_share=1", "checkpoint.every=4", "rollout.prompts_per_step=16", "objective.negative_below=0.6"];
    let weighed = survives(&[&set[..], &["objective.blind_weight=0.25"]].concat());
    let dir = tempfile::tempdir().unwrap();
    let run = dir.path().join("run");
    let plain = end_state(&Cluster::fresh(&run, 1, &tiny(&set)).finish(LIMIT), &run).1;
    assert_ne!(
        step_metrics(&plain)[2]["grad_norm"],
        weighed[2]["grad_norm"],
        "no step that was replayed had a group to weigh"
    );
}

#[test]
fn a_run_that_collapses_goes_on_more_carefully_and_ends_with_the_same_bits() {
    let scratch = tempfile::tempdir().unwrap();
    let lost = ["optim.learning_rate=0.03", "run.steps=11", "checkpoint.every=11", "eval.enabled=false"];
    let set = [&lost[..], &["sentinel.on_trip=rollback", "sentinel.patience=1"]].concat();
    let dir = scratch.path().join("whole");
    let whole = end_state(&Cluster::fresh(&dir, 1, &set).finish(LIMIT), &dir);
    let lines = step_metrics(&whole.1);
    let back = lines.iter().position(|line| line["rollback_to"] == 0.0).expect("a rollback to the start model");
    let metric = |step: usize, key: &str| lines[step][key].as_f64().unwrap();
    assert!(metric(back, "answered_ratio") < 0.3, "{}", whole.1);
    assert!(metric(back + 1, "answered_ratio") > 0.7, "{}", whole.1);
    assert_eq!([back - 1, back, back + 1].map(|step| metric(step, "learning_rate") as f32), [0.03, 0.0, 0.015]);

    // Before the only checkpoint: the rollback is replayed.
    let dir = scratch.path().join("killed");
    Cluster::kill_after(back + 2, &dir, &mut small(&dir, 2, &set), LIMIT);
    assert!(!dir.join("report.json").exists());
    assert!(end_state(&Cluster::resume(&dir, 2).finish(LIMIT), &dir) == whole);
}
