//! The rows that a run accepted, stored without their images.
//!
//! The file is a ZIP archive with a folder for each split. A folder has an index, and the rows as JSON in pages, so
//! that one row is found without reading the others.

mod changes;
mod images;
mod row;

use super::{Dataset, OpenOptions, by_field};
use crate::record::{ImageBytes, Record};
use crate::schema::{CellNumber, Schema};
use row::StoredRow;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

pub use changes::AcceptedSplit;
pub(super) use images::ImageFinder;

const PAGE_ROWS: usize = 256;

#[derive(Serialize, Deserialize)]
struct Index {
    rows: usize,
    /// The number of the first row of each page.
    first_rows: Vec<u64>,
}

/// Writes the file of accepted rows.
pub struct AcceptedWriter<W: Write + Seek>(ZipWriter<W>);

impl<W: Write + Seek> AcceptedWriter<W> {
    pub fn new(file: W) -> Self {
        Self(ZipWriter::new(file))
    }

    /// Adds the input rows of `data` under the name `split`. `audit_labels` are labels that the records do not hold.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn add_split(&mut self, split: &str, data: &Dataset, audit_labels: &HashMap<u64, String>) -> io::Result<()> {
        let data = data.input_rows();
        let root = images::find_root(data.path());
        let mut index = Index { rows: data.len(), first_rows: Vec::new() };
        for (number, page) in data.records().chunks(PAGE_ROWS).enumerate() {
            let store = |record: &Record| StoredRow::new(data, root, record, audit_labels.get(&record.row));
            self.add_json(&format!("{split}/{number}.json"), &Vec::from_iter(page.iter().map(store)))?;
            index.first_rows.push(page[0].row);
        }
        self.add_json(&format!("{split}/index.json"), &index)
    }

    fn add_json(&mut self, name: &str, value: &impl Serialize) -> io::Result<()> {
        let quickly = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
        self.0.start_file(name, quickly.compression_level(Some(1)))?;
        self.0.write_all(&serde_json::to_vec(value)?)
    }

    /// # Errors
    /// The file cannot be written.
    pub fn finish(self) -> io::Result<W> {
        Ok(self.0.finish()?)
    }
}

/// The accepted rows of one split. A page is read when one of its rows is first asked for, and an image when it is
/// loaded.
pub struct AcceptedRows {
    archive: Mutex<ZipArchive<File>>,
    split: String,
    index: Index,
    pages: Vec<OnceLock<Page>>,
    schema: Option<Schema>,
    finder: Arc<ImageFinder>,
}

#[derive(Default)]
struct Page {
    records: Vec<Record>,
    /// With a schema, the cells of these rows.
    cells: Vec<Record>,
    /// Their images, by hash.
    images: HashMap<String, ImageBytes>,
}

impl AcceptedRows {
    /// Opens a split of the file at `path`. Its images are looked for in the data at `data_path`.
    ///
    /// # Errors
    /// The file is missing or damaged, or lacks the split.
    pub fn open(path: &Path, split: &str, data_path: &Path, options: &OpenOptions) -> io::Result<Self> {
        let mut archive = ZipArchive::new(File::open(path)?)?;
        let index: Index = read_json(&mut archive, &format!("{split}/index.json"))?;
        Ok(Self {
            archive: Mutex::new(archive),
            split: split.to_owned(),
            pages: index.first_rows.iter().map(|_| OnceLock::new()).collect(),
            index,
            schema: by_field::load_schema(options).ok(),
            finder: Arc::new(ImageFinder::new(data_path, options)),
        })
    }

    pub fn count_rows(&self) -> usize {
        self.index.rows
    }

    /// The input row with this number.
    pub fn find_row(&self, row: u64) -> Option<&Record> {
        self.find_page(row)?.records.iter().find(|record| record.row == row)
    }

    /// The cell with this number, or the row if there is no schema.
    pub fn find_cell(&self, cell: u64) -> Option<&Record> {
        let Some(schema) = &self.schema else { return self.find_row(cell) };
        self.find_page(schema.row_with(CellNumber(cell)).0)?.cells.iter().find(|record| record.row == cell)
    }

    /// The image with this hash, if its row has been asked for.
    pub fn find_seen_image(&self, hash: &str) -> Option<&ImageBytes> {
        find_image(self.pages.iter().filter_map(OnceLock::get), hash)
    }

    /// The image with this hash, for which all pages may be read.
    pub fn search_image(&self, hash: &str) -> Option<&ImageBytes> {
        find_image((0..self.pages.len()).map(|number| self.load_page(number)), hash)
    }

    /// All rows as a data set, without the labels that are only for measuring.
    pub fn to_dataset(&self) -> Dataset {
        let rows = (0..self.pages.len()).flat_map(|number| self.read_page(number).unwrap_or_default());
        let records = rows.map(|row| StoredRow { audit_label: None, ..row }.into_record(&self.finder)).collect();
        let options = Box::new(self.finder.options.clone());
        let rows = Dataset { records, options, ..Dataset::absent(&self.finder.data_path) };
        match &self.schema {
            Some(schema) => Dataset::from_images(rows, schema.clone()),
            None => rows,
        }
    }

    /// All rows, to compare the data with.
    ///
    /// # Errors
    /// A page is damaged.
    pub fn read_all(&self) -> io::Result<AcceptedSplit> {
        let mut rows = Vec::with_capacity(self.index.rows);
        for number in 0..self.pages.len() {
            rows.extend(self.read_page(number)?);
        }
        Ok(AcceptedSplit { rows })
    }

    fn find_page(&self, row: u64) -> Option<&Page> {
        let number = self.index.first_rows.partition_point(|first| *first <= row).checked_sub(1)?;
        Some(self.load_page(number))
    }

    fn load_page(&self, number: usize) -> &Page {
        self.pages[number].get_or_init(|| {
            let rows =
                self.read_page(number).inspect_err(|error| tracing::warn!("the run's rows are damaged: {error}"));
            let records = Vec::from_iter(rows.into_iter().flatten().map(|row| row.into_record(&self.finder)));
            let cells = self.schema.as_ref().map(|schema| by_field::split_into_cells(&records, schema));
            let images = records.iter().flat_map(|record| &record.images).map(|image| (image.hash(), image.clone()));
            Page { images: images.collect(), cells: cells.unwrap_or_default(), records }
        })
    }

    fn read_page(&self, number: usize) -> io::Result<Vec<StoredRow>> {
        let mut archive = self.archive.lock().unwrap_or_else(PoisonError::into_inner);
        read_json(&mut archive, &format!("{}/{number}.json", self.split))
    }
}

fn find_image<'a>(mut pages: impl Iterator<Item = &'a Page>, hash: &str) -> Option<&'a ImageBytes> {
    pages.find_map(|page| page.images.get(hash))
}

fn read_json<T: DeserializeOwned>(archive: &mut ZipArchive<File>, name: &str) -> io::Result<T> {
    Ok(serde_json::from_str(&io::read_to_string(archive.by_name(name)?)?)?)
}
