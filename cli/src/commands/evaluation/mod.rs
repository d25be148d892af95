//! Commands that get a model's answers, and measure their accuracy.

pub(super) mod answer;
pub(super) mod ask;
pub(super) mod compare;
pub(super) mod eval;
