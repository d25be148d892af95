//! Data sets: reading records, decoding images under limits, prompts, augmentations and the training order.
//! Model-independent: nothing here resizes or tokenises.

// They panic where nothing can be written; a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![allow(clippy::disallowed_fields, reason = "this crate knows which images are in memory")]

pub mod augmentation;
mod blank;
pub mod dataset;
pub mod decode;
pub mod error;
pub mod fault;
pub mod order;
pub mod pages;
pub mod progress;
pub mod prompt;
pub mod record;
pub mod scene;
pub mod schema;
mod skipped;
pub mod table;
pub mod template;
pub mod writer;

pub use augmentation::AugmentationConfig;
pub use blank::blank;
pub use dataset::{ChoiceList, Dataset, ImageCheck, OpenOptions, Skipped, read_choices};
pub use decode::{DecodeError, Limits, decode};
pub use error::DataError;
pub use fault::{Fault, MAX_SKIPPED_ROWS_STORED, SkippedRow};
pub use order::{RowOrder, order};
pub use prompt::{IMAGE_PLACEHOLDER, ImagePlacement, METHOD_SUFFIX, paraphrase, prompt};
pub use record::{ColumnUse, Columns, ImageBytes, Record, without_images};
pub use scene::Scene;
