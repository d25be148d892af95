//! What CSV files and workbooks share: finding the row of column names, and naming the cells below it.

use super::Projection;
use crate::dataset::OpenOptions;
use crate::dataset::available::Available;
use crate::dataset::cells::Cell;
use crate::dataset::name::{folded, head};
use crate::error::DataError;
use crate::template::Template;
use std::path::Path;

/// Non-empty rows among which the header is looked for.
pub(super) const HEADER_ROWS: usize = 30;

pub(super) fn filled(row: &[Cell]) -> usize {
    row.iter().filter_map(Cell::as_str).filter(|text| !text.trim().is_empty()).count()
}

/// The index of the first row that names most of the expected columns, and how many it names.
/// A lone cell loses a tie, as a title.
pub(super) fn header<'a>(rows: impl Iterator<Item = &'a Vec<Cell>>, options: &OpenOptions) -> Option<(usize, usize)> {
    let c = &options.columns;
    let shown = Template::parse(&options.template, |_| false).columns();
    let specs = [&c.image, &c.question, &c.answer, &c.response, &c.id].into_iter().chain(&shown);
    let names = specs.flat_map(|spec| spec.split(['|', '+'])).chain(["filename", "file", "path", "label"]);
    let expected: Vec<String> = names.filter(|name| *name != "none").map(folded).collect();
    let rank = |row: &[Cell]| {
        let cells: Vec<String> = row.iter().filter_map(Cell::as_str).filter(|t| t.len() < 200).map(folded).collect();
        (expected.iter().filter(|name| cells.contains(name)).count(), filled(row) > 1)
    };
    let ranked = rows.take(HEADER_ROWS).map(|row| rank(row)).enumerate();
    ranked.min_by_key(|(_, rank)| std::cmp::Reverse(*rank)).map(|(at, (known, _))| (at, known))
}

/// Removes stray spaces around each text and replaces no-break ones, since both would change the prompt.
pub(super) fn trim(cells: &mut [Cell]) {
    for cell in cells {
        if let Cell::Text(text) = cell
            && (text.starts_with([' ', '\t']) || text.ends_with([' ', '\t']) || text.contains('\u{a0}'))
        {
            *text = text.replace('\u{a0}', " ").trim_matches([' ', '\t']).to_owned();
        }
    }
}

/// The column names.
#[derive(Default)]
pub(super) struct Names(pub Vec<String>);

impl Names {
    pub fn from_row(row: &[Cell]) -> Self {
        let name = |cell: &Cell| cell.as_str().unwrap_or_default().trim_start_matches('\u{feff}').trim().to_owned();
        Self(row.iter().map(name).collect())
    }

    /// The columns, with the fields of the objects that the first row holds as text.
    pub fn columns(&self, first: &[Cell]) -> Vec<Available> {
        let column = |(i, name): (usize, &String)| {
            let mut column = Available::named(name);
            first.get(i).into_iter().for_each(|cell| column.learn(&cell.parsed()));
            column
        };
        self.0.iter().enumerate().map(column).collect()
    }

    /// Rejects a requested column that appears twice.
    pub fn check(&self, path: &Path, projection: &Projection) -> Result<(), DataError> {
        let twice = |name: &str| self.0.iter().filter(|n| *n == name).count() > 1;
        match projection.iter().find(|(name, role)| ![super::SAMPLED, super::IMPLIED].contains(role) && twice(name)) {
            Some((name, _)) => Err(DataError::TwoColumns { path: path.to_path_buf(), column: (*name).to_owned() }),
            None => Ok(()),
        }
    }

    /// Whether a row repeats the header, as in files that were concatenated.
    pub fn is_repeated_by(&self, row: &[Cell]) -> bool {
        row.len() > 1 && row.iter().map(|c| c.as_str().unwrap_or_default().trim()).eq(self.0.iter().map(String::as_str))
    }

    /// A row by name. Text that a dotted name leads into is parsed.
    pub fn row(&self, cells: Vec<Cell>, projection: &Projection) -> Cell {
        let field = |(name, cell): (&String, Cell)| {
            let entered = projection.iter().any(|(w, _)| head(w) == name && !self.0.iter().any(|own| own == w));
            (name.clone(), if entered { cell.parsed().into_owned() } else { cell })
        };
        Cell::Map(self.0.iter().zip(cells).filter(|(_, cell)| *cell != Cell::Null).map(field).collect())
    }
}
