//! The command line of `quorum`. It never runs the model itself.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod answers;
pub mod commands;
mod forms;
mod general;
mod labelling;
mod models;
mod options;
mod runs;
pub mod show;
mod trial;
mod voters;
