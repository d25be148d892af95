//! Excel workbooks: the first visible sheet that has one of the expected columns.
//! Formulas give their stored values, and dates are written as in ISO 8601.

use super::grid::{self, Names};
use super::number_format::show_cell;
use super::{Header, Opened, Projection, Row, Sink, TYPED, TableReader, guarded};
use crate::dataset::OpenOptions;
use crate::dataset::cells::Cell;
use crate::dataset::name::quoted;
use crate::error::DataError;
use calamine::{DataRef, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx};
use std::collections::{BTreeMap, HashSet};
use std::error::Error;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

/// Bytes that a workbook may unpack to, and that a sheet's cells may take in memory.
const MAX_BYTES: u64 = 128 << 20;

/// The most rows that Excel gives a sheet.
const MAX_ROWS: u32 = 1 << 20;

/// Stands for an error, and for a formula that nothing has computed.
const NO_VALUE: &str = "#VALUE!";

/// Rows by their numbers, counted from 0.
type Rows = BTreeMap<u32, Vec<Cell>>;

/// The sheet of a workbook that has its table.
#[derive(Default)]
struct FoundSheet {
    name: String,
    rows: Rows,
    /// What the cells show whose format is a part of their value, by row and column.
    shown: BTreeMap<(u32, usize), String>,
}

/// A row with its cells as they are shown.
fn show_row(number: u32, cells: &[Cell], shown: &BTreeMap<(u32, usize), String>) -> Vec<Cell> {
    let show = |(column, cell): (usize, &Cell)| match shown.get(&(number, column)) {
        Some(text) => Cell::Text(text.clone()),
        None if *cell == Cell::NaN => Cell::Text(NO_VALUE.into()),
        None => cell.clone(),
    };
    cells.iter().enumerate().map(show).collect()
}

struct Sheet {
    path: PathBuf,
    names: Names,
    rows: Vec<(u32, Vec<Cell>)>,
    shown: BTreeMap<(u32, usize), String>,
}

pub(super) fn open(path: &Path, options: &OpenOptions) -> Opened {
    let mut notes = Vec::new();
    let FoundSheet { rows, shown, .. } = guarded(path, "an Excel workbook", || {
        check_archive(path, &mut notes)?;
        first_sheet(path, options, &mut notes)
    })?;
    let above = grid::header(rows.values(), options).map_or(0, |(at, _)| at);
    let mut rows = rows.into_iter().skip(above);
    let names = Names::from_row(&rows.next().unwrap_or_default().1);
    let mut rows: Vec<_> = rows.filter(|(_, cells)| !names.is_repeated_by(cells)).collect();
    rows.iter_mut().filter(|_| options.rules().rows).for_each(|(_, cells)| grid::trim(cells));
    let columns = names.columns(rows.first().map_or(&[], |(_, cells)| cells));
    Ok((
        Box::new(Sheet { path: path.to_path_buf(), names, rows, shown }),
        Header { columns, notes, decimal_comma: false },
    ))
}

/// A workbook's sheet as CSV. Empty rows are kept, so that lines have the numbers of their rows.
///
/// # Errors
/// The file is no workbook, or too large.
pub fn workbook_as_csv(path: &Path) -> Result<String, DataError> {
    read_worksheet(path).map(|sheet| sheet.csv)
}

/// The sheet of a workbook that has its table.
pub struct Worksheet {
    pub name: String,
    /// As [`workbook_as_csv`] gives it.
    pub csv: String,
}

/// # Errors
/// As for [`workbook_as_csv`].
pub fn read_worksheet(path: &Path) -> Result<Worksheet, DataError> {
    guarded(path, "an Excel workbook", || {
        check_archive(path, &mut Vec::new())?;
        let FoundSheet { name, rows, shown } = first_sheet(path, &OpenOptions::default(), &mut Vec::new())?;
        let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
        let last = rows.keys().next_back().copied().unwrap_or(0);
        for number in 0..=last.min(MAX_ROWS) {
            let cells = show_row(number, rows.get(&number).map_or(&[], Vec::as_slice), &shown);
            writer.write_record(cells.iter().map(|cell| cell.as_str().unwrap_or_default()))?;
        }
        Ok(Worksheet { name, csv: String::from_utf8(writer.into_inner()?)? })
    })
}

impl TableReader for Sheet {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        self.names.check(&self.path, projection)?;
        let is_typed = projection.iter().any(|(_, role)| *role == TYPED);
        let _ = (0..).zip(&self.rows).try_for_each(|(number, (at, cells))| {
            let cells = if is_typed { show_row(*at, cells, &self.shown) } else { cells.clone() };
            let cells = Ok(self.names.row(cells, projection));
            sink(Row { number, line: Some(u64::from(*at) + 1), cells, reread: None })
        });
        Ok(())
    }
}

fn spend(left: &mut u64, bytes: u64) -> Result<(), String> {
    let too_large = || format!("it unpacks to more than the limit of {} MiB; save the sheet as CSV", MAX_BYTES >> 20);
    left.checked_sub(bytes).map(|rest| *left = rest).ok_or_else(too_large)
}

