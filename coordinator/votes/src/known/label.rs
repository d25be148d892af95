//! A person's decision on a row, as journals and ledgers store it.

use crate::lists::{ListedItem, read_items};
use quorum_data::Record;
use quorum_data::schema::{FieldQuestion, ItemSchema};
use serde::{Deserialize, Serialize};

/// What a person writes for a row that no answer fits.
pub const NONE_OF_THESE: &str = "none of these";

/// How a row came to be labelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// In a file, a column or a folder.
    Given,
    /// The review showed it because it was in doubt.
    Doubtful,
    /// The review drew it at random.
    Random,
    /// The person picked it.
    Picked,
    /// The review showed its document for the sake of another field.
    Alongside,
}

/// Where a value comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    #[default]
    Review,
    /// The output of `label`, or the sheet of a review.
    Sheet,
    /// A copy of that output from before Quorum last wrote it.
    OutdatedSheet,
    KnownLabels,
    /// A person gave it for another file of the same name.
    ReplacedFile,
    Vote,
}

impl Place {
    fn is_review(&self) -> bool {
        *self == Self::Review
    }
}

/// One of the values that a cell has been given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// `None` if no answer fits.
    pub answer: Option<String>,
    pub place: Place,
    /// As [`KnownLabel::item_ids`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub item_ids: Vec<String>,
}

impl Version {
    pub fn list_items(&self, schema: &ItemSchema) -> Vec<ListedItem> {
        read_items(schema, self.answer.as_deref(), &self.item_ids)
    }
}

/// The ids that the newest of a row's `labels` with this answer has for its items.
pub fn find_item_ids<'a>(labels: impl DoubleEndedIterator<Item = &'a KnownLabel>, answer: Option<&str>) -> Vec<String> {
    let mut newest_first = labels.rev().filter(|label| !label.skipped);
    newest_first.find(|label| label.answer.as_deref() == answer).map(|label| label.item_ids.clone()).unwrap_or_default()
}

/// A person's decision on one row. A later one replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownLabel {
    /// The row's [`Record::content`], so that the label outlasts added and reordered rows.
    pub item: String,
    /// The row's number and id, for people who read the file.
    pub row: u64,
    pub id: Option<String>,
    /// `None` if no answer fits, or if the row was skipped.
    pub answer: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skipped: bool,
    pub origin: Origin,
    /// The pseudo-label that a review showed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown: Option<String>,
    /// The row's [`Record::image_hash`], which outlasts a reworded question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_hash: Option<String>,
    /// When it was decided, in microseconds since 1970. Labels without a time come before all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided: Option<u64>,
    /// The file, column or folder that it was read from. A decision made on the review page has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// With a schema: the name of its field, and of its tag, which outlasts a reworded description.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// With a schema: the answer as a table shows it, if that is another text, such as `false` for `no`. It is the
    /// label if the field becomes a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_text: Option<String>,
    #[serde(default, skip_serializing_if = "Place::is_review")]
    pub place: Place,
    /// The row's other values from a person, until they choose one. Those of a skip rival the voters' label.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<Version>,
    /// For a list: the id of each item. Without them, the items have the ids that follow from their contents.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub item_ids: Vec<String>,
    /// Whether an edit of the output of `label` led to it, whatever the `place` of the value that holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_file: bool,
}

impl KnownLabel {
    pub fn new(record: &Record, answer: Option<String>, origin: Origin) -> Self {
        let mut label = Self {
            item: record.content(),
            row: record.row,
            id: record.id.clone(),
            answer,
            skipped: false,
            origin,
            shown: None,
            image_hash: record.image_hash(),
            decided: None,
            source: None,
            field: None,
            as_text: None,
            place: Place::default(),
            rivals: Vec::new(),
            item_ids: Vec::new(),
            is_from_file: false,
        };
        if let Some(question) = &record.field {
            label.set_field(question);
        }
        label
    }

    pub fn find_place(&self) -> Place {
        if self.origin == Origin::Given && self.place.is_review() { Place::KnownLabels } else { self.place }
    }

    pub fn to_version(&self) -> Version {
        Version { answer: self.answer.clone(), place: self.find_place(), item_ids: self.item_ids.clone() }
    }

    pub fn set_answer(&mut self, version: Version) {
        self.answer = version.answer;
        self.item_ids = version.item_ids;
    }

    /// Keeps a value that the label does not have yet.
    pub fn add_rival(&mut self, rival: Version) {
        if rival.answer != self.answer && self.rivals.iter().all(|other| other.answer != rival.answer) {
            self.rivals.push(rival);
        }
    }

    /// Whether it would change nothing after the decision `other`.
    pub fn repeats(&self, other: &Self) -> bool {
        self.skipped == other.skipped && self.answer == other.answer && self.rivals == other.rivals
    }

    /// Records what it needs to follow its field into another schema.
    pub fn set_field(&mut self, question: &FieldQuestion) {
        self.field = Some(question.name());
        let shown = self.answer.as_deref().map(|answer| question.field.show_label(answer));
        self.as_text = shown.filter(|shown| Some(shown) != self.answer.as_ref());
    }
}
