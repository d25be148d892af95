//! Callers with a valid certificate and token: roles, revocation, token rotation and limits.

use super::{Fate, TlsFixture, call, fake, rpcs, text};
use crate::wire::get_as;
use quorum_cluster::certificate::Revoked;
use quorum_cluster::member::{Link, LinkOptions};
use quorum_proto::v1::{self, Role};
use std::time::Duration;
use tonic::{Code, Status};

/// Long enough for a reload of the files, which happens twice a second.
const READ_AGAIN: Duration = Duration::from_millis(1500);

fn link(fixture: &TlsFixture, side: &str) -> Link {
    let file = |name: &str| Some(fixture.certs.join(side).join(name));
    let url = format!("https://127.0.0.1:{}", TlsFixture::port(&fixture.coordinator.url));
    let options = LinkOptions {
        url,
        token_file: file("token"),
        tls_ca: file("ca.pem"),
        tls_cert: file("cert.pem"),
        tls_key: file("key.pem"),
        ..LinkOptions::default()
    };
    Link::new(&options).unwrap()
}

async fn look(link: &Link) -> Result<(), Status> {
    link.cluster().status(v1::StatusRequest {}).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_role_makes_its_own_calls_alone() {
    let fixture = TlsFixture::with(&[]);
    for (side, own) in
        [("worker", [".Cluster/", ".Rollout/"]), ("learner", [".Cluster/", ".Learner/"]), ("viewer", ["/Status"; 2])]
    {
        let channel = fixture.channel(Some(fixture.pair(side)), "localhost");
        for path in rpcs(&["Cluster", "Rollout", "Learner"]) {
            let expected = if own.iter().any(|part| path.contains(part)) { Fate::Answered } else { Fate::OtherRole };
            assert_eq!(call(channel.clone(), &path, Some(&fixture.token)).await, expected, "{side}: {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_without_a_role_is_a_viewers() {
    let fixture = TlsFixture::with(&[]);
    let channel = fixture.channel(Some(fixture.other.issue("printer.example", 1)), "localhost");
    for path in rpcs(&["Cluster", "Rollout", "Learner"]) {
        let expected = if path.ends_with("/Status") { Fate::Answered } else { Fate::OtherRole };
        assert_eq!(call(channel.clone(), &path, Some(&fixture.token)).await, expected, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_machine_loses_the_dashboard_although_it_has_the_token_and_members_hear_of_it() {
    let fixture = TlsFixture::new("127.0.0.1:0", "0.0.0.0:0");
    let address = format!("127.0.0.1:{}", TlsFixture::port(&fixture.coordinator.http));
    let ca = text(fixture.certs.join("member/ca.pem"));
    let ask = async |side: Option<&str>, path: &str| {
        let identity = side.map(|side| fixture.pair(side));
        let bearer = format!("authorization: Bearer {}\r\n", fixture.token);
        get_as(identity.as_ref(), &address, "localhost", &ca, path, bearer).await.unwrap().0
    };
    assert_eq!(ask(Some("worker-a"), "/").await, 200);
    assert_eq!(ask(None, "/").await, 200);

    let list = fixture.certs.join("coordinator/revoked.pem");
    std::fs::write(&list, fixture.pair("worker-a").0).unwrap();
    tokio::time::sleep(READ_AGAIN).await;
    assert_eq!(ask(Some("worker-a"), "/").await, 403);
    assert_eq!(ask(None, "/").await, 401);
    assert_eq!(ask(Some("viewer"), "/").await, 200);
    assert_eq!(ask(None, "/metrics/all").await, 200, "Prometheus has only the token");

    let mut member = link(&fixture, "worker-b").cluster();
    let joined = member.join(fake::join(Role::RolloutWorker, "b")).await.unwrap().into_inner();
    let heartbeat = v1::HeartbeatRequest { caller: Some(fake::caller(&joined, "b")), ..Default::default() };
    let keys = Revoked::read(&list).unwrap().list_keys();
    assert_eq!(keys.len(), 1);
    assert_eq!(member.heartbeat(heartbeat).await.unwrap().into_inner().revoked_keys, keys);
    assert_eq!(joined.revoked_keys, keys);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_passes_for_another() {
    let fixture = TlsFixture::with(&["cluster.heartbeat_seconds=30"]);
    let mut worker = link(&fixture, "worker").cluster();
    let mut learner = link(&fixture, "learner").cluster();
    let joined = learner.join(fake::join(Role::Learner, "l")).await.unwrap().into_inner();
    worker.join(fake::join(Role::RolloutWorker, "w")).await.unwrap();
    let named = |id| Some(fake::caller(&joined, id));
    let heartbeat = v1::HeartbeatRequest { caller: named("l"), ..Default::default() };
    let broadcast = v1::BroadcastRequest { caller: named("w"), collective_id: vec![1].into(), ..Default::default() };
    let other = link(&fixture, "worker-a");
    let submissions = vec![v1::SubmitRequest { caller: named("w"), ..Default::default() }];
    for refused in [
        other.cluster().join(fake::join(Role::RolloutWorker, "w")).await.unwrap_err(),
        other.rollout().lease(v1::LeaseRequest { caller: named("l"), ..Default::default() }).await.unwrap_err(),
        other.rollout().submit_batch(v1::SubmitBatchRequest { submissions }).await.unwrap_err(),
        worker.join(fake::join(Role::Learner, "other")).await.unwrap_err(),
        worker.join(fake::join(Role::RolloutWorker, "l")).await.unwrap_err(),
        worker.leave(v1::LeaveRequest { caller: named("l"), ..Default::default() }).await.unwrap_err(),
        worker.heartbeat(heartbeat.clone()).await.unwrap_err(),
        worker.broadcast_weights(broadcast).await.unwrap_err(),
        learner.join(fake::join(Role::RolloutWorker, "other")).await.unwrap_err(),
    ] {
        assert!(refused.message().contains("certificate may not"), "{refused}");
    }
    learner.heartbeat(heartbeat).await.unwrap();
    // A machine rejoins with a new certificate.
    worker.leave(v1::LeaveRequest { caller: named("w"), ..Default::default() }).await.unwrap();
    other.cluster().join(fake::join(Role::RolloutWorker, "w")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_is_refused_on_the_connection_that_it_has() {
    let fixture = TlsFixture::with(&[]);
    let a = link(&fixture, "worker-a");
    let b = link(&fixture, "worker-b");
    let list = fixture.certs.join("coordinator/revoked.pem");
    look(&a).await.unwrap();
    let (certificate, key) = fixture.pair("worker-a");
    let both = text(list.clone()) + &fixture.pair("viewer").0 + "# lost in May\n" + &certificate;
    // A stray line does not hide a revoked certificate, and an invalid list does not lift a revocation.
    for (content, is_list) in [
        (format!("stolen laptop\n{certificate}"), false),
        (both, true),
        (key, false),
        ("AB:CD".into(), false),
        (certificate[..200].into(), false),
    ] {
        std::fs::write(&list, content).unwrap();
        assert_eq!(Revoked::read(&list).is_ok(), is_list);
        tokio::time::sleep(READ_AGAIN).await;
        assert!(look(&a).await.unwrap_err().message().contains("revoked"));
        look(&b).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_changes_while_the_run_goes_on() {
    let fixture = TlsFixture::with(&[]);
    let updated = link(&fixture, "worker-a");
    let left_out = link(&fixture, "worker-b");
    let new = "a-new-token-of-some-length";
    let write = |side: &str, text: &str| std::fs::write(fixture.certs.join(side).join("token"), text).unwrap();
    write("coordinator", &format!("{}\n{new}\n", fixture.token));
    write("worker-a", new);
    tokio::time::sleep(READ_AGAIN).await;
    look(&updated).await.and(look(&left_out).await).unwrap();
    write("coordinator", new);
    tokio::time::sleep(READ_AGAIN).await;
    look(&updated).await.unwrap();
    assert_eq!(look(&left_out).await.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_calls_costs_neither_others_nor_heartbeats() {
    let fixture = TlsFixture::with(&["cluster.calls_per_second=1", "cluster.heartbeat_seconds=30"]);
    let flooding = link(&fixture, "worker-a");
    let joined = flooding.cluster().join(fake::join(Role::RolloutWorker, "a")).await.unwrap().into_inner();
    let answers = futures::future::join_all((0..50).map(|_| look(&flooding))).await;
    assert!(answers.iter().filter(|a| a.as_ref().is_err_and(|e| e.code() == Code::ResourceExhausted)).count() > 40);
    let heartbeat = v1::HeartbeatRequest { caller: Some(fake::caller(&joined, "a")), ..Default::default() };
    flooding.cluster().heartbeat(heartbeat).await.unwrap();
    look(&link(&fixture, "worker-b")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_no_larger_than_their_call_needs() {
    let fixture = TlsFixture::with(&["cluster.max_message_bytes=4000000"]);
    let worker = link(&fixture, "worker");
    let leave = v1::LeaveRequest { caller: None, reason: "x".repeat(2_000_000), ..Default::default() };
    assert_eq!(worker.cluster().leave(leave).await.unwrap_err().code(), Code::OutOfRange);
    // The first message is small enough to be read, and is then rejected because it names no run.
    for (many, bytes, code) in
        [(1, 2_000_000, Code::PermissionDenied), (3, 2_000_000, Code::OutOfRange), (257, 1, Code::InvalidArgument)]
    {
        let submissions = vec![v1::SubmitRequest { failure: "x".repeat(bytes), ..Default::default() }; many];
        assert_eq!(
            worker.rollout().submit_batch(v1::SubmitBatchRequest { submissions }).await.unwrap_err().code(),
            code
        );
    }
}
