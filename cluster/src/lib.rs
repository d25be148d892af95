//! Code shared by every process of a run: joining the coordinator, heartbeats, weight transfer, listeners and logging.
//! It has no model or training code.

// The print macros panic if the write fails, and a process must survive a closed stdout or stderr.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod certificate;
pub mod disk;
pub mod foreign;
pub mod gpus;
pub mod host;
pub mod http;
pub mod listen;
pub mod logging;
pub mod member;
pub mod network;
pub mod os;
pub mod outlet;
pub mod own_name;
pub mod private;
pub mod process;
pub mod secret;
pub mod tls;
pub mod token;
pub mod typed;
pub mod watchdog;
mod watched;
pub mod weights;
