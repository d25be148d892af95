//! What a training run tells its user: votes, workers, memory, a lack of learning, and advice on common mistakes.

use quorum_tests::{Cluster, coordinator, executable, get, report, small, stdout, tiny};
use serde_json::Value;
use std::fs;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);

fn read_stderr(command: &mut Command) -> String {
    String::from_utf8(command.output().unwrap().stderr).unwrap()
}

/// The URL of a run's `grpc` or `http` server.
fn wait_for_url(run: &Cluster, server: &str) -> String {
    let endpoints: Value = run
        .wait_for("its address", LIMIT, |dir| serde_json::from_slice(&fs::read(dir.join("endpoints.json")).ok()?).ok());
    format!("http://{}", endpoints[server].as_str().unwrap())
}

fn wait_for_text(run: &Cluster, text: &str) {
    run.wait_for(text, LIMIT, |_| run.log().contains(text).then_some(()));
}

#[test]
fn self_training_exports_the_reward_and_agreement_of_its_teacher_and_its_steps() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let sets = tiny(&["recipe=lmsi", "teacher.samples=4", "run.steps=1", "eval.enabled=false", "vote.band_low=0.6"]);
    let run = Cluster::spawn(&dir, small(&dir, 1, &sets).arg("--stay"));
    wait_for_text(&run, "step 1/1");
    let page = get(&format!("{}/metrics", wait_for_url(&run, "http"))).text().unwrap();
    let read = |series: String| -> f64 {
        page.lines().find_map(|line| line.strip_prefix(&series)).expect(&series).trim().parse().unwrap()
    };
    let mean =
        |name: &str, label: &str| read(format!("{name}_sum{{{label}}}")) / read(format!("{name}_count{{{label}}}"));

    let step: Value = serde_json::from_slice(&fs::read(dir.join("metrics.jsonl")).unwrap()).unwrap();
    let agreement = step["agreement_mean"].as_f64().unwrap();
    for label in [r#"dataset="teacher""#, r#"dataset="train""#] {
        assert!((mean("quorum_vote_majority_fraction", label) - agreement).abs() < 1e-5, "{page}");
    }
    let trained_share = step["reward_mean"].as_f64().unwrap();
    assert!((mean("quorum_reward_value", r#"source="pseudo_label""#) - trained_share).abs() < 1e-5, "{page}");
    // An accepted majority has three or four of the four votes, and the others are not rewarded.
    let teacher_reward = mean("quorum_reward_value", r#"source="teacher""#);
    assert!((0.75 * trained_share..agreement).contains(&teacher_reward), "{page}");
}

#[test]
fn a_worker_is_announced_and_one_at_the_dashboard_is_told_so() {
    let scratch = tempfile::tempdir().unwrap();
    let run = Cluster::fresh(&scratch.path().join("run"), 0, &tiny(&[]));
    let make_worker = |server| {
        let mut command = Command::new(executable("rollout-worker"));
        command.args(["--id=guest", "--coordinator", &wait_for_url(&run, server)]);
        command
    };
    let error = read_stderr(&mut make_worker("http"));
    assert!(error.contains("dashboard"), "{error}");
    let _worker = Cluster::spawn(&scratch.path().join("worker"), &mut make_worker("grpc"));
    wait_for_text(&run, "guest joined; the run has 1 rollout worker");

    let overview: Value = serde_json::from_reader(get(&format!("{}/api/v1/run", wait_for_url(&run, "http")))).unwrap();
    assert_eq!(overview["status"]["rows"], serde_json::json!({"all": 6, "done": 0}));
    assert!(overview["outcome"]["next"].as_str().unwrap().ends_with("after step 4"), "{overview}");
}

#[test]
fn a_run_that_learned_nothing_leads_with_that_and_is_not_exported() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let summary = stdout(&mut small(&dir, 1, &tiny(&["run.steps=2", "rollout.max_new_tokens=3"])));
    assert!(summary.starts_with("nothing was learned: up to step 2, 100 % of the responses were cut off"), "{summary}");
    assert!(summary.contains("rollout.max_new_tokens") && !summary.contains("quorum export"), "{summary}");
    assert_eq!(report(&dir)["outcome"]["level"], "cannot_tell");
    let mut export = coordinator(&["export"]);
    export.arg(&dir).arg("--to").arg(scratch.path().join("model"));
    assert!(read_stderr(&mut export).contains("has not changed its start model"));
    let warning = read_stderr(export.arg("--step=2"));
    assert!(warning.contains("warning: nothing was learned"), "{warning}");
    let card = fs::read_to_string(scratch.path().join("model/README.md")).unwrap();
    assert!(card.contains("Result: **nothing was learned**"), "{card}");
}

#[test]
fn a_run_that_cannot_fit_is_refused_unless_the_user_insists() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let sets = tiny(&["rollout.group_size=100000000"]);
    let refusal = read_stderr(&mut small(&dir, 1, &sets));
    assert!(refusal.contains("error: this run needs") && refusal.contains("cluster.check_memory=false"), "{refusal}");
    assert!(!dir.exists());

    // A file in the directory's place stops the run right after the check.
    fs::write(&dir, "").unwrap();
    assert_eq!(read_stderr(&mut small(&dir, 1, &sets)), refusal);
    let insisted = read_stderr(small(&dir, 1, &sets).arg("--set=cluster.check_memory=false"));
    assert!(insisted.contains(dir.to_str().unwrap()) && !insisted.contains("memory"), "{insisted}");
}

#[test]
fn a_run_that_is_too_large_only_in_the_worst_case_warns_and_trains() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let messages = read_stderr(&mut small(&dir, 1, &tiny(&["run.steps=1", "cluster.prompts_per_lease=100000000"])));
    assert!(messages.contains("warning: in the worst case"), "{messages}");
    assert!(messages.contains("--set cluster.prompts_per_lease=1`"), "{messages}");
    assert_eq!(report(&dir)["steps"], 1);
}

#[test]
fn common_mistakes_get_their_remedy() {
    let scratch = tempfile::tempdir().unwrap();
    stdout(&mut small(&scratch.path().join("runs/done"), 1, &tiny(&["run.steps=1", "eval.enabled=false"])));
    for (line, remedy) in [
        ("train --recipe grpo", "--reward majority"),
        ("train --preset mm-upt", "--recipe mm-upt"),
        ("label photos --voter a.jsonl b.jsonl", "--voter a.jsonl --voter b.jsonl"),
        ("resume runs", "quorum resume runs/done"),
        ("resume runs/done", "quorum extend runs/done"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let messages = read_stderr(coordinator(&words).current_dir(scratch.path()));
        assert!(messages.contains(remedy), "{line}: {messages}");
    }
}

#[test]
fn a_probe_does_not_fault_a_preset_on_its_own_model() {
    let probe = ["probe", "--preset=digits-mm-upt", "--prompts=4"];
    let own = read_stderr(&mut coordinator(&probe));
    assert!(own.contains("answering") && !own.contains("--short-answers") && !own.contains("view.rotate"), "{own}");
    let foreign = read_stderr(coordinator(&probe).args(["--model", quorum_tests::TINY_MODEL]));
    assert!(foreign.contains("view.rotate"), "{foreign}");
    // The probe sees for itself whether the model boxes its answers.
    assert!(!foreign.contains("do not ask for the answer"), "{foreign}");
}
