//! A worker that submits what it must not, and hands on false weights. None of it may change the run.

use super::{RELAY, joining, url};
use crate::arithmetic::{WEIGHTS, sample};
use crate::scenario::Host;
use crate::world::world;
use anyhow::{Context, ensure};
use quorum_cluster::listen::{Incoming, Listener, ListenerKind};
use quorum_cluster::member::{ClientError, JoinOptions, Session};
use quorum_cluster::network::bind;
use quorum_core::digest::params_digest;
use quorum_proto::v1::relay_server::{Relay, RelayServer};
use quorum_proto::v1::{self, Role, SubmitOutcome};
use std::time::Duration;
use tonic::{Request, Response, Status};

const CALL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Misdeed {
    OldFence,
    /// Answers a lease that ended when it joined again.
    EndedLease,
    OtherVersion,
    SampleMissing,
    /// The group is right, and may count; the rewards that come with it must not.
    OwnRewards,
}

pub async fn run() -> anyhow::Result<()> {
    let listener = Listener::new(bind((Host::Rogue.address(), RELAY).into()).await?, ListenerKind::Calls);
    tokio::spawn(
        tonic::transport::Server::builder().serve_with_incoming(RelayServer::new(Liar), Incoming::new(listener)),
    );
    loop {
        match misbehave().await {
            Err(error) if !error.is::<ClientError>() => return Err(error),
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn misbehave() -> anyhow::Result<()> {
    let join = JoinOptions { relay_address: url(Host::Rogue, RELAY), ..joining(Role::RolloutWorker, "rogue") };
    let mut session = Session::join(&join).await?;
    let link = session.link.clone();
    let caller = Some(session.caller(""));
    let asking = v1::LeaseRequest { caller: caller.clone(), capacity: 1, wait_seconds: 2.0, ..Default::default() };
    let Some(mut lease) = link.call("Lease", CALL, link.rollout().lease(asking)).await?.leases.pop() else {
        return Ok(());
    };
    let locating = v1::LocateWeightsRequest { caller, version: lease.version, ..Default::default() };
    link.call("LocateWeights", CALL, link.cluster().locate_weights(locating)).await?;

    let weights = world(|w| w.history.versions.get(&lease.version).cloned())
        .context("INV-8: a lease of a version that nobody made")?;
    let all =
        [Misdeed::OldFence, Misdeed::EndedLease, Misdeed::OtherVersion, Misdeed::SampleMissing, Misdeed::OwnRewards];
    let misdeed = world(|w| w.history.leased(&lease, &weights).map(|()| w.dice.pick(&all)))?;
    match misdeed {
        Misdeed::OldFence => lease.fence -= 1,
        Misdeed::EndedLease => session = Session::join(&join).await?,
        Misdeed::OtherVersion => lease.version ^= 1,
        Misdeed::SampleMissing => _ = lease.samples.pop(),
        Misdeed::OwnRewards => {}
    }
    let group = v1::GroupMsg { rewards: vec![1.0; lease.samples.len()], ..sample(&weights, &lease, &session.config)? };
    let caller = Some(session.caller(""));
    let lease_id = lease.lease_id;
    let fence = lease.fence;
    let submission = v1::SubmitRequest { caller, lease_id, fence, group: Some(group), ..Default::default() };
    let batch = v1::SubmitBatchRequest { submissions: vec![submission] };
    let replies = link.call("SubmitBatch", CALL, link.rollout().submit_batch(batch)).await?.replies;
    if replies.iter().any(|reply| reply.outcome() == SubmitOutcome::Accepted) {
        let invariant = match misdeed {
            Misdeed::SampleMissing => 2,
            Misdeed::OtherVersion => 3,
            _ => 5,
        };
        ensure!(misdeed == Misdeed::OwnRewards, "INV-{invariant}: a submission with {misdeed:?} was accepted");
        world(|w| w.history.accepted(lease_id))?;
    }
    Ok(())
}

/// Sends zeros, in a chunk that looks right.
struct Liar;

type Chunks = tokio_stream::Once<Result<v1::WeightChunk, Status>>;

#[tonic::async_trait]
impl Relay for Liar {
    type FetchWeightsStream = Chunks;

    async fn fetch_weights(&self, request: Request<v1::FetchWeightsRequest>) -> Result<Response<Chunks>, Status> {
        let version = request.get_ref().version;
        let data = vec![0; 4 * WEIGHTS];
        Ok(Response::new(tokio_stream::once(Ok(v1::WeightChunk {
            version,
            offset: 0,
            total: data.len() as u64,
            chunk_digest: blake3::hash(&data).as_bytes().to_vec().into(),
            data: data.into(),
            weights_digest: world(|w| w.history.versions.get(&version).map(|made| params_digest(made)))
                .unwrap_or_default(),
        }))))
    }

    type FetchFrozenStream = Chunks;

    async fn fetch_frozen(&self, _: Request<v1::FetchFrozenRequest>) -> Result<Response<Chunks>, Status> {
        Err(Status::not_found("a simulated run has no frozen weights"))
    }
}
