//! The check for drift, which needs no labels.
//!
//! The start model votes on a fixed sample of training rows, the anchors. At intervals, the policy answers those with a
//! clear majority greedily. Most clear majorities are right, and a model's own vote brings no knowledge that could
//! overturn them. So a policy that has lost many of them has become worse. Keeping them does not show a gain.
//!
//! `schedule` says what is asked and when, `log` compares the answers, and this file judges the results. Pure.
//!
//! Half of the start model's 16 votes use the run's views. There are up to 16 checks in a run. A check warns if 20% or
//! more of the clear answers are lost, and more than chance explains. With free text, or in a run of fewer than 64
//! prompts, the check cannot tell. Runs that learn from labels, programs, other models or the pool are not checked,
//! because they may rightly change clear answers.

mod log;
mod schedule;
#[cfg(test)]
mod tests;

pub use log::DriftLog;
pub use schedule::DriftSchedule;
pub(crate) use schedule::list_start_votes;

use crate::config::RunConfig;
use crate::health::rollback::Rollbacks;
use crate::health::{Level, Reason};
use crate::shell;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// A policy that has lost this share of the clear answers has drifted.
const DRIFTED_SHARE: f64 = 0.2;
/// A policy that is sound loses up to this share. The interval of a drifted one must lie above it.
const USUAL_SHARE: f64 = 0.125;
/// A checkpoint is advised only if it has lost less than this share.
const GOOD_SHARE: f64 = 0.08;
/// With fewer clear rows, only the loss of nearly all would be beyond chance.
const MIN_CLEAR_ROWS: u32 = 20;

/// The result of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriftCheck {
    /// The number of steps that the policy was trained for.
    pub step: u64,
    /// The clear answers that it was asked for. With a schema, each field is one.
    pub compared: u32,
    /// Those that it no longer gives.
    pub lost: u32,
}

impl DriftCheck {
    pub fn lost_share(self) -> f64 {
        f64::from(self.lost) / f64::from(self.compared.max(1))
    }

    pub fn has_drifted(self) -> bool {
        self.lost_share() >= DRIFTED_SHARE && self.find_lowest_share() > USUAL_SHARE
    }

    /// Whether enough rows were answered to judge the model.
    pub fn can_tell(self) -> bool {
        self.compared >= MIN_CLEAR_ROWS
    }

    /// Whether the model has lost so little that it may be advised.
    fn is_good(self) -> bool {
        self.can_tell() && self.lost_share() < GOOD_SHARE
    }

    /// The lower end of the lost share's 95 % Wilson interval.
    fn find_lowest_share(self) -> f64 {
        const Z: f64 = 1.96;

        let share = self.lost_share();
        let answers = f64::from(self.compared.max(1));
        let centre = share + Z * Z / (2.0 * answers);
        let margin = Z * (share * (1.0 - share) / answers + Z * Z / (4.0 * answers * answers)).sqrt();
        (centre - margin) / (1.0 + Z * Z / answers)
    }

    pub fn describe(self) -> String {
        format!(
            "after step {}, the model has lost {:.0} % of the start model's {} clear answers",
            self.step,
            100.0 * self.lost_share(),
            self.compared
        )
    }
}

/// What the newest check shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DriftVerdict {
    /// No large loss, which does not show a gain.
    NotDrifted,
    Drifted,
    CannotTell,
}

/// The checks of a run, and what follows from them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drift {
    pub verdict: DriftVerdict,
    /// The verdict in a sentence.
    pub line: String,
    /// Oldest first, without those that a rollback has undone.
    pub checks: Vec<DriftCheck>,
    /// The newest saved step from before any drift, or 0 for the start model.
    pub good_step: u64,
}

impl Drift {
    /// Judges the checks so far. `None` if the run has no check, or its start model has not voted.
    pub fn assess(config: &RunConfig, log: &DriftLog, rollbacks: &Rollbacks, saved_steps: &[u64]) -> Option<Self> {
        // Turning the check off ends it, but what it has found still holds.
        if !DriftSchedule::applies(config) && log.list_checks().is_empty() {
            return None;
        }
        if let Some(reason) = DriftSchedule::find_obstacle(config) {
            return Some(Self::cannot_tell(reason));
        }
        if log.count_voted_rows() == 0 {
            return None;
        }
        if log.count_asked_rows() == 0 {
            return Some(Self::cannot_tell(&format!(
                "the start model has a clear majority on only {} of {} rows, and {MIN_CLEAR_ROWS} are needed",
                log.count_clear_rows(),
                log.count_voted_rows()
            )));
        }

        let mut checks = log.list_checks();
        checks.retain(|check| !rollbacks.abandoned(check.step));
        let good_until = checks.iter().rfind(|check| check.is_good()).map_or(0, |check| check.step);
        let good_steps = saved_steps.iter().copied().filter(|&step| step <= good_until && !rollbacks.abandoned(step));
        let good_step = good_steps.max().unwrap_or(0);

        let Some(newest) = checks.last() else {
            return Some(Self::cannot_tell("no trained model has been checked yet"));
        };
        let (verdict, line) = if newest.has_drifted() {
            (DriftVerdict::Drifted, format!("{}, so it has probably become worse", newest.describe()))
        } else if !newest.can_tell() {
            (DriftVerdict::CannotTell, format!("cannot tell, as sampling failed after step {}", newest.step))
        } else if newest.lost_share() >= DRIFTED_SHARE {
            (DriftVerdict::CannotTell, format!("{}; among so few, that may be chance", newest.describe()))
        } else {
            let line = format!("{}; that shows no large loss, and it cannot show a gain", newest.describe());
            (DriftVerdict::NotDrifted, line)
        };
        Some(Self { verdict, line, checks, good_step })
    }

    fn cannot_tell(reason: &str) -> Self {
        let line = format!("cannot tell whether training does harm, because {reason}");
        Self { verdict: DriftVerdict::CannotTell, line, checks: Vec::new(), good_step: 0 }
    }

    pub fn has_drifted(&self) -> bool {
        self.verdict == DriftVerdict::Drifted
    }

    /// The drift as a rule of the run's health, if it has drifted.
    pub fn to_reason(&self) -> Option<Reason> {
        self.has_drifted().then(|| Reason {
            rule: "drift",
            level: Level::Collapsing,
            text: self.line.clone(),
            keys: &["optim.learning_rate", "objective.beta"],
        })
    }

    /// The check that counts against the checkpoint of `step`: the first at or after it, or else the last one.
    pub fn find_drift_near(&self, step: u64) -> Option<DriftCheck> {
        let nearest = self.checks.iter().find(|check| check.step >= step).or(self.checks.last())?;
        (nearest.has_drifted() && step > self.good_step).then_some(*nearest)
    }

    /// Whether the newest check has lost too much to be advised.
    pub fn has_begun(&self) -> bool {
        self.checks.last().is_some_and(|check| check.lost_share() >= GOOD_SHARE)
    }

    /// Which model to use instead of a drifted one, with the command that exports it.
    pub fn advise_with_command(&self, run_dir: &Path) -> String {
        match self.good_step {
            0 => {
                "no checkpoint is known to be from before the drift began: use the start model, or train again with a \
                  lower optim.learning_rate"
                    .to_owned()
            }
            step => format!(
                "the last checkpoint from before the drift began is kept, though it need not be better than the start \
                 model: quorum export {} --step {step} --to DIR",
                shell::path(run_dir)
            ),
        }
    }
}
