//! Bad input from callers cannot harm a run: invalid groups, corrupted ledgers, and untrusted checkpoint names and
//! texts leave the end state unchanged.

use crate::fake;

use fake::coordinator::{Coordinator, end_state, history};
use fake::learner::Learner;
use fake::worker::Worker;
use prost::Message;
use quorum_coordinator::run::RunEnd;
use quorum_core::group::Group;
use quorum_proto::v1::learner_client::LearnerClient;
use quorum_proto::v1::{self, SubmitOutcome};
use quorum_store::ledger::{Ledger, Write};
use std::path::Path;
use std::time::Duration;
use tokio_stream::StreamExt;
use tonic::Code;

/// Completes the run with an honest worker and a learner.
async fn finish(c: &Coordinator, dir: &Path) {
    let worker = tokio::spawn(Worker::join(&c.url, "good").await.unwrap().work(Duration::from_millis(3)));
    let mut learner = Learner::join(&c.url, "learner", dir).await.unwrap();
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    worker.await.unwrap().unwrap();
}

async fn undisturbed() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    finish(&Coordinator::start(dir.path(), &[]), dir.path()).await;
    dir
}

fn with(group: &v1::GroupMsg, change: impl Fn(&mut Group)) -> v1::GroupMsg {
    let mut changed = Group::try_from(group.clone()).unwrap();
    change(&mut changed);
    v1::GroupMsg::try_from(&changed).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_false_group_is_refused_by_name_and_its_lease_is_over() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", "cluster.heartbeat_seconds=5"]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    assert!(learner.publish().await.unwrap().accepted);
    let mut bad = Worker::join(&c.url, "bad").await.unwrap();
    let mut good = Worker::join(&c.url, "good").await.unwrap();
    let held = bad.lease(1, 1.0).await.unwrap().leases.remove(0);
    let group = bad.group(&held).await.unwrap();
    let nan = |mut group: v1::GroupMsg| {
        group.completions[0].logprobs[0] = f32::NAN;
        group
    };
    let false_groups = [
        ("vote", with(&group, |g| g.vote.majority = Some("none of them".into()))),
        ("vote", with(&group, |g| g.completions[0].text = "so \\boxed{999}".into())),
        ("sample", with(&group, |g| g.completions[0].view = 1)),
        ("sample", with(&group, |g| drop((g.completions.pop(), g.rewards.pop())))),
        ("tokens", with(&group, |g| (g.completions[0].tokens, g.completions[0].logprobs) = (vec![1; 7], vec![0.0; 7]))),
        ("token 1000000000", with(&group, |g| g.completions[0].tokens[0] = 1_000_000_000)),
        ("log-probs", with(&group, |g| g.completions[0].logprobs[0] = 0.5)),
        ("not finite", nan(group.clone())),
        ("row", with(&group, |g| g.prompt += 1)),
    ];
    for (word, group) in false_groups {
        let response = bad.submit(&held, Some(group), "").await.unwrap();
        assert_eq!(response.outcome(), SubmitOutcome::Invalid, "{word}");
        assert!(response.reason.contains(word), "{word}: {}", response.reason);
    }
    assert_eq!(bad.submit(&held, None, "").await.unwrap().outcome(), SubmitOutcome::Invalid);

    // The first invalid group ended the lease: the prompt goes to another worker at once, and not back to this one.
    let others = bad.lease(2, 0.0).await.unwrap().leases;
    assert!(!others.is_empty());
    assert!(others.iter().all(|l| l.slot != held.slot));
    let again = good.lease(1, 0.0).await.unwrap().leases.remove(0);
    assert!(again.slot == held.slot);
    assert!(again.fence > held.fence);
    assert_eq!(bad.submit(&held, Some(group.clone()), "").await.unwrap().outcome(), SubmitOutcome::StaleFence);
    assert_eq!(good.submit(&again, Some(group), "").await.unwrap().outcome(), SubmitOutcome::Accepted);
    assert_eq!(history(dir.path()).open_groups, [(0, held.slot)]);
}

/// Settings that keep the wait for another worker short.
const ALONE: [&str; 2] = ["cluster.join_seconds=3", "cluster.heartbeat_seconds=5"];

