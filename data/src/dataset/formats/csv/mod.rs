//! CSV and TSV, separated by commas, semicolons, tabs or bars. Cells are text; an empty one is absent.

mod dialect;
mod records;
mod saved;

pub use saved::{CsvExpectation, SavedCsv, SavedRow};

use super::grid::{self, HEADER_ROWS, Names};
use super::text_file::TextFile;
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

/// A row of this many bytes or more cannot be the header.
const HUGE_ROW_BYTES: usize = 1 << 20;
/// Ctrl-Z, with which DOS programs end a file.
const END_OF_FILE_MARK: &str = "\u{1a}";

struct Csv {
    text: Arc<TextFile>,
    dialect: Dialect,
    /// Where the header begins.
    start: Position,
    names: Names,
}

pub(super) fn open(path: &Path, options: &OpenOptions) -> Opened {
    let text = TextFile::open(path)?;
    let delimiters = choose_delimiters(path);
    let (csv, header) = read_header(&text, delimiters, options).map_err(|error| DataError::io(path, error))?;
    Ok((Box::new(csv), header))
}

/// The delimiters to try, the likeliest first.
fn choose_delimiters(path: &Path) -> &'static [u8] {
    let extension = path.extension().unwrap_or_default();
    let is_tsv = extension.eq_ignore_ascii_case("tsv") || extension.eq_ignore_ascii_case("tab");
    if !is_tsv {
        return DELIMITERS;
    }
    b"\t,;|"
}

/// Reads the header with the delimiter that fits best, and returns a reader that uses that delimiter.
fn read_header(text: &Arc<TextFile>, delimiters: &[u8], options: &OpenOptions) -> io::Result<(Csv, Header)> {
    let first_bytes = text.reader(0)?.fill_buf()?.to_vec();
    let best = dialect::guess(&first_bytes, delimiters, |split| -> io::Result<_> {
        let mut csv = Csv::new(text.clone(), split, options);
        let known_columns = csv.find_header(options)?;
        // The delimiter that gives the most expected columns wins, and in a tie the one that gives the most columns.
        let rank = (known_columns, csv.names.len());
        Ok(Some(Candidate { header: csv, rank }))
    })?;
    let csv = best.ok_or_else(|| io::Error::other("it has no header"))?;

    let first_row = csv.read_first_row()?;
    let header = Header {
        columns: csv.names.columns(&first_row),
        notes: Vec::from_iter(text.note.clone()),
        decimal_comma: csv.dialect.delimiter == b';',
    };
    Ok((csv, header))
}

impl Csv {
    /// A reader that has no column names until [`Self::find_header`] is called.
    fn new(text: Arc<TextFile>, split: Split, options: &OpenOptions) -> Self {
        Self {
            text,
            dialect: Dialect { delimiter: split.delimiter, max: options.max_row_bytes() },
            start: Position { offset: split.offset as u64, line: 1 },
            names: Names::default(),
        }
    }

    /// The records that are not blank, beginning with the header.
    fn read_records(&self) -> io::Result<impl Iterator<Item = io::Result<CsvRecord>>> {
        let records = Records::new(&self.text, self.dialect, self.start)?;
        Ok(records.filter(|record| match record {
            Ok((_, Ok(cells))) => !self.is_blank(cells),
            _ => true,
        }))
    }

    fn is_blank(&self, cells: &[Cell]) -> bool {
        grid::count_filled(cells) == 0 || cells == [Cell::Text(END_OF_FILE_MARK.into())]
    }

    /// Moves `start` to the header and takes the column names from it. Returns how many expected columns it names.
    fn find_header(&mut self, options: &OpenOptions) -> io::Result<usize> {
        let mut candidates = Vec::new();
        for record in self.read_records()?.take(HEADER_ROWS) {
            let Ok((position, cells)) = record else { break };
            let Ok(cells) = cells else { continue };
            let bytes: usize = cells.iter().map(Cell::size).sum();
            if bytes < HUGE_ROW_BYTES {
                candidates.push((position, cells));
            }
        }
        let rows = candidates.iter().map(|(_, cells)| cells);
        let Some((index, known_columns)) = grid::header(rows, options) else { return Ok(0) };
        let (position, cells) = &candidates[index];
        self.start = *position;
        self.names = Names::from_row(cells);
        Ok(known_columns)
    }

    /// The cells of the row below the header, or none if that row is missing or unreadable.
    fn read_first_row(&self) -> io::Result<Vec<Cell>> {
        match self.read_records()?.nth(1) {
            Some(Ok((_, Ok(cells)))) => Ok(cells),
            _ => Ok(Vec::new()),
        }
    }

    fn name_cells(&self, mut cells: Vec<Cell>, projection: &Projection) -> Result<Cell, Fault> {
        self.check_width(&cells)?;
        grid::trim(&mut cells);
        Ok(self.names.row(cells, projection))
    }

    /// Rejects a row that does not fit the header. Empty cells may follow the last column, and a row
    /// may end early if the remaining columns have no names.
    fn check_width(&self, cells: &[Cell]) -> Result<(), Fault> {
        let found = cells.len();
        let named = self.names.len();
        let too_few = self.names.iter().skip(found).any(|name| !name.is_empty());
        let too_many = cells.iter().skip(named).any(|cell| *cell != Cell::Null);
        if !too_few && !too_many {
            return Ok(());
        }
        let delimiter = match self.dialect.delimiter {
            b'\t' => "tabs".to_string(),
            other => format!("`{}`", char::from(other)),
        };
        let reason = format!("the row has {found} cells, the first row names {named} columns (divided by {delimiter})");
        Err(Fault::new(Fault::BAD_SYNTAX, reason))
    }

    /// Returns a function that reads the row at `position` again.
    fn prepare_reread(&self, position: Position) -> Reread {
        let text = self.text.clone();
        let dialect = self.dialect;
        Arc::new(move || {
            let record = Records::new(&text, dialect, position)?.next().transpose()?;
            match record {
                Some((_, Ok(cells))) => Ok(Cell::List(cells)),
                _ => Ok(Cell::List(Vec::new())),
            }
        })
    }
}

impl TableReader for Csv {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        let io_error = |error| DataError::io(&self.text.path, error);
        self.names.check(&self.text.path, projection)?;
        let header_rows = if self.names.is_empty() { 0 } else { 1 };
        let mut number = 0;
        for record in self.read_records().map_err(io_error)?.skip(header_rows) {
            let (position, cells) = record.map_err(io_error)?;
            let cells = match cells {
                Ok(cells) if self.names.is_repeated_by(&cells) => continue,
                Ok(cells) => self.name_cells(cells, projection),
                Err(fault) => Err(fault),
            };
            let row = Row { number, line: Some(position.line), cells, reread: Some(self.prepare_reread(position)) };
            if sink(row).is_break() {
                break;
            }
            number += 1;
        }
        Ok(())
    }
}
