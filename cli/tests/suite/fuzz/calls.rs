//! Fuzzes the messages of joined members, through the services' validation into the state machine and the ledger.

use crate::fake::coordinator::inputs;
use crate::fake::learner::Learner;
use crate::fake::worker::Worker;
use crate::fake::{PARAM_BYTES, caller, digest, join};
use crate::fuzz::ports::{RESPONSE_TIMEOUT, Served};
use crate::fuzz::survives;
use crate::wire::rpcs;
use bytes::{Buf, BufMut};
use prost::Message;
use quorum_core::TaskKind;
use quorum_core::group::Group;
use quorum_proto::v1;
use quorum_scheduler::Task;
use quorum_votes::check;
use std::cell::RefCell;
use std::sync::LazyLock;
use std::time::Duration;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// An input's first byte selects one of these calls; the rest is the message.
static CALLS: LazyLock<Vec<String>> = LazyLock::new(|| rpcs(&["Cluster", "Rollout", "Learner"]));
/// Number of calls after which the run is restarted, since its leases are used up by then.
const LIFE: u32 = 64;
/// These calls may wait for as long as the message requests; all others must reply.
const LONG_POLLS: [&str; 4] = ["Cluster/BroadcastWeights", "Rollout/Lease", "Learner/FormGroup", "Learner/NextBatch"];
const TRAINED: [u8; PARAM_BYTES] = [9; PARAM_BYTES];

/// A codec that sends raw bytes and discards replies.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        from.advance(from.remaining());
        Ok(Some(()))
    }
}

/// A member with work to do: a worker that holds leases, or a learner that has a step to commit.
struct Member {
    channel: Channel,
    caller: v1::Caller,
    /// Valid submissions for the leases of the first step.
    submissions: Vec<v1::SubmitRequest>,
    calls: u32,
    served: Served,
}

impl Member {
    fn join(id: &str) -> Self {
        let served = Served::start(&["eval.enabled=false", "cluster.prompts_per_lease=4"]);
        let url = &served.coordinator.url;
        let (channel, caller, submissions) = served.runtime.block_on(async {
            Learner::join(url, "learner", served.dir.path()).await.unwrap().publish().await.unwrap();
            let mut worker = Worker::join(url, "worker").await.unwrap();
            let mut submissions = Vec::new();
            for lease in worker.lease(4, 5.0).await.unwrap().leases {
                let lease_id = lease.lease_id;
                let fence = lease.fence;
                let group = worker.group(&lease).await.ok();
                if id == "learner" {
                    worker.submit(&lease, group.clone(), "").await.unwrap();
                }
                submissions.push(v1::SubmitRequest {
                    lease_id,
                    fence,
                    group,
                    generate_seconds: 0.1,
                    ..Default::default()
                });
            }
            let channel = Channel::from_shared(url.clone()).unwrap().connect().await.unwrap();
            (channel, caller(&worker.reply, id), submissions)
        });
        let member = Self { channel, caller, submissions, calls: 0, served };
        if id == "learner" {
            member.served.runtime.block_on(member.call(&publication())).unwrap();
        }
        member
    }

    async fn call(&self, input: &[u8]) -> Result<(), Status> {
        let Some((which, message)) = input.split_first() else { return Ok(()) };
        let path = &CALLS[usize::from(*which) % CALLS.len()];
        let name = path.trim_start_matches("/quorum.v1.");
        // In all other calls the caller is field 1. It is appended, because in protobuf the later occurrence wins.
        let caller = (!["Cluster/Join", "Rollout/SubmitBatch"].contains(&name)).then(|| self.caller.clone());
        let message = [message, &v1::LeaveRequest { caller, ..Default::default() }.encode_to_vec()].concat();
        let mut grpc = tonic::client::Grpc::new(self.channel.clone());
        grpc.ready().await.unwrap();
        let path = path.parse().unwrap();
        let answered = async {
            let mut reply = grpc.server_streaming(Request::new(message), path, Raw).await?.into_inner();
            while reply.message().await?.is_some() {}
            Ok(())
        };
        match LONG_POLLS.contains(&name) {
            true => tokio::time::timeout(Duration::from_millis(50), answered).await.unwrap_or(Ok(())),
            false => tokio::time::timeout(RESPONSE_TIMEOUT, answered).await.expect(name),
        }
    }
}

fn input(call: &str, message: &impl Message) -> Vec<u8> {
    let which = CALLS.iter().position(|name| name.ends_with(call)).unwrap();
    [vec![which as u8], message.encode_to_vec()].concat()
}

fn publication() -> Vec<u8> {
    let chunk = v1::WeightChunk {
        version: 1,
        total: PARAM_BYTES as u64,
        data: TRAINED.to_vec().into(),
        chunk_digest: blake3::hash(&TRAINED).as_bytes().to_vec().into(),
        weights_digest: digest(&TRAINED),
        ..Default::default()
    };
    input("Publish", &v1::PublishChunk { chunk: Some(chunk), ..Default::default() })
}

