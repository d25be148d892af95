//! The columns of a table of results, whatever its format.

use quorum_data::schema::{ColumnShape, ColumnType};
use quorum_data::table::Cells;
use serde_json::{Map, Value};

type TextOf<'a, R> = Box<dyn Fn(&R) -> Option<String> + 'a>;

/// A column's type and the function that extracts its value from a row.
pub enum Column<'a, R> {
    Whole(fn(&R) -> u64),
    Real(fn(&R) -> Option<f64>),
    Text(TextOf<'a, R>),
    /// Nested JSON in JSON lines, and a JSON string in the other formats.
    Json(fn(&R) -> Option<Value>),
    /// A field of a schema.
    Typed(ColumnType, Box<dyn Fn(&R) -> Value + 'a>),
    /// An object or a list of a schema.
    Nested(ColumnShape, Box<dyn Fn(&R) -> Value + 'a>),
}

impl<'a> Column<'a, Map<String, Value>> {
    pub(crate) fn from_key(key: &'a str, column_type: ColumnType) -> Self {
        Self::Typed(column_type, Box::new(move |line| line.get(key).cloned().unwrap_or_default()))
    }
}

impl<'a, R> Column<'a, R> {
    pub fn text(extract: impl Fn(&R) -> Option<String> + 'a) -> Self {
        Self::Text(Box::new(extract))
    }

    pub(crate) fn column_type(&self) -> ColumnType {
        match self {
            Self::Whole(_) => ColumnType::Whole,
            Self::Real(_) => ColumnType::Real,
            Self::Text(_) | Self::Json(_) | Self::Nested(..) => ColumnType::Text,
            Self::Typed(column_type, _) => *column_type,
        }
    }

    pub(crate) fn is_text(&self) -> bool {
        self.column_type() == ColumnType::Text
    }

    pub(crate) fn value(&self, row: &R) -> Value {
        match self {
            Self::Whole(extract) => extract(row).into(),
            Self::Real(extract) => extract(row).into(),
            Self::Text(extract) => extract(row).into(),
            Self::Json(extract) => extract(row).into(),
            Self::Typed(_, extract) | Self::Nested(_, extract) => extract(row),
        }
    }

    pub(crate) fn cells(&self, rows: &[R]) -> Cells {
        match self {
            Self::Whole(extract) => Cells::Whole(rows.iter().map(|row| i64::try_from(extract(row)).ok()).collect()),
            Self::Real(extract) => Cells::Real(rows.iter().map(extract).collect()),
            Self::Text(extract) => Cells::Text(rows.iter().map(extract).collect()),
            Self::Json(extract) => Cells::Text(rows.iter().map(|row| Some(extract(row)?.to_string())).collect()),
            Self::Nested(shape, extract) => Cells::Nested(shape.clone(), rows.iter().map(extract).collect()),
            Self::Typed(column_type, extract) => {
                Cells::from_json(*column_type, Vec::from_iter(rows.iter().map(extract)).iter())
            }
        }
    }
}

pub(crate) fn text_of(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        number => number.to_string(),
    }
}
