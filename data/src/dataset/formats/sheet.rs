//! Excel workbooks: the first visible sheet that has one of the expected columns.
//! Formulas give their stored values, and dates are written as in ISO 8601.

use super::grid::{self, Names};
use super::number_format::{ShownCell, show_as_text, show_cell};
use super::{Header, Opened, Projection, Row, Sink, TYPED, TableReader, guarded};
use crate::dataset::OpenOptions;
use crate::dataset::cells::Cell;
use crate::dataset::name::{folded, quoted};
use crate::error::DataError;
use crate::schema::{ListTable, MERGED, Reading, Schema, SchemaField, strip_mark};
use calamine::{DataRef, Dimensions, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx};
use std::collections::{BTreeMap, HashSet};
use std::error::Error;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

/// Bytes that a workbook may unpack to, and that a sheet's cells may take in memory.
const MAX_BYTES: u64 = 128 << 20;

/// The most rows that Excel gives a sheet.
const MAX_ROWS: u32 = 1 << 20;

/// Stands for a number that is not finite.
const NO_VALUE: &str = "#VALUE!";

/// Libraries that compute no formulas put this into `workbook.xml`, and a spreadsheet replaces it when it saves.
const NOT_COMPUTED: &str = r#"<calcPr calcId="124519" fullCalcOnLoad="1""#;

/// Rows by their numbers, counted from 0.
type Rows = BTreeMap<u32, Vec<Cell>>;
/// The rows and columns of some cells.
type Positions = HashSet<(u32, u32)>;

struct Workbook {
    reader: Xlsx<BufReader<File>>,
    /// XlsxWriter stores 0 as the result of every formula.
    may_have_false_zeros: bool,
}

impl Workbook {
    /// The file must have passed [`check_archive`].
    fn open(path: &Path) -> Result<Self, Box<dyn Error>> {
        let mut archive = zip::ZipArchive::new(BufReader::new(File::open(path)?))?;
        let settings = archive.by_name("xl/workbook.xml").ok().and_then(|part| io::read_to_string(part).ok());
        let may_have_false_zeros = settings.is_some_and(|xml| xml.contains(NOT_COMPUTED));
        Ok(Self { reader: calamine::open_workbook(path)?, may_have_false_zeros })
    }
}

/// How a workbook is read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SheetRequest {
    /// The columns of amounts. Their cells give the stored number, whatever text a format puts around it.
    number_columns: Vec<String>,
    /// The columns of free text, in which more formats are a part of the value.
    text_columns: Vec<String>,
    /// Programs disagree on the day of a negative serial number, and Excel shows none.
    marks_negative_dates: bool,
    /// The only sheet to read. If the workbook lacks it, the table is empty.
    name: Option<String>,
    /// The sheets of lists, which are not the table of their documents.
    lists: Vec<String>,
}

/// The sheet of a workbook that has its table.
#[derive(Default)]
struct FoundSheet {
    name: String,
    rows: Rows,
    /// The length of the longest row.
    width: usize,
    /// What the cells show whose format is a part of their value, by row and column.
    shown: BTreeMap<(u32, usize), ShownCell>,
    /// What other cells show, which counts only in a column of text.
    shown_as_text: Vec<((u32, usize), String)>,
}

/// A row with its cells as they are shown.
fn show_row(number: u32, cells: &[Cell], shown: &BTreeMap<(u32, usize), ShownCell>) -> Vec<Cell> {
    let show = |(column, cell): (usize, &Cell)| match shown.get(&(number, column)) {
        Some(shown) => Cell::Text(shown.text.clone()),
        None if cell.is_non_finite() => Cell::Text(NO_VALUE.into()),
        None => cell.clone(),
    };
    cells.iter().enumerate().map(show).collect()
}

struct Sheet {
    path: PathBuf,
    names: Names,
    rows: Vec<(u32, Vec<Cell>)>,
    shown: BTreeMap<(u32, usize), ShownCell>,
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
    rows.iter_mut().for_each(|(_, cells)| grid::trim(cells));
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
    convert_sheet(path, SheetRequest::default(), strip_mark).map(|sheet| sheet.csv)
}

