//! A run's questions and labels: builds prompts, validates and rewards submitted groups, and grades held-out answers.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod aliases;
pub mod ballot;
pub mod check;
pub mod choices;
pub mod comparison;
mod deprecated;
pub mod evaluate;
mod fields;
pub mod forgetting;
pub mod fusion;
pub mod general;
mod grading;
pub mod inputs;
pub(crate) mod inquiry;
pub mod interval;
pub mod known;
mod objects;
pub mod outcome;
pub mod pool;
pub mod program;
pub mod reader;
pub mod replay;
pub mod reply;
pub mod reward;
pub mod reward_program;
#[cfg(test)]
mod reward_properties;
pub mod sample_only;
pub mod scores;
pub mod speller;
mod stages;
mod supervised;
mod table;
pub mod teacher;
pub mod teacher_answer;
pub mod vocabulary;

pub use deprecated::{lesson, material, pay, payer};
