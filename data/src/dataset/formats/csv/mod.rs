//! CSV and TSV, separated by commas, semicolons, tabs or bars. Cells are text; an empty one is absent.

mod dialect;
mod records;
mod saved;

pub use saved::{CsvExpectation, SavedCsv, SavedRow};

use super::encoding::TextFile;
use super::grid::{self, HEADER_ROWS, Names};
use super::{Header, Opened, Projection, Reread, Row, Sink, TableReader};
use crate::dataset::OpenOptions;
use crate::dataset::cells::Cell;
use crate::error::DataError;
use crate::fault::Fault;
use dialect::{Candidate, DELIMITERS, Split};
use records::{CsvRecord, Dialect, Position, Records};
use std::io::{self, BufRead};
use std::path::Path;
use std::sync::Arc;

struct Csv {
    text: Arc<TextFile>,
    dialect: Dialect,
    /// Empty rows and repeated headers are not rows.
    tidy: bool,
    /// Spaces around a cell are not part of it.
    trims: bool,
    /// Where the header begins.
    start: Position,
    names: Names,
}

pub(super) fn open(path: &Path, options: &OpenOptions) -> Opened {
    let io = |e| DataError::io(path, e);
    let text = TextFile::open(path, options.rules())?;
    let tidy = options.rules().dialects;
    let first = text.reader(0).map_err(io)?.fill_buf().map_err(io)?.to_vec();
    let tabs = path.extension().is_some_and(|e| e.eq_ignore_ascii_case("tsv") || e.eq_ignore_ascii_case("tab"));
    let delimiters: &[u8] = match (tabs, tidy) {
        (true, false) => b"\t",
        (true, true) => b"\t,;|",
        (false, _) => DELIMITERS,
    };
    let find_header = |split: Split| {
        let dialect = Dialect { delimiter: split.delimiter, max: options.max_row_bytes(), stray_quotes: tidy };
        let start = Position { offset: split.offset as u64, line: 1 };
        let mut csv =
            Csv { text: text.clone(), dialect, tidy, trims: options.rules().rows, start, names: Names::default() };
        let known = csv.find_header(options)?;
        let rank = (known, csv.names.0.len());
        Ok(Some(Candidate { header: csv, rank }))
    };
    let found = dialect::guess(&first, delimiters, find_header).map_err(io)?;
    let mut csv = found.ok_or_else(|| io(io::Error::other("it has no header")))?;
    let mut below = Vec::new();
    if tidy {
        below = csv.records().map_err(io)?.nth(1).and_then(|record| record.ok()?.1.ok()).unwrap_or_default();
    } else if let Some(name) = csv.names.0.first_mut().filter(|_| first.starts_with(b"\xef\xbb\xbf\"")) {
        // In version 1 of the rules, quote marks after a byte order mark are text.
        *name = format!("\"{name}\"");
    }
    let notes = Vec::from_iter(text.note.clone());
    let header = Header { columns: csv.names.columns(&below), notes, decimal_comma: csv.dialect.delimiter == b';' };
    Ok((Box::new(csv), header))
}

impl Csv {
    fn records(&self) -> io::Result<impl Iterator<Item = io::Result<CsvRecord>>> {
        let is_blank = |cells: &[Cell]| match self.tidy {
            true => grid::filled(cells) == 0 || cells == [Cell::Text("\u{1a}".into())],
            false => cells == [Cell::Null],
        };
        let records = Records::new(&self.text, self.dialect, self.start)?;
        Ok(records.filter(move |record| !matches!(record, Ok((_, Ok(cells))) if is_blank(cells))))
    }

    /// Returns how many expected columns the header names.
    fn find_header(&mut self, options: &OpenOptions) -> io::Result<usize> {
        let first = self.records()?.take(if self.tidy { HEADER_ROWS } else { 1 }).map_while(Result::ok);
        let is_small = |cells: &Vec<Cell>| cells.iter().map(Cell::size).sum::<usize>() < 1 << 20;
        let rows: Vec<_> = first.filter_map(|(at, cells)| Some((at, cells.ok().filter(is_small)?))).collect();
        let Some((at, known)) = grid::header(rows.iter().map(|(_, cells)| cells), options) else { return Ok(0) };
        self.start = rows[at].0;
        self.names = Names::from_row(&rows[at].1);
        Ok(known)
    }

    fn row(&self, mut cells: Vec<Cell>, projection: &Projection) -> Result<Cell, Fault> {
        let found = cells.len();
        let named = self.names.0.len();
        let too_few = self.names.0.iter().skip(found).any(|name| !self.tidy || !name.is_empty());
        if too_few || cells.iter().skip(named).any(|cell| *cell != Cell::Null) {
            let by = match self.dialect.delimiter {
                b'\t' => "tabs".to_string(),
                other => format!("`{}`", char::from(other)),
            };
            let reason = format!("the row has {found} cells, the first row names {named} columns (divided by {by})");
            return Err(Fault::new(Fault::BAD_SYNTAX, reason));
        }
        if self.trims {
            grid::trim(&mut cells);
        }
        Ok(self.names.row(cells, projection))
    }

    fn reread(&self, at: Position) -> Reread {
        let text = self.text.clone();
        let dialect = self.dialect;
        Arc::new(move || {
            let record = Records::new(&text, dialect, at)?.next().transpose()?;
            Ok(Cell::List(record.and_then(|(_, cells)| cells.ok()).unwrap_or_default()))
        })
    }
}

impl TableReader for Csv {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        let io = |e| DataError::io(&self.text.path, e);
        self.names.check(&self.text.path, projection)?;
        let records = self.records().map_err(io)?.skip(usize::from(!self.names.0.is_empty()));
        let rows =
            records.filter(|r| !matches!(r, Ok((_, Ok(cells))) if self.tidy && self.names.is_repeated_by(cells)));
        for (number, record) in (0..).zip(rows) {
            let (at, cells) = record.map_err(io)?;
            let cells = cells.and_then(|cells| self.row(cells, projection));
            if sink(Row { number, line: Some(at.line), cells, reread: Some(self.reread(at)) }).is_break() {
                break;
            }
        }
        Ok(())
    }
}
