//! The run's members (rollout workers and learner ranks) and when each was last seen.

use super::Seconds;
use super::speed::{Cost, Speed};
use bytes::Bytes;
use quorum_proto::v1::Role;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// Maximum peers considered when computing a worker's share.
/// With a thousand, granting a lease would cost the owner task more than handling its groups.
const MAX_PEERS: usize = 64;

/// A joined process.
#[derive(Debug, Clone)]
pub struct Member {
    pub role: Role,
    /// A learner's rank in its group.
    pub rank: u32,
    /// 0 if not reported.
    pub pid: u32,
    pub metrics_address: String,
    pub instruction_set: String,
    pub joined: Seconds,
    pub last_seen: Seconds,
    /// Policy version it serves.
    pub version: u64,
    pub tokens_per_second: f64,
    pub generated_tokens: u64,
    /// Number of its groups that were accepted.
    pub delivered: u64,
    /// Number of prompts it failed while it was the only worker and had not answered any.
    pub doubts: usize,
    pub speed: Speed,
    /// Its revoked leases that it has not been notified of yet.
    pub cancelled: Vec<u64>,
    /// The reason, if the worker is barred from further prompts.
    pub unfit: Option<String>,
    /// The name of its machine; empty if not reported.
    pub host: String,
    /// How long it waits for the coordinator in an outage; 0 if not reported.
    pub reconnect_seconds: Seconds,
    /// Whether it is fetching the model, or its inference server is starting.
    pub starting: bool,
    /// Unlike `last_seen`, this is not renewed by a long poll whose caller has gone.
    pub last_heartbeat: Seconds,
    /// Its metrics page as its heartbeats carry it.
    pub metrics_page: Bytes,
}

/// `id (process 12)`, for messages.
pub(super) fn describe_process(id: &str, pid: u32) -> String {
    if pid == 0 { format!("`{id}`") } else { format!("`{id}` (process {pid})") }
}

impl Member {
    /// Creates a member that joins at `now`.
    pub fn new(role: Role, now: Seconds) -> Self {
        Self {
            role,
            rank: 0,
            pid: 0,
            metrics_address: String::new(),
            instruction_set: String::new(),
            joined: now,
            last_seen: now,
            version: 0,
            tokens_per_second: 0.0,
            generated_tokens: 0,
            delivered: 0,
            doubts: 0,
            speed: Speed::default(),
            cancelled: Vec::new(),
            unfit: None,
            host: String::new(),
            reconnect_seconds: 0.0,
            starting: false,
            last_heartbeat: now,
            metrics_page: Bytes::new(),
        }
    }

    /// Names this member for messages, with its machine if that is known.
    pub fn describe(&self, id: &str) -> String {
        if self.host.is_empty() { format!("`{id}`") } else { format!("`{id}` on {}", self.host) }
    }

    /// Whether this is a rollout worker that is not barred.
    fn is_eligible_worker(&self) -> bool {
        self.role == Role::RolloutWorker && self.unfit.is_none()
    }
}

/// Why a call is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The caller must join or rejoin first.
    Rejoin(String),
    /// The call is never allowed in this run.
    Forbidden(String),
    /// The run has failed, for this reason.
    Failed(String),
    /// The caller should retry later.
    Later(String),
}

/// The reply to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beat {
    /// Leases that are no longer the caller's.
    pub cancelled: Vec<u64>,
    /// Why the caller must stop, if it must.
    pub stop: Option<String>,
    /// Whether the caller is a learner rank whose group waits for a lost one.
    pub is_rank_lost: bool,
}

/// Members by caller id.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<String, Member>,
    /// Number of rollout workers that are not barred; cached because every lease request reads it.
    worker_count: usize,
}

impl Members {
    /// Adds a member, in place of any other with that id.
    pub(super) fn insert(&mut self, id: &str, member: Member) {
        self.remove(id);
        if member.is_eligible_worker() {
            self.worker_count += 1;
        }
        self.by_id.insert(id.to_owned(), member);
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        if member.is_eligible_worker() {
            self.worker_count -= 1;
        }
        Some(member)
    }

