//! Who takes part: rollout workers and the ranks of the learner, and when they were last heard of.

use super::Seconds;
use super::speed::{Cost, Speed};
use quorum_proto::v1::Role;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// Members that a worker's part is worked out among. With all of a thousand, a lease would cost the owner more than its groups.
const PEERS: usize = 64;

/// A joined process.
#[derive(Debug, Clone)]
pub struct Member {
    pub role: Role,
    /// Of a learner in its group.
    pub rank: u32,
    /// 0 = not told.
    pub pid: u32,
    pub metrics_address: String,
    pub instruction_set: String,
    pub joined: Seconds,
    pub last_seen: Seconds,
    /// Policy version it serves.
    pub version: u64,
    pub tokens_per_second: f64,
    pub generated_tokens: u64,
    /// Groups of it that were accepted.
    pub delivered: u64,
    /// Prompts that it could not answer, while nobody else was there and it had answered none.
    pub doubts: usize,
    pub speed: Speed,
    /// Leases taken back from it that it has not been told of.
    pub cancelled: Vec<u64>,
    /// Why a worker gets no more prompts, if so.
    pub unfit: Option<String>,
}

/// `id (process 12)`, for messages.
pub(super) fn named(id: &str, pid: u32) -> String {
    if pid == 0 { format!("`{id}`") } else { format!("`{id}` (process {pid})") }
}

impl Member {
    /// A process that joins now.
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
        }
    }

    /// Whether it is a worker that gets prompts.
    fn works(&self) -> bool {
        self.role == Role::RolloutWorker && self.unfit.is_none()
    }
}

/// Why a call is not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// Join (again) first.
    Rejoin(String),
    /// Never under this run.
    Forbidden(String),
    /// The run has failed, for this reason.
    Failed(String),
    /// Not at present: say it again.
    Later(String),
}

/// Answer to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beat {
    /// Leases that are no longer the caller's.
    pub cancelled: Vec<u64>,
    /// Why the caller must stop, if it must.
    pub stop: Option<String>,
}

/// Members by caller id.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<String, Member>,
    /// Rollout workers among them that get prompts: asked for with every lease.
    workers: usize,
}

impl Members {
    pub(super) fn insert(&mut self, id: &str, member: Member) {
        self.workers += usize::from(member.works());
        let before = self.by_id.insert(id.to_owned(), member);
        self.workers -= usize::from(before.is_some_and(|m| m.works()));
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        self.workers -= usize::from(member.works());
        Some(member)
    }

    /// Gives workers no more prompts; how many that are.
    pub(super) fn bar(&mut self, ids: &[String], reason: &str) -> usize {
        let barred = self.by_id.iter_mut().filter(|(id, m)| m.works() && ids.contains(id));
        let n = barred.map(|(_, m)| (m.unfit, m.speed) = (Some(reason.to_owned()), Speed::default())).count();
        self.workers -= n;
        n
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.by_id.get_mut(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter()
    }

    /// The other members; of many a sample, those that follow by name.
    pub(super) fn peers(&self, id: &str) -> impl Iterator<Item = &Member> {
        let after = self.by_id.range::<str, _>((Excluded(id), Unbounded));
        after.chain(self.by_id.range::<str, _>((Unbounded, Excluded(id)))).map(|(_, m)| m).take(PEERS)
    }

    /// How many of `prompts` fall to a member and its peers.
    pub(super) fn share_of_peers(&self, prompts: usize) -> usize {
        (prompts * (PEERS + 1)).div_ceil(self.by_id.len().max(PEERS + 1))
    }

    /// Those of a role; of the workers those that get prompts.
    pub(super) fn count(&self, role: Role) -> usize {
        if role == Role::RolloutWorker {
            return self.workers;
        }
        self.by_id.values().filter(|m| m.role == role).count()
    }

    /// What a worker takes for its prompts; one that has not answered yet is taken for the quickest of the others.
    pub(super) fn cost(&self, id: &str) -> Option<Cost> {
        self.get(id).and_then(|m| m.speed.cost()).or_else(|| {
            let known = self.by_id.values().filter_map(|m| m.speed.cost());
            known.min_by(|a, b| a.of(1).total_cmp(&b.of(1)))
        })
    }

    /// Ids of the rollout workers that get prompts.
    pub(super) fn workers(&self) -> impl Iterator<Item = &str> {
        self.by_id.iter().filter(|(_, m)| m.works()).map(|(id, _)| id.as_str())
    }

    /// Learners by caller id.
    pub(super) fn learners(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter().filter(|(_, m)| m.role == Role::Learner)
    }

    /// Who holds a rank of the learner.
    pub(super) fn rank(&self, rank: u32) -> Option<&String> {
        self.learners().find(|(_, m)| m.rank == rank).map(|(id, _)| id)
    }

    pub(super) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(super) fn with_pid(&self, pid: u32) -> Option<String> {
        self.by_id.iter().find(|(_, m)| pid != 0 && m.pid == pid).map(|(id, _)| id.clone())
    }

    /// Notes a sign of life.
    pub(super) fn touch(&mut self, id: &str, now: Seconds) -> Result<&mut Member, Refusal> {
        match self.by_id.get_mut(id) {
            Some(m) => {
                m.last_seen = m.last_seen.max(now);
                Ok(m)
            }
            None => Err(Refusal::Rejoin(format!("`{id}` is not joined (any more): join again"))),
        }
    }

    /// Everyone was heard of that much later.
    pub(super) fn forgive(&mut self, seconds: Seconds) {
        self.by_id.values_mut().for_each(|m| m.last_seen += seconds);
    }

    /// Members not heard of since `before`.
    pub(super) fn silent(&self, before: Seconds) -> Vec<String> {
        self.by_id.iter().filter(|(_, m)| m.last_seen < before).map(|(id, _)| id.clone()).collect()
    }
}
