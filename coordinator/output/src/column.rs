//! The columns of a table of results, whatever its format.

use quorum_data::schema::ColumnType;
use quorum_data::table::Cells;
use serde_json::Value;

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
}

impl<'a, R> Column<'a, R> {
    pub fn text(extract: impl Fn(&R) -> Option<String> + 'a) -> Self {
        Self::Text(Box::new(extract))
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self, Self::Text(_) | Self::Json(_) | Self::Typed(ColumnType::Text, _))
    }

    pub(crate) fn value(&self, row: &R) -> Value {
        match self {
            Self::Whole(extract) => extract(row).into(),
            Self::Real(extract) => extract(row).into(),
            Self::Text(extract) => extract(row).into(),
            Self::Json(extract) => extract(row).into(),
            Self::Typed(_, extract) => extract(row),
        }
    }

    pub(crate) fn cells(&self, rows: &[R]) -> Cells {
        match self {
            Self::Whole(extract) => Cells::Whole(rows.iter().map(|row| i64::try_from(extract(row)).ok()).collect()),
            Self::Real(extract) => Cells::Real(rows.iter().map(extract).collect()),
            Self::Text(extract) => Cells::Text(rows.iter().map(extract).collect()),
            Self::Json(extract) => Cells::Text(rows.iter().map(|row| Some(extract(row)?.to_string())).collect()),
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
