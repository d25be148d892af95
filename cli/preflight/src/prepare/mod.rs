//! Opens and validates a run's configuration, model, data, directory and ledger before anything starts.
//!
//! [`configuration`] turns a request into settings, and [`prepare`] opens everything that they name.

pub mod answering;
mod choices;
#[cfg(test)]
mod cut_off;
mod data;
pub mod decisions;
mod export_task;
pub mod fit;
pub mod general;
pub mod held_out;
mod identity;
mod inputs;
pub mod label_limit;
pub mod labelled_run;
pub mod lengths;
mod model;
pub(crate) mod notes;
pub mod pixels;
pub mod prompts;
mod request;
pub mod responses;
pub mod resume;
pub mod row_texts;
mod sample;
pub mod schema;
pub mod served;
mod start;
mod teacher_run;
mod thought;
pub(crate) mod tiles;
pub mod unusual;
pub(crate) mod user_files;

pub use data::{
    check_skipped, open_unlabelled, rows_file, test_data, training_data, unlabelled_data, usable_training_data,
};
pub use model::Hashes;
pub use notes::{BIASED, is_biased};
pub use quorum_corrections::{field_table, known, labels_file, matching, stored_run};
pub use quorum_corrections::{file_of, hash_model};
pub use quorum_store::opening::PrepareError;
pub use request::{RunRequest, configuration, make_paths_absolute, with_resolved_paths};
pub use start::{MODEL_AS_GIVEN, Prepared, open_new_inputs, prepare, prepare_as, prepare_checked};
