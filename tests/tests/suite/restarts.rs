//! The scripts in `deploy/` do not start a run again that its sentinel has stopped. Stand-ins replace Slurm's programs.

use quorum_tests::{Cluster, executable, repository, signal, small, tiny};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

/// A process as Compose starts it, here a shell script.
fn supervise(state: &Path, role: &str, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.arg(repository().join("deploy/compose/supervise.sh")).args([role, "sh", "-c", script]);
    command.env("QUORUM_STATE_DIR", state).current_dir(state);
    command
}

#[test]
fn compose_restarts_every_process_after_a_failure_and_none_after_a_stop() {
    let state = tempfile::tempdir().unwrap();
    let exit =
        |role, status| supervise(state.path(), role, &format!("exit {status}")).status().unwrap().code().unwrap();
    // Compose restarts a container whose status is not 0. A failure follows a stop if the user resumes the run.
    for (status, is_final) in [(1, false), (3, true), (137, false), (0, true), (75, false)] {
        assert_eq!(exit("coordinator", status), if is_final { 0 } else { status });
        for member_status in [1, 70] {
            assert_eq!(exit("member", member_status), if is_final { 0 } else { member_status }, "after {status}");
        }
    }
}

#[test]
fn compose_passes_its_stop_signal_on_and_waits_for_the_process() {
    let state = tempfile::tempdir().unwrap();
    let script = "trap 'sleep 0.1; exit 42' TERM; : > ready; for _ in $(seq 1200); do sleep 0.1; done";
    let mut process = Cluster::spawn(&state.path().join("process"), &mut supervise(state.path(), "member", script));
    process.wait_for("its start", LIMIT, |_| state.path().join("ready").exists().then_some(()));
    signal(process.pid(), libc::SIGTERM);
    assert_eq!(process.status(LIMIT).code(), Some(42));
}

#[test]
fn slurm_continues_a_run_once_and_does_not_requeue_it_after_a_stop() {
    let scratch = tempfile::tempdir().unwrap();
    let at = |name: &str| scratch.path().join(name);
    for (program, status) in [("coordinator", 3), ("srun", 0), ("scontrol", 0), ("squeue", 0)] {
        fs::write(at(program), format!("#!/bin/sh\necho \"{program} $*\" >> calls\nexit {status}\n")).unwrap();
        fs::set_permissions(at(program), fs::Permissions::from_mode(0o755)).unwrap();
    }
    fs::write(at("ledger.db"), "").unwrap();

    let slurm = repository().join("deploy/slurm");
    let mut job = Command::new("bash");
    job.arg(slurm.join("quorum.sbatch")).current_dir(&scratch).stdout(Stdio::null());
    job.env("QUORUM_SLURM", slurm).env("QUORUM_BIN", scratch.path()).env("QUORUM_RUN_DIR", scratch.path());
    assert_eq!(job.env("SLURM_JOB_ID", "1").status().unwrap().code(), Some(3));

    let calls = fs::read_to_string(at("calls")).unwrap();
    let starts = Vec::from_iter(calls.lines().filter(|call| call.starts_with("coordinator")));
    assert!(matches!(starts[..], [start] if start.contains("--continue")), "{calls}");
    assert!(!calls.contains("requeue"), "{calls}");
}

#[test]
fn a_learner_that_stays_waits_beside_a_stopped_run() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    // With one token, no response has an answer.
    let hopeless = ["run.steps=200", "rollout.max_new_tokens=1", "sentinel.on_trip=stop", "eval.enabled=false"];
    let cluster = Cluster::spawn(&dir, small(&dir, 1, &tiny(&hopeless)).arg("--stay"));
    cluster.wait_for("its report", LIMIT, |dir| dir.join("report.json").exists().then_some(()));

    let mut command = Command::new(executable("learner"));
    command.arg("--stay").arg("--coordinator-file").arg(dir.join("endpoints.json"));
    let mut learner = Cluster::spawn(&scratch.path().join("learner"), &mut command);
    learner.wait_for("the refusal", LIMIT, |_| learner.log().contains("sentinel").then_some(()));
    signal(learner.pid(), libc::SIGTERM);
    assert!(learner.status(LIMIT).success(), "{}", learner.log());
}
