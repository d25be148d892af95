//! The kinds of field. Each has one file, which says how its values are asked for, read, compared and written. Votes,
//! rewards and grades know a kind only through [`ValueKind`].

mod boolean;
mod date;
mod list;
mod listed;
mod number;
mod tags;
mod text;
mod time;

pub use tags::NO_TAGS;
pub use text::text_key;
pub(crate) use text::{is_exact, restore_identifier};

use super::read::{Context, Meanings, Notation, quote};
use super::{ColumnType, FieldKind};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

/// The most tokens of a text that is read from an image, which is enough for an address.
pub(super) const TEXT_TOKENS: usize = 64;
/// The same for a number, a date, a boolean or null, if each character is a token.
pub(super) const SCALAR_TOKENS: usize = 16;
/// Quotation marks, a colon, a comma and white space around a name or a tag.
pub(super) const PUNCTUATION_TOKENS: usize = 6;

pub(super) trait ValueKind: Send + Sync + RefUnwindSafe {
    /// What a value must be, in words for a model or a person.
    fn describe(&self) -> String;

    /// The question of a field without a description, from the words of its name.
    fn ask_by_name(&self, words: &str) -> String {
        format!("What is the {words}?")
    }

    /// What follows the question if a model answers one field at a time.
    fn instruction(&self) -> Cow<'static, str> {
        "\nGive a very brief answer.".into()
    }

    /// Its JSON Schema, without null.
    fn to_property(&self) -> Value;

    fn column_type(&self) -> ColumnType {
        ColumnType::Text
    }

    /// The most tokens that a model needs for a value.
    fn max_tokens(&self) -> usize {
        SCALAR_TOKENS
    }

    /// The possible labels of a cell, apart from absent. There are none if values are read from the image.
    fn choices(&self) -> &[String] {
        &[]
    }

    /// If a field has several cells, the tag of each.
    fn tags(&self) -> &[String] {
        &[]
    }

    /// Whether a text names one of its listed values or tags.
    fn lists(&self, _text: &str) -> bool {
        false
    }

    /// Whether a value has many spellings, none of which is canonical.
    fn is_free_text(&self) -> bool {
        false
    }

    /// A text for each of the field's cells, from a value in a table or a reply. The error says why it does not fit.
    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        split_scalar(self, value)
    }

    /// The ways in which its values can be written, among which a column's format chooses.
    fn notations(&self) -> &'static [Notation] {
        &[]
    }

    /// The labels that a cell's text may stand for. The error says why there is none, or is empty if that is plain.
    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>>;

    /// Refuses a label whose value could not be written as it is.
    fn check(&self, _label: &str) -> Result<(), &'static str> {
        Ok(())
    }

    /// Whether a text is a label as it stands.
    fn is_label(&self, text: &str) -> bool {
        self.to_json(&[text]).is_some()
    }

    /// What two labels must share to be one answer, in a vote, a reward or a grade.
    fn key(&self, label: &str) -> String {
        label.to_owned()
    }

    /// The typed value of the cells' labels, of which there is at least one. `None` if they are no value of this kind.
    fn to_json(&self, labels: &[&str]) -> Option<Value>;
}

fn split_scalar(kind: &(impl ValueKind + ?Sized), value: &Value) -> Result<Vec<String>, String> {
    match value {
        Value::Array(_) | Value::Object(_) => {
            Err(format!("{} is not {:.200}", quote(&value.to_string()), kind.describe()))
        }
        _ => Ok(vec![plain_text(value)]),
    }
}

/// A string without its quotation marks, or any other value as JSON.
pub(crate) fn plain_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The [`ValueKind`] of a [`FieldKind`]. It follows from that, so it takes no part in comparing fields.
#[derive(Clone)]
pub(super) struct Behaviour(Arc<dyn ValueKind>);

impl Behaviour {
    pub fn new(kind: &FieldKind) -> Self {
        Self(match kind {
            FieldKind::Text => Arc::new(text::Text),
            FieldKind::Number => Arc::new(number::Amount { is_whole: false }),
            FieldKind::Integer => Arc::new(number::Amount { is_whole: true }),
            FieldKind::Boolean => Arc::new(boolean::Boolean::new()),
            FieldKind::Date => Arc::new(date::Date { has_time: false }),
            FieldKind::DateTime => Arc::new(date::Date { has_time: true }),
            FieldKind::Time => Arc::new(time::Time),
            FieldKind::Enumeration(values) => Arc::new(listed::Listed::new(values)),
            FieldKind::Tags(names) => Arc::new(tags::Tags::new(names)),
            FieldKind::List(items) => Arc::new(list::List(items.clone())),
        })
    }
}

impl Deref for Behaviour {
    type Target = dyn ValueKind;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl PartialEq for Behaviour {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Behaviour {}

impl fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.describe())
    }
}
