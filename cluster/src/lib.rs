//! What every process of a run shares: joining the coordinator and staying in touch, fetching weights, listening, logging. It knows no model and
//! does no training.

// They panic where nothing can be written; a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod certificate;
pub mod disk;
pub mod foreign;
pub mod host;
pub mod listen;
pub mod logging;
pub mod member;
pub mod network;
pub mod os;
pub mod outlet;
pub mod process;
pub mod tls;
pub mod token;
pub mod watchdog;
mod watched;
pub mod weights;
