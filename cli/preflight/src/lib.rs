//! Checks before a run starts: `prepare` opens and validates its inputs, and `plan` estimates what it will need.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod plan;
pub mod prepare;
