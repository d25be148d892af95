//! A run's questions and labels: builds prompts, validates and rewards submitted groups, and grades held-out answers.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

#[doc(hidden)]
pub mod audit;
pub mod ballot;
pub mod check;
mod checked;
pub mod choices;
pub mod comparison;
mod deprecated;
#[doc(hidden)]
pub mod drift;
pub mod evaluate;
mod fields;
pub mod forgetting;
pub mod fusion;
pub mod general;
mod grading;
pub mod inputs;
pub mod interval;
pub mod known;
#[doc(hidden)]
pub mod lists;
mod objects;
pub mod outcome;
pub mod pool;
pub mod program;
mod program_client;
mod prompt_order;
mod question_key;
pub mod reader;
pub mod replay;
pub mod reply;
pub mod reward;
#[doc(hidden)]
pub mod reward_functions;
pub mod reward_program;
#[cfg(test)]
mod reward_properties;
pub mod sample_only;
pub mod scores;
mod scoring;
pub mod speller;
mod stages;
mod supervised;
mod table;
pub mod teacher;
pub mod teacher_answer;
#[doc(hidden)]
pub mod views;
pub mod vocabulary;

pub use deprecated::{lesson, material, pay, payer};
