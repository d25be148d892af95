//! Commands that show what a run is doing, or has done.

pub(super) mod ledger;
pub(super) mod report;
pub(super) mod status;
pub(super) mod view;
