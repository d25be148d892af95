//! Opens what earlier releases stored. No other module knows that there were any.
//!
//! - `settings` gives a stored configuration the keys that it lacks, and drops those that are retired.
//! - `digests` finds the results of `compare` and `table` under the digests that they were stored with.
//! - `results` renames the fields of reports and answers.
//! - `ledger` brings a ledger and its rows to today's form.

mod digests;
pub(crate) mod ledger;
mod results;
mod settings;
mod younger;

pub use digests::choose_digest;
pub use results::rename_fields;
pub use settings::{LOADER, list_kept_settings};
