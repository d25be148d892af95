//! Whole runs over real tonic with fake arithmetic: the end state is the same whatever faults occur.

#[allow(dead_code)]
use crate::fake;

use fake::coordinator::{Coordinator, end_state, history};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_proto::v1::{self, SubmitOutcome};
use std::path::Path;
use std::time::Duration;
use tonic::Code;

/// An undisturbed run with one worker per entry of `pauses`, its delay per answer in milliseconds.
async fn whole_run(dir: &Path, pauses: &[u64]) {
    let c = Coordinator::start(dir, &[]);
    let mut learner = Learner::join(&c.url, "learner", dir).await.unwrap();
    let mut workers = Vec::new();
    for (i, ms) in pauses.iter().enumerate() {
        let worker = Worker::join(&c.url, &format!("w{i}")).await.unwrap();
        workers.push(tokio::spawn(worker.work(Duration::from_millis(*ms))));
    }
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    let mut accepted = 0;
    for w in workers {
        accepted += w.await.unwrap().unwrap();
    }
    assert_eq!(accepted, 4 * 4 + 2 * 3 * fake::TEST as u64, "each prompt counts once, whoever answers");
}

fn reference(pauses: &'static [u64]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(whole_run(&path, pauses));
    dir
}

#[test]
fn any_number_of_workers_in_any_order_ends_the_same() {
    let one = reference(&[0]);
    let three = reference(&[1, 13, 5]);
    let a = end_state(one.path());
    let b = end_state(three.path());
    assert_eq!(a, b);
    assert_eq!(a.metrics.lines().count(), 4);
    assert!(a.metrics.lines().all(|l| l.contains("\"reward_mean\"") && l.contains("\"loss\"")), "{}", a.metrics);
    assert_eq!((a.eval_before.lines().count(), a.eval_after.lines().count()), (fake::TEST, fake::TEST));
    let h = history(one.path());
    assert_eq!((h.samples, h.evals.len()), (4 * 4 * 3, 2 * 3 * fake::TEST));
    assert!(h.seconds > 0.0);
}

/// Takes leases and submits each only after it has been cancelled. Returns the number of late submissions.
async fn always_late(mut w: Worker) -> usize {
    let mut late = 0;
    loop {
        let reply = w.lease(2, 0.1).await.unwrap();
        if reply.run_complete {
            return late;
        }
        let mut held = Vec::new();
        for lease in reply.leases {
            held.push((w.group(&lease).await.unwrap(), lease));
        }
        while !held.is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
            let cancelled = w.beat().await.unwrap().cancelled_leases;
            let (over, left) = held.into_iter().partition::<Vec<_>, _>(|(_, l)| cancelled.contains(&l.lease_id));
            held = left;
            for (group, lease) in over {
                let outcome = w.submit(&lease, Some(group), "").await.unwrap().outcome();
                assert!(matches!(outcome, SubmitOutcome::Duplicate | SubmitOutcome::StaleFence), "{outcome:?}");
                late += 1;
            }
        }
    }
}

#[test]
fn prompts_that_two_workers_answer_end_the_same() {
    let undisturbed = reference(&[0]);
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        // With these timeouts, the late worker's prompts can only reach another worker through a second lease.
        let c = Coordinator::start(dir.path(), &["cluster.lease_seconds=600", "cluster.heartbeat_seconds=5"]);
        let late = tokio::spawn(always_late(Worker::join(&c.url, "late").await.unwrap()));
        let quick = tokio::spawn(Worker::join(&c.url, "quick").await.unwrap().work(Duration::from_millis(2)));
        let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        let late = late.await.unwrap();
        let quick = quick.await.unwrap().unwrap();
        assert!(late >= 2, "the late worker was given {late} prompts");
        assert_eq!(quick, 4 * 4 + 2 * 3 * fake::TEST as u64, "each answer counts once");
    });
    assert_eq!(end_state(dir.path()), end_state(undisturbed.path()));
    let h = history(dir.path());
    assert_eq!((h.samples, h.evals.len()), (4 * 4 * 3, 2 * 3 * fake::TEST));
}

