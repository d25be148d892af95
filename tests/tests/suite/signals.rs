//! A terminal that closes asks a run to stop in good order; under `nohup` it does nothing.

use quorum_tests::{Cluster, Pauses, signal, small};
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
