//! How the coordinator handles and reports members that are late, lost, faulty or unauthorised.
//! Real tonic, fake arithmetic.

#[allow(dead_code)]
use crate::fake;

use fake::coordinator::{Coordinator, history};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_proto::v1::{self, SubmitOutcome};
use std::path::Path;
use std::time::Duration;
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn late_repeated_and_foreign_submissions_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(
        dir.path(),
        &["eval.enabled=false", "cluster.lease_seconds=0.6", "cluster.heartbeat_seconds=5"],
    );
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    assert!(learner.publish().await.unwrap().accepted);
    let mut slow = Worker::join(&c.url, "slow").await.unwrap();
    let mut quick = Worker::join(&c.url, "quick").await.unwrap();
    let held = slow.lease(1, 1.0).await.unwrap().leases.remove(0);
    let group = slow.group(&held).await.unwrap();

    // Another worker cannot submit for the lease, nor can its holder with a different fence.
    assert_eq!(quick.submit(&held, Some(group.clone()), "").await.unwrap().outcome(), SubmitOutcome::StaleFence);
    let other = v1::LeaseGrant { fence: held.fence + 1, ..held.clone() };
    assert_eq!(slow.submit(&other, Some(group.clone()), "").await.unwrap().outcome(), SubmitOutcome::StaleFence);

    // Too late: the prompt was given to another worker, under a higher fence.
    tokio::time::sleep(Duration::from_millis(900)).await;
    let again = quick.lease(1, 1.0).await.unwrap().leases.remove(0);
    assert_eq!((again.slot, again.prompt.clone()), (held.slot, held.prompt.clone()));
    assert!(again.fence > held.fence);
    assert_eq!(slow.submit(&held, Some(group.clone()), "").await.unwrap().outcome(), SubmitOutcome::StaleFence);
    assert!(slow.beat().await.unwrap().cancelled_leases.contains(&held.lease_id));
    let same = quick.group(&again).await.unwrap();
    assert_eq!(same, group, "who answers does not matter");
    assert_eq!(quick.submit(&again, Some(same.clone()), "").await.unwrap().outcome(), SubmitOutcome::Accepted);
    assert_eq!(quick.submit(&again, Some(same), "").await.unwrap().outcome(), SubmitOutcome::Duplicate);
    assert_eq!(history(dir.path()).open_groups, [(0, held.slot)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_worker_loses_only_its_leases() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false"]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.publish().await.unwrap();
    let mut dead = Worker::join(&c.url, "dead").await.unwrap();
    assert_eq!(dead.lease(2, 1.0).await.unwrap().leases.len(), 2);
    // The worker now goes silent; the heartbeat interval is 0.2 s, the lease 120 s.
    let began = std::time::Instant::now();
    let worker = tokio::spawn(Worker::join(&c.url, "alive").await.unwrap().work(Duration::ZERO));
    learner.work(None).await.unwrap();
    assert_eq!(c.ended().await, RunEnd::Complete);
    assert!(began.elapsed() < Duration::from_secs(10), "its leases were waited for");
    assert_eq!(worker.await.unwrap().unwrap(), 16);
    // The run may have finished before the worker timed out, so wait for that.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let error = dead.beat().await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition, "it must join again: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prompt_that_fails_twice_is_skipped_and_the_run_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", "run.steps=1"]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.publish().await.unwrap();
    let mut w = Worker::join(&c.url, "w").await.unwrap();
    for prompt_index in [0, 1, 2, 3, 0] {
        let lease = w.lease(1, 1.0).await.unwrap().leases.remove(0);
        assert_eq!(lease.slot, prompt_index);
        let response = match prompt_index {
            0 => w.submit(&lease, None, "image does not decode").await,
            _ => {
                let group = w.group(&lease).await.unwrap();
                w.submit(&lease, Some(group), "").await
            }
        };
        assert_eq!(response.unwrap().outcome(), SubmitOutcome::Accepted);
    }
    let worker = tokio::spawn(w.work(Duration::ZERO));
    learner.work(None).await.unwrap();
    assert_eq!(c.ended().await, RunEnd::Complete);
    assert_eq!(worker.await.unwrap().unwrap(), 0);
    let h = history(dir.path());
    assert_eq!(h.quarantine.len(), 1);
    assert!(h.quarantine[0].reasons.contains("does not decode"));
    assert!(h.steps[0].metrics.contains("\"groups_quarantined\":1.0"), "{}", h.steps[0].metrics);
    assert_eq!(h.samples, 9);
    let list = std::fs::read_to_string(dir.path().join("run/set-aside.jsonl")).unwrap();
    let line: serde_json::Value = serde_json::from_str(&list).unwrap();
    assert_eq!(
        (&line["set"], &line["step"], line["row"].as_u64()),
        (&"train".into(), &1.into(), Some(h.quarantine[0].row))
    );
    assert!(line["file"].as_str().unwrap().ends_with("train.parquet"), "{list}");
    assert!(line["reason"].as_str().unwrap().starts_with("image does not decode"), "{list}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_was_given_up_is_not_asked_for_again() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false"]);
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    let mut w = Worker::join(&c.url, "w").await.unwrap();
    let training = tokio::spawn(async move { learner.work(None).await });
    let mut bad = None;
    let mut attempts = 0;
    loop {
        w.beat().await.unwrap();
        let reply = w.lease(2, 0.1).await.unwrap();
        if reply.run_complete {
            break;
        }
        for lease in &reply.leases {
            let row = lease.prompt.as_ref().unwrap().row;
            if *bad.get_or_insert(row) == row {
                attempts += 1;
                w.submit(lease, None, "image does not decode").await.unwrap();
            } else {
                let group = w.group(lease).await.unwrap();
                w.submit(lease, Some(group), "").await.unwrap();
            }
        }
    }
    assert!(training.await.unwrap().unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    // 16 prompts over 10 rows: the row comes up in the second epoch, too.
    assert_eq!(attempts, 2);
    let h = history(dir.path());
    assert_eq!(h.quarantine.len(), 1);
    let empty: Vec<bool> = h.steps.iter().map(|s| s.metrics.contains("\"groups_quarantined\":1.0")).collect();
    assert!(empty[0], "{empty:?}");
    assert_eq!(h.samples, 3 * (16 - empty.iter().filter(|e| **e).count() as u64));
}

#[tokio::test(flavor = "multi_thread")]
async fn when_no_checkpoint_is_left_each_is_named_with_what_can_be_done() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false", "checkpoint.every=1", "checkpoint.texts_mb=0"]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.work(Some(3)).await.unwrap();
    for name in ["step-000003", "step-000002"] {
        std::fs::remove_dir_all(dir.path().join("run/checkpoints").join(name)).unwrap();
    }
    let mut second = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    let refused = second.work(None).await.unwrap_err();
    let RunEnd::Failed(reason) = c.ended().await else { panic!("the run did not fail") };
    for word in ["step-000003: it is missing", "step-000002: it is missing", "from a copy", "start a new run"] {
        assert!(reason.contains(word), "{word}: {reason}");
        assert!(refused.message().contains(word), "{word}: {reason}");
    }
    let _ = worker.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_with_other_bits_ends_the_run_and_names_the_step() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false"]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.work(Some(1)).await.unwrap();
    let mut broken = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    broken.wrong_from = Some(0);
    let response = broken.work(None).await.unwrap();
    assert!(!response.accepted);
    let RunEnd::Failed(reason) = c.ended().await else { panic!("the run did not fail") };
    let known = history(dir.path()).steps[0].digest.clone();
    assert!(reason.contains("step 1") && reason.contains(&known), "{reason}");
    let status = worker.await.unwrap().unwrap_err();
    assert_eq!(status.code(), Code::Aborted, "{status}");
    assert!(status.message() == reason, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_learn_that_the_run_failed_and_wait_for_one_that_was_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &["eval.enabled=false"]);
    assert_eq!(get(&c.http, "/readyz").await.0, 200);
    let mut worker = Worker::join(&c.url, "w").await.unwrap();
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    // The worker is in a long poll when the run fails; the learner calls afterwards.
    let polling = tokio::spawn(async move { (worker.lease(2, 15.0).await, worker) });
    tokio::time::sleep(Duration::from_millis(200)).await;
    c.handle.stop(RunEnd::Failed("the disk is on fire".into())).await;
    let (polled, mut worker) = tokio::time::timeout(Duration::from_secs(5), polling).await.unwrap().unwrap();
    let refused = [
        polled.unwrap_err(),
        worker.beat().await.unwrap_err(),
        learner.work(None).await.unwrap_err(),
        Worker::join(&c.url, "late").await.err().unwrap(),
    ];
    for status in refused {
        assert_eq!((status.code(), status.message()), (Code::Aborted, "the disk is on fire"));
    }
    let (code, page) = get(&c.http, "/readyz").await;
    assert_eq!(code, 503, "{page}");
    assert!(page.contains("failed"), "{page}");
    assert_eq!(get(&c.http, "/healthz").await.0, 200);
    c.crash(dir.path()).await;

    let c = Coordinator::start(dir.path(), &["eval.enabled=false"]);
    let mut worker = Worker::join(&c.url, "w").await.unwrap();
    let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
    learner.publish().await.unwrap();
    c.handle.stop(RunEnd::Stopped).await;
    let reply = worker.lease(2, 0.1).await.unwrap();
    assert!(reply.leases.is_empty(), "it comes back: {reply:?}");
    assert!(!reply.run_complete, "it comes back: {reply:?}");
    assert!(!worker.beat().await.unwrap().stop);
    assert_eq!(learner.batch(0.1).await.unwrap().0.state(), v1::BatchState::Pending);
    assert_eq!(get(&c.http, "/readyz").await.0, 503);
}

