//! What differs between the versions of `data.rules`, `vote.rules` and `pool.rules`.
//!
//! A run keeps the versions that it began with. Each counter has one file here, which gives its behaviours names. Other
//! code asks for a behaviour, and never compares a version with a number.

pub(crate) mod data;
pub(crate) mod pool;
pub(crate) mod vote;

pub use data::DataRules;
pub use vote::VoteRules;

use crate::RunConfig;

/// Gives the configuration of a resumed run the versions that are `stored` with it. An older version that the user asks
/// for stays if it changes the digest, so that it is reported as a changed setting.
pub fn keep_stored_versions(config: &mut RunConfig, stored: &RunConfig) {
    config.data.rules = data::version_to_resume(config.data.rules, stored.data.rules);
    config.vote.rules = config.vote.rules.min(stored.vote.rules);
    config.pool.rules = config.pool.rules.min(stored.pool.rules);
}
