//! Moves, adds and removes whole rows in the XML of a list's sheet.

use super::cells::{name_column, parse_column};
use super::xml::{Element, find_elements, replace_elements};
use super::{Result, UNKNOWN_LAYOUT};
use crate::labels_table::delimited::TableUpdate;
use std::collections::BTreeMap;

/// Elements of a sheet that name cells by their place, and would not move with them.
const ANCHORED: [&str; 6] = ["mergeCell", "hyperlink", "legacyDrawing", "drawing", "tablePart", "dataValidation"];

pub(super) fn has_anchors(sheet: &str) -> bool {
    ANCHORED.iter().any(|name| !find_elements(sheet, name).is_ok_and(|found| found.is_empty()))
}

/// Afterwards, each of the list's lines has an element.
pub(super) fn arrange_rows(sheet: &str, list: &TableUpdate) -> Result<String> {
    let first = list.file.header + 2;
    let last = first + list.order.len() - 1;
    let sheet = replace_elements(sheet, "sheetData", |data| {
        let mut rows = BTreeMap::new();
        for row in find_elements(data.content, "row")? {
            rows.insert(row.read_attribute("r").ok_or(UNKNOWN_LAYOUT)?.parse::<usize>()?, row);
        }
        let below = rows.split_off(&(first + list.length));
        let mut lines = rows.split_off(&first);
        let mut xml = String::from_iter(rows.values().map(|row| row.wrap(row.content)));
        for (number, line) in (first..).zip(&list.order) {
            xml += &match lines.remove(&(first + line)) {
                Some(row) => renumber(row, number)?,
                None => format!(r#"<row r="{number}"></row>"#),
            };
        }
        xml.extend(below.values().map(|row| row.wrap(row.content)));
        Ok(Some(data.wrap(&xml)))
    })?;
    replace_elements(&sheet, "autoFilter", |filter| Ok(Some(set_last_row(filter, "ref", last))))
}

/// Lets the sheet's filter reach this column, so that sorting moves it with the others.
pub(super) fn widen_filter(sheet: &str, column: usize) -> Result<String> {
    replace_elements(sheet, "autoFilter", |mut filter| {
        let range = filter.read_attribute("ref").unwrap_or_default();
        let Some((start, end)) = range.split_once(':').filter(|(_, end)| parse_column(end) < column) else {
            return Ok(None);
        };
        let last_row = end.trim_start_matches(char::is_alphabetic);
        filter.set_attribute("ref", &format!("{start}:{}{last_row}", name_column(column)));
        Ok(Some(filter.wrap(filter.content)))
    })
}

/// Lengthens the range of an Excel table that holds the list, so that its sums and filters include new lines.
pub(super) fn extend_table(xml: &str, list: &TableUpdate) -> Result<String> {
    let header = list.file.header + 1;
    let last = header + list.order.len();
    let parse_row = |cell: &str| cell.trim_start_matches(char::is_alphabetic).parse::<usize>();
    replace_elements(xml, "table", |table| {
        let range = table.read_attribute("ref").unwrap_or_default();
        let Some((start, end)) = range.split_once(':') else { return Ok(None) };
        let columns = parse_column(start)..=parse_column(end);
        let has_list = parse_row(start)? == header && list.file.columns().iter().any(|(_, at)| columns.contains(at));
        if !has_list || parse_row(end)? >= last {
            return Ok(None);
        }
        if table.read_attribute("totalsRowCount").is_some_and(|count| count != "0") {
            return Err("a new item would fall below the total row of its table; turn that row off".into());
        }
        let content =
            replace_elements(table.content, "autoFilter", |filter| Ok(Some(set_last_row(filter, "ref", last))))?;
        Ok(Some(set_last_row(Element { tag: table.tag, content: &content, span: table.span }, "ref", last)))
    })
}

fn renumber(mut row: Element, number: usize) -> Result<String> {
    row.set_attribute("r", &number.to_string());
    Ok(row.wrap(&replace_elements(row.content, "c", |cell| Ok(Some(set_last_row(cell, "r", number))))?))
}

/// The element's XML with another row at the end of a reference such as `B2` or `A1:F9`.
fn set_last_row(mut element: Element, attribute: &str, row: usize) -> String {
    if let Some(reference) = element.read_attribute(attribute) {
        element.set_attribute(attribute, &format!("{}{row}", reference.trim_end_matches(|c: char| c.is_ascii_digit())));
    }
    element.wrap(element.content)
}