#[test]
fn a_crash_in_the_middle_of_a_step_changes_nothing() {
    let undisturbed = reference(&[0]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    runtime.block_on(async {
        // Train with two successive learners until the batch of step 3 is complete; the checkpoint is that of step 2.
        let c = Coordinator::start(path, &[]);
        let worker = tokio::spawn(Worker::join(&c.url, "w0").await.unwrap().work(Duration::ZERO));
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        learner.work(Some(1)).await.unwrap();
        let mut second = Learner::join(&c.url, "learner", path).await.unwrap();
        second.work(Some(3)).await.unwrap();
        assert_eq!(
            second.batches.iter().map(|b| b.0).collect::<Vec<_>>(),
            [0, 1, 2],
            "without a checkpoint it replays from the start"
        );
        assert_eq!(second.batches[0], learner.batches[0]);
        c.crash(path).await;
        let _ = worker.await;
        std::fs::create_dir_all(path.join("run/checkpoints/step-000099")).unwrap();

        // Step 3 is complete in the ledger, so it is not resampled.
        let c = Coordinator::start(path, &[]);
        assert!(!path.join("run/checkpoints/step-000099").exists(), "what the ledger does not name is removed");
        let stale = Worker::join(&c.url, "w0").await.unwrap();
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(learner.batches.iter().map(|b| b.0).collect::<Vec<_>>(), [2, 3], "from the checkpoint of step 2");
        let delivered = stale.work(Duration::ZERO).await.unwrap();
        assert_eq!(delivered, 3 * fake::TEST as u64, "only the evaluation was left");
        assert_eq!(c.ended().await, RunEnd::Complete);
    });
    assert_eq!(end_state(path), end_state(undisturbed.path()));
    assert_eq!(history(path).epoch, 2);
}

#[test]
fn a_teacher_votes_before_the_steps_it_rewards_and_a_crash_changes_nothing() {
    let set = ["teacher.samples=5", "teacher.every=2", "vote.band_low=0.4"];
    let (whole, crashed) = teacher_runs(&set, &[3, 12, 20]);
    assert_eq!(end_state(whole.path()), end_state(crashed.path()));
    let history = history(whole.path());
    let teacher_answers =
        |version| history.evals.iter().filter(|e| e.purpose == "teach" && e.version == version).count();
    assert!(teacher_answers(0) == 8, "{} {}", teacher_answers(0), teacher_answers(2));
    assert!(teacher_answers(2) >= 6, "{} {}", teacher_answers(0), teacher_answers(2));
    assert!(teacher_answers(1) + teacher_answers(3) == 0, "{} {}", teacher_answers(0), teacher_answers(2));
    let other = reference(&[0]);
    assert_ne!(
        end_state(whole.path()).metrics,
        end_state(other.path()).metrics,
        "the teacher's vote sets the rewards, not the groups' own"
    );
}

#[test]
fn what_is_imitated_is_the_same_after_crashes_and_stands_in_the_ledger() {
    let set = ["objective.kind=imitation", "teacher.samples=5", "teacher.every=2", "vote.band_low=0.4"];
    let (whole, crashed) = teacher_runs(&set, &[3, 12]);
    assert_eq!(end_state(whole.path()), end_state(crashed.path()));
    let whole = history(whole.path());
    let crashed = history(crashed.path());
    assert!(whole.samples > 0 && whole.samples == crashed.samples, "{} {}", whole.samples, crashed.samples);
    assert!(whole.open_groups.is_empty());
}

/// Returns an undisturbed run, and one whose coordinator crashes whenever its teacher and evaluation answers reach a
/// count in `crashes`.
fn teacher_runs(set: &[&str], crashes: &[u64]) -> (tempfile::TempDir, tempfile::TempDir) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let run = |crashes: &[u64]| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_owned();
        runtime.block_on(async {
            // Each crash happens once `answers` answers are durable.
            for answers in crashes {
                let c = Coordinator::start(&path, set);
                let mut learner = Learner::join(&c.url, "learner", &path).await.unwrap();
                let training = tokio::spawn(async move { learner.work(None).await });
                let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::from_millis(2)));
                while (history(&path).evals.len() as u64) < *answers {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                c.crash(&path).await;
                let _ = (worker.await, training.await);
            }
            let c = Coordinator::start(&path, set);
            let mut learner = Learner::join(&c.url, "learner", &path).await.unwrap();
            let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
            assert!(learner.work(None).await.unwrap().accepted);
            assert_eq!(c.ended().await, RunEnd::Complete);
            worker.await.unwrap().unwrap();
        });
        dir
    };
    (run(&[]), run(crashes))
}

