//! Merges two lists that began as one, item by item and cell by cell. Pure.

use super::ListedItem;
use quorum_data::schema::Item;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The list that stands.
    Standing,
    /// The list that a person has just saved.
    Edit,
}

/// The list with what each side has changed, added and removed. `winner` has its way where they disagree.
pub fn merge_lists(
    base: &[ListedItem],
    standing: &[ListedItem],
    edited: &[ListedItem],
    winner: Side,
) -> Vec<ListedItem> {
    let has_moved = |list: &[ListedItem]| !list.iter().filter_map(|item| locate(base, &item.id)).is_sorted();
    let order = match has_moved(standing) && !has_moved(edited) {
        true => interleave_ids(standing, edited),
        false => interleave_ids(edited, standing),
    };
    let (winner, loser) = if winner == Side::Edit { (edited, standing) } else { (standing, edited) };
    let merge = |id: &str| {
        let [base, winner, loser] = [base, winner, loser].map(|list| Some(&list[locate(list, id)?].cells));
        Some(ListedItem { id: id.to_owned(), cells: merge_item(base, winner, loser)? })
    };
    order.into_iter().filter_map(merge).collect()
}

fn locate(list: &[ListedItem], id: &str) -> Option<usize> {
    list.iter().position(|item| item.id == id)
}

/// `None` stands for an item that a list lacks.
fn merge_item(base: Option<&Item>, winner: Option<&Item>, loser: Option<&Item>) -> Option<Item> {
    if winner == base {
        return loser.cloned();
    }
    let (Some(base), Some(winner), Some(loser)) = (base, winner, loser) else { return winner.cloned() };
    if is_typed_over(base, winner) || is_typed_over(base, loser) {
        return Some(winner.clone());
    }
    let choose = |column: usize| if winner[column] == base[column] { &loser[column] } else { &winner[column] };
    Some((0..base.len()).map(choose).cloned().collect())
}

/// Whether no cell of `old` is left, so that a correction of `old` must not go into `new`.
fn is_typed_over(old: &Item, new: &Item) -> bool {
    old.iter().zip(new).all(|(old, new)| old != new)
}

/// The ids of `list`, and each further one of `others` after its predecessor.
pub fn interleave_ids<'a>(
    list: impl IntoIterator<Item = &'a ListedItem>,
    others: impl IntoIterator<Item = &'a ListedItem>,
) -> Vec<&'a str> {
    let mut ids = Vec::from_iter(list.into_iter().map(|item| item.id.as_str()));
    let mut next = 0;
    for other in others {
        let known = ids.iter().position(|id| *id == other.id);
        if known.is_none() {
            ids.insert(next, &other.id);
        }
        next = known.unwrap_or(next) + 1;
    }
    ids
}
