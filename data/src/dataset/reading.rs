//! Reads one data file in batches of rows, which all cores check. Only a batch's images are in memory at once.

use super::OpenOptions;
use super::build::{Builder, Built};
use super::cells::Cell;
use super::columns::Chosen;
use super::formats::{self, Header, Row, TableReader};
use super::images::Loader;
use super::kinds::{Input, Kind};
use super::name::quoted;
use super::sniff::{self, ImageColumns};
use super::split_names::{split_word, usual};
use super::walk::sub_folders;
use crate::error::DataError;
use crate::fault::Fault;
use crate::record::ImageBytes;
use quorum_core::parallel::{count_cores, each};
use quorum_core::progress::ProgressBar;
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// A batch ends at so many rows or bytes for each core.
const BATCH_ROWS: usize = 32;
const BATCH_BYTES: usize = 2 << 20;
/// Folders beside a table in which its images are looked for.
const SEARCHED_FOLDERS: usize = 100;

pub(super) struct Outcome {
    /// As [`Row::number`].
    pub number: u64,
    pub line: Option<u64>,
    pub built: Result<Built, Fault>,
}

pub(super) struct FileReader<'a> {
    path: &'a Path,
    loader: Loader<'a>,
    pub table: Box<dyn TableReader>,
    pub header: Header,
    /// `None` if the file has no columns. The errors of its rows then give the reason.
    pub chosen: Option<Chosen>,
}

/// Images by the value of their row's `index` column.
type Lent = HashMap<String, Vec<ImageBytes>>;

pub(super) fn batch_rows() -> usize {
    BATCH_ROWS * count_cores()
}

pub(super) fn failed() -> Result<Built, Fault> {
    Err(Fault::new(Fault::IMAGE_DECODE, "reading it ended abnormally"))
}

impl<'a> FileReader<'a> {
    pub fn open(file: &'a Input, root: &'a Path, options: &'a OpenOptions) -> Result<Self, DataError> {
        let (table, header) = formats::open(&file.path, file.kind, options)?;
        if file.kind == Kind::Json && is_coco(&*table, &header)? {
            return Err(DataError::Coco { path: file.path.clone() });
        }
        let chosen = (!header.columns.is_empty()).then(|| Chosen::for_file(&file.path, options, &header.columns));
        let chosen = chosen.transpose().map_err(|error| table.explain().unwrap_or(error))?;
        Ok(Self { path: &file.path, loader: Loader::new(&file.path, root, options), table, header, chosen })
    }

    pub fn has_image_column(&self) -> bool {
        self.chosen.as_ref().is_some_and(|chosen| !chosen.images.is_empty())
    }

    /// The real paths of the image files that its rows named.
    pub fn take_opened(&mut self) -> HashSet<PathBuf> {
        self.loader.take_opened()
    }

    /// One of those files, if any lies outside the data's folder.
    pub fn take_outside(&mut self) -> Option<PathBuf> {
        self.loader.take_outside()
    }

    /// The columns and nested fields that have no role, if one of them may be taken for the images.
    fn unread(&self) -> Vec<String> {
        let options = self.loader.options;
        let Some(chosen) = &self.chosen else { return Vec::new() };
        let is_read = |name: &str| chosen.names().iter().any(|(n, role)| *n == name && *role != "id");
        let columns = self.header.columns.iter();
        let unread = columns.filter(|a| !is_read(&a.name) && !chosen.implied.unsupported.contains(&a.name));
        let names = unread.flat_map(|a| std::iter::once(&a.name).chain(&a.fields)).filter(|name| !is_read(name));
        names.filter(|_| options.columns.image.ends_with("|none")).cloned().collect()
    }

    fn sniff(&self, names: &[String]) -> Result<ImageColumns, DataError> {
        if names.is_empty() {
            return Ok(ImageColumns::default());
        }
        sniff::image_columns(self.path, &*self.table, &Vec::from_iter(names.iter().map(String::as_str)), &self.loader)
    }

    /// Looks for images in the unread columns, and chooses those that have them. Returns whether any has.
    pub fn find_images(&mut self) -> Result<bool, DataError> {
        let found = self.sniff(&self.unread())?;
        self.choose_images(found.columns)
    }

    /// Makes the `found` columns the image columns. Returns whether there are any.
    fn choose_images(&mut self, found: Vec<String>) -> Result<bool, DataError> {
        let Some(chosen) = &mut self.chosen else { return Ok(false) };
        if found.is_empty() {
            return chosen.check_text_only(self.path, self.loader.options, &self.header.columns).map(|()| false);
        }
        self.header.notes.push(format!(
            "images are read from column `{}`; data.image_column names another",
            quoted(&found.join("+"))
        ));
        chosen.images = found;
        Ok(true)
    }

    fn may_search_folders(&self) -> bool {
        let options = self.loader.options;
        options.image_root.is_none()
    }

