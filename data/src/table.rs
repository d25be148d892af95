//! Plain tables as parquet: columns of numbers and texts, written portion by portion so that a long one is never held
//! whole.

use crate::error::DataError;
use crate::schema::{ColumnShape, ColumnType};
use arrow_array::{ArrayRef, BooleanArray, Float64Array, Int64Array, ListArray, RecordBatch, StringArray, StructArray};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, Field};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Values of one column, one a row; `None` is null.
#[derive(Debug, Clone, PartialEq)]
pub enum Cells {
    Whole(Vec<Option<i64>>),
    Real(Vec<Option<f64>>),
    Text(Vec<Option<String>>),
    Truth(Vec<Option<bool>>),
    /// Objects or lists.
    Nested(ColumnShape, Vec<Value>),
}

impl Cells {
    /// A column of this type. A value of another type becomes null, or JSON in a column of text.
    pub fn from_json<'a>(column_type: ColumnType, values: impl Iterator<Item = &'a Value>) -> Self {
        let text = |value: &Value| match value {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        };
        // pandas makes floats of whole numbers.
        let whole = |value: &Value| value.as_i64().or_else(|| value.as_f64()?.to_string().parse().ok());
        match column_type {
            ColumnType::Whole => Self::Whole(values.map(whole).collect()),
            ColumnType::Real => Self::Real(values.map(Value::as_f64).collect()),
            ColumnType::Truth => Self::Truth(values.map(Value::as_bool).collect()),
            ColumnType::Text => Self::Text(values.map(text).collect()),
        }
    }

    /// # Errors
    /// A nested column has no keys.
    pub fn to_array(&self) -> Result<ArrayRef, ArrowError> {
        Ok(match self {
            Self::Whole(values) => Arc::new(Int64Array::from_iter(values)),
            Self::Real(values) => Arc::new(Float64Array::from_iter(values)),
            Self::Text(values) => Arc::new(StringArray::from_iter(values)),
            Self::Truth(values) => Arc::new(BooleanArray::from_iter(values)),
            Self::Nested(shape, values) => build_array(shape, &Vec::from_iter(values))?,
        })
    }
}

fn build_array(shape: &ColumnShape, values: &[&Value]) -> Result<ArrayRef, ArrowError> {
    let nulls = Some(NullBuffer::from_iter(values.iter().map(|value| !value.is_null())));
    match shape {
        ColumnShape::Plain(column_type) => Cells::from_json(*column_type, values.iter().copied()).to_array(),
        ColumnShape::Object(members) => {
            let mut fields = Vec::new();
            let mut arrays = Vec::new();
            for (key, inner) in members {
                let array = build_array(inner, &Vec::from_iter(values.iter().map(|value| &value[key])))?;
                fields.push(Field::new(key, array.data_type().clone(), true));
                arrays.push(array);
            }
            Ok(Arc::new(StructArray::try_new(fields.into(), arrays, nulls)?))
        }
        ColumnShape::List(item) => {
            let lists = Vec::from_iter(values.iter().map(|value| value.as_array().map_or(&[][..], Vec::as_slice)));
            let items = build_array(item, &Vec::from_iter(lists.iter().copied().flatten()))?;
            build_list(items, lists.iter().map(|list| list.len()), nulls)
        }
    }
}

