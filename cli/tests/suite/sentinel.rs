//! The sentinel's response to a run that collapses to a single answer.

use crate::fake;

use fake::coordinator::{Coordinator, history};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinHandle;
use tonic::Status;

/// Thirty groups in three steps are enough to assess the run's health.
const RUN: [&str; 7] = [
    "eval.enabled=false",
    "run.steps=16",
    "rollout.prompts_per_step=10",
    "checkpoint.every=1",
    "checkpoint.keep=2",
    "sentinel.patience=2",
    "cluster.heartbeat_seconds=5",
];
/// Number of steps before all answers become the same.
const SOUND: u64 = 8;

fn start(dir: &Path, on_trip: &str) -> Coordinator {
    let on_trip = format!("sentinel.on_trip={on_trip}");
    Coordinator::start(dir, &[&RUN[..], &[on_trip.as_str()]].concat())
}

async fn worker(c: &Coordinator) -> JoinHandle<Result<u64, Status>> {
    let mut worker = Worker::join(&c.url, "w").await.unwrap();
    worker.alike = |step| step >= SOUND;
    tokio::spawn(worker.work(Duration::ZERO))
}

/// Runs until the sentinel halts the run. With `killed`, the coordinator crashes before committing that step, and
/// restarts.
async fn collapse(dir: &Path, killed: Option<u64>) -> (Coordinator, String) {
    let mut c = start(dir, "stop");
    if killed.is_some() {
        let worker = worker(&c).await;
        Learner::join(&c.url, "learner", dir).await.unwrap().work(killed).await.unwrap();
        c.crash(dir).await;
        let _ = worker.await;
        c = start(dir, "stop");
    }
    let worker = worker(&c).await;
    // Learner and worker are both interrupted by the halt.
    let status = Learner::join(&c.url, "learner", dir).await.unwrap().work(None).await.unwrap_err();
    let RunEnd::Halted(reason) = c.ended().await else { panic!("the run was not ended by its sentinel") };
    assert_eq!((status.code(), status.message()), (tonic::Code::Aborted, reason.as_str()));
    assert!(worker.await.unwrap().is_err());
    (c, reason)
}

/// The number of committed steps, and the step count of the recommended checkpoint.
fn left(dir: &Path) -> (u64, u64) {
    let history = history(dir);
    (history.committed(), history.meta["good_checkpoint"].parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_collapses_ends_with_its_last_good_checkpoint_and_can_go_on_regardless() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let (c, reason) = collapse(path, None).await;
    let (committed, good) = left(path);
    assert!((SOUND + 2..SOUND + 6).contains(&committed), "it ended after step {committed}");
    assert!((1..=SOUND).contains(&good), "{good}");
    assert!(path.join(format!("run/checkpoints/step-{good:06}")).is_dir(), "{good}");
    for part in ["collapsing for 2 steps", "the same answer", &format!("--step {good} "), "sentinel.on_trip=note"] {
        assert!(reason.contains(part), "{part}: {reason}");
    }
    let status = c.handle.status().await.unwrap();
    assert_eq!((&status["state"], &status["reason"]), (&"halted".into(), &reason.as_str().into()));
    assert_eq!(history(path).halted(), Some(reason.as_str()));
    c.crash(path).await;

    // A resumed run halts for the same reason.
    let c = start(path, "stop");
    assert_eq!(c.ended().await, RunEnd::Halted(reason));
    c.crash(path).await;
    assert_eq!(left(path), (committed, good));

    // With on_trip=note the run continues, and retains the recommended checkpoint.
    let c = start(path, "note");
    let worker = worker(&c).await;
    assert!(Learner::join(&c.url, "learner", path).await.unwrap().work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    worker.await.unwrap().unwrap();
    assert_eq!((history(path).committed(), history(path).halted()), (16, None));
    assert!(path.join(format!("run/checkpoints/step-{good:06}")).is_dir());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_was_killed_ends_at_the_same_step() {
    let whole = tempfile::tempdir().unwrap();
    let killed = tempfile::tempdir().unwrap();
    collapse(whole.path(), None).await;
    collapse(killed.path(), Some(SOUND + 1)).await;
    assert_eq!(left(killed.path()), left(whole.path()));
}

/// The metrics.jsonl lines of a run that collapses repeatedly. Its coordinator crashes before each step in `killed`.
async fn rolled_back(dir: &Path, killed: &[u64]) -> Vec<serde_json::Value> {
    let set =
        [&RUN[..], &["sentinel.on_trip=rollback", "run.steps=80", "checkpoint.every=3", "rollout.max_lag=1"]].concat();
    for stop in killed.iter().copied().map(Some).chain([None]) {
        let c = Coordinator::start(dir, &set);
        let mut worker = Worker::join(&c.url, "w").await.unwrap();
        worker.alike = |step| step % 14 >= SOUND;
        let worker = tokio::spawn(worker.work(Duration::ZERO));
        let worked = Learner::join(&c.url, "learner", dir).await.unwrap().work(stop).await;
        assert!(if stop.is_some() { worked.is_ok() } else { matches!(c.ended().await, RunEnd::Halted(_)) });
        c.crash(dir).await;
        let _ = worker.await;
    }
    history(dir).steps.iter().map(|step| serde_json::from_str(&step.metrics).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_rolls_back_three_times_and_then_ends_wherever_it_is_killed() {
    let whole = tempfile::tempdir().unwrap();
    let killed = tempfile::tempdir().unwrap();
    let lines = rolled_back(whole.path(), &[]).await;
    let back = |step: usize| Some((step, lines[step]["rollback_to"].as_f64()? as usize));
    let back: Vec<_> = (0..lines.len()).filter_map(back).collect();
    assert_eq!(back.len(), 6, "each takes the step that was sampled ahead along: {back:?}");
    let (first, good) = back[0];
    let steps = history(whole.path()).steps;
    assert!((1..=SOUND as usize).contains(&good), "{back:?}");
    assert!(back.iter().all(|(step, _)| steps[*step].digest == steps[good - 1].digest), "{back:?}");
    let around: Vec<u64> = (first as u64..).take(4).collect();
    assert_eq!(rolled_back(killed.path(), &around).await, lines);
}
