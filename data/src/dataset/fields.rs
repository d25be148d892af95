//! Some columns of a table in any format, as text, for files that are no data sets.

use super::cells::Cell;
use super::columns::spelled;
use super::kinds::{Kind, kind_of};
use super::{OpenOptions, formats};
use crate::error::DataError;
use std::ops::ControlFlow;
use std::path::Path;

/// One cell of such a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Field {
    /// A text or a number, or the first of a list. `None` for a missing value.
    pub text: Option<String>,
    /// The keys and values of an object, also of one that was written out as text.
    pub entries: Vec<(String, String)>,
}

impl Field {
    fn of(cell: &Cell) -> Self {
        let entry = |(key, value): &(String, Cell)| Some((key.clone(), value.as_str()?.to_owned()));
        let entries = cell.parsed().fields().iter().filter_map(entry).collect();
        let text = cell.items().first().unwrap_or(cell).as_str().map(str::trim).filter(|text| !text.is_empty());
        Self { text: text.map(str::to_owned), entries }
    }
}

/// The requested columns of a table.
#[derive(Debug, Clone)]
pub struct Fields<const N: usize> {
    /// Each one's name in the file, if it is there.
    pub found: [Option<String>; N],
    /// The names of all its columns.
    pub columns: Vec<String>,
    pub rows: Vec<[Field; N]>,
}

/// Reads, for each list of names, the first column that the file has; case and spacing do not count.
///
/// # Errors
/// The file or one of its rows cannot be read.
pub fn read_fields<const N: usize>(path: &Path, requested: [&[&str]; N]) -> Result<Fields<N>, DataError> {
    let (table, header) = formats::open(path, kind_of(path).unwrap_or(Kind::Jsonl), &OpenOptions::default())?;
    let found = requested.map(|names| names.iter().find_map(|name| spelled(name, &header.columns, true)));
    let (mut rows, mut error) = (Vec::new(), None);
    table.scan(&Vec::from_iter(found.iter().flatten().map(|name| (name.as_str(), formats::IMPLIED))), &mut |row| {
        let line = row.line.unwrap_or(row.number + 1) as usize;
        match row.cells {
            Ok(cells) => rows.push(
                found
                    .each_ref()
                    .map(|name| name.as_ref().map(|name| Field::of(cells.column(name))).unwrap_or_default()),
            ),
            Err(fault) => {
                error = Some(DataError::Format {
                    path: path.into(),
                    format: "a table",
                    reason: format!("line {line}: {}", fault.reason),
                })
            }
        }
        if error.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let columns = header.columns.into_iter().map(|column| column.name).collect();
    error.map_or(Ok(Fields { found, columns, rows }), Err)
}
