//! The signs that training has harmed a model, which need no test.

use super::Findings;
use quorum_core::drift::{Drift, DriftVerdict};
use quorum_core::health::rollback::Rollbacks;
use quorum_core::health::{self, RewardFall};

/// A sign that training has harmed the model.
#[derive(Debug, Clone, Copy)]
pub struct Harm {
    /// Completes the words "from before".
    pub sign: &'static str,
    /// The newest checkpoint from before it, or 0 for the start model.
    pub good_step: u64,
}

impl Findings {
    /// The step that commands would take, if the run stopped before the check for drift that follows it, and nothing
    /// else has measured its model.
    pub fn find_unchecked_step(&self) -> Option<u64> {
        let last_checked = self.drift.as_ref().and_then(|drift| drift.checks.last()).map_or(0, |check| check.step);
        let is_measured = |step: &u64| self.gains.contains_key(step) || !self.list_comparisons(*step).is_empty();
        self.find_good_step().filter(|step| self.checks_drift && *step > last_checked && !is_measured(step))
    }

    /// The sign that training has harmed the newest checkpoint, if there is one.
    pub fn find_harm(&self) -> Option<Harm> {
        // Weaker signs than an alarm or a clear drift give way to a test.
        let is_untested = !self.gains.contains_key(&self.newest_checkpoint?);
        let drift = self.drift.as_ref();
        // The step that the sentinel named may have failed a check since.
        let has_failed = |step: u64| {
            drift.is_some_and(|drift| drift.has_begun() && drift.checks.last().map(|check| check.step) == Some(step))
        };
        if let Some(named) = self.named_by_sentinel {
            let good_step = drift.filter(|_| has_failed(named)).map_or(named, |drift| drift.good_step);
            let sign = if drift.is_some_and(Drift::has_begun) { "the drift" } else { "the sentinel's alarm" };
            return Some(Harm { sign, good_step });
        }
        let has_drifted = |drift: &Drift| drift.checks.iter().any(|check| check.has_drifted());
        if let Some(drift) = drift.filter(|drift| has_drifted(drift) || (drift.has_begun() && is_untested)) {
            return Some(Harm { sign: "the drift", good_step: drift.good_step });
        }

        if is_untested { self.find_decline() } else { None }
    }

    /// What the steps' own metrics show against the newest checkpoint, even if that has raised no alarm.
    fn find_decline(&self) -> Option<Harm> {
        let has_passed = |drift: &Drift| {
            let is_newest_checked = drift.checks.last().map(|check| check.step) == self.newest_checkpoint;
            drift.verdict == DriftVerdict::NotDrifted && is_newest_checked
        };
        let has_passed_check = self.drift.as_ref().is_some_and(has_passed);
        // What came before a rollback is undone.
        let undone = Rollbacks::from_points(&self.points).since();
        let fall = RewardFall::find(self.points.get(undone as usize..)?).filter(|_| !self.config.objective.distils());
        if let Some(fall) = fall.filter(|fall| fall.is_collapse() || !has_passed_check) {
            let sound = self.saved_steps.iter().copied().filter(|&step| step <= undone + fall.sound_steps);
            return Some(Harm { sign: "the fall of its reward", good_step: sound.max().unwrap_or(0) });
        }
        let is_collapsing = health::assess(&self.points, &[], &self.config).level == health::Level::Collapsing;
        (is_collapsing && !has_passed_check).then_some(Harm { sign: "its collapse", good_step: 0 })
    }
}
