//! An Excel workbook in which single cells are replaced. Everything else is copied, because a library that loads and
//! saves a workbook drops the parts that it does not know, and these may be a person's notes, charts or colours.

use super::delimited::{Changes, Delimited};
use super::{Column, Line, text};
use quick_xml::escape::{escape, unescape};
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, Writer};
use quorum_data::dataset::read_worksheet;
use quorum_store::record::escape::as_workbook_number;
use serde_json::Value;
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Cursor, Write};
use std::path::Path;
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Archive<'a> = ZipArchive<Cursor<&'a [u8]>>;

const UNKNOWN_LAYOUT: &str = "the workbook has an unusual layout; save it again with Excel or LibreOffice";

pub(super) struct Workbook {
    bytes: Vec<u8>,
    sheet: String,
    pub cells: Delimited,
}

impl Workbook {
    pub fn read(
        path: &Path,
        bytes: Vec<u8>,
        known: Vec<Column>,
        labels: &str,
        lines: &mut Vec<Line>,
    ) -> io::Result<Self> {
        let sheet = read_worksheet(path).map_err(io::Error::other)?;
        let cells = Delimited::read(sheet.csv.as_bytes(), known, labels, lines)?;
        Ok(Self { bytes, sheet: sheet.name, cells })
    }

    pub fn encode(&self, lines: &[Line]) -> io::Result<Vec<u8>> {
        self.copy_with(self.cells.find_changes(lines)).map_err(io::Error::other)
    }

    fn copy_with(&self, changes: Changes) -> Result<Vec<u8>> {
        let mut archive = ZipArchive::new(Cursor::new(&self.bytes[..]))?;
        let part = find_sheet_part(&mut archive, &self.sheet)?;
        let sheet = replace_cells(&io::read_to_string(archive.by_name(&part)?)?, changes)?;
        let mut copy = ZipWriter::new(Cursor::new(Vec::new()));
        for index in 0..archive.len() {
            let file = archive.by_index_raw(index)?;
            if file.name_raw() == part.as_bytes() {
                copy.start_file(&part, SimpleFileOptions::default())?;
                copy.write_all(&sheet)?;
            } else {
                copy.raw_copy_file(file)?;
            }
        }
        Ok(copy.finish()?.into_inner())
    }
}

/// The file in the archive that holds the sheet of this name.
fn find_sheet_part(archive: &mut Archive, sheet: &str) -> Result<String> {
    let workbook = io::read_to_string(archive.by_name("xl/workbook.xml")?)?;
    let relationships = io::read_to_string(archive.by_name("xl/_rels/workbook.xml.rels")?)?;
    let id = look_up(&workbook, "name", sheet, "id")?;
    let target = look_up(&relationships, "Id", &id, "Target")?;
    Ok(target.strip_prefix('/').map_or_else(|| format!("xl/{target}"), str::to_owned))
}

/// The attribute `wanted` of the first element whose attribute `key` has this `value`.
fn look_up(xml: &str, key: &str, value: &str, wanted: &str) -> Result<String> {
    let mut reader = Reader::from_str(xml);
    loop {
        match reader.read_event()? {
            Event::Start(tag) | Event::Empty(tag) if read_attribute(&tag, key).as_deref() == Some(value) => {
                return Ok(read_attribute(&tag, wanted).ok_or(UNKNOWN_LAYOUT)?);
            }
            Event::Eof => return Err(UNKNOWN_LAYOUT.into()),
            _ => {}
        }
    }
}

fn read_attribute(tag: &BytesStart, name: &str) -> Option<String> {
    let attribute = tag.attributes().flatten().find(|attribute| attribute.key.local_name().as_ref() == name)?;
    Some(unescape(&attribute.value).ok()?.into_owned())
}

