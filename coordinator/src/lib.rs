//! The coordinator: fixes prompts, leases them, checks and keeps groups, feeds the learner, publishes weights, evaluates, reports. It never runs the model.

// They panic where nothing can be written; a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod bundled;
pub mod commands;
pub mod hub;
pub mod launcher;
pub mod ledger;
pub mod mirror;
pub mod plan;
pub mod prepare;
pub mod questions;
pub mod record;
pub mod run;
pub mod rundir;
pub mod service;
pub mod show;
pub mod state;
pub mod trace;
pub mod web;
pub mod weights;
