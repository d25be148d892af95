//! Reports the checks for drift, and finds the checkpoint from before it. The module `sentinel` acts on them.

use super::actor::Actor;
use quorum_core::config::OnTrip;
use quorum_core::drift::{Drift, DriftCheck, DriftVerdict};
use quorum_core::metric;

impl Actor {
    pub(super) fn assess_drift(&self) -> Option<Drift> {
        let saved_steps = Vec::from_iter(self.list_checkpoints_on_disk().map(|checkpoint| checkpoint.steps));
        self.inputs.assess_drift(self.guard.sentinel.rollbacks(), &saved_steps)
    }

    /// The checks so far, if the newest one shows drift and the user has not turned them off since.
    pub(super) fn find_drift(&self) -> Option<Drift> {
        self.assess_drift().filter(|drift| self.inputs.config.sentinel.drift && drift.has_drifted())
    }

    /// When the coordinator starts: says if the settings leave nothing to check, and restores the gauges.
    pub(super) fn restore_drift(&self) {
        let Some(drift) = self.assess_drift() else { return };
        if let Some(&newest) = drift.checks.last() {
            export_check(newest);
        }
        if self.inputs.drift.schedule.rows == 0 && self.state.committed() == 0 {
            self.observed.note(format!("drift check: {}", drift.line));
        }
    }

    /// Reports the check of this version, once all of its answers are durable.
    pub(super) fn announce_drift(&mut self, version: u64) {
        let Some(drift) = self.assess_drift() else { return };
        if version == 0 {
            let clear = self.inputs.drift.lock_log().count_asked_rows();
            self.state.set_clear_anchors(clear);
            if clear == 0 {
                self.observed.note(format!("drift check: {}", drift.line));
            }
            return;
        }

        let Some(&check) = drift.checks.last().filter(|check| check.step == version) else { return };
        export_check(check);
        if drift.verdict != DriftVerdict::Drifted {
            let line = if drift.verdict == DriftVerdict::NotDrifted { check.describe() } else { drift.line };
            self.observed.note(format!("drift check: {line}"));
            return;
        }

        let had_drifted = drift.checks.iter().nth_back(1).is_some_and(|earlier| earlier.has_drifted());
        if !had_drifted {
            metric::COORDINATOR_SENTINEL_TRIPS.with(["drift"]).increment(1);
        }
        let mut warning = format!("warning: drift: {}", drift.line);
        if !had_drifted && self.on_trip() == OnTrip::Note && version < self.state.terms().steps {
            warning += &format!("; Ctrl-C stops the run; {}", drift.advise_with_command(self.dir.path()));
        }
        self.observed.note(warning);
    }
}

fn export_check(check: DriftCheck) {
    metric::DRIFT_LOST_RATIO.with([]).set(check.lost_share());
    metric::DRIFT_DETECTED.with([]).set(f64::from(u8::from(check.has_drifted())));
}
