//! Plain tables as parquet: columns of numbers and texts, written portion by portion so that a long one is never held
//! whole.

mod nested;

use crate::error::DataError;
use crate::schema::{ColumnShape, ColumnType};
use parquet::basic::{Compression, LogicalType, Repetition, Type as PhysicalType, ZstdLevel};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{Type, TypePtr};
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

/// For each value of a column inside another, the levels of the path that leads to it.
struct Levels {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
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

    /// Its entry in a parquet schema.
    ///
    /// # Errors
    /// Parquet refuses the name.
    pub fn declare(&self, name: &str) -> Result<TypePtr, ParquetError> {
        let physical = match self {
            Self::Whole(_) => PhysicalType::INT64,
            Self::Real(_) => PhysicalType::DOUBLE,
            Self::Text(_) => PhysicalType::BYTE_ARRAY,
            Self::Truth(_) => PhysicalType::BOOLEAN,
            Self::Nested(shape, _) => return nested::declare(shape, name),
        };
        let logical = matches!(self, Self::Text(_)).then_some(LogicalType::String);
        let builder = Type::primitive_type_builder(name, physical).with_repetition(Repetition::OPTIONAL);
        builder.with_logical_type(logical).build().map(Arc::new)
    }

    /// Writes the values as the group's next column.
    ///
    /// # Errors
    /// That column has another type, or cannot be written.
    pub fn write_to<W: Write + Send>(&self, group: &mut SerializedRowGroupWriter<'_, W>) -> Result<(), ParquetError> {
        self.write_at(None, group)
    }

    fn write_at<W: Write + Send>(
        &self,
        outer: Option<&Levels>,
        group: &mut SerializedRowGroupWriter<'_, W>,
    ) -> Result<(), ParquetError> {
        match self {
            Self::Nested(shape, rows) => nested::write(shape, rows, group),
            Self::Whole(values) => column::<Int64Type, _, _>(group, outer, values, |v| *v),
            Self::Real(values) => column::<DoubleType, _, _>(group, outer, values, |v| *v),
            Self::Text(values) => column::<ByteArrayType, _, _>(group, outer, values, |v| ByteArray::from(&**v)),
            Self::Truth(values) => column::<BoolType, _, _>(group, outer, values, |v| *v),
        }
    }
}

/// A file that is being written; unfinished, it cannot be read.
pub struct Table {
    path: PathBuf,
    writer: SerializedFileWriter<File>,
}

impl Table {
    /// Begins a file whose columns are named and typed like these; their values are not written.
    ///
    /// # Errors
    /// `DataError::Write` names the file and the reason, here and below.
    pub fn create(path: &Path, columns: &[(&str, Cells)]) -> Result<Self, DataError> {
        let begun = || -> Result<SerializedFileWriter<File>, ParquetError> {
            let fields = columns.iter().map(|(name, cells)| cells.declare(name)).collect::<Result<_, _>>()?;
            let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
            let properties = WriterProperties::builder()
                .set_created_by("quorum".to_owned())
                .set_compression(Compression::ZSTD(ZstdLevel::default()));
            SerializedFileWriter::new(File::create(path)?, Arc::new(schema), Arc::new(properties.build()))
        };
        let writer = begun().map_err(|e| failed(path, &e))?;
        Ok(Self { path: path.to_path_buf(), writer })
    }

    /// Adds rows: as many columns as the file has, of the same types and of one length; their names are not looked at.
    ///
    /// # Errors
    /// As for `create`.
    pub fn write(&mut self, columns: &[(&str, Cells)]) -> Result<(), DataError> {
        let mut written = || -> Result<(), ParquetError> {
            let mut group = self.writer.next_row_group()?;
            for (_, cells) in columns {
                cells.write_to(&mut group)?;
            }
            group.close().map(drop)
        };
        written().map_err(|e| failed(&self.path, &e))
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

fn column<T: DataType, V, W: Write + Send>(
    group: &mut SerializedRowGroupWriter<'_, W>,
    outer: Option<&Levels>,
    values: &[Option<V>],
    of: impl Fn(&V) -> T::T,
) -> Result<(), ParquetError> {
    let there: Vec<T::T> = values.iter().flatten().map(of).collect();
    let level_at = |at: usize| outer.map_or(0, |outer| outer.definitions[at]) + i16::from(values[at].is_some());
    let levels = Vec::from_iter((0..values.len()).map(level_at));
    let mut column = group.next_column()?.ok_or_else(|| ParquetError::General("it has fewer columns".into()))?;
    column.typed::<T>().write_batch(&there, Some(&levels), outer.map(|outer| &outer.repetitions[..]))?;
    column.close()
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
