//! A page may be out of date: the sheet or another tab may have changed a label since it was shown. So a page's
//! decisions are read against the labels that it showed, and then merged with the later ones.

use super::state::ReviewState;
use quorum_data::Record;
use quorum_votes::known::{Edit, KnownLabel, Version, find_item_ids, find_standing};
use serde_json::{Value, json};

/// What a decision says beyond its answer.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Intent {
    /// A value that a form has left as it was yields to any later one.
    Form,
    /// The person chose this answer for this row, even if it is the one that was shown.
    Row,
    /// As `Row`, but the grid shows no conflicts, and so it settles none.
    Grid,
}

impl ReviewState {
    /// The time of the newest label. The page sends it back to say which labels it has seen.
    pub(super) fn find_newest_time(&self) -> u64 {
        self.labels.last().and_then(|label| label.decided).unwrap_or_default()
    }

    /// Calls `read` while only the labels up to the time `seen` count.
    pub(super) fn rewind<T>(&mut self, seen: u64, read: impl FnOnce(&Self) -> T) -> T {
        let count = self.labels.partition_point(|label| label.decided <= Some(seen));
        if count == self.labels.len() {
            return read(self);
        }
        self.review.decide(&self.labels[..count]);
        let result = read(self);
        self.update_guesses(&[]);
        result
    }

    /// What is to be saved for `decisions` that were made on a page with the labels up to the time `seen`.
    pub(super) fn merge_with_unseen(&self, decisions: Vec<KnownLabel>, seen: u64, intent: Intent) -> Vec<KnownLabel> {
        let standing = find_standing(&self.labels);
        let merge = |decision: KnownLabel| {
            let is_unseen =
                |label: &&&KnownLabel| label.decided > Some(seen) || intent == Intent::Grid && !label.rivals.is_empty();
            match standing.get(decision.item.as_str()).filter(is_unseen) {
                None => Some(decision),
                Some(_) if decision.skipped => None,
                Some(standing) => self.merge_decision(decision, standing, intent != Intent::Form),
            }
        };
        decisions.into_iter().filter_map(merge).collect()
    }

    /// Merges a decision with a label that its author did not see. `None` if it changes nothing. A decision that
    /// `insists` on what was shown disagrees with any other answer.
    pub(super) fn merge_decision(
        &self,
        decision: KnownLabel,
        standing: &KnownLabel,
        insists: bool,
    ) -> Option<KnownLabel> {
        let field = self.find_record(&decision.item).and_then(|record| record.field.as_ref());
        let items = field.and_then(|question| question.field.items());
        let edit = Edit {
            base: self.find_version(&decision.item, decision.shown.clone()),
            label: decision,
            has_seen_rivals: false,
            items,
        };
        let mut merged = edit.merge_into(standing);
        if insists && items.is_none() {
            merged.add_rival(edit.label.to_version());
        }
        (!merged.repeats(standing)).then_some(merged)
    }

    /// For the page: a phrase for each value that a person has to choose in these cells.
    pub(super) fn describe_conflicts(&self, cells: &[Record]) -> Value {
        let describe = |cell: &Record| Some(self.review.find_conflict(cell.row)?.list_differences(cell));
        json!(Vec::from_iter(cells.iter().filter_map(describe).flatten()))
    }

    /// Each answer of a row's conflict, with the words for where it comes from.
    pub(super) fn list_versions(&self, row: u64) -> Vec<(Version, &'static str)> {
        let Some(conflict) = self.review.find_conflict(row) else { return Vec::new() };
        let mut versions = vec![(conflict.standing.clone(), conflict.standing.place.describe())];
        versions.extend(conflict.rivals.iter().map(|rival| (rival.clone(), conflict.describe_place(rival))));
        versions
    }

    /// An answer that the row with this `item` has or had, with the ids of its items.
    pub(super) fn find_version(&self, item: &str, answer: Option<String>) -> Version {
        let item_ids = find_item_ids(self.labels.iter().filter(|label| label.item == item), answer.as_deref());
        Version { answer, item_ids, ..Version::default() }
    }
}
