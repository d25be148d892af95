//! A CSV file that Quorum handed to a person, read whole and however a spreadsheet saved it.

use super::dialect::{self, Candidate, DELIMITERS, Split};
use crate::dataset::formats::encoding::{BOM, find_utf16, has_unknown_encoding};
use encoding_rs::WINDOWS_1252;
use std::borrow::Cow;
use std::convert::Infallible;

/// What a reader expects of its file.
pub struct CsvExpectation<'a> {
    pub is_header: &'a dyn Fn(&[String]) -> bool,
    /// The header is among this many first rows.
    pub header_rows: usize,
    /// Whether a cell that is not UTF-8 is read as Windows-1252. Otherwise U+FFFD stands for its unreadable letters.
    pub reads_windows_1252: bool,
}

pub struct SavedCsv {
    pub delimiter: u8,
    /// Whether its lines end in CR LF.
    pub has_returns: bool,
    /// Whether the program that saved it needs a byte order mark to read UTF-8.
    pub needs_mark: bool,
    /// Whether some cells seem to be neither Unicode nor Windows-1252.
    pub has_unknown_encoding: bool,
    /// All but empty lines, with titles and a `sep=` line.
    pub rows: Vec<SavedRow>,
    /// The header's index in `rows`.
    pub header: usize,
}

pub struct SavedRow {
    /// Where it begins, counted from 1.
    pub line: usize,
    pub cells: Vec<String>,
}

impl SavedCsv {
    /// Finds the encoding, the delimiter and the header. Returns `None` if no row is the expected header.
    pub fn read(bytes: &[u8], expected: &CsvExpectation) -> Option<Self> {
        let text = decode(bytes);
        let find_header = |split: Split| {
            let mut first_rows = split_rows(&text, split.delimiter, expected).take(expected.header_rows);
            let header = first_rows.position(|row| (expected.is_header)(&row.cells));
            Ok::<_, Infallible>(header.map(|header| Candidate { header: (split.delimiter, header), rank: () }))
        };
        let Ok(found) = dialect::guess(&text, DELIMITERS, find_header);
        let (delimiter, header) = found?;
        let first_line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
        Some(Self {
            delimiter,
            has_returns: first_line.ends_with(b"\r"),
            needs_mark: *text != *bytes || str::from_utf8(bytes).is_err(),
            has_unknown_encoding: has_unknown_encoding(&text),
            rows: split_rows(&text, delimiter, expected).collect(),
            header,
        })
    }
}

/// The file in an ASCII-compatible encoding, without a byte order mark.
fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let Some(encoding) = find_utf16(bytes) else { return bytes.strip_prefix(BOM).unwrap_or(bytes).into() };
    let whole_units = &bytes[..bytes.len() - bytes.len() % 2];
    let (text, _) = encoding.decode_with_bom_removal(whole_units);
    text.into_owned().into_bytes().into()
}

fn split_rows(text: &[u8], delimiter: u8, expected: &CsvExpectation) -> impl Iterator<Item = SavedRow> {
    let reader = csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text);
    let reads_windows_1252 = expected.reads_windows_1252;
    let mut line = 1;
    let mut counted = 0;
    // Flexible reading of bytes from memory cannot fail.
    reader.into_byte_records().flatten().map(move |record| {
        // A record's position is before the empty lines that precede it.
        let position = record.position().map_or(0, csv::Position::byte) as usize;
        let breaks = text.iter().skip(position).take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
        let start = position + breaks;
        line += (counted..start).filter(|&at| ends_line(text, at)).count();
        counted = start;
        SavedRow { line, cells: record.iter().map(|cell| decode_cell(cell, reads_windows_1252)).collect() }
    })
}

fn ends_line(text: &[u8], at: usize) -> bool {
    match text.get(at) {
        Some(b'\n') => true,
        Some(b'\r') => text.get(at + 1) != Some(&b'\n'),
        _ => false,
    }
}

/// Each cell is decoded alone: Excel passes the bytes of untouched cells through, and saves typed ones as Windows-1252.
fn decode_cell(cell: &[u8], reads_windows_1252: bool) -> String {
    if reads_windows_1252 && str::from_utf8(cell).is_err() {
        let (text, _) = WINDOWS_1252.decode_without_bom_handling(cell);
        return text.into_owned();
    }
    String::from_utf8_lossy(cell).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], reads_windows_1252: bool) -> Option<SavedCsv> {
        let is_header = |cells: &[String]| cells.iter().any(|cell| cell == "label");
        SavedCsv::read(bytes, &CsvExpectation { is_header: &is_header, header_rows: 3, reads_windows_1252 })
    }

    #[test]
    fn every_encoding_and_delimiter_gives_the_same_cells() {
        for (declaration, delimiter) in
            [("", ","), ("", ";"), ("", "\t"), ("", "|"), ("sep=:\n", ":"), ("sep=;\n", ",")]
        {
            let text = format!("{declaration}Title\nid{delimiter}label\n1{delimiter}crème\n");
            let marked = format!("\u{feff}{text}");
            let encoded = [
                text.clone().into_bytes(),
                marked.clone().into_bytes(),
                marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.chars().map(|letter| letter as u8).collect(),
            ];
            for bytes in encoded {
                let file = read(&bytes, true).unwrap();
                assert_eq!([file.delimiter], delimiter.as_bytes());
                assert_eq!(file.rows[file.header + 1].cells, ["1", "crème"]);
                assert_eq!(file.needs_mark, bytes != text.as_bytes());
            }
        }
    }

    #[test]
    fn rows_have_the_line_numbers_of_an_editor() {
        for ending in ["\n", "\r\n", "\r"] {
            let text = "\nlabel\n\n\"two\nlines\"\nlast".replace('\n', ending);
            let file = read(text.as_bytes(), true).unwrap();
            assert_eq!(Vec::from_iter(file.rows.iter().map(|row| row.line)), [2, 4, 6], "{ending:?}");
        }
    }

    #[test]
    fn the_reader_bounds_the_titles_and_may_refuse_to_guess_letters() {
        assert!(read(b"a\nb\nc\nlabel\n", true).is_none());
        assert_eq!(read(b"label\ncr\xe8me\n", false).unwrap().rows[1].cells, ["cr\u{fffd}me"]);
    }
}
