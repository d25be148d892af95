//! `[pool]`: how the teacher's answers to all questions become pseudo-labels.

use serde::{Deserialize, Serialize};

/// `[pool]`: pseudo-labels from all of the teacher's answers together, for votes and scores alike. The steps apply
/// among rows with the same question, and turn themselves off where questions or answers do not recur
/// (docs/labelling/voters.md).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PoolSection {
    /// Prior correction: divide an answer's probability by its share of the pool, to this power; 0 = off.
    /// Lower it if some answers really are far more common than others.
    pub prior: f32,
    /// Average each row with this many of its most similar images, by the vision tower's features; 0 = off.
    pub neighbours: u32,
    /// Share of the rows of each answer to train on, the most confident first; 1 = all.
    pub keep: f32,
}

impl Default for PoolSection {
    fn default() -> Self {
        Self { prior: 0.0, neighbours: 0, keep: 1.0 }
    }
}

impl PoolSection {
    /// Whether any step is on.
    pub fn is_on(&self) -> bool {
        *self != Self::default()
    }
}