    /// Bars the workers `ids` from further prompts. Returns how many were newly barred.
    pub(super) fn bar(&mut self, ids: &[String], reason: &str) -> usize {
        let mut newly_barred = 0;
        for (id, member) in &mut self.by_id {
            if member.is_eligible_worker() && ids.contains(id) {
                member.unfit = Some(reason.to_owned());
                member.speed = Speed::default();
                newly_barred += 1;
            }
        }
        self.worker_count -= newly_barred;
        newly_barred
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.by_id.get_mut(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter()
    }

    /// Up to `MAX_PEERS` other members: those that follow `id` in sorted order, wrapping around.
    pub(super) fn peers(&self, id: &str) -> impl Iterator<Item = &Member> {
        let after = self.by_id.range::<str, _>((Excluded(id), Unbounded));
        let before = self.by_id.range::<str, _>((Unbounded, Excluded(id)));
        after.chain(before).map(|(_, member)| member).take(MAX_PEERS)
    }

    /// The part of `prompts` that a member and its peers should handle together.
    pub(super) fn share_of_peers(&self, prompts: usize) -> usize {
        let with_peers = MAX_PEERS + 1;
        (prompts * with_peers).div_ceil(self.by_id.len().max(with_peers))
    }

    /// Counts the members with `role`, excluding barred workers.
    pub(super) fn count(&self, role: Role) -> usize {
        if role == Role::RolloutWorker {
            return self.worker_count;
        }
        self.by_id.values().filter(|member| member.role == role).count()
    }

    /// A worker's estimated cost. A worker that has not answered yet is assumed to match the fastest of the others.
    pub(super) fn cost(&self, id: &str) -> Option<Cost> {
        self.measured_cost(id).or_else(|| self.fastest_cost())
    }

    /// A worker's cost according to its own answers; `None` if it has not answered yet.
    pub(super) fn measured_cost(&self, id: &str) -> Option<Cost> {
        self.get(id)?.speed.cost()
    }

    /// The cost of the worker that answers a single prompt soonest; `None` if none has answered yet.
    pub(super) fn fastest_cost(&self) -> Option<Cost> {
        let measured = self.by_id.values().filter_map(|member| member.speed.cost());
        measured.min_by(|a, b| a.duration(1).total_cmp(&b.duration(1)))
    }

    /// The id of each worker that is barred from further prompts, and the reason.
    pub(super) fn barred_workers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_id.iter().filter_map(|(id, member)| Some((id.as_str(), member.unfit.as_deref()?)))
    }

    /// Ids of the rollout workers that are not barred.
    pub(super) fn eligible_workers(&self) -> impl Iterator<Item = &str> {
        self.by_id.iter().filter(|(_, member)| member.is_eligible_worker()).map(|(id, _)| id.as_str())
    }

    /// Learners by caller id.
    pub(super) fn learners(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter().filter(|(_, member)| member.role == Role::Learner)
    }

    /// Caller id of the learner that holds `rank`.
    pub(super) fn holder_of_rank(&self, rank: u32) -> Option<&String> {
        self.learners().find(|(_, member)| member.rank == rank).map(|(id, _)| id)
    }

    pub(super) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(super) fn find_by_pid(&self, pid: u32) -> Option<String> {
        self.by_id.iter().find(|(_, member)| pid != 0 && member.pid == pid).map(|(id, _)| id.clone())
    }

    /// Updates a member's last-seen time.
    pub(super) fn touch(&mut self, id: &str, now: Seconds) -> Result<&mut Member, Refusal> {
        let Some(member) = self.by_id.get_mut(id) else {
            return Err(Refusal::Rejoin(format!("`{id}` is not joined (any more): join again")));
        };
        member.last_seen = member.last_seen.max(now);
        Ok(member)
    }

    /// Moves every member's last-seen time forward by `seconds`.
    pub(super) fn forgive(&mut self, seconds: Seconds) {
        for member in self.by_id.values_mut() {
            member.last_seen += seconds;
        }
    }

    /// The caller id and process id of each member that has not been seen since `time`.
    pub(super) fn silent_since(&self, time: Seconds) -> Vec<(String, u32)> {
        let silent = self.by_id.iter().filter(|(_, member)| member.last_seen < time);
        silent.map(|(id, member)| (id.clone(), member.pid)).collect()
    }
}
