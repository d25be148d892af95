//! Ctrl-C saves the last step. A terminal that closes asks a run to stop in good order; under `nohup` it does nothing.

use quorum_tests::{Cluster, Pauses, coordinator, signal, small, stdout, stop, tiny};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const SETS: [&str; 2] = ["eval.enabled=false", "run.steps=5"];

/// Starts a small run with `action` as its SIGHUP disposition, overriding the inherited one: the tests may themselves
/// run under `nohup`. Sends SIGHUP after the first step, and waits for the run to end.
fn hang_up_on_run(dir: &Path, action: libc::sighandler_t) -> Cluster {
    let mut command = small(dir, 1, &SETS);
    // SAFETY: signal(2) is async-signal-safe; `nohup` does the same.
    unsafe {
        command.pre_exec(move || {
            libc::signal(libc::SIGHUP, action);
            Ok(())
        })
    };
    let pauses = Pauses::new(&mut command, dir, &[1]);
    let mut cluster = Cluster::spawn(dir, &mut command);
    pauses.wait_for(&cluster, 1, LIMIT);
    signal(cluster.pid(), libc::SIGHUP);
    pauses.release(1);
    cluster.status(LIMIT);
    cluster
}

#[test]
fn a_lost_terminal_stops_a_run_in_good_order_unless_that_is_ignored() {
    let scratch = tempfile::tempdir().unwrap();
    let cluster = hang_up_on_run(&scratch.path().join("ignoring"), libc::SIG_IGN);
    let undisturbed = cluster.finish(LIMIT);
    assert_eq!(undisturbed["epochs"], 1);

    let dir = scratch.path().join("stopped");
    let mut cluster = hang_up_on_run(&dir, libc::SIG_DFL);
    assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGHUP), "{}", cluster.log());
    let again = format!("resume with: quorum resume {} --workers 1", dir.display());
    assert!(cluster.log().contains(&again), "{}", cluster.log());
    let resumed = Cluster::resume(&dir, 1).finish(LIMIT);
    assert_eq!(resumed["weights_sha256"], undisturbed["weights_sha256"]);
}

/// A run that is too long to end before a signal is handled, and whose only regular checkpoint is its last.
const UNSAVED: [&str; 3] = ["eval.enabled=false", "run.steps=12", "checkpoint.every=100"];

#[test]
fn ctrl_c_saves_the_last_step_and_changes_no_weight() {
    let self_training = ["recipe=lmsi", "teacher.samples=4"];
    for variant in [&[][..], &["rollout.max_lag=1"], &self_training] {
        let scratch = tempfile::tempdir().unwrap();
        let sets = tiny(&[&UNSAVED, variant].concat());
        let undisturbed = Cluster::fresh(&scratch.path().join("whole"), 1, &sets).finish(LIMIT);

        let dir = scratch.path().join("stopped");
        let mut command = small(&dir, 1, &sets);
        let pauses = Pauses::new(&mut command, &dir, &[2]);
        let mut cluster = Cluster::spawn(&dir, &mut command);
        pauses.wait_for(&cluster, 2, LIMIT);
        signal(cluster.pid(), libc::SIGINT);
        pauses.release(2);
        assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGINT), "{}", cluster.log());

        let steps = std::fs::read_to_string(dir.join("metrics.jsonl")).unwrap().lines().count();
        let exported = stdout(coordinator(&["export"]).arg(&dir).arg("--to").arg(scratch.path().join("model")));
        assert!(steps < 12 && exported.contains(&format!("exported {steps} steps")), "{exported}");
        let resumed = Cluster::resume(&dir, 1).finish(LIMIT);
        assert_eq!(resumed["weights_sha256"], undisturbed["weights_sha256"], "{variant:?}");
        assert!(!cluster.log().contains("repeating"), "{}", cluster.log());
    }
}

/// Starts a run, and presses Ctrl-C after step 2, which its learner cannot save.
fn interrupt_with_hung_learner(dir: &Path) -> Cluster {
    let mut command = small(dir, 1, &tiny(&UNSAVED));
    // The run must not notice that its learner hangs.
    command.arg("--set=cluster.heartbeat_seconds=60");
    let pauses = Pauses::new(&mut command, dir, &[2]);
    let cluster = Cluster::spawn(dir, &mut command);
    pauses.wait_for(&cluster, 2, LIMIT);
    stop(cluster.pid_of("learner-0", LIMIT));
    pauses.release(2);
    signal(cluster.pid(), libc::SIGINT);
    cluster.wait_for("the note", LIMIT, |_| cluster.log().contains("saving step 2").then_some(()));
    cluster
}

#[test]
fn sigterm_right_after_ctrl_c_stops_at_once() {
    // The child of a command such as `table` gets both signals from one key press.
    let scratch = tempfile::tempdir().unwrap();
    let mut cluster = interrupt_with_hung_learner(&scratch.path().join("run"));
    signal(cluster.pid(), libc::SIGTERM);
    assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGINT), "{}", cluster.log());
}

#[test]
fn another_ctrl_c_stops_at_once_and_the_resume_shows_what_it_repeats() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let mut cluster = interrupt_with_hung_learner(&dir);
    // An earlier signal would pass for the same key press.
    std::thread::sleep(Duration::from_secs(1));
    signal(cluster.pid(), libc::SIGINT);
    assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGINT), "{}", cluster.log());

    Cluster::resume(&dir, 1).finish(LIMIT);
    let log = cluster.log();
    let repeated: Vec<&str> = log.lines().filter_map(|line| line.strip_prefix("resuming: repeating step ")).collect();
    assert_eq!(repeated, ["1 of 2", "2 of 2"], "{log}");
}
