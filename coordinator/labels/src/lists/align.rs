//! Finds the items that several lists have in common. Lists keep the order of their document, so this does too.

use quorum_data::schema::{FieldQuestion, ItemSchema};

/// Items that are less alike never match.
const LEAST_LIKENESS: f64 = 0.3;
/// Only so many characters of a text are compared, which takes quadratic time.
const MOST_CHARS: usize = 80;
/// Two lists run at most so many items apart, beyond the difference of their lengths.
const MOST_DRIFT: usize = 60;

/// The key of each of an item's cells; `None` if it is absent or has no value.
pub(super) type ItemKeys = Vec<Option<String>>;

/// An item of one of the lists.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holder {
    pub list: usize,
    pub item: usize,
}

/// The items that stand for one row of the document, from the most central list to the least.
pub(super) type Slot = Vec<Holder>;

/// From 0 to 1: by edit distance for texts, and by equality for anything else.
pub(super) fn compare_cells(column: &FieldQuestion, one: &str, other: &str) -> f64 {
    if one == other || !(column.field.is_free_text() || column.field.items().is_some()) {
        return f64::from(one == other);
    }
    let shorten = |text: &str| String::from_iter(text.chars().take(MOST_CHARS));
    strsim::normalized_levenshtein(&shorten(one), &shorten(other))
}

/// The mean likeness of the cells that either item fills.
fn compare_items(schema: &ItemSchema, one: &ItemKeys, other: &ItemKeys) -> f64 {
    let mut total = 0.0;
    let mut filled = 0;
    for (column, cells) in schema.columns().iter().zip(one.iter().zip(other)) {
        match cells {
            (None, None) => continue,
            (Some(one), Some(other)) => total += compare_cells(column, one, other),
            _ => {}
        }
        filled += 1;
    }
    if filled == 0 { 1.0 } else { total / f64::from(filled) }
}

struct Alignment {
    /// For each item of the second sequence, its partner in the first.
    partners: Vec<Option<usize>>,
    likeness: f64,
}

/// Pairs two sequences of these lengths in order, so that the pairs are most alike. Gaps are free.
fn align_in_order(first: usize, second: usize, compare: impl Fn(usize, usize) -> f64) -> Alignment {
    let reach = first.abs_diff(second) + MOST_DRIFT;
    // The most that the items from i and from j on can add.
    let mut best = vec![vec![0.0_f64; second + 1]; first + 1];
    let mut is_paired = vec![vec![false; second]; first];
    for i in (0..first).rev() {
        for j in (0..second).rev() {
            let with_gap = best[i + 1][j].max(best[i][j + 1]);
            let can_win = i.abs_diff(j) <= reach && best[i + 1][j + 1] + 1.0 >= with_gap;
            let likeness = if can_win { compare(i, j) } else { 0.0 };
            let with_pair = best[i + 1][j + 1] + likeness;
            is_paired[i][j] = likeness >= LEAST_LIKENESS && with_pair >= with_gap;
            best[i][j] = if is_paired[i][j] { with_pair } else { with_gap };
        }
    }

    let mut partners = Vec::new();
    let mut i = 0;
    while partners.len() < second {
        let j = partners.len();
        if i < first && is_paired[i][j] {
            partners.push(Some(i));
            i += 1;
        } else if i < first && best[i + 1][j] >= best[i][j + 1] {
            i += 1;
        } else {
            partners.push(None);
        }
    }
    Alignment { partners, likeness: best[0][0] }
}

/// The indices of the lists, beginning with the one that best matches all of them by their `weights`.
fn sort_by_centrality(schema: &ItemSchema, lists: &[Vec<ItemKeys>], weights: &[f32]) -> Vec<usize> {
    let mut centralities = Vec::from_iter(weights.iter().copied().map(f64::from));
    for (a, one) in lists.iter().enumerate() {
        for (b, other) in lists[..a].iter().enumerate() {
            let compare = |i: usize, j: usize| compare_items(schema, &one[i], &other[j]);
            let mean_length = (one.len() + other.len()) as f64 / 2.0;
            let likeness =
                if one == other { 1.0 } else { align_in_order(one.len(), other.len(), compare).likeness / mean_length };
            centralities[a] += f64::from(weights[b]) * likeness;
            centralities[b] += f64::from(weights[a]) * likeness;
        }
    }
    let mut order = Vec::from_iter(0..lists.len());
    order.sort_by(|&a, &b| centralities[b].total_cmp(&centralities[a]));
    order
}

/// Aligns each list in turn with the slots so far. An item without a partner opens a slot behind its predecessor's.
pub(super) fn fill_slots(schema: &ItemSchema, lists: &[Vec<ItemKeys>], weights: &[f32]) -> Vec<Slot> {
    let mut slots: Vec<Slot> = Vec::new();
    for list in sort_by_centrality(schema, lists, weights) {
        let compare = |slot: usize, item: usize| {
            let mut held = Vec::from_iter(slots[slot].iter().map(|holder| &lists[holder.list][holder.item]));
            held.dedup();
            held.iter().map(|keys| compare_items(schema, keys, &lists[list][item])).fold(0.0, f64::max)
        };
        let partners = align_in_order(slots.len(), lists[list].len(), compare).partners;
        let mut opened = 0;
        let mut next = 0;
        for (item, partner) in partners.into_iter().enumerate() {
            let slot = partner.map_or(next, |partner| partner + opened);
            if partner.is_none() {
                slots.insert(slot, Slot::new());
                opened += 1;
            }
            slots[slot].push(Holder { list, item });
            next = slot + 1;
        }
    }
    slots
}
