//! A person's labels: reads them from tables, folders and reviews, finds the rows that they are about, and writes them
//! back into the files that the person keeps.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

#[doc(hidden)]
pub mod data;
#[doc(hidden)]
pub mod decisions;
mod error;
pub mod field_table;
pub mod known;
pub mod labels_file;
mod labels_table;
pub mod matching;
#[doc(hidden)]
pub mod model_hash;
mod paths;
pub mod stored_run;
mod viewing;

pub use error::PrepareError;
pub use model_hash::hash_model;
pub use paths::file_of;
pub use viewing::looked_at;
