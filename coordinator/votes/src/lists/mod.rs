//! Lists of values or objects: their vote, and their score against a label. A list is one cell, so its items exist
//! only here and on the review page. Pure.
//!
//! The voters' items are aligned in order, by how alike their values are. An item is kept if at least half of the
//! voters with a list have it, and those voters then vote on each of its cells. A list inside an item is one such cell.
//! Voters count equally unless you give `--voter-weight`. A reply that is cut off, or that leaves the list out, does
//! not vote.
//!
//! A cell is *disputed* if the voters differ on it, or if no more than half of them gave it. A list's confidence is
//! that of its most doubtful cell or row. It is 0 if no voter could read one of its cells. That cell is then blank, and
//! `error` says why.
//!
//! A decision stores the whole list, because another voter changes the alignment. Against a label, a list scores the F1
//! of its filled cells, after its items are matched in any order. It scores 0 if one of its cells does not fit the
//! schema.

mod align;
mod ids;
mod merge;
mod read;
mod score;
#[cfg(test)]
mod tests;
mod vote;

pub use ids::{ListedItem, StatedId, inherit_ids, read_items};
pub use merge::{Side, interleave_ids, merge_lists};
pub(crate) use read::ListReader;
pub use score::measure_f1;
pub use vote::{CastList, VotedItem, VotedList};
