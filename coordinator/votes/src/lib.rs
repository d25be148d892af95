//! A run's questions and labels: builds prompts, validates and rewards submitted groups, and grades held-out answers.
//!
//! # Labelling
//!
//! If choices are scored, a first phase finds how the model spells them (`coordinator/votes/src/speller.rs`), and
//! leases carry their tokens. Once the teacher has answered everything, a pure function (`core/src/pool/`) turns its
//! answers into pseudo-labels. The ledger holds both, so they can be resumed and rescored.
//!
//! With voters, `cli/src/voters/` collects each one's ballots before the run begins, a local model's through a
//! sample-only run of its own. A ballot belongs to the voter's weights and settings and to the row's content, and
//! enters the ledger as part of the teacher's answer.
//!
//! Labelling works on one table (`coordinator/votes/src/table/`), in which answers are numbered and features decoded
//! once. Pure stages (`stages/`) fill in its columns: fusion (`core/src/fusion/`), the pool's steps, and known labels
//! (`known/`), which `review` repeats after each decision. Votes and training responses are built last. `label` builds
//! this table for one field at a time, and keeps the other fields on disk (`cli/src/labelling/by_field.rs`).
//!
//! With a schema (`data/src/schema/`), the data set has a row for each image and field, or for each of a field's tags.
//! Such a row is called a *cell*, and each field is a pool of its own. Only the edges know the user's rows: an endpoint
//! is asked about a whole image, and tables have a line for each (`labelling/corrections/src/field_table.rs` and
//! `labels_table/by_field.rs`). Ballots keep numbers and dates as they were written, and the table reads them by their
//! column. Steps and evaluations draw whole images (`Dataset::input_rows`) and ask for one JSON object.
//! `coordinator/votes/src/objects/` splits such responses into cells to vote, reward and grade them, and joins the
//! cells' labels into the response that is taught.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod audit;
pub mod ballot;
pub mod changes;
pub mod check;
mod checked;
pub mod choices;
pub mod comparison;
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
pub mod lists;
mod objects;
mod open_columns;
pub mod outcome;
pub mod overlap;
pub mod pool;
pub mod program;
mod program_client;
mod prompt_order;
mod question_key;
pub mod reader;
pub mod replay;
pub mod reply;
pub mod reward;
pub mod reward_code;
pub mod reward_functions;
pub mod reward_program;
#[cfg(test)]
mod reward_properties;
pub mod sample_only;
pub mod scores;
mod scoring;
pub mod speller;
mod stages;
pub mod supervised;
mod table;
pub mod teacher;
pub mod teacher_answer;
pub mod views;
pub mod vocabulary;
