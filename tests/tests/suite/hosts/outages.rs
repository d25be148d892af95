//! Members that are lost for a while, and a coordinator that restarts.

use super::{LIMIT, Site, assert_succeeds, train_locally};
use quorum_tests::{Cluster, Pauses, get, signal, stop};
use serde_json::Value;

/// Asserts that a learner ends well, and has trained none of the run's four steps twice.
fn assert_carried_on(mut learner: Cluster) {
    assert!(learner.status(LIMIT).success(), "{}", learner.log());
    let log = learner.log();
    assert_eq!(log.matches("learner ready").count(), 1, "{log}");
    assert_eq!(log.matches("step committed").count(), 4, "{log}");
}

#[test]
fn a_resumed_run_starts_no_members_of_its_own_and_its_learner_carries_on() {
    let site = Site::new();
    let mut command = site.make_training();
    let pauses = Pauses::new(&mut command, &site.path("run"), &[2]);
    let coordinator = site.start(&mut command);
    let learner = site.join("learner");
    let worker = site.join("rollout-worker");
    pauses.wait_for(&coordinator, 2, LIMIT);
    coordinator.kill();

    let resumed = site.resume("run");
    assert_eq!(&resumed.finish(LIMIT)["weights_sha256"], train_locally());
    let log = std::fs::read_to_string(site.path("run.log")).unwrap();
    assert!(log.contains("resuming with --workers 0, as before"), "{log}");
    assert_carried_on(learner);
    assert_succeeds(worker);
}

#[test]
fn a_run_that_is_moved_without_its_layout_takes_its_members_to_the_new_directory() {
    let site = Site::new();
    let mut command = site.make_training();
    let pauses = Pauses::new(&mut command, &site.path("run"), &[2]);
    let coordinator = site.start(&mut command);
    let learner = site.join("learner");
    let _worker = site.join("rollout-worker");
    pauses.wait_for(&coordinator, 2, LIMIT);
    coordinator.kill();
    std::fs::remove_file(site.path("run/layout.json")).unwrap();
    std::fs::rename(site.path("run"), site.path("moved")).unwrap();

    assert_eq!(&site.resume("moved").finish(LIMIT)["weights_sha256"], train_locally());
    assert_succeeds(learner);
    assert!(!site.path("moved/logs/learner-0.log").exists() && !site.path("run").exists());
}

#[test]
fn a_lost_learner_is_named_and_waited_for_beyond_the_join_timeout() {
    let site = Site::new();
    let coordinator = site.start(site.make_training().arg("--set=cluster.join_seconds=100"));
    let learner = site.run_line("learner", &format!("{} --id far", site.read_line("learner")));
    learner.wait_for("the model", LIMIT, |_| learner.log().contains("learner ready").then_some(()));
    stop(learner.pid());

    let status = coordinator.wait_for("the loss", LIMIT, |_| {
        let status: Value =
            serde_json::from_reader(get(&format!("http://127.0.0.1:{}/status", site.http_port))).unwrap();
        status["waiting"]["lost"].is_string().then_some(status)
    });
    assert_eq!(status["lost_members"][0]["id"], "far", "{status}");
    assert_eq!(status["lost_members"][0]["host"], quorum_cluster::os::hostname());
    let is_announced = |line: &str| line.contains("lost `far` on ") && line.contains("of at most 10 min");
    coordinator.wait_for("the message", LIMIT, |_| coordinator.log().lines().any(is_announced).then_some(()));

    signal(learner.pid(), libc::SIGCONT);
    let _worker = site.join("rollout-worker");
    assert_eq!(&coordinator.finish(LIMIT)["weights_sha256"], train_locally());
    assert_carried_on(learner);
}

#[test]
fn a_learner_that_is_restarted_at_once_waits_out_the_old_one() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let old = site.run_line("old", &site.read_line("learner"));
    old.wait_for("the model", LIMIT, |_| old.log().contains("learner ready").then_some(()));
    old.kill();

    let learner = site.join("learner");
    let _worker = site.join("rollout-worker");
    assert_eq!(&coordinator.finish(LIMIT)["weights_sha256"], train_locally());
    assert_succeeds(learner);
}