fn replace_cells(xml: &str, mut changes: Changes) -> Result<Vec<u8>> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut writer = Writer::new(Vec::new());
    loop {
        let event = reader.read_event()?;
        writer.write_event(event.borrow())?;
        match event {
            Event::Start(tag) if tag.name().as_ref() == "row" => {
                let number: usize = read_attribute(&tag, "r").ok_or(UNKNOWN_LAYOUT)?.parse()?;
                if let Some(values) = changes.remove(&number.saturating_sub(1)) {
                    replace_in_row(&mut reader, &mut writer, number, values)?;
                }
            }
            Event::Eof if changes.is_empty() => return Ok(writer.into_inner()),
            Event::Eof => return Err(UNKNOWN_LAYOUT.into()),
            _ => {}
        }
    }
}

/// Copies the rest of a row with new `values`. A blank cell may have no element, and then gets one in its place.
fn replace_in_row(
    reader: &mut Reader<&[u8]>,
    writer: &mut Writer<Vec<u8>>,
    row: usize,
    mut values: BTreeMap<usize, Value>,
) -> Result<()> {
    loop {
        let event = reader.read_event()?;
        match &event {
            Event::Start(tag) if tag.name().as_ref() == "c" => {
                let reference = read_attribute(tag, "r").ok_or(UNKNOWN_LAYOUT)?;
                let column = parse_column(&reference);
                insert_cells(writer, row, values.extract_if(..column, |_, _| true))?;
                if let Some(value) = values.remove(&column) {
                    // Other cells may share a formula, so it cannot simply go.
                    if reader.read_text(tag.name())?.contains("<f") {
                        return Err(format!("cell {reference} has a formula; replace it by its value").into());
                    }
                    write_cell(writer, &reference, read_attribute(tag, "s").as_deref(), &value)?;
                    continue;
                }
            }
            Event::End(tag) if tag.name().as_ref() == "row" => {
                insert_cells(writer, row, values.into_iter())?;
                return Ok(writer.write_event(event)?);
            }
            Event::Eof => return Err(UNKNOWN_LAYOUT.into()),
            _ => {}
        }
        writer.write_event(event)?;
    }
}

fn insert_cells(writer: &mut Writer<Vec<u8>>, row: usize, values: impl Iterator<Item = (usize, Value)>) -> Result<()> {
    for (column, value) in values {
        write_cell(writer, &format!("{}{row}", name_column(column)), None, &value)?;
    }
    Ok(())
}

fn write_cell(writer: &mut Writer<Vec<u8>>, reference: &str, style: Option<&str>, value: &Value) -> io::Result<()> {
    let out = writer.get_mut();
    write!(out, r#"<c r="{}" s="{}""#, escape(reference), escape(style.unwrap_or("0")))?;
    match value {
        Value::Null => write!(out, "/>"),
        Value::Bool(truth) => write!(out, r#" t="b"><v>{}</v></c>"#, u8::from(*truth)),
        _ if as_workbook_number(value).is_some() => write!(out, "><v>{value}</v></c>"),
        _ => {
            let text = escape_controls(&text(value).unwrap_or_default());
            write!(out, r#" t="inlineStr"><is><t xml:space="preserve">{}</t></is></c>"#, escape(&text))
        }
    }
}

/// XML cannot hold most control characters, so Excel has a notation of its own for them.
fn escape_controls(text: &str) -> String {
    let escape_one = |c: char| match c {
        '\0'..' ' if c != '\n' && c != '\t' => format!("_x{:04X}_", u32::from(c)),
        _ => c.to_string(),
    };
    text.chars().map(escape_one).collect()
}

/// The column of a reference such as `AB12`, counted from 0.
fn parse_column(reference: &str) -> usize {
    let letters = reference.bytes().take_while(u8::is_ascii_uppercase).take(3);
    letters.fold(0, |column, letter| 26 * column + usize::from(letter - b'A') + 1).saturating_sub(1)
}

fn name_column(column: usize) -> String {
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
        Ok(String::from_utf8(replace_cells(ROW, changes)?)?)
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
}
