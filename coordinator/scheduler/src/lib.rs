//! The coordinator's decisions, as a pure state machine of phases, tasks, leases and members. It has no clock and does
//! no I/O, so callers pass in the time, as seconds since the coordinator started.
//!
//! The scheduler knows a prompt only by its step and its index in that step. `quorum_votes::inputs` finds the row.
//!
//! [`RunState`] is defined in `run`, and most other modules add the transitions of one topic to it. To follow a step,
//! read `membership` (a worker joins), `grants` (it gets leases), `answers` (it submits groups) and `learner` (the step
//! is committed).

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod answers;
mod board;
mod carry_on;
pub mod complaints;
mod grants;
mod group;
mod hedging;
mod late;
mod learner;
mod lease;
mod lost;
mod meeting;
mod members;
mod membership;
mod phase;
mod refill;
mod rewind;
mod run;
mod sample_only;
mod speed;
mod turns;
mod unusable;
mod waiting;

#[cfg(test)]
mod cases;
#[cfg(test)]
mod edges;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod hedging_tests;
#[cfg(test)]
mod histories;
#[cfg(test)]
mod outages;
#[cfg(test)]
mod props;
#[cfg(test)]
mod verdicts;
#[cfg(test)]
mod world;

pub use answers::Failure;
pub use grants::TopUp;
pub use learner::{CommitOutcome, PublishOutcome};
pub use lease::{Admission, Grant, OVERTAKEN, Unusable};
pub use lost::LostMember;
pub use meeting::{Formation, Meeting};
pub use members::{Beat, Member, Refusal};
pub use membership::Expired;
pub use phase::{MISSED_HEARTBEATS, Phase, Recovered, Terms, model_after};
pub use quorum_core::Task;
pub use run::RunState;
pub use speed::Speed;
pub use unusable::{InvalidGroupAction, ONE_BUILD};
pub use waiting::Waiting;

/// Seconds since the coordinator started.
pub type Seconds = f64;
