//! Cells whose text is a list or an object, in JSON or Python syntax.

use super::cells::Cell;
use quorum_core::list_text::{Literal, literal};
use serde_json::Value;

pub(super) fn json(text: &str) -> Option<Cell> {
    serde_json::from_str::<Value>(text).ok().map(Cell::from)
}

/// The value, if all of `text` is a list, an object or a bytes literal.
pub(super) fn parse(text: &str) -> Option<Cell> {
    let text = text.trim();
    if !["[", "{", "('", "({", "array(", "b'", "b\""].iter().any(|start| text.starts_with(start)) {
        return None;
    }
    json(text).or_else(|| literal(text).map(cell))
}

fn cell(value: Literal) -> Cell {
    match value {
        Literal::Null => Cell::Null,
        Literal::Text(text) => Cell::Text(text),
        Literal::Number(number) => Cell::number(number),
        Literal::Bytes(bytes) => Cell::Bytes(bytes.into()),
        Literal::List(items) => Cell::List(items.into_iter().map(cell).collect()),
        Literal::Map(fields) => Cell::Map(fields.into_iter().map(|(key, value)| (key, cell(value))).collect()),
    }
}
