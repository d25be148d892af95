//! `[sentinel]`: what becomes of a run that collapses.

use serde::{Deserialize, Serialize};

/// What the sentinel does when a run collapses or cannot learn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnTrip {
    /// One line says so, and the run goes on.
    #[default]
    Note,
    /// The run ends, names the last good checkpoint and says how to begin again from it.
    Stop,
    /// The run goes on from the last good checkpoint, with half the learning rate and a stricter gate. After three times it stops.
    Rollback,
}

/// `[sentinel]`: what becomes of a run whose figures say that it collapses, or that it cannot learn. It needs no label and is never a reward: it follows the
/// verdict, in which held-out accuracy counts where `eval.every` measures it. Not part of the digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SentinelSection {
    /// What is done when it trips.
    pub on_trip: OnTrip,
    /// Steps, one after the other, for which the verdict must be *collapsing* or *failing* before it trips. Those of the starting phase do not count.
    pub patience: u32,
}

impl Default for SentinelSection {
    fn default() -> Self {
        Self { on_trip: OnTrip::default(), patience: 5 }
    }
}
