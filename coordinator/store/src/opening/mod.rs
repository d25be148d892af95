//! Opens a run's data: for a model, for a resume, or only to look at the run.

mod accepted;
mod data;
mod error;

pub use accepted::{AcceptedData, open_accepted_rows, store_accepted_rows};
pub(crate) use data::{attach_labels, list_viewing_options};
pub use data::{open, open_checked, open_to_look, open_with_responses, open_within_memory};
pub use error::PrepareError;
