//! Merges two lists that began as one, cell by cell. Pure.

use super::match_items;
use quorum_data::schema::{Item, ItemSchema};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The list that stands.
    Standing,
    /// The list that a person has just saved.
    Edit,
}

/// One item, by its index in each list that has it.
#[derive(Clone, Copy, PartialEq)]
struct ItemSlot {
    base: Option<usize>,
    standing: Option<usize>,
    edited: Option<usize>,
}

/// For each item of `new`, the index of the item of `old` that it was. An item that resembles none takes a free place
/// after its predecessor, since all of its cells may have changed.
pub fn trace_items(schema: &ItemSchema, old: &[Item], new: &[Item]) -> Vec<Option<usize>> {
    // A name that both lists have once says more than any number of equal amounts.
    let find_only = |items: &[Item], item: &Item| {
        let mut namesakes = (0..items.len()).filter(|&index| has_same_texts(schema, &items[index], item));
        namesakes.next().filter(|_| namesakes.next().is_none())
    };
    let mut origins = Vec::from_iter(new.iter().map(|item| find_only(new, item).and(find_only(old, item))));

    let free_old = Vec::from_iter((0..old.len()).filter(|&index| !origins.contains(&Some(index))));
    let free_new = Vec::from_iter((0..new.len()).filter(|&index| origins[index].is_none()));
    let select = |items: &[Item], indices: &[usize]| Vec::from_iter(indices.iter().map(|&index| items[index].clone()));
    for pair in match_items(schema, &select(old, &free_old), &select(new, &free_new)) {
        origins[free_new[pair.second]] = Some(free_old[pair.first]);
    }
    let mut next = 0;
    for index in 0..new.len() {
        if origins[index].is_none() && next < old.len() && !origins.contains(&Some(next)) {
            origins[index] = Some(next);
        }
        next = origins[index].map_or(next, |origin| origin + 1);
    }
    origins
}

/// The list with what each side has changed, added and removed. `winner` has its way where they disagree.
pub fn merge_lists(schema: &ItemSchema, base: &[Item], standing: &[Item], edited: &[Item], winner: Side) -> Vec<Item> {
    let mut merged = Vec::new();
    for slot in arrange_slots(schema, base, standing, edited) {
        let original = slot.base.map(|index| &base[index]);
        let ours = slot.standing.map(|index| &standing[index]);
        let theirs = slot.edited.map(|index| &edited[index]);
        merged.extend(match winner {
            Side::Standing => merge_item(original, ours, theirs),
            Side::Edit => merge_item(original, theirs, ours),
        });
    }
    merged
}

/// `None` stands for an item that a list lacks.
fn merge_item(base: Option<&Item>, winner: Option<&Item>, loser: Option<&Item>) -> Option<Item> {
    if winner == base {
        return loser.cloned();
    }
    let (Some(base), Some(winner), Some(loser)) = (base, winner, loser) else { return winner.cloned() };
    if is_replaced(base, winner) || is_replaced(base, loser) {
        return Some(winner.clone());
    }
    let choose = |column: usize| if winner[column] == base[column] { &loser[column] } else { &winner[column] };
    Some((0..base.len()).map(choose).cloned().collect())
}

/// Whether `new` is another item in the place of `old`, so that a correction of `old` must not go into it.
fn is_replaced(old: &Item, new: &Item) -> bool {
    old.iter().zip(new).all(|(old, new)| old != new)
}

/// Whether the items have a text, and differ at most in their numbers and other values.
fn has_same_texts(schema: &ItemSchema, one: &Item, other: &Item) -> bool {
    let texts = Vec::from_iter(schema.columns().iter().filter(|column| column.field.is_free_text()));
    let has_text = texts.iter().any(|column| one[column.index] != column.absent_label());
    has_text && texts.iter().all(|column| one[column.index] == other[column.index])
}

/// The items of both lists, in the edit's order unless only the standing list has moved any.
fn arrange_slots(schema: &ItemSchema, base: &[Item], standing: &[Item], edited: &[Item]) -> Vec<ItemSlot> {
    let mut ours = Vec::new();
    for (index, origin) in trace_items(schema, base, standing).into_iter().enumerate() {
        ours.push(ItemSlot { base: origin, standing: Some(index), edited: None });
    }
    let mut theirs = Vec::new();
    for (index, origin) in trace_items(schema, base, edited).into_iter().enumerate() {
        // Both may have added the item that the voters missed.
        let is_added_alike = |item: &Item| *item == edited[index] || has_same_texts(schema, item, &edited[index]);
        let is_same = |at: &usize| {
            let slot: ItemSlot = ours[*at];
            slot.edited.is_none() && slot.base == origin && (origin.is_some() || is_added_alike(&standing[*at]))
        };
        let partner = (0..ours.len()).find(is_same);
        if let Some(partner) = partner {
            ours[partner].edited = Some(index);
        }
        theirs.push(ItemSlot { base: origin, standing: partner, edited: Some(index) });
    }

    let has_moved = |slots: &[ItemSlot]| !slots.iter().filter_map(|slot| slot.base).is_sorted();
    if has_moved(&ours) && !has_moved(&theirs) { interleave(ours, &theirs) } else { interleave(theirs, &ours) }
}

/// Puts each of the `others` that `slots` lacks after its predecessor.
fn interleave(mut slots: Vec<ItemSlot>, others: &[ItemSlot]) -> Vec<ItemSlot> {
    let mut next = 0;
    for other in others {
        match slots.iter().position(|slot| slot == other) {
            Some(place) => next = place + 1,
            None => {
                slots.insert(next, *other);
                next += 1;
            }
        }
    }
    slots
}