    /// Looks for the one folder beside the table that has the files which these columns name, and reads images from
    /// there. Returns the columns that have images in it.
    fn find_folder(&mut self, columns: &[String]) -> Result<Option<ImageColumns>, DataError> {
        let base = self.path.parent().unwrap_or(Path::new(""));
        let mut holders = Vec::new();
        let below = |dir: &Path| Vec::from_iter(sub_folders(dir).into_iter().map(|name| dir.join(name)));
        let near = below(base);
        for folder in near.iter().cloned().chain(near.iter().flat_map(|dir| below(dir))).take(SEARCHED_FOLDERS) {
            self.loader.folder = Some(folder.clone());
            let found = self.sniff(columns)?;
            if found.any_exists {
                holders.push((folder, found));
            }
        }
        self.loader.folder = None;
        // `train.csv` goes with `train/` even if `test/` has files of the same names.
        let split = |path: &Path| split_word(&path.strip_prefix(base).unwrap_or(path).to_string_lossy()).map(usual);
        let own = split(self.path);
        holders.retain(|(folder, _)| own.is_none() || split(folder).is_none_or(|split| Some(split) == own));
        let shown = |folder: &Path| quoted(&folder.to_string_lossy());
        if let [(first, _), (second, _), ..] = &holders[..] {
            let path = self.path.to_owned();
            return Err(DataError::SeveralImageFolders { path, first: shown(first), second: shown(second) });
        }
        let Some((folder, found)) = holders.pop() else { return Ok(None) };
        self.header.notes.push(format!("images are found in {}; data.image_root names another", shown(&folder)));
        self.loader.folder = Some(folder);
        Ok(Some(found))
    }

    /// Every row, in order.
    pub fn read(&mut self, progress: &ProgressBar) -> Result<Vec<Outcome>, DataError> {
        let mut outcomes = self.rows(progress)?;
        let has_images = outcomes.iter().any(|o| o.built.as_ref().is_ok_and(|built| !built.record.images.is_empty()));
        if !has_images && self.look_again(&outcomes)? {
            progress.dec(outcomes.len() as u64);
            outcomes = self.rows(progress)?;
        }
        Ok(outcomes)
    }

    /// Looks for the images of a table in which no row had one. Returns whether its rows should be read again.
    fn look_again(&mut self, outcomes: &[Outcome]) -> Result<bool, DataError> {
        let options = self.loader.options;
        let Some(chosen) = &self.chosen else { return Ok(false) };
        let named = chosen.images.clone();
        let needs_images = chosen.needs_images(options);
        let is_broken = |o: &Outcome| o.built.as_ref().is_err_and(|fault| fault.kind != Fault::MISSING_FIELD);
        if !named.is_empty() && outcomes.iter().any(is_broken) {
            if self.may_search_folders() && !self.sniff(&named)?.any_exists && self.find_folder(&named)?.is_some() {
                return Ok(true);
            }
            let other = self.sniff(&self.unread()).ok().filter(|found| found.any_exists);
            self.header.notes.extend(other.map(|found| {
                let named = quoted(&named.join("+"));
                let other = quoted(&found.columns.join("+"));
                format!(
                    "no image of column `{named}` can be read; to use column `{other}` instead, set data.image_column"
                )
            }));
            return Ok(false);
        }
        let unread = self.unread();
        let hinted = self.header.columns.iter().any(|column| column.looks_like_images);
        let mut sampled = self.sniff(&unread)?;
        let expects_images = needs_images || hinted || !sampled.columns.is_empty();
        if expects_images && !sampled.any_exists && self.may_search_folders() {
            sampled = self.find_folder(&unread)?.unwrap_or(sampled);
        }
        let found = self.choose_images(sampled.columns)?;
        if needs_images && !found && named.is_empty() {
            return Err(DataError::NoImages { path: self.path.to_owned() });
        }
        Ok(found)
    }

    fn rows(&self, progress: &ProgressBar) -> Result<Vec<Outcome>, DataError> {
        let mut outcomes = Vec::new();
        let mut lent = Lent::new();
        let mut borrowers = Vec::new();
        let mut batch = Vec::new();
        let mut bytes = 0;
        let most = (batch_rows(), BATCH_BYTES * count_cores());
        let chosen = self.chosen.as_ref();
        self.table.scan(&chosen.map(Chosen::projection).unwrap_or_default(), &mut |row| {
            progress.inc(1);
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
        let chosen = self.chosen.as_ref();
        let loader = &self.loader;
        let decimal_comma = self.header.decimal_comma;
        let one = |whole: &Row| {
            let row = whole.cells.as_ref().map_err(Fault::clone)?;
            let reread = whole.reread.as_ref();
            let chosen = chosen.ok_or_else(|| Fault::new(Fault::MISSING_FIELD, "an empty object"))?;
            let borrowed = lender(whole, chosen).and_then(|index| lent.get(index));
            Builder { row, reread, borrowed, chosen, loader, decimal_comma }.build()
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

/// Whether a JSON file is one object that lists all images of a data set, with their annotations.
fn is_coco(table: &dyn TableReader, header: &Header) -> Result<bool, DataError> {
    let has = |name: &str| header.columns.iter().any(|column| column.name == name);
    if !has("images") || !["annotations", "categories", "licenses"].into_iter().any(has) {
        return Ok(false);
    }
    let mut listings = Vec::new();
    table.scan(&[("images", formats::IMPLIED)], &mut |row| {
        let lists = |cells: Cell| cells.column("images").items().first().is_none_or(|one| one.get("id").is_some());
        listings.push(row.cells.is_ok_and(lists));
        if listings.len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(listings == [true])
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