/// Answers every lease with out-of-vocabulary tokens, and returns the number of submissions.
async fn spoil(mut worker: Worker) -> usize {
    let mut answered = 0;
    while let Ok(reply) = worker.lease(2, 0.1).await {
        if reply.run_complete || worker.beat().await.is_err() {
            break;
        }
        for lease in &reply.leases {
            let Ok(group) = worker.group(lease).await else { return answered };
            let poisoned = with(&group, |g| g.completions[0].tokens[0] = 256);
            answered += usize::from(worker.submit(lease, Some(poisoned), "").await.is_ok());
        }
    }
    answered
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_that_send_false_groups_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    // A long heartbeat interval: if the good worker timed out on a busy machine, no usable worker would be left.
    let c = Coordinator::start(dir.path(), &["cluster.heartbeat_seconds=5"]);
    let bad: Vec<Worker> =
        vec![Worker::join(&c.url, "bad-0").await.unwrap(), Worker::join(&c.url, "bad-1").await.unwrap()];
    let bad: Vec<_> = bad.into_iter().map(|w| tokio::spawn(spoil(w))).collect();
    finish(&c, dir.path()).await;
    let mut answered = 0;
    for worker in bad {
        answered += worker.await.unwrap();
    }
    assert!(answered > 0, "the bad workers got no lease");
    assert!(history(dir.path()).quarantine.is_empty());
    assert_eq!(end_state(dir.path()), end_state(undisturbed().await.path()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_with_a_bad_worker_alone_waits_for_another_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["cluster.heartbeat_seconds=5"]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    assert!(learner.publish().await.unwrap().accepted);
    let bad = tokio::spawn(spoil(Worker::join(&c.url, "bad").await.unwrap()));
    c.until(|status| status["waiting"]["for"] == "rollout workers other than `bad`").await;
    let good = tokio::spawn(Worker::join(&c.url, "good").await.unwrap().work(Duration::ZERO));
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    good.await.unwrap().unwrap();
    assert!(bad.await.unwrap() <= 8, "it is not asked for ever");
    assert_eq!(end_state(dir.path()), end_state(undisturbed().await.path()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_with_nobody_else_ends_with_who_sends_false_groups() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", ALONE[0], ALONE[1]]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    assert!(learner.publish().await.unwrap().accepted);
    let worker = tokio::spawn(spoil(Worker::join(&c.url, "bad").await.unwrap()));
    let RunEnd::Failed(reason) = c.ended().await else { panic!("the run continues") };
    for part in ["slot 0 of step 1", "worker `bad`", "token 256", "no other rollout worker has joined for 3 s"] {
        assert!(reason.contains(part), "{part}: {reason}");
    }
    assert!(worker.await.unwrap() <= 8, "it is not asked for ever");
}

/// Replaces the body of a stored group.
async fn replace(ledger: &Ledger, step: u64, prompt_index: u32, body: Vec<u8>) {
    let forget = Write::Forget { step, slots: vec![prompt_index] };
    let vote = "{}".to_owned();
    let rewards = "[]".to_owned();
    let worker = "poisoner".to_owned();
    let group =
        Write::Group { step, slot: prompt_index, prompt: 0, version: step, samples: 3, vote, rewards, worker, body };
    ledger.commit(vec![forget, group]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poisoned_ledger_goes_on_and_ends_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let c = Coordinator::start(path, &[]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    // All groups of the second step are durable.
    Learner::join(&c.url, "learner", path).await.unwrap().work(Some(1)).await.unwrap();
    c.crash(path).await;
    let _ = worker.await;

    let (ledger, _) = Ledger::open(&path.join("run/ledger.db")).unwrap();
    let stored = ledger.groups(1).await.unwrap();
    let mut poisoned = v1::GroupMsg::decode(stored[2].1.clone().unwrap().unwrap().as_slice()).unwrap();
    poisoned.completions[0].tokens[0] = 1_000_000_000;
    replace(&ledger, 1, 2, poisoned.encode_to_vec()).await;
    replace(&ledger, 1, 3, b"no group at all".to_vec()).await;
    drop(ledger);

    finish(&Coordinator::start(path, &[]), path).await;
    assert_eq!(end_state(path), end_state(undisturbed().await.path()));
    assert_eq!(history(path).workers.get("poisoner"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_the_learner_sends_back_is_sampled_again_in_the_same_run() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &[]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.work(Some(1)).await.unwrap();
    learner.send_back(&[1, 3], "its\nimage is upside down").await.unwrap();
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    assert!(worker.await.unwrap().unwrap() > 4 * 4 + 2 * 3 * fake::TEST as u64, "nothing was sampled again");
    assert_eq!(end_state(dir.path()), end_state(undisturbed().await.path()));

    // After repeated rejections the run waits for another worker, and fails because there is none.
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", ALONE[0], ALONE[1]]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    for _ in 0..3 {
        learner.work(Some(0)).await.unwrap();
        learner.send_back(&[2], "its\nimage is upside down").await.unwrap();
    }
    let RunEnd::Failed(reason) = c.ended().await else { panic!("the run continues") };
    assert!(reason.contains("3 groups for slot 2 of step 1") && reason.contains("its\\nimage"), "{reason}");
    let _ = worker.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn weights_of_whoever_is_not_the_learner_are_refused_before_they_come() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["cluster.heartbeat_seconds=5"]);
    let worker = Worker::join(&c.url, "w").await.unwrap();
    let chunk =
        v1::WeightChunk { total: fake::PARAM_BYTES as u64, weights_digest: "0".repeat(64), ..Default::default() };
    let first = v1::PublishChunk { caller: Some(worker.caller()), chunk: Some(chunk), ..Default::default() };
    let upload = tokio_stream::iter([first]).chain(tokio_stream::pending());
    let mut client = LearnerClient::connect(c.url.clone()).await.unwrap();
    let response = tokio::time::timeout(Duration::from_secs(10), client.publish(upload)).await;
    assert_eq!(response.expect("all of it is waited for").unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_reasons_of_callers_are_plain() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", "run.steps=1"]);
    for id in ["w\n2026 ERROR forged", "\x1b[2J", "../w", &"w".repeat(129)] {
        let refused = Worker::join(&c.url, id).await.err().unwrap();
        assert_eq!(refused.code(), Code::PermissionDenied);
        let response = refused.message();
        assert!(response.contains("--id") && !response.contains(['\n', '\x1b']), "{response}");
        assert!(response.len() < 400, "{response}");
    }
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.publish().await.unwrap();
    let mut w = Worker::join(&c.url, "w").await.unwrap();
    let lease = w.lease(1, 1.0).await.unwrap().leases.remove(0);
    let group = w.group(&lease).await.unwrap();
    w.submit(&lease, Some(group), "").await.unwrap();
    while history(dir.path()).quarantine.is_empty() {
        let lease = w.lease(1, 1.0).await.unwrap().leases.remove(0);
        let reason = format!("\x1b]0;owned\x07\n{}", "x".repeat(1 << 20));
        assert_eq!(w.submit(&lease, None, &reason).await.unwrap().outcome(), SubmitOutcome::Accepted);
    }
    let reasons = history(dir.path()).quarantine.remove(0).reasons;
    assert!(reasons.contains("]0;owned"), "{} bytes", reasons.len());
    assert!(reasons.len() < 2000, "{} bytes", reasons.len());
    let reasons: Vec<String> = serde_json::from_str(&reasons).unwrap();
    assert!(reasons.iter().all(|r| !r.contains(['\n', '\x1b', '\x07'])), "{reasons:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_of_another_name_does_not_come_into_the_ledger() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", "run.steps=1"]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.checkpoint_name = Some("../../elsewhere".into());
    let response = learner.work(None).await.unwrap();
    assert!(!response.accepted, "{}", response.reason);
    assert!(response.reason.contains("is step-000001"), "{}", response.reason);
    assert!(history(dir.path()).steps.is_empty());
    let mut honest = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    assert!(honest.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    worker.await.unwrap().unwrap();
    assert_eq!(history(dir.path()).steps[0].checkpoint, "step-000001");
}
