//! Commands that set up and test GPUs and clusters.

pub(super) mod certs;
pub(super) mod chaos;
pub(super) mod doctor;
