//! Finds the items that several lists have in common. Lists keep the order of their document, so this does too.

use quorum_data::schema::{FieldQuestion, ItemSchema, is_ambiguous};
use std::collections::HashMap;

/// Items that are less alike never match.
const MIN_LIKENESS: f64 = 0.3;
/// Items that are at least so alike also match out of order.
const NEARLY_EQUAL: f64 = 0.9;
/// Only so many characters of a text are compared, which takes quadratic time. Long lists get fewer, so that an
/// alignment compares about so many pairs of characters at most.
pub(super) const MAX_CHARS: usize = 80;
const MAX_WORK: usize = 50_000_000;
/// Two lists run at most so many items apart, beyond the difference of their lengths.
const MAX_DRIFT: usize = 60;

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

fn has_texts(column: &FieldQuestion) -> bool {
    column.field.is_free_text() || column.field.items().is_some()
}

/// From 0 to 1: by edit distance for texts, and by equality for anything else. The first `chars` characters from where
/// two texts part stand for all the rest.
pub(super) fn compare_cells(column: &FieldQuestion, one: &str, other: &str, chars: usize) -> f64 {
    if one == other || !has_texts(column) {
        return f64::from(one == other);
    }
    let shared = one.floor_char_boundary(one.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count());
    let rest = 1.0 - shared as f64 / one.len().max(other.len()) as f64;
    let [one, other] = [&one[shared..], &other[shared..]].map(|text| match text.char_indices().nth(chars) {
        Some((end, _)) => &text[..end],
        None => text,
    });
    1.0 - rest * (1.0 - strsim::normalized_levenshtein(one, other))
}

/// Whether one cell has two meanings, and the other is one of them.
fn may_be_equal(column: &FieldQuestion, one: &str, other: &str) -> bool {
    let may_mean = |text, label| is_ambiguous(text) && column.field.may_mean(text, label);
    may_mean(one, other) || may_mean(other, one)
}

/// The lists that have each item. An item that some list repeats is left out, since one copy may be a misreading.
fn index_items(lists: &[Vec<ItemKeys>]) -> HashMap<&ItemKeys, Vec<usize>> {
    let mut lists_by_item = HashMap::<_, Vec<usize>>::new();
    for (list, items) in lists.iter().enumerate() {
        for item in items {
            lists_by_item.entry(item).or_default().push(list);
        }
    }
    lists_by_item.retain(|_, lists| lists.windows(2).all(|pair| pair[0] != pair[1]));
    lists_by_item
}

struct ItemComparer<'a> {
    schema: &'a ItemSchema,
    chars: usize,
    lists_by_item: HashMap<&'a ItemKeys, Vec<usize>>,
}

impl<'a> ItemComparer<'a> {
    fn new(schema: &'a ItemSchema, lists: &'a [Vec<ItemKeys>]) -> Self {
        let items = lists.iter().map(Vec::len).max().unwrap_or_default();
        let texts = schema.columns().iter().filter(|column| has_texts(column)).count();
        let comparisons = items * items.min(2 * MAX_DRIFT) * texts;
        let chars = (MAX_WORK / comparisons.max(1)).isqrt().min(MAX_CHARS);
        let lists_by_item = index_items(lists);
        Self { schema, chars, lists_by_item }
    }

    /// Two items that one list has both of are two rows, however alike they are.
    fn are_different_rows(&self, one: &ItemKeys, other: &ItemKeys) -> bool {
        let Some(with_one) = self.lists_by_item.get(one) else { return false };
        let Some(with_other) = self.lists_by_item.get(other) else { return false };
        one != other && with_one.iter().any(|list| with_other.contains(list))
    }

    /// The mean likeness of the cells that either item fills.
    fn compare(&self, one: &ItemKeys, other: &ItemKeys) -> f64 {
        if let [only] = self.schema.columns()
            && !has_texts(only)
            && one != other
        {
            // A misread number has no other cell to be known by, so its place has to do.
            return MIN_LIKENESS;
        }
        let mut total = 0.0;
        let mut filled = 0;
        for (column, cells) in self.schema.columns().iter().zip(one.iter().zip(other)) {
            match cells {
                (None, None) => continue,
                (Some(one), Some(other)) if may_be_equal(column, one, other) => total += 1.0,
                (Some(one), Some(other)) => total += compare_cells(column, one, other, self.chars),
                _ => {}
            }
            filled += 1;
        }
        let likeness = if filled == 0 { 1.0 } else { total / f64::from(filled) };
        if likeness < MIN_LIKENESS && (self.is_part_of(one, other) || self.is_part_of(other, one)) {
            return MIN_LIKENESS;
        }
        likeness
    }

