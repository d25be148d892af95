//! Shows which labels followed a person's decisions on other rows.

use super::state::{ReviewState, name_cell};
use quorum_cluster::foreign::printable;
use quorum_votes::known::{ChangedLabel, Origin};
use serde_json::{Value, json};

/// The most changes that the page lists, and that the terminal does.
const ON_PAGE: usize = 100;
const IN_TERMINAL: usize = 5;
/// The most characters of a label that they show.
const LONGEST_LABEL: usize = 40;

impl ReviewState {
    /// Takes up the changes of a step. If the person picked one of the listed labels, the rest stay on the list.
    pub(super) fn update_changes(&mut self) {
        let earlier = std::mem::replace(&mut self.latest_changes, self.review.list_latest_changes());
        let picked = self.decisions.last().filter(|label| label.origin == Origin::Picked);
        let picked_row = picked.and_then(|label| self.review.row_of(&label.item));
        self.is_checking_changes = earlier.iter().any(|change| Some(change.row) == picked_row);
        if self.is_checking_changes {
            let still_holds = |change: &ChangedLabel| {
                self.review
                    .guess(change.row)
                    .is_some_and(|guess| !guess.by_person && guess.answer == change.to.as_deref())
            };
            self.latest_changes.extend(earlier.into_iter().filter(still_holds));
        }
    }

    /// The labels that the last step changed, for the page.
    pub(super) fn describe_latest_changes(&self) -> Value {
        let describe = |change: &ChangedLabel| {
            let item = self.inputs.training_record(change.row)?.content();
            Some(json!({"item": item, "from": change.from, "to": change.to, "text": self.describe_change(change)?}))
        };
        let listed = Vec::from_iter(self.latest_changes.iter().take(ON_PAGE).filter_map(describe));
        let by_undo = self.has_just_undone && !listed.is_empty();
        json!({"count": self.latest_changes.len(), "by_undo": by_undo, "are_left": self.is_checking_changes, "labels": listed})
    }

    /// The first of the labels that all decisions together changed, as indented lines.
    pub(super) fn list_changes(&self) -> Vec<String> {
        let changes = self.review.list_all_changes();
        let described = changes.iter().take(IN_TERMINAL).filter_map(|change| self.describe_change(change));
        let mut lines = Vec::from_iter(described.map(|line| format!("  {line}")));
        if changes.len() > IN_TERMINAL {
            lines.push(format!("  and {} more, which the grid of the review marks", changes.len() - IN_TERMINAL));
        }
        lines
    }

    fn describe_change(&self, change: &ChangedLabel) -> Option<String> {
        let record = self.inputs.training_record(change.row)?;
        let show = |answer: &Option<String>| match answer {
            Some(answer) => format!("“{}”", printable(&self.display_answer(record, answer), LONGEST_LABEL)),
            None => "no label".to_owned(),
        };
        Some(format!(
            "{}: {} → {}",
            printable(&name_cell(record), 2 * LONGEST_LABEL),
            show(&change.from),
            show(&change.to)
        ))
    }
}
