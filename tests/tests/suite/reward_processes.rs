//! A user's reward program ends with its coordinator. `tests/python/test_rewards.py` has the tests that need Python.

use quorum_tests::{Cluster, small, tiny};
use std::fs;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

fn is_running(pid: &str) -> bool {
    let state = std::process::Command::new("ps").args(["-o", "stat=", "-p", pid]).output().unwrap().stdout;
    state.trim_ascii().first().is_some_and(|state| *state != b'Z')
}

#[test]
fn a_busy_program_and_its_children_end_with_a_killed_coordinator() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let pids = scratch.path().join("pids");
    let program = format!("rollout.reward_command=read -r line; sleep 200 & echo $$ $! >> {}; wait", pids.display());
    let sets = tiny(&["eval.enabled=false", "rollout.reward=command", "rollout.reward_seconds=200", &program]);
    let cluster = Cluster::spawn(&dir, &mut small(&dir, 1, &sets));
    let first =
        cluster.wait_for("a busy program", LIMIT, |_| fs::read_to_string(&pids).ok().filter(|ids| !ids.is_empty()));
    assert!(first.split_whitespace().all(is_running));

    cluster.kill();
    let have_ended = || (!fs::read_to_string(&pids).unwrap().split_whitespace().any(is_running)).then_some(());
    assert!(quorum_cluster::process::poll_for(LIMIT / 4, have_ended).is_some());
}
