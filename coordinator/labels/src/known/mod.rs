//! Known labels: the few rows that a person has labelled. They replace those rows' pseudo-labels, spread to similar
//! images and weigh the voters. This stage follows the pool's, and is pure.

mod disputes;
mod earlier;
mod estimate;
mod label;
mod reliability;
mod review;
mod shares;
mod sources;
mod spread;
mod summary;
mod takeover;
#[cfg(test)]
mod tests;
mod written;

pub use earlier::EarlierRow;
pub use estimate::Estimate;
pub use label::*;
pub use review::{ChangedLabel, Guess, MOST_SKIPPED, Review, SpotChecks};
pub use summary::{EarlierLabels, Summary};
pub use written::{
    AnswersInUse, Respellings, UnclearLabel, is_mark, is_same_spelling, read_item_cell, refuse_as_ambiguous,
    strip_new_marker,
};
pub(crate) use written::{ListedNames, find_listed_form};
