//! Known labels: the few rows that a person has labelled. They replace those rows' pseudo-labels, spread to similar
//! images and weigh the voters. This stage follows the pool's, and is pure.
//!
//! The weights are fitted in `reliability`, on the labelled rows that `disputes` accepts as evidence. `better_voter`
//! then raises the weight of a voter that clearly beats the vote. A person who skips more than a fifth of a review's
//! rows is assumed to have labelled mainly errors.
//!
//! Each row also moves towards the labels of the eight most similar labelled images, as strongly as the labelled rows
//! bear out among themselves, and less if most rows have flat scores. A correction spreads at half strength, and only
//! to rows that lean towards the same mistake.

mod better_voter;
mod conflict;
mod disputes;
mod earlier;
mod estimate;
mod label;
mod merge;
mod reliability;
mod review;
mod shares;
mod sign_test;
mod sources;
mod spread;
mod summary;
#[cfg(test)]
mod tests;
mod written;

pub use conflict::{Conflict, warn_of_conflict};
pub use earlier::EarlierRow;
pub use estimate::Estimate;
pub use label::*;
pub use merge::{Edit, find_standing};
pub use review::{ChangedLabel, Guess, MAX_SKIPPED, Review, SpotChecks};
pub use summary::{EarlierLabels, Summary};
pub use written::{
    AnswersInUse, Respellings, UnclearLabel, has_stray_letter, is_remark, is_same_spelling, read_item_cell,
    refuse_as_ambiguous, strip_new_marker,
};
pub(crate) use written::{ListedNames, find_listed_form};
