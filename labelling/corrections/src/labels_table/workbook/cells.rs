//! Replaces and inserts cells in the XML of a sheet.

use super::formulas::has_formula;
use super::styles::Styles;
use super::xml::{find_elements, replace_elements};
use super::{Result, UNKNOWN_LAYOUT};
use crate::labels_table::delimited::Changes;
use crate::labels_table::text;
use quick_xml::escape::escape;
use quorum_store::record::escape::as_workbook_number;
use serde_json::Value;
use std::collections::BTreeMap;

/// In units of UTF-16. Excel treats a workbook with a longer text as damaged.
const MAX_CELL_LENGTH: usize = 32_767;

pub(super) struct CellWriter<'a> {
    pub styles: &'a mut Styles,
    /// Counted from 0.
    pub text_columns: Vec<usize>,
}

impl CellWriter<'_> {
    pub fn replace_cells(mut self, xml: &str, mut changes: Changes) -> Result<String> {
        let sheet = replace_elements(xml, "row", |row| {
            // New cells have no namespace prefix.
            let number = row.read_attribute("r").filter(|_| row.tag.name().prefix().is_none());
            let number: usize = number.ok_or(UNKNOWN_LAYOUT)?.parse()?;
            let Some(values) = changes.remove(&number.saturating_sub(1)) else { return Ok(None) };
            Ok(Some(row.wrap(&self.replace_in_row(row.content, number, values)?)))
        })?;
        if changes.is_empty() { Ok(sheet) } else { Err(UNKNOWN_LAYOUT.into()) }
    }

    /// The content of a row with new `values`. A blank cell may have no element, and then gets one in its place.
    fn replace_in_row(&mut self, xml: &str, row: usize, values: BTreeMap<usize, Value>) -> Result<String> {
        let mut cells = BTreeMap::new();
        let mut styles = BTreeMap::new();
        for cell in find_elements(xml, "c")? {
            let reference = cell.read_attribute("r").ok_or(UNKNOWN_LAYOUT)?;
            let column = parse_column(&reference);
            // Other cells may share a formula, so it cannot simply go.
            if values.contains_key(&column) && has_formula(cell.content)? {
                return Err(format!("cell {reference} has a formula; replace it by its value").into());
            }
            styles.insert(column, cell.read_attribute("s").and_then(|style| style.parse().ok()).unwrap_or(0));
            cells.insert(column, cell.wrap(cell.content));
        }
        for (column, value) in values {
            cells.insert(column, self.write_cell(row, column, styles.remove(&column).unwrap_or(0), &value)?);
        }
        Ok(cells.into_values().collect())
    }

    fn write_cell(&mut self, row: usize, column: usize, style: usize, value: &Value) -> Result<String> {
        let is_number = as_workbook_number(value).is_some();
        let style = match value {
            Value::Null if !self.text_columns.contains(&column) => style,
            Value::Bool(_) => style,
            _ if is_number => self.styles.adapt_to_number(style)?,
            _ => self.styles.adapt_to_text(style)?,
        };
        let reference = format!("{}{row}", name_column(column));
        let rest = match value {
            Value::Null => "/>".to_owned(),
            Value::Bool(truth) => format!(r#" t="b"><v>{}</v></c>"#, u8::from(*truth)),
            _ if is_number => format!("><v>{value}</v></c>"),
            _ => {
                let text = text(value).unwrap_or_default();
                if text.encode_utf16().count() > MAX_CELL_LENGTH {
                    let problem = format!("has more than Excel's limit of {MAX_CELL_LENGTH} characters");
                    let remedy = "shorten it in the review, or use `quorum export` to write JSON Lines";
                    return Err(format!("the text for cell {reference} {problem}; {remedy}").into());
                }
                format!(
                    r#" t="inlineStr"><is><t xml:space="preserve">{}</t></is></c>"#,
                    escape(escape_for_excel(&text))
                )
            }
        };
        Ok(format!(r#"<c r="{reference}" s="{style}"{rest}"#))
    }
}

/// Excel writes the characters that XML cannot hold as `_xHHHH_`. So is an underscore that would begin such an escape.
fn escape_for_excel(text: &str) -> String {
    let begins_escape = |at: usize| match text.as_bytes().get(at..at + 6) {
        Some([b'_', b'x', digits @ ..]) => digits.iter().all(u8::is_ascii_hexdigit),
        _ => false,
    };
    let mut escaped = String::new();
    for (at, letter) in text.char_indices() {
        let is_forbidden = matches!(letter, '\0'..' ' | '\u{fffe}' | '\u{ffff}') && !matches!(letter, '\n' | '\t');
        if is_forbidden || begins_escape(at) {
            escaped += &format!("_x{:04X}_", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// The column of a reference such as `AB12`, counted from 0.
pub(super) fn parse_column(reference: &str) -> usize {
    let letters = reference.bytes().take_while(u8::is_ascii_uppercase).take(3);
    letters.fold(0, |column, letter| 26 * column + usize::from(letter - b'A') + 1).saturating_sub(1)
}

pub(super) fn name_column(column: usize) -> String {
    let before = (column / 26).checked_sub(1).map(name_column).unwrap_or_default();
    format!("{before}{}", char::from(b'A' + (column % 26) as u8))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const ROW: &str = r#"<row r="2"><c r="B2" s="7" t="s"><v>4</v></c><c r="C2"><f>1&lt;2</f><v>1</v></c></row>"#;

    fn replace(row: usize, values: &[(usize, Value)]) -> Result<String> {
        let changes = Changes::from([(row, values.iter().cloned().collect())]);
        CellWriter { styles: &mut Styles::default(), text_columns: Vec::new() }.replace_cells(ROW, changes)
    }

    #[test]
    fn cells_are_replaced_and_inserted_in_order_and_keep_their_style() {
        let expected = concat!(
            r#"<row r="2"><c r="A2" s="0"><v>0.5</v></c>"#,
            r#"<c r="B2" s="7" t="inlineStr"><is><t xml:space="preserve">=a&lt;b</t></is></c>"#,
            r#"<c r="C2"><f>1&lt;2</f><v>1</v></c><c r="AB2" s="0" t="b"><v>1</v></c></row>"#
        );
        assert_eq!(replace(1, &[(0, json!(0.5)), (1, json!("=a<b")), (27, json!(true))]).unwrap(), expected);
        assert!((0..16_384).all(|column| parse_column(&name_column(column)) == column));
    }

    #[test]
    fn a_change_that_cannot_be_made_is_an_error() {
        assert!(replace(1, &[(2, json!(1))]).unwrap_err().to_string().contains("C2 has a formula"));
        assert!(!has_formula(r#"<f aca="false">TRUE()</f><v>1</v>"#).unwrap());
        assert!(replace(5, &[(0, json!(1))]).is_err());
    }

    #[test]
    fn a_text_must_fit_into_a_cell() {
        assert!(replace(1, &[(0, json!("é".repeat(32_767)))]).is_ok());
        let error = replace(1, &[(0, json!("𠮷".repeat(16_384)))]).unwrap_err();
        assert!(error.to_string().contains("cell A2 has more than"), "{error}");
    }
}
