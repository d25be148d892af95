//! Opens what earlier releases stored. No other module knows what they did differently.
//!
//! - `settings` gives a stored configuration the keys that it lacks, and drops those that are retired.
//! - `ledger` and `results` bring ledgers, reports and answers to today's form.
//! - `digests` and `keys` find results, paid replies and judgements under the names that they were stored with.
//! - `release` tells such runs from today's. Their labels are facts: only `label --continue` votes again.
//! - `labels` matches their rows by image and field where the data reads differently, after `row_keys` has recovered
//!   what the first ledgers lack.
//! - `training` shows such a run, and lets an unfinished one go on under today's rules.

mod digests;
mod keys;
mod labels;
pub(crate) mod ledger;
mod release;
mod results;
mod row_keys;
mod settings;
mod training;
mod younger;

pub use digests::choose_digest;
pub use keys::{identify_pair_by_position, list_limited_requests};
pub use labels::{Alias, add_unread_rows, match_labelled_rows, name_fields};
pub use release::{PastRun, has_fixed_labels, is_of_earlier_release, mark_release};
pub use results::rename_fields;
pub use row_keys::{KNOWN_BY_NAME, KnownRows};
pub use settings::{LOADER, list_kept_settings};
pub(crate) use training::match_trained_rows;
pub use training::{adopt_unfinished_run, explains_other_digest};
