//! The `csv` crate's records with their offsets and line numbers, under a limit on memory. That crate accepts any
//! quoting, so a stray quote mark would silently join rows: such a line is split at its delimiters instead.

use crate::dataset::cells::Cell;
use crate::dataset::formats::text_file::{At, TextFile};
use crate::fault::Fault;
use csv::{ByteRecord, Reader, ReaderBuilder};
use std::io::{self, BufReader, Chain, Read};

/// A longer row makes the whole file unreadable, unless the limit on rows is higher.
const MAX_HELD: u64 = 128 << 20;
/// Appended to the file: only a cell that is never closed takes in both.
const END: &[u8] = b"\n\n";

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub delimiter: u8,
    /// Longest row, bytes.
    pub max: u64,
}

/// Where a record begins.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub offset: u64,
    pub line: u64,
}

pub(super) type CsvRecord = (Position, Result<Vec<Cell>, Fault>);

/// Keeps what the parser has read.
struct Tee {
    from: Chain<BufReader<At>, &'static [u8]>,
    buffered: Vec<u8>,
    most: u64,
}

impl Read for Tee {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.buffered.len() as u64 > self.most {
            let reason = format!("a row is longer than {} MiB; is a quoted cell never closed?", self.most >> 20);
            return Err(io::Error::other(reason));
        }
        self.from.read(buffer).inspect(|n| self.buffered.extend_from_slice(&buffer[..*n]))
    }
}

pub(super) struct Records<'a> {
    text: &'a TextFile,
    length: u64,
    dialect: Dialect,
    reader: Reader<Tee>,
    at: Position,
    after_return: bool,
}

impl<'a> Records<'a> {
    pub fn new(text: &'a TextFile, dialect: Dialect, at: Position) -> io::Result<Self> {
        let tee =
            Tee { from: text.reader(at.offset)?.chain(END), buffered: Vec::new(), most: dialect.max.max(MAX_HELD) };
        let reader =
            ReaderBuilder::new().has_headers(false).flexible(true).delimiter(dialect.delimiter).from_reader(tee);
        Ok(Self { text, length: text.measure()?, dialect, reader, at, after_return: false })
    }

    fn advance(&mut self, bytes: &[u8]) {
        self.at.offset += bytes.len() as u64;
        for &byte in bytes {
            self.at.line += u64::from(byte == b'\r' || byte == b'\n' && !self.after_return);
            self.after_return = byte == b'\r';
        }
    }

    fn read(&mut self) -> io::Result<Option<CsvRecord>> {
        let mut record = ByteRecord::new();
        let before = self.reader.position().byte();
        if !self.reader.read_byte_record(&mut record)? {
            return Ok(None);
        }
        let taken = (self.reader.position().byte() - before) as usize;
        let buffered = &mut self.reader.get_mut().buffered;
        let rest = buffered.split_off(taken.min(buffered.len()));
        let raw = std::mem::replace(buffered, rest);
        let (blank, raw) = raw.split_at(raw.iter().take_while(|b| is_break(b)).count());
        self.advance(blank);
        let start = self.at;
        let Dialect { delimiter, max } = self.dialect;
        let unclosed = start.offset + raw.len() as u64 == self.length + END.len() as u64;
        let cut_off = || unclosed && delimiter != b'\t' && lines(raw).count() == 1;
        if raw.contains(&b'"') && !cut_off() && has_stray_quote(raw, &record, delimiter) {
            let line = lines(raw).next().unwrap_or(raw);
            self.advance(line);
            *self = Self::new(self.text, self.dialect, self.at)?;
            return Ok(Some((start, line.split(|b| *b == delimiter).map(cell).collect())));
        }
        self.advance(raw);
        let cells = match () {
            () if unclosed => Err(Fault::new(Fault::BAD_SYNTAX, "a quoted cell is never closed")),
            () if raw.len() as u64 > max => Err(Fault::too_long(max)),
            () => record.iter().map(cell).collect(),
        };
        Ok(Some((start, cells)))
    }
}

impl Iterator for Records<'_> {
    type Item = io::Result<CsvRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

fn is_break(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

fn lines(raw: &[u8]) -> impl Iterator<Item = &[u8]> {
    raw.split(is_break).filter(|line| !line.is_empty())
}

fn cell(bytes: &[u8]) -> Result<Cell, Fault> {
    match str::from_utf8(bytes) {
        Ok("") => Ok(Cell::Null),
        Ok(text) => Ok(Cell::Text(text.to_owned())),
        Err(_) => Err(Fault::new(Fault::BAD_SYNTAX, "not valid UTF-8; save the file as UTF-8")),
    }
}

/// Whether no CSV writer would have written `record` as `raw`, or it joins lines that are whole rows of a TSV file.
fn has_stray_quote(raw: &[u8], record: &ByteRecord, delimiter: u8) -> bool {
    let quoted =
        |text: &[u8]| [b"\"", &*text.split(|b| *b == b'"').collect::<Vec<_>>().join(&b"\"\""[..]), b"\""].concat();
    let mut rest = raw;
    for field in record {
        let mut length = field.len();
        if rest.starts_with(b"\"") {
            let written = quoted(field);
            // Padding may follow the closing quote.
            if !rest.starts_with(&written) && !rest.starts_with(&quoted(field.trim_ascii_end())) {
                return true;
            }
            length = written.len();
        }
        rest = rest.get(length + 1..).unwrap_or_default();
    }
    let is_row = |line: &[u8]| line.split(|b| *b == delimiter).count() == record.len();
    delimiter == b'\t' && record.len() > 1 && lines(raw).count() > 1 && lines(raw).all(is_row)
}