#[test]
fn a_worker_whose_log_probs_differ_is_named_and_its_groups_are_sampled_again() {
    let undisturbed = reference(&[0]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    runtime.block_on(async {
        let c = Coordinator::start(path, &[]);
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        let worker = tokio::spawn(Worker::join(&c.url, "bad-one").await.unwrap().work(Duration::ZERO));
        learner.work(Some(1)).await.unwrap();
        // The learner gets the worker's real identity, whatever the worker claims in the group.
        let (_, items) = learner.batch(5.0).await.unwrap();
        assert_eq!(items.len(), 4);
        for group in items.iter().map(|i| i.group.as_ref().unwrap()) {
            assert_eq!((group.worker.as_str(), group.instruction_set.as_str()), ("bad-one", "fake"));
        }
        learner.refuse(&[1, 3]).await.unwrap();
        let RunEnd::Failed(reason) = c.ended().await else { panic!("the run continues") };
        for part in ["step 2 was not trained", "worker `bad-one`", "1.840e2 nats", "fake", "quorum resume"] {
            assert!(reason.contains(part), "{part}: {reason}");
        }
        let refused = worker.await.unwrap().unwrap_err();
        assert_eq!(refused.code(), Code::Aborted, "{refused}");
        assert!(refused.message().contains("bad-one"), "{refused}");
        assert_eq!(history(path).open_groups, [(1, 0), (1, 2)]);
        c.crash(path).await;

        let c = Coordinator::start(path, &[]);
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        // Groups of committed steps cannot be rejected.
        learner.publish().await.unwrap();
        learner.refuse(&[0]).await.unwrap();
        let worker = tokio::spawn(Worker::join(&c.url, "good").await.unwrap().work(Duration::ZERO));
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        worker.await.unwrap().unwrap();
    });
    assert_eq!(end_state(path), end_state(undisturbed.path()));
}

#[test]
fn after_a_crash_only_the_open_slots_are_leased() {
    let undisturbed = reference(&[0]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    runtime.block_on(async {
        let c = Coordinator::start(path, &["eval.enabled=false"]);
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        learner.publish().await.unwrap();
        let mut w = Worker::join(&c.url, "w").await.unwrap();
        let leases = w.lease(2, 1.0).await.unwrap().leases;
        let group = w.group(&leases[1]).await.unwrap();
        assert_eq!(w.submit(&leases[1], Some(group), "").await.unwrap().outcome(), SubmitOutcome::Accepted);
        c.crash(path).await;

        let c = Coordinator::start(path, &["eval.enabled=false"]);
        let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
        learner.publish().await.unwrap();
        let error = w.lease(1, 0.0).await.unwrap_err();
        assert!(matches!(error.code(), Code::Unavailable | Code::FailedPrecondition), "{error}");
        let mut w = Worker::join(&c.url, "w").await.unwrap();
        let mut leased = Vec::new();
        loop {
            let more = w.lease(2, 0.1).await.unwrap().leases;
            if more.is_empty() {
                break;
            }
            assert!(more.iter().all(|l| l.fence > leases[1].fence && l.lease_id > leases[1].lease_id));
            leased.extend(more.iter().map(|l| (l.slot, l.prompt.as_ref().unwrap().row)));
        }
        assert_eq!(leased.iter().map(|s| s.0).collect::<Vec<_>>(), [0, 2, 3]);
        let first = leases[0].prompt.as_ref().unwrap().row;
        assert_eq!(leased[0].1, first, "the same prompts stand in the same slots");
        let goodbye = v1::LeaveRequest { caller: Some(w.caller()), ..Default::default() };
        w.cluster.leave(goodbye).await.unwrap();
        let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        worker.await.unwrap().unwrap();
    });
    let metrics = |p: &Path| std::fs::read_to_string(p.join("run/metrics.jsonl")).unwrap();
    assert_eq!(metrics(path), metrics(undisturbed.path()));
}

#[test]
fn one_broken_worker_sets_nothing_aside() {
    let undisturbed = reference(&[0]);
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let c = Coordinator::start(dir.path(), &[]);
        let mut broken = Worker::join(&c.url, "broken").await.unwrap();
        let good = Worker::join(&c.url, "good").await.unwrap();
        let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
        let failing = tokio::spawn(async move {
            let mut failed = 0;
            while let Ok(reply) = broken.lease(2, 0.1).await {
                if reply.run_complete || broken.beat().await.is_err() {
                    break;
                }
                for lease in &reply.leases {
                    broken.submit(lease, None, "no space left on device").await.unwrap();
                    failed += 1;
                }
            }
            failed
        });
        let working = tokio::spawn(good.work(Duration::from_millis(3)));
        assert!(learner.work(None).await.unwrap().accepted);
        assert_eq!(c.ended().await, RunEnd::Complete);
        working.await.unwrap().unwrap();
        assert!(failing.await.unwrap() > 0, "the broken worker got no lease");
    });
    assert!(history(dir.path()).quarantine.is_empty());
    assert_eq!(end_state(dir.path()), end_state(undisturbed.path()));
}