/// Unpacks every part without keeping it, because the sizes that an archive declares may be wrong.
fn check_archive(path: &Path, notes: &mut Vec<String>) -> Result<(), Box<dyn Error>> {
    let mut archive = zip::ZipArchive::new(BufReader::new(File::open(path)?))?;
    let mut left = MAX_BYTES;
    for index in 0..archive.len() {
        let part = archive.by_index(index)?;
        if notes.is_empty() && part.name_raw().starts_with(b"xl/media/") {
            notes.push("pictures pasted into the workbook are not read; name image files in a column `image`".into());
        }
        let bytes = io::copy(&mut part.take(left + 1), &mut io::sink())?;
        spend(&mut left, bytes)?;
    }
    Ok(())
}

/// If no sheet has an expected column, the first that is not empty.
fn first_sheet(path: &Path, options: &OpenOptions, notes: &mut Vec<String>) -> Result<FoundSheet, Box<dyn Error>> {
    let mut book: Xlsx<_> = calamine::open_workbook(path)?;
    let mut sheets = book.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.visible == SheetVisible::Visible && sheet.typ == SheetType::WorkSheet);
    let mut best = FoundSheet::default();
    let mut left = MAX_BYTES;
    for sheet in &sheets {
        let mut cells = book.worksheet_cells_reader(&sheet.name)?;
        let mut rows = Rows::new();
        let mut shown = BTreeMap::new();
        let mut blanks = HashSet::new();
        while let Some((found, style)) = cells.next_cell_with_style_id()? {
            let (row, column) = found.get_position();
            let value = cell(found.get_value());
            let format = cells.styles().get(style).and_then(|style| style.number_format.as_ref());
            if let Some(text) = format.and_then(|format| show_cell(found.get_value(), &value, &format.format_code)) {
                spend(&mut left, (size_of::<Cell>() + text.len()) as u64)?;
                shown.insert((row, column as usize), text);
            }
            if *found.get_value() == DataRef::Empty && blanks.len() < MAX_ROWS as usize {
                blanks.insert((row, column));
            }
            if value != Cell::Null {
                let row = rows.entry(row).or_default();
                let column = column as usize;
                let more = (column + 1).saturating_sub(row.len());
                spend(&mut left, (more * size_of::<Cell>() + value.size()) as u64)?;
                row.resize(row.len() + more, Cell::Null);
                row[column] = value;
            }
        }
        drop(cells);
        // A library such as openpyxl stores a formula without its value, which must not pass for a blank.
        let width = rows.values().map(Vec::len).max().unwrap_or_default();
        let mut formulas = book.worksheet_cells_reader(&sheet.name)?;
        while !blanks.is_empty()
            && let Some(formula) = formulas.next_formula()?
        {
            let (row, column) = formula.get_position();
            let is_uncomputed = blanks.remove(&(row, column)) && !formula.get_value().is_empty();
            let column = column as usize;
            if let Some(cells) = rows.get_mut(&row).filter(|_| is_uncomputed && column < width) {
                spend(&mut left, (width * size_of::<Cell>()) as u64)?;
                cells.resize(cells.len().max(column + 1), Cell::Null);
                shown.insert((row, column), NO_VALUE.to_owned());
            }
        }
        let has_columns = grid::header(rows.values(), options).is_some_and(|(_, known)| known > 0);
        if has_columns || best.rows.is_empty() {
            best = FoundSheet { name: sheet.name.clone(), rows, shown };
        }
        if has_columns {
            break;
        }
    }
    notes.extend((sheets.len() > 1).then(|| format!("only the sheet `{}` is read", quoted(&best.name))));
    Ok(best)
}

fn cell(value: &DataRef) -> Cell {
    let text = |text: &str| if text.trim().is_empty() { Cell::Null } else { Cell::Text(text.to_owned()) };
    match value {
        DataRef::Empty => Cell::Null,
        DataRef::Error(_) => Cell::NaN,
        DataRef::Int(n) => Cell::number(n),
        // Excel shows 15 digits, so that 0.1 + 0.2 is 0.3.
        DataRef::Float(n) => Cell::number(format!("{n:.14e}").parse().unwrap_or(*n)),
        DataRef::Bool(b) => Cell::Text(b.to_string()),
        DataRef::SharedString(s) => text(s),
        DataRef::String(s) | DataRef::DurationIso(s) => text(s),
        DataRef::DateTimeIso(s) => text(s.trim_end_matches("T00:00:00")),
        DataRef::DateTime(when) => Cell::Text(date(when)),
    }
}

fn date(when: &ExcelDateTime) -> String {
    let clock = |seconds: u64| match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (hour, minute, 0) => format!("{hour:02}:{minute:02}"),
        (hour, minute, second) => format!("{hour:02}:{minute:02}:{second:02}"),
    };
    let seconds = (when.as_f64() * 86_400.0).round() as u64;
    if when.is_duration() || seconds < 86_400 {
        return clock(seconds);
    }
    let (year, month, day, ..) = when.to_ymd_hms_milli();
    match seconds % 86_400 {
        0 => format!("{year}-{month:02}-{day:02}"),
        time => format!("{year}-{month:02}-{day:02} {}", clock(time)),
    }
}
