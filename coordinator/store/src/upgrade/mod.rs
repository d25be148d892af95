//! Opens the runs of earlier releases, once `settings` and `ledger` have brought them to today's form.
//!
//! - `results` gives reports and answers today's names, and `keys` finds paid replies and judgements under theirs.
//! - `release` tells such runs from today's. Their labels are facts: only `label --continue` votes again.
//! - `labels` matches their rows by image and field where the data reads differently, after `row_keys` has recovered
//!   what the first ledgers lack.
//! - `training` shows such a run, and lets an unfinished one go on under today's rules.

mod keys;
mod labels;
mod release;
mod results;
mod row_keys;
mod training;

pub use keys::{identify_pair_by_position, list_limited_requests};
pub use labels::{Alias, add_unread_rows, match_labelled_rows, name_fields};
pub use release::{PastRun, has_fixed_labels, has_other_data_rules, is_of_earlier_release, mark_release};
pub use results::rename_fields;
pub use row_keys::{KNOWN_BY_NAME, KnownRows};
pub(crate) use training::match_trained_rows;
pub use training::{adopt_unfinished_run, explains_other_digest};
