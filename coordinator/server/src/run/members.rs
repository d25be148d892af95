//! Membership: joining, heartbeats, forming the learner group, and leaving.

use super::actor::Actor;
use super::command::Joined;
use quorum_core::text::count;
use quorum_proto::v1::{self, Role};
use quorum_scheduler::{Beat, Formation, Meeting, Member, Refusal};

/// In a fleet of more workers than this, only every so many changes are announced.
const ANNOUNCED_WORKERS: u64 = 20;

/// Why a member is removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    /// It called Leave.
    Left,
    ProcessEnded,
    GroupEnded,
}

impl Departure {
    fn describe(self) -> &'static str {
        match self {
            Self::Left => "left",
            Self::ProcessEnded => "its process ended",
            Self::GroupEnded => "its group ended",
        }
    }
}

/// The warning for a run whose workers use vLLM or SGLang.
pub const SERVED: &str = "sampling on a server: objective.correction compensates for rounding differences in its \
                          log-probs, and the run is not bitwise reproducible";

impl Actor {
    pub(super) fn join(&mut self, id: &str, member: Member) -> Result<Joined, Refusal> {
        self.not_failed()?;
        let now = self.epoch.now();
        let role = member.role;
        let rank = member.rank;
        // For workers that the launcher starts, this was logged at startup.
        if member.pid == 0 && ["vllm", "sglang"].iter().any(|kind| member.instruction_set.contains(kind)) {
            static WARNED: std::sync::Once = std::sync::Once::new();
            WARNED.call_once(|| tracing::warn!(id, "{SERVED}"));
        }
        let member = Member { joined: now, last_seen: now, ..member };
        let is_new = !self.state.is_member(id);
        self.state.join(now, id, member)?;
        if is_new && role == Role::RolloutWorker {
            self.announce_worker(id, "joined");
        }
        tracing::info!(id, ?role, rank, "joined");
        if role == Role::Learner {
            self.wake();
        }
        let start_weights_digest = self.state.digest(0).unwrap_or_default().to_owned();
        let learner = (role == Role::Learner).then(|| self.learner_start());
        Ok(Joined { start_weights_digest, learner })
    }

    pub(super) fn heartbeat(&mut self, r: v1::HeartbeatRequest) -> Result<Beat, Refusal> {
        let now = self.epoch.now();
        let caller = r.caller.unwrap_or_default();
        self.known(&caller)?;
        let id = &caller.caller_id;
        let beat = self.state.heartbeat(now, id, r.version, r.tokens_per_second, r.generated_tokens_total)?;
        self.pause.hear(id, r.disk_full);
        if r.idle && self.state.holds_nothing(now, id) {
            tracing::info!(id, "reassigning leases that their worker does not know about");
            self.wake();
        }
        Ok(beat)
    }

    pub(super) fn must_sleep(&mut self, caller: &v1::Caller, asleep: bool) -> Result<bool, Refusal> {
        self.known(caller)?;
        if asleep && self.state.sleeps(&caller.caller_id) {
            self.wake();
        }
        Ok(!asleep && self.state.is_learners_turn())
    }

    /// Handles Leave, even if the run has failed.
    pub(super) fn leave(&mut self, caller: &v1::Caller) -> Result<(), Refusal> {
        self.epoch.admit(caller)?;
        let id = &caller.caller_id;
        let is_worker = self.state.members().any(|(known, member)| known == id && member.role == Role::RolloutWorker);
        self.lose(id, Departure::Left);
        if is_worker {
            self.announce_worker(id, "left");
        }
        Ok(())
    }

    /// Tells the user that a worker has joined or left, unless the coordinator started that worker itself.
    fn announce_worker(&self, id: &str, change: &str) {
        if self.ended() || self.children.list().iter().any(|(name, _)| name == id) {
            return;
        }
        let workers = self.state.members().filter(|(_, member)| member.role == Role::RolloutWorker).count() as u64;
        if workers < ANNOUNCED_WORKERS || workers.is_multiple_of(ANNOUNCED_WORKERS) {
            self.observed.note(format!("{id} {change}; the run has {}", count(workers, "rollout worker")));
        }
    }

    pub(super) fn lose(&mut self, id: &str, departure: Departure) {
        let taken = self.state.remove(self.epoch.now(), id);
        self.weights.fanout.lose(id);
        tracing::info!(id, why = departure.describe(), leases = taken, "member gone");
        self.observed.gone(id, if departure == Departure::Left { "drain" } else { "worker_lost" }, taken);
        self.wake();
    }

    /// Checks that the caller is rank 0, which acts for all ranks.
    pub(super) fn first_speaks(&mut self, caller: &v1::Caller) -> Result<(), Refusal> {
        self.known(caller)?;
        self.state.touch_first(self.epoch.now(), &caller.caller_id)
    }

    /// Handles a rank's request to form the learner group.
    pub(super) fn form_group(&mut self, caller: &v1::Caller, meeting: Meeting) -> Result<(u64, Formation), Refusal> {
        self.known(caller)?;
        let met = self.state.group_formed();
        let formation = self.state.form_group(self.epoch.now(), &caller.caller_id, meeting)?;
        if !met && self.state.group_formed() {
            tracing::info!(
                ranks = self.state.terms().ranks,
                generation = self.state.generation(),
                "learner group formed"
            );
            self.wake();
        }
        Ok((self.state.generation(), formation))
    }
}