/// Status and body of a page.
async fn get(http: &str, path: &str) -> (u16, String) {
    let client = quorum_cluster::http::plain_client().no_proxy().build().unwrap();
    let response = client.get(format!("http://{http}{path}")).send().await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn who_does_not_belong_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    std::fs::write(&token, "a-token-of-enough-letters\n").unwrap();
    let open = Coordinator::start(dir.path(), &[]);
    let channel = tonic::transport::Channel::from_shared(open.url.clone()).unwrap().connect().await.unwrap();
    let mut client = v1::cluster_client::ClusterClient::new(channel);
    let base = fake::join(v1::Role::RolloutWorker, "w");
    let strangers = [
        ("run", v1::JoinRequest { run_id: "another".into(), ..base.clone() }),
        ("configuration", v1::JoinRequest { config_digest: "another".into(), ..base.clone() }),
        ("protocol", v1::JoinRequest { protocol_version: 99, ..base.clone() }),
        ("role", v1::JoinRequest { role: 0, ..base.clone() }),
        ("rank", v1::JoinRequest { role: v1::Role::Learner.into(), world: 2, ..base.clone() }),
        ("caller_id", v1::JoinRequest { caller_id: String::new(), ..base.clone() }),
    ];
    for (word, request) in strangers {
        let error = client.join(request).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied);
        assert!(error.message().contains(word), "{word}: {error}");
    }
    let _one = Learner::join(&open.url, "one", dir.path()).await.unwrap();
    let second = Learner::join(&open.url, "two", dir.path()).await.err().unwrap();
    assert!(second.message().contains("`one`"), "{second}");
    open.crash(dir.path()).await;

    let set = format!("cluster.token_file={}", token.display());
    let guarded = Coordinator::start(dir.path(), &[&set]);
    let error = Worker::join(&guarded.url, "w").await.err().unwrap();
    assert_eq!(error.code(), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_page_answers() {
    let dir = tempfile::tempdir().unwrap();
    let c = Coordinator::start(dir.path(), &[]);
    let channel = tonic::transport::Channel::from_shared(c.url.clone()).unwrap().connect().await.unwrap();
    let mut client = v1::cluster_client::ClusterClient::new(channel);
    let request = v1::JoinRequest { metrics_address: "127.0.0.1:9".into(), ..fake::join(v1::Role::RolloutWorker, "w") };
    client.join(request).await.unwrap();
    for (path, word) in [("/healthz", "ok"), ("/status", "\"epoch\":1"), ("/sd", "127.0.0.1:9"), ("/metrics", "")] {
        let (status, text) = get(&c.http, path).await;
        assert_eq!(status, 200, "{path}");
        assert!(text.contains(word), "{path}: {text}");
    }
    // The run directory records the HTTP address; without a coordinator there, `status` reports that.
    let run = dir.path().join("run");
    let status = |dir: &Path| {
        std::process::Command::new(env!("CARGO_BIN_EXE_coordinator")).arg("status").arg(dir).output().unwrap()
    };
    let nobody = String::from_utf8(status(&run).stderr).unwrap();
    assert!(nobody.contains("no coordinator runs in") && nobody.contains("quorum resume"), "{nobody}");
    std::fs::write(run.join("endpoints.json"), format!("{{\"http\":\"{}\"}}", c.http)).unwrap();
    let out = status(&run);
    let text = String::from_utf8(out.stdout).unwrap();
    assert!(out.status.success(), "{text}");
    assert!(text.contains("\"run_id\": \"fake\""), "{text}");
    let json = client.status(v1::StatusRequest {}).await.unwrap().into_inner().json;
    assert!(json.contains("rollout_worker"), "{json}");
}