/// Variants of the call that each set one possibly numeric field to an extreme value.
fn extremes(call: &[u8]) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for field in 2..=7 {
        let mut changed = [(); 3].map(|()| call.to_vec());
        prost::encoding::uint64::encode(field, &u64::MAX, &mut changed[0]);
        prost::encoding::double::encode(field, &f64::MAX, &mut changed[1]);
        prost::encoding::double::encode(field, &f64::NAN, &mut changed[2]);
        all.extend(changed);
    }
    all
}

fn calls_of(id: &str, whole: &[Vec<u8>]) {
    let whole: Vec<_> = whole.iter().flat_map(|call| extremes(call)).chain(whole.iter().cloned()).collect();
    let member = RefCell::new(Member::join(id));
    survives(id, &whole, |input| {
        let mut member = member.borrow_mut();
        let reply = member.served.runtime.block_on(member.call(input));
        let status = member.served.alive();
        // The learner is trusted.
        assert!(id == "learner" || status["state"] != "failed", "a worker ended the run: {}", status["reason"]);
        member.calls += 1;
        // The run has failed, or the member has left it.
        let out = matches!(reply, Err(status) if [Code::Aborted, Code::FailedPrecondition].contains(&status.code()));
        if out || member.calls == LIFE {
            *member = Member::join(id);
        }
    });
}

#[test]
fn calls_of_a_worker() {
    let failed = vec![v1::RelayFailure { caller_id: "other".into(), reason: "timeout".into() }];
    let other = v1::JoinRequest { relay_address: "http://0.0.0.0:9".into(), ..join(v1::Role::RolloutWorker, "other") };
    let mut whole = vec![
        input("Join", &other),
        input("Heartbeat", &v1::HeartbeatRequest { version: 1, tokens_per_second: 2.0, ..Default::default() }),
        input("FetchWeights", &v1::FetchWeightsRequest { offset: 4, ..Default::default() }),
        input("LocateWeights", &v1::LocateWeightsRequest { have_versions: vec![1], ..Default::default() }),
        input("ReportWeights", &v1::ReportWeightsRequest { bytes: 64, seconds: 0.5, failed, ..Default::default() }),
        input(
            "Lease",
            &v1::LeaseRequest { capacity: 2, wait_seconds: 1e-4, top_up: Some(0), partial: true, ..Default::default() },
        ),
    ];
    let Member { mut submissions, caller, .. } = Member::join("worker");
    submissions.iter_mut().for_each(|submission| submission.caller = Some(caller.clone()));
    whole.push(input("SubmitBatch", &v1::SubmitBatchRequest { submissions }));
    calls_of("worker", &whole);
}

#[test]
fn calls_of_a_learner() {
    let commit = v1::CommitRequest {
        version: 1,
        weights_digest: digest(&TRAINED),
        metrics: [("loss".to_owned(), 0.5)].into(),
        timings: [("learner_seconds".to_owned(), 0.5)].into(),
        ..Default::default()
    };
    let commit = input("Commit", &commit);
    let learner = Member::join("learner");
    learner.served.runtime.block_on(learner.call(&commit)).unwrap();
    assert_eq!(crate::fake::coordinator::history(learner.served.dir.path()).committed(), 1, "undamaged, it counts");
    drop(learner);
    let groups = vec![v1::RefusedGroup { slot: 1, nats: 184.0, reason: "unreadable".into() }];
    let broadcast = v1::BroadcastRequest { fabric: "f".into(), collective_id: vec![1].into(), ..Default::default() };
    let whole = [
        input("FormGroup", &v1::FormGroupRequest { world: 1, transport: "mpi".into(), ..Default::default() }),
        input("NextBatch", &v1::NextBatchRequest { wait_seconds: 1e-4, ..Default::default() }),
        input("Refuse", &v1::RefuseRequest { groups, ..Default::default() }),
        input("BroadcastWeights", &broadcast),
        publication(),
        commit,
    ];
    calls_of("learner", &whole);
}

/// Bypasses the network, so that many more inputs can be tried.
#[test]
fn groups_are_checked_and_rewarded() {
    let dir = tempfile::tempdir().unwrap();
    let rewards = ["majority", "margin", "novelty", "expected", "confidence_weighted"];
    let all_inputs = rewards.map(|reward| inputs(dir.path(), &[&format!("rollout.reward={reward}")]));
    let task = Task { purpose: TaskKind::Train, step: 0, slot: 0 };
    let rewarded = |bytes: &[u8]| {
        let group = Group::try_from(v1::GroupMsg::decode(bytes).ok()?).ok()?;
        let answers = check::validate(&all_inputs[0], task, 0, &group).ok()?;
        all_inputs
            .iter()
            .try_for_each(|m| check::reward_or_grade(m, task, group.clone(), answers.clone()).ok().map(drop))
    };
    let whole = Member::join("worker").submissions[0].group.as_ref().unwrap().encode_to_vec();
    assert!(rewarded(&whole).is_some(), "undamaged, it is rewarded");
    survives("groups", &[whole], |bytes| _ = rewarded(bytes));
}
