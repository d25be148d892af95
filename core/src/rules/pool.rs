//! The versions of `pool.rules`: how fusion, the pool's steps and known labels choose a label.

use crate::RunConfig;

pub(crate) const NEWEST: u32 = 6;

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
    /// The voters' labels depart from a plain majority's only on clear evidence, and ties favour no answer.
    pub favours_majority: bool,
    /// Known labels adjust the voters' weights in proportion to their number, and spread only once some bear that out.
    pub weighs_by_labels: bool,
    /// A field's text is spelled as most voters spell it, and a student is taught its own spelling.
    pub counts_spellings: bool,
    /// Known labels can show that one voter is better than a majority which is often wrong.
    pub finds_better_voter: bool,
}

impl PoolRules {
    pub fn new(version: u32) -> Self {
        Self {
            checks_prior: version >= 2,
            guards_steps: version >= 3,
            guards_fusion: version >= 3,
            keeps_spellings: version >= 3,
            expects_corrections: version >= 3,
            favours_majority: version >= 4,
            weighs_by_labels: version >= 4,
            counts_spellings: version >= 5,
            finds_better_voter: version >= 6,
        }
    }
}

pub(crate) fn is_known(version: u32) -> bool {
    (1..=NEWEST).contains(&version)
}

/// The version that enters the digest: an earlier one, if that gives a run the same labels as its own.
pub(crate) fn version_in_digest(config: &RunConfig) -> u32 {
    let has_other_labellers = config.teacher.has_voters() || config.teacher.has_known_labels();
    // The fourth version differs from the third only for voters and known labels.
    let version = if has_other_labellers { config.pool.rules } else { config.pool.rules.min(3) };
    // The sixth differs from the fifth only for known labels.
    let version = if config.teacher.has_known_labels() { version } else { version.min(5) };
    // The fifth differs from the fourth only for fields.
    let version = if version == 5 && config.data.schema.is_empty() { 4 } else { version };
    // The first two differ only in the prior correction.
    let has_other_steps = config.pool.neighbours > 0 || has_other_labellers;
    let version_matters = config.pool.prior != 0.0 || (has_other_steps && PoolRules::new(version).guards_steps);
    if version_matters { version } else { 1 }
}
