//! A CSV file that Quorum handed to a person, read whole and however a spreadsheet saved it.

use super::dialect::{self, Candidate, DELIMITERS, Split};
use quorum_core::encoding::{Encoding, UTF_8, guess_code_page};
use std::borrow::Cow;
use std::convert::Infallible;

/// What a reader expects of its file.
pub struct CsvExpectation<'a> {
    pub is_header: &'a dyn Fn(&[String]) -> bool,
    /// The header is among this many first rows.
    pub header_rows: usize,
    /// Whether a cell that is not UTF-8 is read in a guessed code page. Otherwise U+FFFD stands for its unreadable
    /// letters.
    pub guesses_code_page: bool,
}

pub struct SavedCsv {
    pub delimiter: u8,
    /// Whether its lines end in CR LF.
    pub has_returns: bool,
    /// Whether the program that saved it needs a byte order mark to read UTF-8.
    pub needs_mark: bool,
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
        let code_page = if expected.guesses_code_page { guess_code_page(&text) } else { UTF_8 };
        let find_header = |split: Split| {
            let mut first_rows = split_rows(&text, split.delimiter, code_page).take(expected.header_rows);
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
            rows: split_rows(&text, delimiter, code_page).collect(),
            header,
        })
    }
}

/// The file in an ASCII-compatible encoding, without a byte order mark.
fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    match Encoding::for_bom(bytes) {
        Some((encoding, _)) if encoding != UTF_8 => encoding.decode(bytes).0.into_owned().into_bytes().into(),
        mark => bytes[mark.map_or(0, |(_, length)| length)..].into(),
    }
}

fn split_rows(text: &[u8], delimiter: u8, code_page: &'static Encoding) -> impl Iterator<Item = SavedRow> {
    let reader = csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text);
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
        SavedRow { line, cells: record.iter().map(|cell| decode_cell(cell, code_page)).collect() }
    })
}

fn ends_line(text: &[u8], at: usize) -> bool {
    match text.get(at) {
        Some(b'\n') => true,
        Some(b'\r') => text.get(at + 1) != Some(&b'\n'),
        _ => false,
    }
}

/// Each cell is decoded alone: Excel passes the bytes of untouched cells through, and saves typed ones in its code
/// page.
fn decode_cell(cell: &[u8], code_page: &'static Encoding) -> String {
    str::from_utf8(cell).map_or_else(|_| code_page.decode_without_bom_handling(cell).0, Cow::Borrowed).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], guesses_code_page: bool) -> Option<SavedCsv> {
        let is_header = |cells: &[String]| cells.iter().any(|cell| cell == "label");
        SavedCsv::read(bytes, &CsvExpectation { is_header: &is_header, header_rows: 3, guesses_code_page })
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
