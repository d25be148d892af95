//! A terminal that closes asks a run to stop in good order; under `nohup` it does nothing.

use quorum_tests::{Cluster, signal, small};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const SETS: [&str; 2] = ["eval.enabled=false", "run.steps=5"];

/// Starts a small run with `action` as its SIGHUP disposition, overriding the inherited one: the tests may themselves
/// run under `nohup`.
fn started(dir: &Path, action: libc::sighandler_t) -> Cluster {
    let mut command = small(dir, 1, &SETS);
    // SAFETY: signal(2) is async-signal-safe; `nohup` does the same.
    unsafe {
        command.pre_exec(move || {
            libc::signal(libc::SIGHUP, action);
            Ok(())
        })
    };
    let cluster = Cluster::spawn(dir, &mut command);
    cluster.wait_for_steps(1, LIMIT);
    cluster
}

#[test]
fn a_lost_terminal_stops_a_run_in_good_order_unless_that_is_ignored() {
    let scratch = tempfile::tempdir().unwrap();
    let cluster = started(&scratch.path().join("ignoring"), libc::SIG_IGN);
    signal(cluster.pid(), libc::SIGHUP);
    let undisturbed = cluster.finish(LIMIT);
    assert_eq!(undisturbed["epochs"], 1);

    let dir = scratch.path().join("stopped");
    let mut cluster = started(&dir, libc::SIG_DFL);
    signal(cluster.pid(), libc::SIGHUP);
    assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGHUP), "{}", cluster.log());
    let again = format!("resume with: quorum resume {} --workers 1", dir.display());
    assert!(cluster.log().contains(&again), "{}", cluster.log());
    let resumed = Cluster::resume(&dir, 1).finish(LIMIT);
    assert_eq!(resumed["weights_sha256"], undisturbed["weights_sha256"]);
}