/// The sheet of a workbook that has its table.
pub struct Worksheet {
    pub name: String,
    /// As [`workbook_as_csv`] gives it, but with a mark on each cell that gives a field no value.
    pub csv: String,
}

/// # Errors
/// As for [`workbook_as_csv`].
pub fn read_worksheet(path: &Path) -> Result<Worksheet, DataError> {
    SheetRequest::default().read(path)
}

impl SheetRequest {
    /// For the sheet with a line for each document.
    pub fn for_documents(schema: &Schema) -> Self {
        let amounts = schema.fields.iter().filter(|field| field.column_type().is_number());
        let texts = schema.fields.iter().filter(|field| takes_shown_text(field));
        Self {
            number_columns: amounts.map(|field| field.name.clone()).collect(),
            text_columns: texts.map(|field| field.name.clone()).collect(),
            marks_negative_dates: true,
            name: None,
            lists: schema.list_tables().into_iter().map(|table| table.name).collect(),
        }
    }

    pub fn for_list(table: &ListTable) -> Self {
        let amounts = table.list_columns(false).into_iter().filter(|(_, column_type)| column_type.is_number());
        let number_columns = amounts.map(|(name, _)| name.to_owned()).collect();
        let columns = table.items.columns().iter().zip(&table.headings);
        let texts = columns.filter(|(column, _)| takes_shown_text(&column.field));
        Self {
            number_columns,
            text_columns: texts.map(|(_, heading)| heading.clone()).collect(),
            marks_negative_dates: true,
            name: Some(table.name.clone()),
            lists: Vec::new(),
        }
    }

    fn admits(&self, sheet: &calamine::Sheet) -> bool {
        let is_named = |name: &String| name.to_lowercase() == sheet.name.to_lowercase();
        match &self.name {
            Some(name) => is_named(name),
            None => sheet.visible == SheetVisible::Visible && !self.lists.iter().any(is_named),
        }
    }

    /// # Errors
    /// As for [`workbook_as_csv`].
    pub fn read(self, path: &Path) -> Result<Worksheet, DataError> {
        convert_sheet(path, self, |text| text)
    }

    /// Each sheet that may have the table, if there are several. Those with the `preferred` names come first. The list
    /// ends before a sheet that cannot be read.
    ///
    /// # Errors
    /// As for [`workbook_as_csv`].
    pub fn read_rivals(self, path: &Path, preferred: &[&str]) -> Result<Vec<Worksheet>, DataError> {
        let options = OpenOptions { sheet: self, ..OpenOptions::default() };
        guarded(path, "an Excel workbook", || {
            check_archive(path, &mut Vec::new())?;
            let mut book = Workbook::open(path)?;
            let mut sheets = list_sheets(&book, &options.sheet);
            if sheets.len() < 2 {
                return Ok(Vec::new());
            }
            sheets.sort_by_key(|sheet| preferred.iter().position(|name| *name == sheet.name).unwrap_or(usize::MAX));
            let mut left = MAX_BYTES;
            let found = sheets.iter().map_while(|sheet| read_sheet(&mut book, &sheet.name, &options, &mut left).ok());
            found.map(|(sheet, _)| write_csv(sheet, |text| text)).collect()
        })
    }
}

fn takes_shown_text(field: &SchemaField) -> bool {
    field.is_free_text()
}

fn convert_sheet(path: &Path, sheet: SheetRequest, convert_cell: fn(&str) -> &str) -> Result<Worksheet, DataError> {
    let options = OpenOptions { sheet, ..OpenOptions::default() };
    guarded(path, "an Excel workbook", || {
        check_archive(path, &mut Vec::new())?;
        write_csv(first_sheet(path, &options, &mut Vec::new())?, convert_cell)
    })
}

