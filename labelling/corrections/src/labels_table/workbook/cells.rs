//! Replaces and inserts cells in the XML of a sheet.

use super::formulas::has_formula;
use super::styles::Styles;
use super::xml::read_attribute;
use super::{Result, UNKNOWN_LAYOUT};
use crate::labels_table::delimited::Changes;
use crate::labels_table::text;
use quick_xml::escape::escape;
use quick_xml::events::Event;
use quick_xml::{Reader, Writer};
use quorum_store::record::escape::as_workbook_number;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::Write;

/// In units of UTF-16. Excel treats a workbook with a longer text as damaged.
const MAX_CELL_LENGTH: usize = 32_767;

pub(super) struct CellWriter<'a> {
    writer: Writer<Vec<u8>>,
    styles: &'a mut Styles,
    /// Counted from 0.
    text_columns: Vec<usize>,
}

impl<'a> CellWriter<'a> {
    pub fn new(styles: &'a mut Styles, text_columns: Vec<usize>) -> Self {
        Self { writer: Writer::new(Vec::new()), styles, text_columns }
    }

    pub fn replace_cells(mut self, xml: &str, mut changes: Changes) -> Result<String> {
        let mut reader = Reader::from_str(xml);
        reader.config_mut().expand_empty_elements = true;
        loop {
            let event = reader.read_event()?;
            self.writer.write_event(event.borrow())?;
            match event {
                Event::Start(tag) if tag.name().as_ref() == "row" => {
                    let number: usize = read_attribute(&tag, "r").ok_or(UNKNOWN_LAYOUT)?.parse()?;
                    if let Some(values) = changes.remove(&number.saturating_sub(1)) {
                        self.replace_in_row(&mut reader, number, values)?;
                    }
                }
                Event::Eof if changes.is_empty() => return Ok(String::from_utf8(self.writer.into_inner())?),
                Event::Eof => return Err(UNKNOWN_LAYOUT.into()),
                _ => {}
            }
        }
    }

    /// Copies the rest of a row with new `values`. A blank cell may have no element, and then gets one in its place.
    fn replace_in_row(
        &mut self,
        reader: &mut Reader<&[u8]>,
        row: usize,
        mut values: BTreeMap<usize, Value>,
    ) -> Result<()> {
        loop {
            let event = reader.read_event()?;
            match &event {
                Event::Start(tag) if tag.name().as_ref() == "c" => {
                    let reference = read_attribute(tag, "r").ok_or(UNKNOWN_LAYOUT)?;
                    let column = parse_column(&reference);
                    self.insert_cells(row, values.extract_if(..column, |_, _| true))?;
                    if let Some(value) = values.remove(&column) {
                        // Other cells may share a formula, so it cannot simply go.
                        if has_formula(&reader.read_text(tag.name())?)? {
                            return Err(format!("cell {reference} has a formula; replace it by its value").into());
                        }
                        let style = read_attribute(tag, "s").and_then(|style| style.parse().ok()).unwrap_or(0);
                        self.write_cell(row, column, style, &value)?;
                        continue;
                    }
                }
                Event::End(tag) if tag.name().as_ref() == "row" => {
                    self.insert_cells(row, values.into_iter())?;
                    return Ok(self.writer.write_event(event)?);
                }
                Event::Eof => return Err(UNKNOWN_LAYOUT.into()),
                _ => {}
            }
            self.writer.write_event(event)?;
        }
    }

    fn insert_cells(&mut self, row: usize, values: impl Iterator<Item = (usize, Value)>) -> Result<()> {
        for (column, value) in values {
            self.write_cell(row, column, 0, &value)?;
        }
        Ok(())
    }

    fn write_cell(&mut self, row: usize, column: usize, style: usize, value: &Value) -> Result<()> {
        let is_number = as_workbook_number(value).is_some();
        let style = match value {
            Value::Null if !self.text_columns.contains(&column) => style,
            Value::Bool(_) => style,
            _ if is_number => self.styles.adapt_to_number(style)?,
            _ => self.styles.adapt_to_text(style)?,
        };
        let out = self.writer.get_mut();
        let reference = format!("{}{row}", name_column(column));
        write!(out, r#"<c r="{reference}" s="{style}""#)?;
        match value {
            Value::Null => write!(out, "/>")?,
            Value::Bool(truth) => write!(out, r#" t="b"><v>{}</v></c>"#, u8::from(*truth))?,
            _ if is_number => write!(out, "><v>{value}</v></c>")?,
            _ => {
                let text = text(value).unwrap_or_default();
                if text.encode_utf16().count() > MAX_CELL_LENGTH {
                    let problem = format!("has more than Excel's limit of {MAX_CELL_LENGTH} characters");
                    let remedy = "shorten it in the review, or use `quorum export` to write JSON Lines";
                    return Err(format!("the text for cell {reference} {problem}; {remedy}").into());
                }
                let text = escape_for_excel(&text);
                write!(out, r#" t="inlineStr"><is><t xml:space="preserve">{}</t></is></c>"#, escape(&text))?;
            }
        }
        Ok(())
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
        CellWriter::new(&mut Styles::default(), Vec::new()).replace_cells(ROW, changes)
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
        assert!(replace(5, &[(0, json!(1))]).is_err());
    }

    #[test]
    fn a_text_must_fit_into_a_cell() {
        assert!(replace(1, &[(0, json!("é".repeat(32_767)))]).is_ok());
        let error = replace(1, &[(0, json!("𠮷".repeat(16_384)))]).unwrap_err();
        assert!(error.to_string().contains("cell A2 has more than"), "{error}");
    }
}
