//! What a run stores: its ledger, its directory, its event and metric files, and its mirror in S3.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod findings;
pub mod ledger;
pub mod mirror;
pub mod opening;
pub mod record;
pub mod rundir;
pub mod settings;
pub mod upgrade;
pub mod viewing;
