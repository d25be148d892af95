//! `[sentinel]`: what to do when a run collapses.

use serde::{Deserialize, Serialize};

/// What the sentinel does when a run collapses or cannot learn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnTrip {
    /// Stop a run that learns from its own vote or whose reward has fallen, unless its labelled test shows a gain. Stop
    /// any other run only if it has had nothing to learn from.
    #[default]
    Auto,
    /// Log it and continue.
    Note,
    /// Stop any run, and name the last good checkpoint.
    Stop,
    /// Continue from the last good checkpoint with half the learning rate and a stricter agreement filter, at most
    /// three times.
    Rollback,
}

/// `[sentinel]`: what to do when a run's metrics show that it is collapsing or cannot learn.
/// It needs no labels, but uses held-out accuracy if `eval.every` is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SentinelSection {
    /// Action when the sentinel trips.
    pub on_trip: OnTrip,
    /// Consecutive steps with the verdict *collapsing* or *failing* before it trips, not counting the starting phase.
    pub patience: u32,
    /// In a run that learns from its own vote, check at intervals how many of the start model's clear answers the
    /// policy has lost. If they are many, the sentinel trips at once. A run that began without it stays without it.
    pub drift: bool,
}

impl Default for SentinelSection {
    fn default() -> Self {
        Self { on_trip: OnTrip::default(), patience: 5, drift: true }
    }
}