    /// Whether an item has a text of another, and only lacks the cells in which they differ.
    fn is_part_of(&self, part: &ItemKeys, whole: &ItemKeys) -> bool {
        let is_contained = part.iter().zip(whole).all(|(cell, other)| cell.is_none() || cell == other);
        let mut cells = self.schema.columns().iter().zip(part);
        is_contained && cells.any(|(column, cell)| has_texts(column) && cell.is_some())
    }
}

struct Alignment {
    /// For each item of the second sequence, its partner in the first.
    partners: Vec<Option<usize>>,
    likeness: f64,
}

/// Pairs two sequences of these lengths in order, so that the pairs are most alike. Gaps are free.
fn align_in_order(first: usize, second: usize, compare: impl Fn(usize, usize) -> f64) -> Alignment {
    let reach = first.abs_diff(second) + MAX_DRIFT;
    // The most that the items from i and from j on can add.
    let mut best = vec![vec![0.0_f64; second + 1]; first + 1];
    let mut is_paired = vec![vec![false; second]; first];
    for i in (0..first).rev() {
        for j in (0..second).rev() {
            let with_gap = best[i + 1][j].max(best[i][j + 1]);
            let can_win = i.abs_diff(j) <= reach && best[i + 1][j + 1] + 1.0 >= with_gap;
            let likeness = if can_win { compare(i, j) } else { 0.0 };
            let with_pair = best[i + 1][j + 1] + likeness;
            is_paired[i][j] = likeness >= MIN_LIKENESS && with_pair >= with_gap;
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
fn sort_by_centrality(comparer: &ItemComparer, lists: &[Vec<ItemKeys>], weights: &[f32]) -> Vec<usize> {
    let mut centralities = Vec::from_iter(weights.iter().copied().map(f64::from));
    for (a, one) in lists.iter().enumerate() {
        for (b, other) in lists[..a].iter().enumerate() {
            let compare = |i: usize, j: usize| comparer.compare(&one[i], &other[j]);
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
    let comparer = ItemComparer::new(schema, lists);
    for list in sort_by_centrality(&comparer, lists, weights) {
        let compare = |slot: usize, item: usize| {
            let mut held = Vec::from_iter(slots[slot].iter().map(|holder| &lists[holder.list][holder.item]));
            held.dedup();
            if held.iter().any(|keys| comparer.are_different_rows(keys, &lists[list][item])) {
                return 0.0;
            }
            held.iter().map(|keys| comparer.compare(keys, &lists[list][item])).fold(0.0, f64::max)
        };
        let in_order = align_in_order(slots.len(), lists[list].len(), compare).partners;
        let partners = pair_leftovers(in_order.clone(), slots.len(), compare);
        // The new slots, by the number of old ones before them.
        let mut opened = vec![Vec::new(); slots.len() + 1];
        let mut place = 0;
        for (item, partner) in partners.into_iter().enumerate() {
            place = in_order[item].map_or(place, |slot| slot + 1);
            match partner {
                Some(slot) => slots[slot].push(Holder { list, item }),
                None => opened[place].push(vec![Holder { list, item }]),
            }
        }
        let mut old = slots.into_iter();
        slots = opened.into_iter().flat_map(|new| new.into_iter().chain(old.next())).collect();
    }
    restore_order(&mut slots);
    slots
}

/// A slot may have been opened on the wrong side of a row that its list lacks. The lists that have both rows decide.
fn restore_order(slots: &mut [Slot]) {
    for mut at in 1..slots.len() {
        while at > 0 && comes_before(&slots[at], &slots[at - 1]) {
            slots.swap(at, at - 1);
            at -= 1;
        }
    }
}

fn comes_before(slot: &Slot, other: &Slot) -> bool {
    let mut lead = 0;
    for holder in slot {
        if let Some(partner) = other.iter().find(|partner| partner.list == holder.list) {
            lead += if holder.item < partner.item { 1 } else { -1 };
        }
    }
    lead > 0
}

/// If two lists each lack one of two neighbouring rows, nothing says which slot comes first. A list that has both rows
/// must still join both slots.
fn pair_leftovers(
    mut partners: Vec<Option<usize>>,
    slots: usize,
    compare: impl Fn(usize, usize) -> f64,
) -> Vec<Option<usize>> {
    let reach = slots.abs_diff(partners.len()) + MAX_DRIFT;
    let mut free = Vec::from_iter((0..slots).filter(|slot| !partners.contains(&Some(*slot))));
    for (item, partner) in partners.iter_mut().enumerate().filter(|(_, partner)| partner.is_none()) {
        let near = free.iter().enumerate().filter(|(_, slot)| slot.abs_diff(item) <= reach);
        let alike = near.map(|(at, &slot)| (at, compare(slot, item))).filter(|(_, likeness)| *likeness >= NEARLY_EQUAL);
        *partner = alike.max_by(|(_, a), (_, b)| a.total_cmp(b)).map(|(at, _)| free.remove(at));
    }
    partners
}
