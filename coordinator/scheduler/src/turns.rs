//! Colocation: the workers' servers and the learner take turns on the same GPUs. It is the learner's turn while it
//! loads and while it trains. It gives its memory back before it publishes, and a server wakes only for a lease.

use super::Seconds;
use super::phase::Phase;
use super::run::RunState;
use std::collections::BTreeMap;

/// How long a departed worker still counts as awake.
/// By then its server has exited, or the worker has returned and put it to sleep.
const LINGER: Seconds = 30.0;
/// Placeholder id for an earlier coordinator's workers, until the first worker joins.
const UNKNOWN: &str = "";

#[derive(Debug)]
pub(super) struct Turns {
    /// Workers whose servers may hold GPU memory, and until when.
    awake: BTreeMap<String, Seconds>,
    /// The current learner ranks have published the newest version.
    pub loaded: bool,
}

impl Turns {
    /// Marks a worker as awake; called when it joins or gets a lease.
    pub fn wakes(&mut self, id: &str) {
        self.awake.remove(UNKNOWN);
        self.awake.insert(id.to_owned(), Seconds::INFINITY);
    }

    pub fn gone(&mut self, now: Seconds, id: &str) {
        self.awake.retain(|_, until| *until > now);
        self.awake.entry(id.to_owned()).and_modify(|until| *until = now + LINGER);
    }
}

impl RunState {
    /// Turns colocation on or off.
    pub fn colocated(self, on: bool) -> Self {
        Self { turns: on.then(|| Turns { awake: [(UNKNOWN.to_owned(), LINGER)].into(), loaded: false }), ..self }
    }

    /// Whether the servers must sleep.
    pub fn is_learners_turn(&self) -> bool {
        let trains = matches!(self.phase, Phase::Train { .. });
        self.turns.as_ref().is_some_and(|turns| self.needs_learner() && (trains || !turns.loaded))
    }

    /// Whether the learner may use its GPUs.
    pub fn learner_may_compute(&self, now: Seconds) -> bool {
        self.turns
            .as_ref()
            .is_none_or(|turns| self.is_learners_turn() && turns.awake.values().all(|until| *until <= now))
    }

    /// Records that a worker's servers are asleep. Returns true if they counted as awake before.
    pub fn sleeps(&mut self, id: &str) -> bool {
        self.turns.as_mut().is_some_and(|turns| turns.awake.remove(id).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::terms;
    use super::super::{Member, Recovered, Terms};
    use super::*;
    use quorum_proto::v1::Role;

    #[test]
    fn servers_and_learner_never_have_the_gpus_together() {
        let mut s =
            RunState::new(Terms { questions: 0, leased_slots: 1, ..terms() }, Recovered::default()).colocated(true);
        let join = |s: &mut RunState, id, role| s.join(0.0, id, Member::new(role, 0.0)).unwrap();
        join(&mut s, "learner", Role::Learner);
        assert!(!s.learner_may_compute(0.0), "a server may be awake from before");
        join(&mut s, "w", Role::RolloutWorker);
        assert!(!s.learner_may_compute(1e9) && s.sleeps("w") && s.learner_may_compute(0.0));
        s.published(0.0, 0, "v0");
        assert!(!s.is_learners_turn() && !s.learner_may_compute(0.0));

        join(&mut s, "learner", Role::Learner);
        assert!(s.grant(0.0, "w", 1).unwrap().is_empty(), "a learner that restarts loads first");
        s.published(0.0, 0, "v0");
        let grant = s.grant(0.0, "w", 1).unwrap().remove(0);
        s.submit(0.0, "w", grant.lease, grant.fence, 0).unwrap();
        s.recorded(0.0, grant.task);
        assert!(s.is_learners_turn() && !s.learner_may_compute(1e9), "the lease woke it");
        s.remove(5.0, "w");
        assert!(!s.learner_may_compute(LINGER) && s.learner_may_compute(5.0 + LINGER));
    }
}
