//! The one type of value that every file format yields. A row is a [`Cell::Map`].

use super::literal;
use super::name::{Step, head, quoted, steps};
use crate::fault::Fault;
use crate::template::Shown;
use bytes::Bytes;
use serde_json::Value;
use std::borrow::Cow;

/// Stands for [`Cell::NaN`] in JSON, which has no word for it.
pub(super) const NOT_A_NUMBER: &str = "\0NaN";
/// The same for [`Cell::Infinity`].
pub(super) const INFINITY: &str = "\0Infinity";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Cell {
    #[default]
    Null,
    /// Also a spreadsheet's error value.
    NaN,
    /// Of either sign.
    Infinity,
    Text(String),
    /// In decimal notation.
    Number(String),
    Bytes(Bytes),
    List(Vec<Cell>),
    Map(Vec<(String, Cell)>),
}

impl From<Value> for Cell {
    fn from(value: Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(b) => Self::Text(b.to_string()),
            Value::Number(n) => Self::number(n),
            Value::String(text) if text == NOT_A_NUMBER => Self::NaN,
            Value::String(text) if text == INFINITY => Self::Infinity,
            Value::String(text) => Self::Text(text),
            Value::Array(list) => Self::List(list.into_iter().map(Self::from).collect()),
            Value::Object(map) => Self::Map(map.into_iter().map(|(key, value)| (key, value.into())).collect()),
        }
    }
}

impl Cell {
    pub fn number(number: impl ToString) -> Self {
        let text = number.to_string();
        match text.as_str() {
            "NaN" => Self::NaN,
            "inf" | "-inf" => Self::Infinity,
            _ => Self::Number(text),
        }
    }

    pub fn is_non_finite(&self) -> bool {
        matches!(self, Self::NaN | Self::Infinity)
    }

    /// A text or a number.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Number(text) => Some(text),
            _ => None,
        }
    }

    pub fn items(&self) -> &[Cell] {
        if let Self::List(items) = self { items } else { &[] }
    }

    pub fn fields(&self) -> &[(String, Cell)] {
        if let Self::Map(fields) = self { fields } else { &[] }
    }

    pub fn get(&self, key: &str) -> Option<&Cell> {
        self.fields().iter().find(|(name, _)| name == key).map(|(_, cell)| cell)
    }

    /// The first of these fields that is not null.
    pub fn any(&self, keys: &[&str]) -> Option<&Cell> {
        keys.iter().filter_map(|key| self.get(key)).find(|cell| **cell != Self::Null)
    }

    pub fn inside(&self, steps: &[Step]) -> Option<&Cell> {
        steps.iter().try_fold(self, |at, step| match step {
            Step::Key(key) => at.get(key),
            Step::At(i) => at.items().get(*i).or_else(|| at.get(&i.to_string())),
        })
    }

    /// A row's cell by its plain or dotted name; null if absent.
    pub fn column(&self, name: &str) -> &Cell {
        let inner = || self.get(head(name))?.inside(steps(name).get(1..)?);
        self.get(name).or_else(inner).unwrap_or(&Self::Null)
    }

    pub fn is_scalar(&self) -> bool {
        !matches!(self, Self::List(_) | Self::Map(_))
    }

    /// Whether it is one of the ways in which tools write a missing value.
    pub fn is_missing(&self) -> bool {
        match self {
            Self::Null | Self::NaN | Self::Infinity => true,
            Self::Text(text) => matches!(text.trim(), "" | "nan" | "NaN" | "None" | "null" | "[]"),
            Self::Number(_) | Self::Bytes(_) => false,
            Self::List(items) => items.iter().all(Self::is_missing),
            Self::Map(fields) => fields.iter().all(|(_, cell)| cell.is_missing()),
        }
    }

    /// Bytes of text and binary data in it.
    pub fn size(&self) -> usize {
        match self {
            Self::Null | Self::NaN | Self::Infinity => 0,
            Self::Text(text) | Self::Number(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::List(items) => items.iter().map(Self::size).sum(),
            Self::Map(fields) => fields.iter().map(|(_, cell)| cell.size()).sum(),
        }
    }

    /// The list or object that was written out as this text, or else the cell itself.
    pub fn parsed(&self) -> Cow<'_, Cell> {
        self.as_str().and_then(literal::parse).map_or(Cow::Borrowed(self), Cow::Owned)
    }

    /// Its text; `None` if null.
    pub fn text(&self, column: &str) -> Result<Option<String>, Fault> {
        match self {
            Self::Null => Ok(None),
            Self::NaN => Err(wrong(column, "holds NaN instead of a number")),
            Self::Infinity => Err(wrong(column, "holds an infinity instead of a number")),
            Self::Text(text) | Self::Number(text) => Ok(Some(text.clone())),
            Self::Bytes(bytes) => {
                String::from_utf8(bytes.to_vec()).map(Some).map_err(|_| wrong(column, "is not valid UTF-8"))
            }
            Self::List(list) if list.len() == 1 && list[0].is_scalar() => list[0].text(column),
            _ => {
                let hint = self.fields().first().map_or(String::new(), |(key, _)| {
                    format!("; a field of it is named with a dot, as in `{column}.{}`", quoted(key))
                });
                Err(wrong(column, &format!("holds a list or object where text is expected{hint}")))
            }
        }
    }

    /// What a template shows of it.
    pub fn shown(&self, column: &str) -> Result<Option<Shown>, Fault> {
        let text = |cell: &Cell| cell.text(column).map(Option::unwrap_or_default);
        let lines: Result<_, Fault> = match self {
            Self::List(list) if list.is_empty() => return Ok(None),
            Self::List(list) => list.iter().map(text).collect(),
            // `{"A": "5", "B": "7"}`: the keys are letters already.
            Self::Map(fields) if !fields.is_empty() => {
                let filled = fields.iter().filter(|(_, cell)| *cell != Self::Null);
                filled.map(|(key, cell)| Ok(format!("({key}) {}", text(cell)?))).collect()
            }
            _ => return Ok(self.text(column)?.and_then(Shown::from_text)),
        };
        Ok(Some(Shown::List(lines?)))
    }
}

/// The fault of a cell that holds the wrong thing.
pub(super) fn wrong(column: &str, reason: &str) -> Fault {
    Fault::new(Fault::BAD_VALUE, format!("column `{column}` {reason}"))
}
