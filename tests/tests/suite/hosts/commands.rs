//! Commands that only sample: they take remote workers, or warn of what they ignore.

use super::{LIMIT, Site, assert_succeeds};
use quorum_tests::{TINY_MODEL, coordinator, stdout};
use std::process::Command;

const QUESTIONS: &str = "tests/fixtures/tiny_digits/questions.parquet";

fn make_answer_command() -> Command {
    coordinator(&["answer", "--data", QUESTIONS, "--model", TINY_MODEL, "--config=tests/configs/small.toml"])
}

#[test]
fn a_remote_worker_gives_the_answers_of_a_local_one() {
    let site = Site::new();
    stdout(make_answer_command().arg("--to").arg(site.path("local.jsonl")));

    let mut command = make_answer_command();
    site.open_to_members(command.arg("--to").arg(site.path("remote.jsonl")));
    let coordinator = site.start(&mut command);
    let worker = site.run_line("worker", &format!("{} --id remote", site.read_line("rollout-worker")));
    coordinator.wait_for("the worker", LIMIT, |_| coordinator.log().contains("remote joined").then_some(()));
    assert_succeeds(coordinator);
    assert_succeeds(worker);

    let read = |name| std::fs::read_to_string(site.path(name)).unwrap();
    assert_eq!(read("remote.jsonl"), read("local.jsonl"));
}

#[test]
fn eval_waits_for_a_remote_worker() {
    let site = Site::new();
    let mut command = coordinator(&["eval", "--config=tests/configs/small.toml"]);
    site.open_to_members(&mut command);
    let mut coordinator = site.start(&mut command);
    let _worker = site.run_line("worker", &format!("{} --id remote", site.read_line("rollout-worker")));
    assert!(coordinator.status(LIMIT).success(), "{}", coordinator.log());
    assert!(coordinator.log().contains("remote joined; the run has 1 rollout worker"), "{}", coordinator.log());
}

#[test]
fn a_cluster_flag_that_is_ignored_gets_a_warning() {
    let cases: [(&[&str], &str); 4] = [
        (&["eval", "--set=cluster.listen=0.0.0.0:7070"], "cluster.listen has no effect without --host or --workers 0"),
        (&["probe", "--workers=0"], "--workers 0 has no effect"),
        (&["probe", "--host=localhost"], "--host"),
        (&["eval", "--workers=0", "--device=cuda:0"], "--device has no effect without local workers"),
    ];
    for (args, warning) in cases {
        // The warning comes first, so the command need not get far.
        let output = coordinator(args).arg("--config=missing.toml").output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.lines().any(|line| line.starts_with("warning") && line.contains(warning)), "{args:?}: {stderr}");
    }
}
