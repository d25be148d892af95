//! Runs whose files are damaged, removed or pruned while in use.

use crate::fake;

use fake::coordinator::{Coordinator, end_state, history, inputs_of};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_store::ledger::recover;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Completes a run, calling `between` once the batch of step 1 is complete.
fn run(dir: &Path, set: &[&str], between: impl FnOnce()) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let c = Coordinator::start(dir, set);
        let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        let mut learner = Learner::join(&c.url, "learner", dir).await.unwrap();
        learner.work(Some(1)).await.unwrap();
        between();
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        worker.await.unwrap().unwrap();
    });
}

#[test]
fn a_damaged_group_of_the_open_step_is_sampled_again() {
    let undisturbed = tempfile::tempdir().unwrap();
    let damaged = tempfile::tempdir().unwrap();
    run(undisturbed.path(), &[], || {});
    let ledger = damaged.path().join("run/ledger.db");
    run(damaged.path(), &[], || {
        let beside = rusqlite::Connection::open(&ledger).unwrap();
        let changed = "UPDATE groups SET body = x'00' WHERE step = 1 AND slot IN (1, 2)";
        assert_eq!(beside.execute(changed, []).unwrap(), 2);
    });
    assert_eq!(end_state(damaged.path()), end_state(undisturbed.path()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_group_of_a_committed_step_is_sampled_again_and_what_followed_learned_again() {
    let undisturbed = tempfile::tempdir().unwrap();
    tokio::task::block_in_place(|| run(undisturbed.path(), &[], || {}));
    for running in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        let c = Coordinator::start(path, &[]);
        let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        Learner::join(&c.url, "learner", path).await.unwrap().work(Some(1)).await.unwrap();
        let damage = || {
            let beside = rusqlite::Connection::open(path.join("run/ledger.db")).unwrap();
            let changed = "UPDATE groups SET body = x'00' WHERE step = 0 AND slot = 2";
            assert_eq!(beside.execute(changed, []).unwrap(), 1);
        };
        if running {
            // There is no checkpoint yet, so the next learner replays from the first step.
            damage();
            let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
            assert!(learner.work(None).await.is_err());
            let RunEnd::Failed(reason) = c.ended().await else { panic!("the run continues") };
            assert!(reason.contains("step 1: the group for slot 2") && reason.contains("quorum resume"), "{reason}");
        }
        c.crash(path).await;
        let _ = worker.await;
        if !running {
            damage();
        }
        let c = Coordinator::start(path, &[]);
        assert!(history(path).steps.is_empty());
        assert!(history(path).open_groups.len() == 3);
        let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        assert!(Learner::join(&c.url, "learner", path).await.unwrap().work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        worker.await.unwrap().unwrap();
        assert_eq!(end_state(path), end_state(undisturbed.path()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn weights_that_find_no_room_pause_the_run() {
    // Larger than any disk.
    const LARGE: u64 = 1 << 60;
    let dir = tempfile::tempdir().unwrap();
    let run_dir = format!("run.dir={}", dir.path().join("run").display());
    let inputs = inputs_of(dir.path(), &[&run_dir, "cluster.heartbeat_seconds=5"], LARGE);
    let c = Coordinator::with_inputs(dir.path(), inputs, Arc::new(()));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.total = LARGE;
    let error = learner.publish().await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable, "it is to be said again: {error}");
    let status = c.until(|status| status["waiting"]["for"] == "room on the disk").await;
    assert_eq!(status["state"], "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_directory_that_is_removed_ends_the_run_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &[]);
    let run = dir.path().join("run");
    std::fs::remove_dir_all(&run).unwrap();
    let RunEnd::Failed(reason) = c.ended().await else { panic!("the run continues") };
    assert!(reason.contains(run.to_str().unwrap()) && reason.contains("was removed or moved"), "{reason}");
    assert!(!run.exists(), "nothing is written there any more");
}

#[test]
fn the_best_checkpoint_and_those_of_every_nth_step_stay() {
    let dir = tempfile::tempdir().unwrap();
    let set =
        ["run.steps=7", "checkpoint.every=1", "checkpoint.keep_every=3", "checkpoint.keep_best=true", "eval.every=1"];
    // The sentinel would keep a checkpoint too.
    run(dir.path(), &[&set[..], &["sentinel.on_trip=note"]].concat(), || {});
    let evaluations = recover(&history(dir.path()), None).unwrap().evaluations;
    let greedy = |step: u64| evaluations[&step].metrics(fake::TEST as u32).unwrap().greedy;
    // The last checkpoint is evaluated only after the last commit, and so after the last pruning.
    let best = (1..=6).max_by(|a, b| greedy(*a).total_cmp(&greedy(*b))).unwrap();
    let stays = |step: &u64| *step >= 6 || *step == 3 || *step == best;
    let there = |step: &u64| dir.path().join(format!("run/checkpoints/step-{step:06}")).is_dir();
    let steps: Vec<u64> = (1..=7).collect();
    assert_eq!(steps.iter().map(there).collect::<Vec<_>>(), steps.iter().map(stays).collect::<Vec<_>>());
}
