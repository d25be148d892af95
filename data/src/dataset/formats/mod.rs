//! File formats. Each yields rows of [`Cell`]s and can read a row again; none interprets them.
//!
//! - `.parquet`: Uncompressed, zstd, snappy or gzip.
//! - `.jsonl`, `.json`: JSON must be a list of records, or an object that contains only that list.
//! - `.csv`, `.tsv`: The delimiter is detected. Titles, empty rows and spaces around a cell are ignored. Text files may
//!   be UTF-8, UTF-16 with a byte order mark, or in a code page, which is guessed.
//! - `.xlsx`: The first visible sheet with a known column. Numbers lose their formatting (50% is `0.5`) and dates
//!   become `2021-03-15`. The fields of a schema keep the percentages, and codes such as `007` or `INV-0012`, that
//!   their cells show. At most 128 MiB unpacked.
//! - `.arrow`, `save_to_disk` folders: Uncompressed, with batches of at most 2 GiB and 4 million rows.
//! - `.tar`: WebDataset shards of at most a million files. `KEY.json` holds the columns of `KEY.jpg`. Images without
//!   such a file are one row each, unless their names have roles, as `KEY.left.jpg` does.
//!
//! A Parquet page is decompressed whole for each image, so keep row groups to about 100 images. One page of a damaged
//! Parquet file can claim up to 2 GiB of memory.
//!
//! A spreadsheet completes `March 2024` or `4 March` to a whole date. So a date in a workbook gives no vote if its
//! format hides the year, or hides a day that is the 1st. If such dates are right, give them a format that shows all of
//! their parts. Of merged cells, only the first votes. A format such as `"INV-"0000` is a part of a text, but never
//! changes a number. A currency format is ignored in both.

mod arrow;
mod arrow_values;
mod csv;
mod features;
mod grid;
mod json_layout;
mod jsonl;
mod lines;
mod nan;
mod number_format;
mod object;
mod parquet_file;
mod sheet;
mod text_file;
mod webdataset;

pub use self::csv::{CsvExpectation, SavedCsv, SavedRow};
pub use number_format::shows_percentage_or_date;
pub use parquet_file::read_parquet_lines;
pub use sheet::{SheetRequest, Worksheet, read_worksheet, workbook_as_csv};

use super::OpenOptions;
use super::available::Available;
use super::cells::Cell;
use super::kinds::Kind;
use super::stored::Reread;
use crate::error::DataError;
use crate::fault::{Fault, shortened};
use std::fs::File;
use std::io;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

pub(super) struct Row {
    /// Counted from 0 within the file.
    pub number: u64,
    /// Counted from 1, where the format has lines.
    pub line: Option<u64>,
    pub cells: Result<Cell, Fault>,
    /// Without it the row's images stay in memory.
    pub reread: Option<Reread>,
}

/// Names of the columns to read, each with its role.
pub(super) type Projection<'a> = [(&'a str, &'static str)];
pub(super) type Sink<'a> = dyn FnMut(Row) -> ControlFlow<()> + 'a;

/// The role of a column that is only sampled, and may be left out if it cannot hold images.
pub(super) const SAMPLED: &str = "sampled";

/// The role of a column that no key names. It may have any type.
pub(super) const IMPLIED: &str = "implied";
/// The role of a field's column, whose cells keep all that the file knows of their values.
pub(super) const TYPED: &str = "field";

/// An open data file.
pub(super) trait TableReader {
    /// Passes the rows to `sink` in order, with at least the requested columns.
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError>;

    /// Bytes of the file that scanning it held in memory at once, if that is more than a row.
    fn buffer_bytes(&self) -> u64 {
        0
    }

    /// A better error than that a column is missing, if there is one.
    fn explain(&self) -> Option<DataError> {
        None
    }
}

/// The metadata found when a file is opened.
#[derive(Default)]
pub(super) struct Header {
    pub columns: Vec<Available>,
    pub notes: Vec<String>,
    /// Separated by semicolons, as spreadsheets do where numbers have decimal commas.
    pub decimal_comma: bool,
}

type Opened = Result<(Box<dyn TableReader>, Header), DataError>;

pub(super) fn open(path: &Path, kind: Kind, options: &OpenOptions) -> Opened {
    match kind {
        Kind::Parquet => parquet_file::open(path),
        Kind::Jsonl | Kind::Json => jsonl::open(path, options),
        Kind::Csv => csv::open(path, options),
        Kind::Arrow => arrow::open(path),
        Kind::Tar => webdataset::open(path, options),
        Kind::Sheet => sheet::open(path, options),
        Kind::Image => Err(super::kinds::unknown(path)),
    }
}

/// Runs a library's reader. They panic on some damaged files, which are bad files like any other.
fn guarded<T>(
    path: &Path,
    format: &'static str,
    read: impl FnOnce() -> Result<T, Box<dyn std::error::Error>>,
) -> Result<T, DataError> {
    let result = catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err("it is damaged".into()));
    result.map_err(|e| DataError::Format { path: path.to_path_buf(), format, reason: shortened(&e.to_string(), 300) })
}

fn read_range(file: &File, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

/// For a format that stores values as they are.
fn reread_ranges(path: Arc<Path>, ranges: Vec<Range<u64>>) -> Reread {
    Arc::new(move || {
        let file = File::open(&path)?;
        let values = ranges.iter().map(|range| Ok(Cell::Bytes(read_range(&file, range)?.into())));
        values.collect::<io::Result<_>>().map(Cell::List)
    })
}