/// Lists of these `lengths`, which hold the `items` in order.
pub(crate) fn build_list(
    items: ArrayRef,
    lengths: impl Iterator<Item = usize>,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef, ArrowError> {
    let item = Field::new("element", items.data_type().clone(), true);
    Ok(Arc::new(ListArray::try_new(item.into(), OffsetBuffer::from_lengths(lengths), items, nulls)?))
}

fn build_batch(columns: &[(&str, Cells)]) -> Result<RecordBatch, ArrowError> {
    let arrays = columns.iter().map(|(name, cells)| Ok((*name, cells.to_array()?, true)));
    RecordBatch::try_from_iter_with_nullable(arrays.collect::<Result<Vec<_>, ArrowError>>()?)
}

/// Begins a file with the columns of `batch`. A row group ends only where the writer is flushed.
pub(crate) fn begin_file<W: Write + Send>(
    file: W,
    batch: &RecordBatch,
    properties: WriterPropertiesBuilder,
) -> Result<ArrowWriter<W>, ParquetError> {
    let properties = properties.set_created_by("quorum".to_owned()).set_max_row_group_row_count(None).build();
    let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
    ArrowWriter::try_new_with_options(file, batch.schema(), options.with_schema_root("schema".to_owned()))
}

fn begin_table<W: Write + Send>(file: W, columns: &[(&str, Cells)]) -> Result<ArrowWriter<W>, ParquetError> {
    let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    begin_file(file, &build_batch(columns)?, properties)
}

fn write_group<W: Write + Send>(writer: &mut ArrowWriter<W>, columns: &[(&str, Cells)]) -> Result<(), ParquetError> {
    writer.write(&build_batch(columns)?)?;
    writer.flush()
}

/// A file in memory with these columns, which are in one row group unless they are empty.
///
/// # Errors
/// There are no columns, or their lengths differ.
pub fn encode(columns: &[(&str, Cells)]) -> Result<Vec<u8>, ParquetError> {
    let mut writer = begin_table(Vec::new(), columns)?;
    write_group(&mut writer, columns)?;
    writer.into_inner()
}

/// A file that is being written; unfinished, it cannot be read.
pub struct Table {
    path: PathBuf,
    writer: ArrowWriter<File>,
}

impl Table {
    /// Begins a file whose columns are named and typed like these; their values are not written.
    ///
    /// # Errors
    /// `DataError::Write` names the file and the reason, here and below.
    pub fn create(path: &Path, columns: &[(&str, Cells)]) -> Result<Self, DataError> {
        let file = File::create(path).map_err(|e| failed(path, &e.into()))?;
        let writer = begin_table(file, columns).map_err(|e| failed(path, &e))?;
        Ok(Self { path: path.to_path_buf(), writer })
    }

    /// Adds rows: as many columns as the file has, of the same types and of one length; their names are not looked at.
    ///
    /// # Errors
    /// As for `create`.
    pub fn write(&mut self, columns: &[(&str, Cells)]) -> Result<(), DataError> {
        write_group(&mut self.writer, columns).map_err(|e| failed(&self.path, &e))
    }

    /// Ends the file.
    ///
    /// # Errors
    /// As for `create`.
    pub fn close(self) -> Result<(), DataError> {
        self.writer.close().map(drop).map_err(|e| failed(&self.path, &e))
    }
}

fn failed(path: &Path, error: &ParquetError) -> DataError {
    DataError::Write { path: path.to_path_buf(), reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parquet::file::reader::{FileReader, SerializedFileReader};

    #[test]
    fn what_is_written_portion_by_portion_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.parquet");
        let portion = |n: i64, text: Option<&str>| {
            [
                ("n", Cells::Whole(vec![Some(n), None])),
                ("share", Cells::Real(vec![None, Some(0.5)])),
                ("text", Cells::Text(vec![text.map(str::to_owned), Some("ä\n".to_owned())])),
            ]
        };
        let mut table = Table::create(&path, &portion(0, None)).unwrap();
        table.write(&portion(1, None)).unwrap();
        table.write(&portion(2, Some("x"))).unwrap();
        table.close().unwrap();
        let reader = SerializedFileReader::new(File::open(&path).unwrap()).unwrap();
        let rows: Vec<String> = reader.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()).collect();
        assert_eq!(rows.len(), 4);
        assert!(rows[0].contains("n: 1") && rows[0].contains("text: null"), "{rows:?}");
        assert!(rows[2].contains("n: 2") && rows[2].contains("text: \"x\""), "{rows:?}");
        assert!(rows[1].contains("n: null"), "{rows:?}");
        assert!(rows[3].contains("share: 0.5"), "{rows:?}");
        let refused = Table::create(dir.path(), &portion(0, None)).err().unwrap().to_string();
        assert!(refused.contains(&dir.path().display().to_string()), "{refused}");
    }
}