fn write_csv(sheet: FoundSheet, convert_cell: fn(&str) -> &str) -> Result<Worksheet, Box<dyn Error>> {
    let FoundSheet { name, rows, shown, .. } = sheet;
    let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
    let last = rows.keys().next_back().copied().unwrap_or(0);
    for number in 0..=last.min(MAX_ROWS) {
        let cells = show_row(number, rows.get(&number).map_or(&[], Vec::as_slice), &shown);
        writer.write_record(cells.iter().map(|cell| convert_cell(cell.as_str().unwrap_or_default())))?;
    }
    Ok(Worksheet { name, csv: String::from_utf8(writer.into_inner()?)? })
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
    let mut book = Workbook::open(path)?;
    let sheets = list_sheets(&book, &options.sheet);
    let mut best = FoundSheet::default();
    let mut left = MAX_BYTES;
    for sheet in &sheets {
        let (found, known_columns) = read_sheet(&mut book, &sheet.name, options, &mut left)?;
        if known_columns > 0 || best.rows.is_empty() {
            best = found;
        }
        if known_columns > 0 {
            break;
        }
    }
    notes.extend((sheets.len() > 1).then(|| format!("only the sheet `{}` is read", quoted(&best.name))));
    Ok(best)
}

fn list_sheets(book: &Workbook, request: &SheetRequest) -> Vec<calamine::Sheet> {
    let mut sheets = book.reader.sheets_metadata().to_vec();
    sheets.retain(|sheet| request.admits(sheet) && sheet.typ == SheetType::WorkSheet);
    sheets
}

/// A sheet, and how many of the expected columns it has.
fn read_sheet(
    book: &mut Workbook,
    name: &str,
    options: &OpenOptions,
    left: &mut u64,
) -> Result<(FoundSheet, usize), Box<dyn Error>> {
    let mut found = FoundSheet { name: name.to_owned(), ..FoundSheet::default() };
    let blanks = found.read_cells(book, &options.sheet, left)?;
    found.mark_uncomputed(book, blanks, left)?;
    let (titles, known_columns) = grid::header(found.rows.values(), options).unwrap_or_default();
    let header = found.rows.keys().nth(titles).copied().unwrap_or_default();
    found.select_formats(header, &options.sheet);
    for range in book.reader.merge_cells_by_sheet_name(name)?.iter().filter(|range| range.start.0 > header) {
        found.mark_covered(range, left)?;
    }
    Ok((found, known_columns))
}

impl FoundSheet {
    /// Returns the cells that may lack a formula's result. `left` is the number of bytes that may still be taken.
    fn read_cells(
        &mut self,
        book: &mut Workbook,
        request: &SheetRequest,
        left: &mut u64,
    ) -> Result<Positions, Box<dyn Error>> {
        let mut cells = book.reader.worksheet_cells_reader(&self.name)?;
        let mut blanks = Positions::new();
        while let Some((found, style)) = cells.next_cell_with_style_id()? {
            let (row, column) = found.get_position();
            let value = cell(found.get_value());
            let format = cells.styles().get(style).and_then(|style| style.number_format.as_ref());
            let shown = match found.get_value() {
                DataRef::Error(error) => {
                    Some(ShownCell { text: format!("{error}{}", Reading::ERROR_MARK), is_code: false })
                }
                DataRef::DateTime(when) if request.marks_negative_dates && when.as_f64() < 0.0 => {
                    Some(ShownCell { text: format!("#NEGATIVE-DATE{}", Reading::ERROR_MARK), is_code: false })
                }
                stored => format.and_then(|format| show_cell(stored, &value, format)),
            };
            if let Some(shown) = shown {
                spend(left, (size_of::<Cell>() + shown.text.len()) as u64)?;
                self.shown.insert((row, column as usize), shown);
            } else if !request.text_columns.is_empty()
                && let Some(text) = format.and_then(|format| show_as_text(&value, &format.format_code))
            {
                spend(left, text.len() as u64)?;
                self.shown_as_text.push(((row, column as usize), text));
            }
            let may_be_false = book.may_have_false_zeros && *found.get_value() == DataRef::Float(0.0);
            if (may_be_false || *found.get_value() == DataRef::Empty) && blanks.len() < MAX_ROWS as usize {
                blanks.insert((row, column));
            }
            if value != Cell::Null {
                let column = column as usize;
                spend(left, value.size() as u64)?;
                *reach_cell(self.rows.entry(row).or_default(), column, left)? = value;
                self.width = self.width.max(column + 1);
            }
        }
        Ok(blanks)
    }

