//! What differs between the versions of `data.rules`, `vote.rules` and `pool.rules`.
//!
//! A run keeps the versions that it began with. Each counter has one file here, which gives its behaviours names. Other
//! code asks for a behaviour, and never compares a version with a number.

pub(crate) mod data;
pub(crate) mod pool;
pub(crate) mod vote;

pub use data::DataRules;
pub use vote::VoteRules;
