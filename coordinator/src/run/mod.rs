//! The coordinator itself. One task, the *actor*, owns the run's state and its ledger, and everything else sends it
//! commands through a [`Handle`].
//!
//! Start reading at `actor`. To follow a step, continue with `leases` (workers get prompts and submit groups),
//! `batches` (the learner gets the groups) and `steps` (it publishes weights and commits the step). The other modules
//! each add one topic to the actor.

mod actor;
mod answers;
mod batches;
mod command;
mod counts;
mod drift;
mod epoch;
mod error;
mod failures;
mod gauges;
mod given_up;
mod guard;
mod interrupt;
mod keep;
mod leased;
mod leases;
mod members;
mod observed;
mod pace;
mod pause;
mod pool;
mod preempt;
mod refill;
mod refuse;
mod rewind;
mod sentinel;
mod side_votes;
mod status;
mod steps;
mod tally;
mod teacher_answers;
mod ticks;
mod unusable;

pub use actor::state_of;
pub use actor::{Parts, start, terms_of};
pub(crate) use command::MemberPage;
pub use command::{Batch, Committing, Delivery, Handle, Head, Joined, RunEnd, status_of};
pub(crate) use leases::{encode_rewarded_group, make_reply};
pub use members::SERVED;
