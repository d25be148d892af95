//! The versions of `pool.rules`: how fusion, the pool's steps and known labels choose a label.

use crate::config::{PoolSection, RunConfig};

pub(crate) const NEWEST: u32 = 3;

impl PoolSection {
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

pub(crate) fn is_known(version: u32) -> bool {
    (1..=NEWEST).contains(&version)
}

/// The version that enters the digest: the first, if that gives this run the same labels as its own.
pub(crate) fn version_in_digest(config: &RunConfig) -> u32 {
    let RunConfig { pool, teacher, .. } = config;
    let has_other_steps = pool.neighbours > 0 || teacher.has_voters() || teacher.has_known_labels();
    // The first two versions differ only in the prior correction.
    let version_matters = pool.prior != 0.0 || (has_other_steps && pool.guards_steps());
    if version_matters { pool.rules } else { 1 }
}
