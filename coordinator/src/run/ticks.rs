//! Periodic checks: missed heartbeats, expired leases, full disks and timeouts.

use super::actor::{Actor, TICK};
use super::command::RunEnd;
use super::pause::DiskSpace;
use quorum_scheduler::{Seconds, Waiting};

/// A tick that is more than this many seconds late means that the actor itself was stalled.
const STALL: Seconds = 0.5;

impl Actor {
    /// Extends deadlines after a slow disk or SIGSTOP stalled this task, so that no member times out for it. Call it
    /// before recording any time: a timestamp taken after the stall would be shifted into the future with the rest.
    pub(super) fn forgive_stall(&mut self) {
        let stood_still = self.epoch.since_tick() - TICK.as_secs_f64();
        if stood_still > STALL {
            self.state.forgive(stood_still);
            self.pause.forgive(stood_still);
            self.epoch.tick();
        }
    }

    pub(super) async fn tick(&mut self) {
        self.forgive_stall();
        let now = self.epoch.tick();
        let expired = self.state.tick(now);
        self.report_ended_leases();
        expired.members.iter().for_each(|(id, _)| self.weights.fanout.lose(id));
        if expired.deadline + expired.lost > 0 || !expired.members.is_empty() || self.state.overdue(now) {
            self.wake();
        }
        self.observed.expired(expired, &self.state);
        self.observed.look(now, &self.state, &self.inputs, &self.dir);
        if let Some(reason) = self.dir.lost().filter(|_| !self.has_ended()) {
            self.fail(reason).await;
        }
        if self.preempt.overdue(self.epoch.now(), self.inputs.config.cluster.preempt_seconds) {
            self.finish(RunEnd::Preempted).await;
        }
        self.stop_if_interrupted().await;
        if !self.state.group_formed() {
            self.observed.report_replay(now, None);
        }
        self.check_disk_space().await;
        let waiting = self.waiting_for();
        self.observed.waiting(waiting);
        if !self.has_ended()
            && let Some(reason) = self.state.late(now, &self.children.list())
        {
            let cause = self.last_failure.as_ref().map(|failure| format!("; before that, {failure}"));
            self.fail(reason + &cause.unwrap_or_default()).await;
        }
    }

    /// What the run is currently waiting for.
    pub(super) fn waiting_for(&self) -> Option<Waiting> {
        let now = self.epoch.now();
        let for_members = self.state.waiting(now, &self.children.list()).filter(|_| self.observed.repeating.is_none());
        let waiting = self.pause.waiting(now).or(for_members);
        waiting.filter(|_| !self.has_ended())
    }

    /// Starts, ends or times out a pause caused by a full disk.
    pub(super) async fn check_disk_space(&mut self) {
        if self.has_ended() {
            return;
        }
        self.forgive_stall();
        let now = self.epoch.now();
        let behind = self.observed.lines.catch_up(now, &self.dir);
        let state = &self.state;
        let heard = self.pause.find_full_disk(|id| state.is_member(id));
        let weights = self.weights.full().filter(|_| !state.learners().is_empty());
        let full = self.ledger.full().or(heard).or(weights).or(behind);
        match self.pause.look(now, full) {
            DiskSpace::Enough => return,
            DiskSpace::Short(message) => message.into_iter().for_each(|message| self.observed.note(message)),
            DiskSpace::GivenUp(reason) => self.fail(reason).await,
        }
        self.state.learner_lives(now);
    }
}
