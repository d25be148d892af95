//! A CSV file that keeps its delimiter, line ends and other columns. It is always written as UTF-8.

use super::{Column, Line, text};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use quorum_store::record::escape::guard_cell;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;

/// New values by row and then by column, both counted from 0.
pub(super) type Changes = BTreeMap<usize, BTreeMap<usize, Value>>;

pub(super) const BOM: &[u8] = b"\xef\xbb\xbf";
/// The header is among this many first rows.
const TITLE_ROWS: usize = 10;

pub(super) struct Delimited {
    delimiter: u8,
    terminator: csv::Terminator,
    /// Whether the program that saved it needs a byte order mark to read UTF-8.
    is_marked: bool,
    known: Vec<Column>,
    rows: Vec<Vec<String>>,
    /// The header's index in `rows`.
    pub header: usize,
}

impl Delimited {
    /// The header is the first row that has the column `labels`.
    pub fn read(bytes: &[u8], known: Vec<Column>, labels: &str, lines: &mut Vec<Line>) -> io::Result<Self> {
        let mark = Encoding::for_bom(bytes);
        let wide = mark.filter(|(encoding, _)| *encoding != UTF_8).map(|(encoding, _)| encoding.decode(bytes).0);
        let bytes = wide.as_ref().map_or(bytes.strip_prefix(BOM).unwrap_or(bytes), |text| text.as_bytes());
        let find_header = |&delimiter: &u8| {
            let header = rows(bytes, delimiter).take(TITLE_ROWS).position(|row| column(&row, labels).is_some())?;
            Some((delimiter, header))
        };
        let no_header = || io::Error::other(format!("it has no column `{labels}`"));
        let (delimiter, header) = b",;\t|".iter().find_map(find_header).ok_or_else(no_header)?;
        let has_returns = bytes.split(|byte| *byte == b'\n').next().is_some_and(|line| line.ends_with(b"\r"));
        let file = Self {
            delimiter,
            terminator: if has_returns { csv::Terminator::CRLF } else { csv::Terminator::Any(b'\n') },
            is_marked: mark.is_some() || str::from_utf8(bytes).is_err(),
            known,
            rows: rows(bytes, delimiter).collect(),
            header,
        };
        let columns = file.columns();
        for (at, row) in file.rows.iter().enumerate().skip(header + 1) {
            if row.iter().skip(file.rows[header].len()).any(|cell| !cell.is_empty()) {
                return Err(io::Error::other(format!("line {} has more cells than the header names", at + 1)));
            }
            lines.push(columns.iter().map(|&(name, at)| (name.to_owned(), cell(row, at).into())).collect());
        }
        Ok(file)
    }

    fn columns(&self) -> Vec<(&str, usize)> {
        let names = self.known.iter().map(|known| known.name.as_str());
        names.filter_map(|name| Some((name, column(&self.rows[self.header], name)?))).collect()
    }

    /// The cells in which `lines` differ from the file.
    pub fn find_changes(&self, lines: &[Line]) -> Changes {
        let columns = self.columns();
        let mut changes = Changes::new();
        for ((index, row), line) in self.rows.iter().enumerate().skip(self.header + 1).zip(lines) {
            for &(name, at) in &columns {
                let new = line.get(name).unwrap_or(&Value::Null);
                if text(new).unwrap_or_default() != cell(row, at) {
                    changes.entry(index).or_default().insert(at, new.clone());
                }
            }
        }
        changes
    }

    pub fn encode(&self, lines: &[Line]) -> io::Result<Vec<u8>> {
        let start = if self.is_marked { BOM.to_vec() } else { Vec::new() };
        let mut builder = csv::WriterBuilder::new();
        let mut writer =
            builder.flexible(true).delimiter(self.delimiter).terminator(self.terminator).from_writer(start);
        let mut changes = self.find_changes(lines);
        for (index, row) in self.rows.iter().enumerate() {
            let mut row = row.clone();
            for (at, new) in changes.remove(&index).unwrap_or_default() {
                row.resize(row.len().max(at + 1), String::new());
                row[at] = guard_cell(text(&new).unwrap_or_default());
            }
            writer.write_record(row)?;
        }
        writer.into_inner().map_err(csv::IntoInnerError::into_error)
    }
}

fn rows(bytes: &[u8], delimiter: u8) -> impl Iterator<Item = Vec<String>> {
    let reader = csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(bytes);
    // Excel passes the bytes of untouched cells through, and saves typed ones as Windows-1252.
    let decode = |cell: &[u8]| str::from_utf8(cell).map_or_else(|_| WINDOWS_1252.decode(cell).0.into(), str::to_owned);
    // Flexible reading of bytes from memory cannot fail.
    reader.into_byte_records().flatten().map(move |record| record.iter().map(decode).collect())
}

/// The exact name comes first, since a person may have added `Label` beside `label`.
fn column(header: &[String], name: &str) -> Option<usize> {
    let loosely = || header.iter().position(|cell| cell.trim().eq_ignore_ascii_case(name));
    header.iter().position(|cell| cell == name).or_else(loosely)
}

/// A cell without the apostrophe that guards it.
fn cell(row: &[String], at: usize) -> &str {
    let cell = row.get(at).map_or("", String::as_str);
    cell.strip_prefix('\'').filter(|rest| guard_cell((*rest).to_owned()) == cell).unwrap_or(cell)
}
