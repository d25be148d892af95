//! Opens and validates a run's configuration, model, data, directory and ledger before anything starts.
//!
//! [`configuration`] turns a request into settings, and [`prepare`] opens everything that they name.

mod choices;
#[cfg(test)]
mod cut_off;
mod data;
mod decisions;
mod error;
pub mod field_table;
pub mod fit;
pub mod general;
mod identity;
mod inputs;
pub mod known;
pub mod labelled_run;
pub mod labels_file;
mod labels_table;
pub mod lengths;
pub mod matching;
mod model;
mod notes;
mod paths;
mod request;
pub mod resume;
mod sample;
pub mod schema;
mod start;
pub mod stored_run;
mod teacher_run;
mod thought;
pub(crate) mod tiles;
pub mod unusual;
mod viewing;

pub use data::{rows_file, test_data, training_data, unlabelled_data, usable_training_data};
pub use error::PrepareError;
pub use model::{Hashes, hash_model};
pub use notes::{BIASED, is_biased};
pub use paths::file_of;
pub use request::{RunRequest, configuration, with_resolved_paths};
pub use start::{MODEL_AS_GIVEN, Prepared, prepare, prepare_as};
pub use viewing::looked_at;
