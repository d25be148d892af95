//! Commands for experiments with methods and graders.

pub(super) mod grade;
pub(super) mod peers;
pub(super) mod synthesize;
pub(super) mod table;
pub(super) mod vote;
