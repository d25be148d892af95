//! A CSV file that keeps its delimiter, line ends and other columns. It is always written as UTF-8.

use super::{Column, Line, text};
use quorum_data::dataset::{CsvExpectation, SavedCsv};
use quorum_data::schema::ColumnType;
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
    pub known: Vec<Column>,
    rows: Vec<Vec<String>>,
    /// The header's index in `rows`.
    pub header: usize,
    /// The positions of the headings that the file does not have yet.
    added: Vec<usize>,
}

/// A table with its lines in their new order, and the cells that are to change.
pub(super) struct TableUpdate {
    pub file: Delimited,
    /// The index that each line had, and the number of all indices. Those from `old_length` on are new.
    pub order: Vec<usize>,
    pub length: usize,
    pub old_length: usize,
    pub changes: Changes,
    pub text_columns: Vec<usize>,
}

impl Delimited {
    /// The header is the first row that has the column `labels`.
    pub fn read(bytes: &[u8], known: Vec<Column>, labels: &str) -> io::Result<Self> {
        let is_header = |cells: &[String]| column(cells, labels).is_some();
        let expected = CsvExpectation { is_header: &is_header, header_rows: TITLE_ROWS, guesses_code_page: true };
        let no_header = || io::Error::other(format!("it has no column `{labels}`"));
        let saved = SavedCsv::read(bytes, &expected).ok_or_else(no_header)?;
        let header = saved.header;
        let file = Self {
            delimiter: saved.delimiter,
            terminator: if saved.has_returns { csv::Terminator::CRLF } else { csv::Terminator::Any(b'\n') },
            is_marked: saved.needs_mark,
            known,
            rows: saved.rows.into_iter().map(|row| row.cells).collect(),
            header,
            added: Vec::new(),
        };
        let is_too_long = |row: &Vec<String>| row.iter().skip(file.headings().len()).any(|cell| !cell.is_empty());
        match (header + 1..file.rows.len()).find(|&at| is_too_long(&file.rows[at])) {
            Some(at) => Err(io::Error::other(format!("line {} has more cells than the header names", at + 1))),
            None => Ok(file),
        }
    }

    /// The cells of the known columns.
    pub fn list_lines(&self) -> Vec<Line> {
        let columns = self.columns();
        let read =
            |row: &Vec<String>| columns.iter().map(|&(known, at)| (known.name.clone(), cell(row, at).into())).collect();
        self.rows[self.header + 1..].iter().map(read).collect()
    }

    /// Whether a table has the column `labels` and one of the `keys`.
    pub fn has_header(csv: &str, labels: &str, keys: &[&str]) -> bool {
        let is_header =
            |cells: &[String]| column(cells, labels).is_some() && keys.iter().any(|key| column(cells, key).is_some());
        let expected = CsvExpectation { is_header: &is_header, header_rows: TITLE_ROWS, guesses_code_page: false };
        SavedCsv::read(csv.as_bytes(), &expected).is_some()
    }

    /// The known columns that the file has, each with its position.
    pub fn columns(&self) -> Vec<(&Column, usize)> {
        self.known.iter().filter_map(|known| Some((known, column(&self.rows[self.header], &known.name)?))).collect()
    }

    pub fn headings(&self) -> &[String] {
        &self.rows[self.header]
    }

    pub fn find_column(&self, name: &str) -> Option<usize> {
        column(self.headings(), name)
    }

    pub fn get(&self, line: usize, column: usize) -> &str {
        self.rows.get(self.header + 1 + line).map_or("", |row| cell(row, column))
    }

    /// Appends those of these columns that it lacks.
    pub fn add_columns(&mut self, names: &[&str]) {
        for &name in names {
            if self.find_column(name).is_none() {
                self.added.push(self.headings().len());
                self.rows[self.header].push(name.to_owned());
            }
        }
    }

    /// Whether a line has anything in a column that is not known.
    pub fn has_other_cells(&self, line: usize) -> bool {
        let columns = self.columns();
        let mut cells = self.rows.get(self.header + 1 + line).into_iter().flatten().enumerate();
        cells.any(|(at, cell)| !cell.is_empty() && columns.iter().all(|(_, known)| *known != at))
    }

    /// The update that gives it those of the `lines` that are in `order`. Further ones than its own are new.
    pub fn update(&self, lines: &[Line], order: Vec<usize>) -> TableUpdate {
        let mut update = self.rearrange(order, lines.len());
        update.changes = update.file.find_changes(update.order.iter().map(|&line| &lines[line]));
        let text_columns = self.columns().into_iter().filter(|(column, _)| column.column_type == ColumnType::Text);
        update.text_columns = text_columns.map(|(_, at)| at).collect();
        update
    }

    /// An update that changes no cell. New lines are blank.
    pub fn rearrange(&self, order: Vec<usize>, length: usize) -> TableUpdate {
        let (top, lines) = self.rows.split_at(self.header + 1);
        let blank = vec![String::new(); top[self.header].len()];
        let rows = top.iter().chain(order.iter().map(|&line| lines.get(line).unwrap_or(&blank)));
        let file =
            Self { rows: rows.cloned().collect(), known: self.known.clone(), added: self.added.clone(), ..*self };
        TableUpdate { file, order, length, old_length: lines.len(), changes: Changes::new(), text_columns: Vec::new() }
    }

    fn find_changes<'a>(&self, lines: impl Iterator<Item = &'a Line>) -> Changes {
        let columns = self.columns();
        let mut changes = Changes::new();
        for &at in &self.added {
            changes.entry(self.header).or_default().insert(at, self.headings()[at].as_str().into());
        }
        for ((index, row), line) in self.rows.iter().enumerate().skip(self.header + 1).zip(lines) {
            for &(known, at) in &columns {
                let new = line.get(&known.name).unwrap_or(&Value::Null);
                if text(new).unwrap_or_default() != cell(row, at) {
                    changes.entry(index).or_default().insert(at, new.clone());
                }
            }
        }
        changes
    }
}

impl TableUpdate {
    pub fn to_csv(&self) -> io::Result<Vec<u8>> {
        let file = &self.file;
        let start = if file.is_marked { BOM.to_vec() } else { Vec::new() };
        let mut builder = csv::WriterBuilder::new();
        let mut writer =
            builder.flexible(true).delimiter(file.delimiter).terminator(file.terminator).from_writer(start);
        for (index, row) in file.rows.iter().enumerate() {
            let mut row = row.clone();
            if index > file.header && !file.added.is_empty() {
                row.resize(file.headings().len(), String::new());
            }
            for (&at, new) in self.changes.get(&index).into_iter().flatten() {
                row.resize(row.len().max(at + 1), String::new());
                row[at] = guard_cell(text(new).unwrap_or_default());
            }
            writer.write_record(row)?;
        }
        writer.into_inner().map_err(csv::IntoInnerError::into_error)
    }
}

/// The exact name comes first, since a person may have added `Label` beside `label`.
fn column(header: &[String], name: &str) -> Option<usize> {
    let mut names = (0..header.len()).map(|at| cell(header, at));
    let exact = names.clone().position(|cell| cell == name);
    exact.or_else(|| names.position(|cell| cell.trim().eq_ignore_ascii_case(name)))
}

/// A cell without the apostrophe that guards it.
fn cell(row: &[String], at: usize) -> &str {
    let cell = row.get(at).map_or("", String::as_str);
    cell.strip_prefix('\'').filter(|rest| guard_cell((*rest).to_owned()) == cell).unwrap_or(cell)
}
