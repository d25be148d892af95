//! Values of one primitive column, put back into rows by their levels.

use super::RowsError;
use super::shape::Leaf;
use crate::dataset::cells::Cell;
use bytes::Bytes;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::DataType;

/// Reads one leaf of a row group.
pub(super) struct LeafReader(Box<dyn FnMut() -> Result<Option<Cell>, RowsError> + Send>);

impl LeafReader {
    /// A reader that begins at row `first`. Byte arrays are text unless `binary`.
    pub fn new(leaf: &Leaf, reader: ColumnReader, binary: bool, first: usize) -> Result<Self, RowsError> {
        let unsigned = leaf.unsigned;
        let leaf = leaf.clone();
        // Copied, so that a row does not keep its whole page in memory.
        let bytes = move |data: &[u8]| match str::from_utf8(data) {
            Ok(text) if !binary => Cell::Text(text.to_owned()),
            _ => Cell::Bytes(Bytes::copy_from_slice(data)),
        };
        match reader {
            ColumnReader::BoolColumnReader(r) => Self::from_typed(r, leaf, first, |v| Cell::Text(v.to_string())),
            ColumnReader::Int32ColumnReader(r) if unsigned => {
                Self::from_typed(r, leaf, first, |v| Cell::number(v as u32))
            }
            ColumnReader::Int64ColumnReader(r) if unsigned => {
                Self::from_typed(r, leaf, first, |v| Cell::number(v as u64))
            }
            ColumnReader::Int32ColumnReader(r) => Self::from_typed(r, leaf, first, Cell::number),
            ColumnReader::Int64ColumnReader(r) => Self::from_typed(r, leaf, first, Cell::number),
            ColumnReader::FloatColumnReader(r) => Self::from_typed(r, leaf, first, Cell::number),
            ColumnReader::DoubleColumnReader(r) => Self::from_typed(r, leaf, first, Cell::number),
            ColumnReader::ByteArrayColumnReader(r) => Self::from_typed(r, leaf, first, move |v| bytes(v.data())),
            ColumnReader::FixedLenByteArrayColumnReader(r) => {
                Self::from_typed(r, leaf, first, move |v| bytes(v.data()))
            }
            ColumnReader::Int96ColumnReader(_) => Err(RowsError::Int96),
        }
    }

    fn from_typed<T: DataType>(
        mut reader: ColumnReaderImpl<T>,
        leaf: Leaf,
        first: usize,
        cell: impl Fn(T::T) -> Cell + Send + 'static,
    ) -> Result<Self, RowsError> {
        reader.skip_records(first)?;
        Ok(Self(Box::new(move || {
            let mut definition = Vec::new();
            let mut values = Vec::new();
            let (rows, _, levels) =
                reader.read_records(1, Some(&mut definition), Some(&mut Vec::new()), &mut values)?;
            Ok((rows.max(levels) > 0).then(|| row(&leaf, &definition, values.into_iter().map(&cell))))
        })))
    }

    /// The next row's value or list; `None` at the end.
    pub fn read(&mut self) -> Result<Option<Cell>, RowsError> {
        (self.0)()
    }
}

fn row(leaf: &Leaf, definition: &[i16], mut values: impl Iterator<Item = Cell>) -> Cell {
    let mut value = |level: i16| if level >= leaf.value_level { values.next().unwrap_or_default() } else { Cell::Null };
    // Levels that can only be 0 are not stored.
    match definition.first().copied().unwrap_or(0) {
        level if leaf.repetition == 0 => value(level),
        level if level >= leaf.element_level => Cell::List(definition.iter().copied().map(value).collect()),
        level if level + 1 == leaf.element_level => Cell::List(Vec::new()),
        _ => Cell::Null,
    }
}
