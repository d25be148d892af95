//! The rollout worker: lease → generate → vote → submit, following the policy's versions.
//! It does no training and has no ledger.

// The print macros panic if the write fails, and a process must survive a closed stdout or stderr.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod arrivals;
mod auto;
mod batching;
mod blocked;
pub mod capacity;
mod certainty;
mod contrastive;
mod deprecated;
pub mod engine_actor;
pub mod engines;
pub mod error;
#[cfg(feature = "nccl")]
pub mod follow;
pub mod generator;
pub mod images;
mod judge;
pub mod load;
mod local_weights;
pub mod metrics;
pub mod model;
pub mod options;
pub mod relay;
pub mod sampler;
mod scores;
mod serving;
pub mod submit;
pub mod weights;
pub mod worker;

pub use deprecated::room;
pub use error::WorkerError;
pub use options::Options;
pub use worker::run;

#[cfg(test)]
mod tests;
