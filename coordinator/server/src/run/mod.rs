//! The run actor: one task owns the state and the ledger handle; everything else talks to it through `Handle`.

mod actor;
mod answers;
mod command;
mod counts;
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
mod status;
mod steps;
mod tally;
mod teacher_answers;
mod ticks;
mod unseen;
mod unusable;

pub use actor::state_of;
pub use actor::{Parts, start, terms_of};
pub use command::{Batch, Committing, Delivery, Handle, Head, Joined, RunEnd, status_of};
pub(crate) use leases::{group_row, reply_of};
pub use members::SERVED;
