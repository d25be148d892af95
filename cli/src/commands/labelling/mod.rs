//! Commands that label images and documents without training.

pub(super) mod label;
pub(super) mod review;
