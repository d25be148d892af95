//! The versions of `pool.rules`: how fusion, the pool's steps and known labels choose a label.

pub(crate) const NEWEST: u32 = 3;

/// What a version of `pool.rules` does.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PoolRules {
    /// The prior correction of scores has a floor, and applies only if alike rows then agree more.
    pub checks_prior: bool,
    /// The prior correction and similar images spare sure rows and rare answers.
    pub guards_steps: bool,
    /// Fusion looks for constant, partial, coarse and copied voters.
    pub guards_fusion: bool,
    /// A label is spelled as it was given for its own row, rather than as most rows spell it.
    pub keeps_spellings: bool,
    /// Known labels may be corrections, rather than a fair sample of the rows.
    pub expects_corrections: bool,
}

impl PoolRules {
    pub fn new(version: u32) -> Self {
        Self {
            checks_prior: version >= 2,
            guards_steps: version >= 3,
            guards_fusion: version >= 3,
            keeps_spellings: version >= 3,
            expects_corrections: version >= 3,
        }
    }
}

pub(crate) fn is_known(version: u32) -> bool {
    (1..=NEWEST).contains(&version)
}

/// The version that enters the digest: the first, if that gives a run the same labels as its own.
pub(crate) fn version_in_digest(version: u32, corrects_prior: bool, has_other_steps: bool) -> u32 {
    // The first two versions differ only in the prior correction.
    let version_matters = corrects_prior || (has_other_steps && PoolRules::new(version).guards_steps);
    if version_matters { version } else { 1 }
}
