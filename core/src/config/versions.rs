//! Looks up a configuration's versions in [`crate::rules`], which says what each version does.

use super::{DataSection, PoolSection, RunConfig};
use crate::rules::pool::PoolRules;
use crate::rules::{self, DataRules};

/// Gives the configuration of a resumed run the versions that are `stored` with it. An older version that the user asks
/// for stays if it changes the digest, so that it is reported as a changed setting.
pub fn keep_stored_versions(config: &mut RunConfig, stored: &RunConfig) {
    config.data.rules = rules::data::version_to_resume(config.data.rules, stored.data.rules);
    config.vote.rules = config.vote.rules.min(stored.vote.rules);
    config.pool.rules = config.pool.rules.min(stored.pool.rules);
    // The start model's votes cannot be taken later.
    config.sentinel.drift &= stored.sentinel.drift;
}

impl DataSection {
    /// What this version of the rules does.
    pub fn behaviours(&self) -> DataRules {
        DataRules::new(self.rules)
    }

    /// Whether choices are put to the model in natural words, and checked against its own responses.
    pub fn speaks_choices(&self) -> bool {
        self.behaviours().speaks_choices
    }

    /// Moves to the newest version with the same tokens, unless that would change the configuration's digest.
    pub fn upgrade_rules(&mut self) {
        self.rules = rules::data::upgrade(self.rules);
    }
}

impl PoolSection {
    /// What this version of the rules does.
    pub(crate) fn behaviours(&self) -> PoolRules {
        PoolRules::new(self.rules)
    }

    /// Whether fusion looks for constant, partial, coarse and copied voters.
    pub fn guards_fusion(&self) -> bool {
        self.behaviours().guards_fusion
    }

    /// Whether a label is spelled as it was given for its own row, rather than as most rows spell it.
    pub fn keeps_spellings(&self) -> bool {
        self.behaviours().keeps_spellings
    }

    /// Whether known labels may be corrections, rather than a fair sample of the rows.
    pub fn expects_corrections(&self) -> bool {
        self.behaviours().expects_corrections
    }

    /// Whether the voters' labels depart from a plain majority's only on clear evidence.
    pub fn favours_majority(&self) -> bool {
        self.behaviours().favours_majority
    }

    /// Whether known labels adjust the voters' weights in proportion, and spread only once some bear that out.
    pub fn weighs_by_labels(&self) -> bool {
        self.behaviours().weighs_by_labels
    }

    /// Whether known labels can show that one voter is better than a majority which is often wrong.
    pub fn finds_better_voter(&self) -> bool {
        self.behaviours().finds_better_voter
    }

    /// Whether a field's text is spelled as most voters spell it, and a student is taught its own spelling.
    pub fn counts_spellings(&self) -> bool {
        self.behaviours().counts_spellings
    }
}
