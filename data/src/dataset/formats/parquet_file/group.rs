//! The rows of one row group, in order or by index.

use super::RowsError;
use super::leaf::LeafReader;
use super::nested::NestedReader;
use super::shape::{Column, Leaf, Shape};
use super::typed::ValueType;
use crate::dataset::cells::Cell;
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

enum ColumnReader {
    Plain(LeafReader),
    /// The leaves `bytes` and `path`, as far as they exist.
    Image(Vec<(&'static str, LeafReader)>),
    Nested(NestedReader),
}

struct NamedReader {
    name: String,
    reader: ColumnReader,
    value_type: Option<ValueType>,
}

pub(super) struct GroupReader(Vec<NamedReader>);

impl GroupReader {
    /// A reader that begins at row `first`.
    pub fn new(columns: &[Column], group: &dyn RowGroupReader, first: usize) -> Result<Self, RowsError> {
        let leaf = |leaf: &Leaf, binary| LeafReader::new(leaf, group.get_column_reader(leaf.index)?, binary, first);
        let mut readers = Vec::new();
        for Column { name, shape, value_type } in columns {
            let reader = match shape {
                Shape::Scalar(one) | Shape::List(one) => ColumnReader::Plain(leaf(one, false)?),
                Shape::Nested(nested) => ColumnReader::Nested(NestedReader::new(nested, group, first)?),
                Shape::Image { bytes, path } => {
                    let parts = bytes.iter().map(|one| ("bytes", one)).chain(path.iter().map(|one| ("path", one)));
                    let parts = parts.map(|(key, one)| leaf(one, key == "bytes").map(|reader| (key, reader)));
                    ColumnReader::Image(parts.collect::<Result<_, _>>()?)
                }
            };
            readers.push(NamedReader { name: name.clone(), reader, value_type: *value_type });
        }
        Ok(Self(readers))
    }

    /// The next row; `None` at the end.
    pub fn read(&mut self) -> Result<Option<Cell>, RowsError> {
        let mut cells = Vec::new();
        for NamedReader { name, reader, value_type } in &mut self.0 {
            let cell = match reader {
                ColumnReader::Plain(leaf) => leaf.read()?,
                ColumnReader::Nested(nested) => nested.read()?,
                ColumnReader::Image(leaves) => {
                    let parts = leaves.iter_mut().map(|(key, leaf)| Ok(leaf.read()?.map(|cell| (*key, cell))));
                    parts.collect::<Result<Option<Vec<_>>, RowsError>>()?.map(|parts| images(&parts))
                }
            };
            let Some(cell) = cell else { continue };
            cells.push((name.clone(), if let Some(value_type) = value_type { value_type.apply(cell) } else { cell }));
        }
        match cells.len() {
            0 => Ok(None),
            n if n == self.0.len() => Ok(Some(Cell::Map(cells))),
            _ => Err(RowsError::Lengths),
        }
    }
}

/// Joins the leaves of an image, or of a list of images.
fn images(parts: &[(&str, Cell)]) -> Cell {
    if let Some((_, Cell::List(first))) = parts.first() {
        let item =
            |i| Vec::from_iter(parts.iter().filter_map(|(key, list)| Some((*key, list.items().get(i).cloned()?))));
        return Cell::List((0..first.len()).map(|i: usize| images(&item(i))).collect());
    }
    let filled =
        parts.iter().filter(|(_, c)| *c != Cell::Null && c.as_str().is_none_or(|text| !text.trim().is_empty()));
    let fields: Vec<_> = filled.map(|(key, cell)| ((*key).to_owned(), cell.clone())).collect();
    if fields.is_empty() { Cell::Null } else { Cell::Map(fields) }
}

/// A row group that can be opened again.
pub(super) struct Group {
    pub path: PathBuf,
    pub columns: Arc<[Column]>,
    pub index: usize,
}

struct Cursor {
    group: Arc<Group>,
    reader: GroupReader,
    /// The index of `row`.
    at: usize,
    row: Cell,
}

/// A page is decompressed whole and may hold a hundred images. One cursor for the process bounds the memory of
/// concurrent reads, and lets a pass over the rows in order decompress each page once.
static CURSOR: Mutex<Option<Cursor>> = Mutex::new(None);
/// The cursor reads on to a row that is at most so far ahead.
const NEAR: usize = 32;

impl Group {
    pub fn row(self: &Arc<Self>, index: usize) -> Result<Cell, RowsError> {
        let mut held = CURSOR.lock().unwrap_or_else(PoisonError::into_inner);
        let near = held.take().filter(|c| Arc::ptr_eq(&c.group, self) && (c.at..=c.at + NEAR).contains(&index));
        let mut cursor = near.map_or_else(|| self.cursor(index), Ok)?;
        while cursor.at < index {
            cursor.row = cursor.reader.read()?.unwrap_or_default();
            cursor.at += 1;
        }
        Ok(held.insert(cursor).row.clone())
    }

    fn cursor(self: &Arc<Self>, at: usize) -> Result<Cursor, RowsError> {
        let file = SerializedFileReader::new(File::open(&self.path)?)?;
        let leaves = file.metadata().file_metadata().schema_descr().num_columns();
        if self.index >= file.num_row_groups()
            || self.columns.iter().flat_map(|c| c.shape.indices()).any(|i| i >= leaves)
        {
            return Err(RowsError::Schema);
        }
        let mut reader = GroupReader::new(&self.columns, file.get_row_group(self.index)?.as_ref(), at)?;
        Ok(Cursor { group: self.clone(), row: reader.read()?.unwrap_or_default(), reader, at })
    }
}
