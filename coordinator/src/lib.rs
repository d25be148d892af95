//! The `coordinator` command line, and the public paths of the crates below it. The coordinator never runs the model.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod answers;
pub mod commands;
mod deprecated;
mod forms;
mod general;
mod labelling;
mod models;
mod options;
mod runs;
pub mod show;
mod voters;

pub use quorum_hub as hub;
pub use quorum_labels as questions;
#[doc(hidden)]
pub use quorum_pages as pages;
pub use quorum_preflight::{plan, prepare};
pub use quorum_scheduler as state;
pub use quorum_server::{launcher, run, service, trace, web, weights};
pub use quorum_store::{ledger, mirror, record, rundir};
