//! The Cluster service: membership, and the downloads that every process uses.

use super::auth::{counted, not_its_role};
use super::look::Look;
use super::names::Names;
use super::{ChunkStream, Shared, entry};
use crate::authority::ServerIdentity;
use quorum_cluster::certificate::{Holder, Revoked};
use quorum_cluster::member::MemberFailure;
use quorum_proto::PROTOCOL_VERSION;
use quorum_proto::v1::cluster_server::Cluster;
use quorum_proto::v1::{self, Role};
use quorum_scheduler::Member;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(super) struct ClusterService {
    pub shared: Shared,
    pub look: Look,
    pub names: Names,
    /// For the relays of workers that have only a secret.
    pub relay_identity: Option<ServerIdentity>,
    pub revoked: Option<Revoked>,
}

impl ClusterService {
    /// For the members' own listeners.
    fn list_revoked_keys(&self) -> Vec<bytes::Bytes> {
        self.revoked.as_ref().map(Revoked::list_keys).unwrap_or_default()
    }

    fn admit(&self, request: v1::JoinRequest) -> Result<(Role, v1::JoinRequest), Status> {
        let refuse = |reason: String| Err(counted("forbidden", Status::permission_denied(reason)));
        let request = match entry::join(request) {
            Ok(request) => request,
            Err(reason) => return refuse(reason),
        };
        let inputs = &self.shared.inputs;
        if request.protocol_version != PROTOCOL_VERSION {
            return refuse(format!(
                "protocol {} is spoken here, the caller speaks {} (Quorum {}): run processes of one version",
                PROTOCOL_VERSION, request.protocol_version, request.quorum_version
            ));
        }
        if !request.run_id.is_empty() && request.run_id != self.shared.run_id {
            return refuse(format!("this is run {}, the caller wants run {}", self.shared.run_id, request.run_id));
        }
        if !request.config_digest.is_empty() && request.config_digest != inputs.config_digest {
            return refuse(format!(
                "this run has configuration {}, the caller wants {}",
                inputs.config_digest, request.config_digest
            ));
        }
        match Role::try_from(request.role) {
            Ok(Role::Learner) if inputs.within.is_some() => {
                Err(Status::unavailable("the voters are still answering; raise --join-seconds to wait for them"))
            }
            Ok(Role::Learner) if inputs.sample_only.is_some() => {
                refuse("this run only samples and takes no learner".into())
            }
            Ok(Role::Learner) if request.world.max(1) != inputs.config.learner.ranks => refuse(format!(
                "this run has learner.ranks = {}, the caller is rank {} of {}",
                inputs.config.learner.ranks, request.rank, request.world
            )),
            Ok(Role::Unspecified) | Err(_) => refuse(format!("role {} is not known", request.role)),
            Ok(role) => Ok((role, request)),
        }
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        let address = request.remote_addr().map(|a| a.ip().to_canonical());
        let holder @ Holder { roles, .. } = Holder::identify(request.extensions());
        let (_, call, request) = request.into_parts();
        if request.role() == Role::Learner && !roles.learner {
            return Err(not_its_role(&call, "join as a learner"));
        }
        let (role, request) = self.admit(request)?;
        match role {
            Role::RolloutWorker if !roles.worker => return Err(not_its_role(&call, "join as a worker")),
            _ => self.names.claim(&holder, &request.caller_id, |id| self.shared.weights.fanout.knows(id))?,
        }
        let member = Member {
            rank: request.rank,
            pid: request.pid,
            metrics_address: request.metrics_address,
            instruction_set: request.instruction_set,
            host: request.host,
            reconnect_seconds: request.reconnect_seconds as f64,
            ..Member::new(role, 0.0)
        };
        let id = request.caller_id.clone();
        let joined = match request.held {
            Some(held) => self.shared.run.carry_on(id, member, held).await?,
            None => self.shared.run.join(id, member).await?,
        };
        let relay_identity = self.relay_identity.clone().filter(|_| request.relay_address.starts_with("https://"));
        let ServerIdentity { chain: relay_certificate, key: relay_key } = relay_identity.unwrap_or_default();
        self.shared.weights.fanout.join(&request.caller_id, request.relay_address, address);
        let inputs = &self.shared.inputs;
        Ok(Response::new(v1::JoinReply {
            run_id: self.shared.run_id.clone(),
            epoch: self.shared.epoch,
            config_toml: inputs.config_toml.clone(),
            config_digest: inputs.config_digest.clone(),
            model_files: inputs.model_files().to_vec(),
            start_weights_digest: joined.start_weights_digest,
            heartbeat_seconds: inputs.config.cluster.heartbeat_seconds,
            max_message_bytes: inputs.config.cluster.max_message_bytes as u64,
            learner: joined.learner,
            frozen_digest: inputs.frozen().map(|f| f.digest.clone()).unwrap_or_default(),
            frozen_bf16: inputs.frozen().is_some_and(|f| f.source.bf16()),
            frozen_stamp: inputs.frozen().and_then(|f| f.stamp.clone()).unwrap_or_default(),
            frozen_tokens: inputs.processor().map(|model| model.retained_tokens().to_vec()).unwrap_or_default(),
            sample_only: inputs.sample_only.is_some(),
            followed: inputs.within.is_some(),
            relay_certificate,
            relay_key,
            other_model: inputs.is_other_model,
            revoked_keys: self.list_revoked_keys(),
        }))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Result<Response<v1::HeartbeatReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let r = request.into_inner();
        let disk_full = entry::reason(&r.disk_full);
        let beat = self
            .shared
            .run
            .heartbeat(v1::HeartbeatRequest { caller: Some(entry::caller(r.caller)), disk_full, ..r })
            .await?;
        let stop = beat.stop.is_some();
        let reason = beat.stop.unwrap_or_default();
        let reply = v1::HeartbeatReply {
            stop,
            reason,
            cancelled_leases: beat.cancelled,
            rank_lost: beat.is_rank_lost,
            revoked_keys: self.list_revoked_keys(),
        };
        Ok(Response::new(reply))
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let v1::LeaveRequest { caller, reason, failed, lacks_run_dir } = request.into_inner();
        let caller = entry::caller(caller);
        if failed {
            let failure = MemberFailure { message: entry::error_message(&reason), lacks_run_dir };
            self.shared.run.leave_after_failure(caller, failure).await?;
        } else {
            self.shared.run.leave(caller).await?;
        }
        Ok(Response::new(v1::LeaveReply {}))
    }

