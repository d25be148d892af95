//! Preemption: after SIGUSR1 the run checkpoints the next step it trains and then ends, to be resumed elsewhere.

use quorum_scheduler::Seconds;

/// Whether preemption was requested, and the last checkpoint decision sent to the learner.
#[derive(Debug, Default)]
pub(super) struct Preempt {
    since: Option<Seconds>,
    /// The last step handed out and whether it is checkpointed. All ranks must get the same decision.
    handed: Option<(u64, bool)>,
}

impl Preempt {
    /// Requests preemption.
    pub(super) fn ask(&mut self, now: Seconds) {
        if self.since.is_none() {
            tracing::info!("preemption requested: stopping after the next checkpoint");
            self.since = Some(now);
        }
    }

    pub(super) fn requested(&self) -> bool {
        self.since.is_some()
    }

    /// Whether the wait for the checkpoint has exceeded `timeout`.
    /// Without one, the ledger still has every group, and trained steps are replayed.
    pub(super) fn overdue(&self, now: Seconds, timeout: Seconds) -> bool {
        self.since.is_some_and(|since| now - since > timeout)
    }

    /// Whether any rank has been given the batch of `step`.
    pub(super) fn has_handed_out(&self, step: u64) -> bool {
        self.handed.is_some_and(|(handed, _)| handed == step)
    }

    /// Whether to checkpoint `step`; `due` is whether the schedule calls for it. The decision for a step never changes.
    pub(super) fn checkpoint(&mut self, step: u64, due: bool) -> bool {
        let due = match self.handed {
            Some((handed, decided)) if handed == step => decided,
            _ => self.requested() || due,
        };
        self.handed = Some((step, due));
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step_that_is_handed_out_makes_a_checkpoint() {
        let mut preempt = Preempt::default();
        assert!(!preempt.checkpoint(3, false));
        assert!(!preempt.overdue(1e9, 90.0));
        preempt.ask(10.0);
        assert!(!preempt.checkpoint(3, false), "other ranks were told so");
        assert!(preempt.checkpoint(4, false));
        assert!(preempt.requested());
        preempt.ask(99.0);
        assert!(!preempt.overdue(100.0, 90.0), "asked again, it has no more time");
        assert!(preempt.overdue(100.1, 90.0), "asked again, it has no more time");
    }
}
