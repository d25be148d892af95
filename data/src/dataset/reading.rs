//! Reads one data file in batches of rows, which all cores check. Only a batch's images are in memory at once.

use super::build::{Builder, Built};
use super::cells::Cell;
use super::columns::Chosen;
use super::formats::{self, Header, Row, Table};
use super::images::Loader;
use super::name::quoted;
use super::source::Input;
use super::{OpenOptions, sniff};
use crate::error::DataError;
use crate::fault::Fault;
use crate::progress::Progress;
use crate::record::ImageBytes;
use quorum_core::parallel::each;
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::Path;

/// A batch ends at so many rows or bytes for each core.
const BATCH_ROWS: usize = 32;
const BATCH_BYTES: usize = 2 << 20;

pub(super) struct Outcome {
    /// As [`Row::number`].
    pub number: u64,
    pub line: Option<u64>,
    pub built: Result<Built, Fault>,
}

pub(super) struct FileReader<'a> {
    path: &'a Path,
    loader: Loader<'a>,
    pub table: Box<dyn Table>,
    pub header: Header,
    /// `None` if the file has no columns. The errors of its rows then give the reason.
    pub chosen: Option<Chosen>,
}

/// Images by the value of their row's `index` column.
type Lent = HashMap<String, Vec<ImageBytes>>;

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

pub(super) fn batch_rows() -> usize {
    BATCH_ROWS * cores()
}

pub(super) fn failed() -> Result<Built, Fault> {
    Err(Fault::new(Fault::IMAGE_DECODE, "reading it ended abnormally"))
}

impl<'a> FileReader<'a> {
    pub fn open(file: &'a Input, root: &'a Path, options: &'a OpenOptions) -> Result<Self, DataError> {
        let (table, header) = formats::open(&file.path, file.kind, options)?;
        let chosen = (!header.columns.is_empty()).then(|| Chosen::of_file(&file.path, options, &header.columns));
        let chosen = chosen.transpose().map_err(|error| table.explain().unwrap_or(error))?;
        Ok(Self { path: &file.path, loader: Loader::new(&file.path, root, options), table, header, chosen })
    }

    pub fn has_image_column(&self) -> bool {
        self.chosen.as_ref().is_some_and(|chosen| !chosen.images.is_empty())
    }

    /// Looks for images in the unread columns, and chooses those that have them. Returns whether any has.
    pub fn find_images(&mut self) -> Result<bool, DataError> {
        let (options, columns) = (self.loader.options, &self.header.columns);
        let Some(chosen) = &mut self.chosen else { return Ok(false) };
        let is_read = |name: &str| chosen.names().iter().any(|(n, role)| *n == name && *role != "id");
        let unread = columns.iter().filter(|a| !is_read(&a.name) && !chosen.implied.unsupported.contains(&a.name));
        let names = unread.flat_map(|a| std::iter::once(&a.name).chain(&a.fields)).map(String::as_str);
        let names = Vec::from_iter(names.filter(|name| !is_read(name)));
        let may_look = options.rules().columns && options.columns.image.ends_with("|none") && !names.is_empty();
        let found =
            if may_look { sniff::image_columns(self.path, &*self.table, &names, &self.loader)? } else { Vec::new() };
        if found.is_empty() {
            return chosen.check_text_only(self.path, options, columns).map(|()| false);
        }
        self.header.notes.push(format!(
            "images are read from column `{}`; data.image_column names another",
            quoted(&found.join("+"))
        ));
        chosen.images = found;
        Ok(true)
    }

    /// Every row, in order.
    pub fn read(&mut self, progress: &Progress) -> Result<Vec<Outcome>, DataError> {
        let outcomes = self.rows(progress)?;
        let has_images = outcomes.iter().any(|o| o.built.as_ref().is_ok_and(|built| !built.record.images.is_empty()));
        if !has_images && self.find_images()? {
            progress.take_back(outcomes.len());
            return self.rows(progress);
        }
        Ok(outcomes)
    }

    fn rows(&self, progress: &Progress) -> Result<Vec<Outcome>, DataError> {
        let (mut outcomes, mut lent, mut borrowers) = (Vec::new(), Lent::new(), Vec::new());
        let (mut batch, mut bytes, most) = (Vec::new(), 0, (batch_rows(), BATCH_BYTES * cores()));
        let chosen = self.chosen.as_ref();
        self.table.scan(&chosen.map(Chosen::projection).unwrap_or_default(), &mut |row| {
            progress.tick();
            bytes += row.cells.as_ref().map_or(0, Cell::size);
            if chosen.and_then(|chosen| lender(&row, chosen)).is_some() {
                borrowers.push(row)
            } else {
                batch.push(row)
            }
            if batch.len() >= most.0 || bytes >= most.1 {
                outcomes.extend(self.build(&std::mem::take(&mut batch), &mut lent));
                bytes = 0;
            }
            ControlFlow::Continue(())
        })?;
        for rows in [batch, borrowers] {
            outcomes.extend(self.build(&rows, &mut lent));
        }
        outcomes.sort_unstable_by_key(|outcome| outcome.number);
        Ok(outcomes)
    }

    fn build(&self, rows: &[Row], lent: &mut Lent) -> Vec<Outcome> {
        let (chosen, loader, decimal_comma) = (self.chosen.as_ref(), &self.loader, self.header.decimal_comma);
        let one = |whole: &Row| {
            let (row, reread) = (whole.cells.as_ref().map_err(Fault::clone)?, whole.reread.as_ref());
            let chosen = chosen.ok_or_else(|| Fault::new(Fault::MISSING_FIELD, "an empty object"))?;
            let borrowed = lender(whole, chosen).and_then(|index| lent.get(index));
            Builder { row, reread, borrowed, chosen, loader, rules: loader.options.rules(), decimal_comma }.build()
        };
        let all = each(rows, one, failed);
        let outcome = |(row, mut built): (&Row, Result<Built, Fault>)| {
            let images = built.as_mut().ok().map(|built| std::mem::take(&mut built.images)).filter(|i| !i.is_empty());
            let index = chosen.and_then(|c| row.cells.as_ref().ok()?.column(c.implied.index.as_ref()?).as_str());
            lent.extend(index.map(str::to_owned).zip(images));
            Outcome { number: row.number, line: row.line, built }
        };
        rows.iter().zip(all).map(outcome).collect()
    }
}

/// The `index` of the row that holds this row's image, if its image cell may be one. That row may come later.
fn lender<'a>(row: &'a Row, chosen: &Chosen) -> Option<&'a str> {
    let cell = row.cells.as_ref().ok()?.column(chosen.implied.index.as_ref().and(chosen.images.first())?);
    cell.get("path")
        .filter(|_| cell.fields().len() == 1)
        .unwrap_or(cell)
        .as_str()
        .filter(|text| text.len() <= 64 && !text.contains('.'))
}