    /// Keeps the formats that count for the type of each column.
    fn select_formats(&mut self, header: u32, request: &SheetRequest) {
        let names = Names::from_row(self.rows.get(&header).map_or(&[], Vec::as_slice));
        let is_listed = |name: &String, columns: &[String]| columns.iter().any(|listed| folded(listed) == folded(name));
        let has_numbers = Vec::from_iter(names.0.iter().map(|name| is_listed(name, &request.number_columns)));
        let has_texts = Vec::from_iter(names.0.iter().map(|name| is_listed(name, &request.text_columns)));
        let texts = self.shown_as_text.drain(..).filter(|((_, column), _)| has_texts.get(*column) == Some(&true));
        self.shown.extend(texts.map(|(place, text)| (place, ShownCell { text, is_code: true })));
        self.shown.retain(|(_, column), shown| !shown.is_code || has_numbers.get(*column) != Some(&true));
    }

    /// A library such as openpyxl stores a formula without its value, which must not pass for a blank or a zero.
    fn mark_uncomputed(
        &mut self,
        book: &mut Workbook,
        mut blanks: Positions,
        left: &mut u64,
    ) -> Result<(), Box<dyn Error>> {
        let mut formulas = book.reader.worksheet_cells_reader(&self.name)?;
        while !blanks.is_empty()
            && let Some(formula) = formulas.next_formula()?
        {
            let (row, column) = formula.get_position();
            if blanks.remove(&(row, column)) && !formula.get_value().is_empty() {
                self.mark_cell(row, column as usize, Reading::FORMULA_MARK, left)?;
            }
        }
        Ok(())
    }

    /// Merged cells store their value in the first. It may be meant for each of them, or for all together.
    fn mark_covered(&mut self, range: &Dimensions, left: &mut u64) -> Result<(), String> {
        let (top, first_column) = range.start;
        let (bottom, last_column) = range.end;
        let first = self.rows.get(&top).and_then(|cells| cells.get(first_column as usize));
        if first.is_none_or(|cell| *cell == Cell::Null) || bottom < top {
            return Ok(());
        }
        for row in Vec::from_iter(self.rows.range(top..=bottom).map(|(row, _)| *row)) {
            for column in first_column as usize..self.width.min(last_column as usize + 1) {
                spend(left, size_of::<Cell>() as u64)?;
                if self.rows[&row].get(column).is_none_or(|cell| *cell == Cell::Null) {
                    self.mark_cell(row, column, MERGED, left)?;
                }
            }
        }
        Ok(())
    }

    /// Cells outside the table need no mark.
    fn mark_cell(&mut self, row: u32, column: usize, mark: &str, left: &mut u64) -> Result<(), String> {
        let Some(cells) = self.rows.get_mut(&row).filter(|_| column < self.width) else { return Ok(()) };
        spend(left, (size_of::<Cell>() + mark.len()) as u64)?;
        reach_cell(cells, column, left)?;
        self.shown.insert((row, column), ShownCell { text: mark.to_owned(), is_code: false });
        Ok(())
    }
}

/// Lengthens a row until it has this column.
fn reach_cell<'a>(cells: &'a mut Vec<Cell>, column: usize, left: &mut u64) -> Result<&'a mut Cell, String> {
    let more = (column + 1).saturating_sub(cells.len());
    spend(left, (more * size_of::<Cell>()) as u64)?;
    cells.resize(cells.len() + more, Cell::Null);
    Ok(&mut cells[column])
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
