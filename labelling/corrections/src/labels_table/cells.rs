//! What a label puts into a line of a labels' file.

use quorum_core::config::DataSection;
use quorum_data::schema::{SchemaField, is_ambiguous};
use quorum_votes::known::{KnownLabel, Version, find_item_ids};
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::{Deserialize, Serialize};

/// The `source` of a person's label.
pub(crate) const A_PERSON: &str = "a person";

/// Begins the last part of the column `error`, in a line that has conflicts.
const CONFLICT: &str = "conflict: ";

/// A line's `error` with the conflicts of its `cells` in place of any earlier ones.
pub fn note_conflicts<'a>(error: Option<&str>, cells: impl IntoIterator<Item = &'a Cells>) -> Option<String> {
    let error = error.unwrap_or_default();
    let later_part = format!("; {CONFLICT}");
    let others = if error.starts_with(CONFLICT) { "" } else { error.split(&later_part).next().unwrap_or_default() };
    let mut parts = Vec::from_iter((!others.is_empty()).then(|| others.to_owned()));
    parts.extend(cells.into_iter().filter_map(|cell| Some(format!("{CONFLICT}{}", cell.conflict.as_ref()?))));
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// The cells of a line that follow from its label.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Cells {
    pub label: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_id: Option<String>,
    pub confidence: Option<f64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_person: bool,
    /// Whether the label is "none of these".
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fits_nothing: bool,
    /// The values between which a person has yet to choose, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
    /// As [`KnownLabel::item_ids`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub item_ids: Vec<String>,
}

impl Cells {
    pub fn new(answer: &TeacherAnswer, list: &DataSection) -> Self {
        // A number or a date that can be read in two ways has no value for a typed column.
        let label = answer.answer().filter(|label| list.schema.is_empty() || !is_ambiguous(label));
        Self {
            label: label.map(str::to_owned),
            label_id: label.and_then(|label| list.choice_id(label)).cloned(),
            // By way of the decimal text, to avoid spurious digits.
            confidence: label.and(answer.confidence().to_string().parse().ok()),
            by_person: answer.is_by_person(),
            fits_nothing: answer.known.as_ref().is_some_and(|known| known.answer.is_none() && known.confidence > 0.0),
            conflict: answer.known.as_ref().and_then(|known| known.conflict.clone()),
            item_ids: Vec::new(),
        }
    }

    pub(crate) fn decided(label: Option<&str>, list: &DataSection) -> Self {
        Self {
            label: label.map(str::to_owned),
            label_id: label.and_then(|label| list.choice_id(label)).cloned(),
            confidence: label.map(|_| 1.0),
            by_person: true,
            fits_nothing: label.is_none(),
            ..Self::default()
        }
    }

    /// Takes the ids of a list's items from the person's decision that it has its label from.
    pub fn name_items(&mut self, decision: Option<&KnownLabel>) {
        self.item_ids = find_item_ids(decision.into_iter(), self.label.as_deref());
    }

    /// Empty unless the field is a list.
    pub fn list_item_ids(&self, field: &SchemaField) -> Vec<String> {
        field.items().into_iter().flat_map(|schema| self.to_version().list_items(schema)).map(|item| item.id).collect()
    }

    pub(crate) fn to_version(&self) -> Version {
        Version { answer: self.label.clone(), item_ids: self.item_ids.clone(), ..Version::default() }
    }

    /// The cell `source`, given the `credit` for the models' labels.
    pub fn source<'a>(&self, credit: &'a str) -> Option<&'a str> {
        if self.by_person { Some(A_PERSON) } else { self.label.as_ref().map(|_| credit) }
    }
}
