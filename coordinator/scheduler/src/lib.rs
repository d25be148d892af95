//! The run as a pure state machine: phases, tasks, leases, members.
//! No tokio, no clock, no I/O; time comes in as seconds since the coordinator's start.
//!
//! It handles prompt indices, not prompts: the row at an index is a pure function of (seed, step, index), computed in
//! `inputs`.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod board;
#[cfg(test)]
mod cases;
pub mod complaints;
mod deprecated;
#[cfg(test)]
mod edges;
#[cfg(test)]
mod fixtures;
mod grants;
mod group;
#[cfg(test)]
mod histories;
mod late;
mod learner;
mod lease;
mod meeting;
mod members;
mod phase;
#[cfg(test)]
mod props;
mod refill;
mod rewind;
mod run;
mod sample_only;
#[cfg(test)]
mod seconds;
mod speed;
mod turns;
mod unusable;
#[cfg(test)]
mod verdicts;
mod waiting;
#[cfg(test)]
mod world;

pub use deprecated::*;
pub use grants::TopUp;
pub use late::Waiting;
pub use learner::{CommitOutcome, PublishOutcome};
pub use lease::{Admission, Grant, OVERTAKEN, Unusable};
pub use meeting::{Formation, Meeting};
pub use members::{Beat, Member, Refusal};
pub use phase::{MISSED_HEARTBEATS, Phase, Recovered, Terms, model_after};
pub use quorum_core::Task;
pub use run::{Expired, Failure, RunState};
pub use speed::Speed;
pub use unusable::{InvalidGroupAction, ONE_BUILD};

/// Seconds since the coordinator started.
pub type Seconds = f64;
