//! Commands that train a model, from checking its settings to exporting the result.

pub(super) mod export;
pub(super) mod extend;
pub(super) mod plan;
pub(super) mod probe;
pub(super) mod resume;
pub mod rewind;
pub(super) mod train;
