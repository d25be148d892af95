//! `[pool]`: how the teacher's answers to all questions become pseudo-labels.

use serde::{Deserialize, Serialize};

/// `[pool]`: pseudo-labels from all of the teacher's answers together, for votes and scores alike. The steps apply
/// among rows with the same question, and turn themselves off where questions or answers do not recur (docs/voters.md).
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
    /// Version of the rules of fusion, these steps and known labels. 3 changes a label only on clear evidence. 2 is
    /// bolder, and can harm small pools and rare answers. 1 also corrects the prior without any check. Stored runs keep
    /// theirs.
    pub rules: u32,
}

impl Default for PoolSection {
    fn default() -> Self {
        Self { prior: 0.0, neighbours: 0, keep: 1.0, rules: 3 }
    }
}

impl PoolSection {
    /// Whether any step is on.
    pub fn is_on(&self) -> bool {
        *self != Self { rules: self.rules, ..Self::default() }
    }

    /// Whether the prior correction of scores has a floor, and applies only if alike rows then agree more.
    pub(crate) fn checks_prior(&self) -> bool {
        self.rules >= 2
    }

    /// Whether the prior correction and similar images spare sure rows and rare answers.
    pub(crate) fn guards_steps(&self) -> bool {
        self.rules >= 3
    }

    /// Whether fusion looks for constant, partial, coarse and copied voters.
    pub fn guards_fusion(&self) -> bool {
        self.rules >= 3
    }

    /// Whether a label is spelled as it was given for its own row, rather than as most rows spell it.
    pub fn keeps_spellings(&self) -> bool {
        self.rules >= 3
    }

    /// Whether known labels may be corrections, rather than a fair sample of the rows.
    pub fn expects_corrections(&self) -> bool {
        self.rules >= 3
    }
}