    type FetchBlobStream = ChunkStream<v1::BlobChunk>;

    async fn fetch_blob(
        &self,
        request: Request<v1::FetchBlobRequest>,
    ) -> Result<Response<Self::FetchBlobStream>, Status> {
        super::blobs::fetch(&self.shared, request).await.map(Response::new)
    }

    type FetchWeightsStream = ChunkStream<v1::WeightChunk>;

    async fn fetch_weights(
        &self,
        request: Request<v1::FetchWeightsRequest>,
    ) -> Result<Response<Self::FetchWeightsStream>, Status> {
        super::weights::version(&self.shared, request.into_inner()).await.map(Response::new)
    }

    type FetchFrozenStream = ChunkStream<v1::WeightChunk>;

    async fn fetch_frozen(
        &self,
        request: Request<v1::FetchFrozenRequest>,
    ) -> Result<Response<Self::FetchFrozenStream>, Status> {
        super::weights::frozen(&self.shared, request.get_ref()).map(Response::new)
    }

    async fn locate_weights(
        &self,
        request: Request<v1::LocateWeightsRequest>,
    ) -> Result<Response<v1::LocateWeightsReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        super::weights::locate(&self.shared, request.into_inner()).await.map(Response::new)
    }

    async fn report_weights(
        &self,
        request: Request<v1::ReportWeightsRequest>,
    ) -> Result<Response<v1::ReportWeightsReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        super::weights::report(&self.shared, request.into_inner()).map(Response::new)
    }

    async fn broadcast_weights(
        &self,
        request: Request<v1::BroadcastRequest>,
    ) -> Result<Response<v1::BroadcastReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let roles = Holder::identify(request.extensions()).roles;
        if !roles.learner && !request.get_ref().collective_id.is_empty() {
            return Err(not_its_role(request.extensions(), "begin a broadcast"));
        }
        super::weights::broadcast(&self.shared, request.into_inner()).await.map(Response::new)
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        let status = self.look.status().await.ok_or_else(|| Status::unavailable("the coordinator is shutting down"))?;
        Ok(Response::new(v1::StatusReply { json: status.to_string() }))
    }
}
