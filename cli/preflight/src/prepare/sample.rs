//! Picks the records that a check of the data looks at.

use quorum_data::{Dataset, Record};

/// At most `n` records, evenly spaced.
pub(super) fn some(data: &Dataset, n: usize) -> impl Iterator<Item = &Record> {
    let all = data.len();
    let take = n.min(data.len());
    (0..take).filter_map(move |i| data.get(i * all / take))
}
