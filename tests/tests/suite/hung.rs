//! A child that hangs (stopped, so that its connections stay open) is noticed by its missing heartbeats, killed and
//! started again; the result is the same. A coordinator that hangs ends itself.

use quorum_tests::{Cluster, Pauses, signal, small, stop, tiny};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn hung_children_are_replaced_and_the_end_state_is_the_same() {
    let scratch = tempfile::tempdir().unwrap();
    let sets = tiny(&["eval.enabled=false", "cluster.heartbeat_seconds=0.3", "run.steps=40"]);
    let undisturbed = Cluster::fresh(&scratch.path().join("undisturbed"), 1, &sets).finish(LIMIT);

    let dir = scratch.path().join("hung");
    let mut command = small(&dir, 1, &sets);
    let pauses = Pauses::new(&mut command, &dir, &[1, 3]);
    let cluster = Cluster::spawn(&dir, command.args(["--progress", "plain"]));
    pauses.wait_for(&cluster, 1, LIMIT);
    let worker = cluster.pid_of("worker-0", LIMIT);
    stop(worker);
    pauses.release(1);
    cluster.wait_for("a new worker", LIMIT, |_| {
        let pid = cluster.pid_of("worker-0", LIMIT);
        (pid != worker).then_some(())
    });

    pauses.wait_for(&cluster, 3, LIMIT);
    let learner = cluster.pid_of("learner-0", LIMIT);
    stop(learner);
    pauses.release(3);
    cluster.wait_for("word of the hung learner", LIMIT, |_| {
        cluster.log().contains(&format!("learner-0 (process {learner}) was lost")).then_some(())
    });
    let report = cluster.finish(LIMIT);
    assert_eq!(report["weights_sha256"], undisturbed["weights_sha256"]);
    assert!(!dir.join("endpoints.json").exists(), "nobody answers at these addresses any more");
}

#[test]
fn a_coordinator_that_stalls_ends_with_its_stacks_and_one_that_was_stopped_goes_on() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let mut cluster = Cluster::fresh(&dir, 1, &["eval.enabled=false", "cluster.stall_seconds=4", "run.steps=10000"]);
    cluster.wait_for_steps(1, LIMIT);
    stop(cluster.pid());
    std::thread::sleep(Duration::from_secs(5));
    signal(cluster.pid(), libc::SIGCONT);
    cluster.wait_for_steps(10, LIMIT);

    // Opening a FIFO that has no reader blocks, like a hung file system.
    assert!(std::process::Command::new("mkfifo").arg(dir.join("pipe")).status().unwrap().success());
    std::fs::rename(dir.join("pipe"), dir.join("timing.jsonl")).unwrap();
    assert_eq!(cluster.status(LIMIT).code(), Some(1));
    let log = cluster.log();
    for word in ["quorum_coordinator::run::", "open", "stalled for 4 s (cluster.stall_seconds)", "quorum resume"] {
        assert!(log.contains(word), "{word}: {log}");
    }
}
