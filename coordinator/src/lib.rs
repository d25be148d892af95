//! A running coordinator: the run actor, its gRPC services and dashboard, published weights, child processes and
//! traces.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod authority;
pub mod launcher;
pub mod run;
pub mod service;
pub mod trace;
pub mod web;
pub mod weights;
