//! A Parquet file whose changed columns are encoded anew. The others are copied as they are, whatever their types.

use super::{Column, Line, text};
use bytes::Bytes;
use parquet::basic::{Compression, LogicalType, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{Type, TypePtr};
use quorum_data::dataset::read_parquet_lines;
use quorum_data::schema::{ColumnShape, ColumnType};
use quorum_data::table::{self, Cells};
use serde_json::Value;
use std::sync::Arc;

struct ShapedColumn {
    name: String,
    shape: ColumnShape,
}

pub(super) struct ParquetFile {
    bytes: Bytes,
    reader: SerializedFileReader<Bytes>,
    /// Those that the file has.
    known: Vec<ShapedColumn>,
    /// Columns of text that it is to get.
    added: Vec<ShapedColumn>,
    /// The lines as they were read.
    lines: Vec<Line>,
}

impl ParquetFile {
    pub fn read(
        bytes: Vec<u8>,
        plain: &[Column],
        nested: &[(&str, ColumnShape)],
        lines: &mut Vec<Line>,
    ) -> Result<Self> {
        let bytes = Bytes::from(bytes);
        let reader = SerializedFileReader::new(bytes.clone())?;
        let schema = reader.metadata().file_metadata().schema();
        let find_known = |field: &TypePtr| {
            let shape = match field.is_primitive() {
                true => ColumnShape::Plain(plain.iter().find(|column| column.name == field.name())?.column_type),
                false => nested.iter().find(|(name, _)| *name == field.name())?.1.clone(),
            };
            Some(ShapedColumn { name: field.name().to_owned(), shape })
        };
        let known: Vec<ShapedColumn> = schema.get_fields().iter().filter_map(find_known).collect();
        lines.extend(read_parquet_lines(bytes.clone(), |name| known.iter().any(|column| column.name == name))?);
        Ok(Self { bytes, reader, known, added: Vec::new(), lines: lines.clone() })
    }

    pub fn list_columns(&self) -> impl Iterator<Item = &str> {
        self.reader.metadata().file_metadata().schema().get_fields().iter().map(|field| field.name())
    }

    /// Appends those of these columns that it lacks, unless another program's notes on its types would be lost.
    pub fn add_columns(&mut self, names: &[&str]) {
        if self.reader.metadata().file_metadata().key_value_metadata().is_some_and(|notes| !notes.is_empty()) {
            return;
        }
        let missing = names.iter().filter(|&&name| self.list_columns().all(|present| present != name));
        let to_column =
            |name: &&str| ShapedColumn { name: (*name).to_owned(), shape: ColumnShape::Plain(ColumnType::Text) };
        self.added = missing.map(to_column).collect();
    }

    pub fn encode(&self, lines: &[Line]) -> Result<Vec<u8>> {
        let differs = |ShapedColumn { name, .. }: &&ShapedColumn| {
            lines.iter().zip(&self.lines).any(|(new, old)| new.get(name).map(text) != old.get(name).map(text))
        };
        let changed = Vec::from_iter(self.known.iter().filter(differs).chain(&self.added));
        let mut writer = self.writer(&changed)?;
        let mut rest = lines;
        for old in self.reader.metadata().row_groups().iter().filter(|group| group.num_rows() > 0) {
            let lines = rest.split_off(..old.num_rows().unsigned_abs() as usize).unwrap_or_default();
            let mut group = writer.next_row_group()?;
            for name in self.list_columns().chain(self.added.iter().map(|column| column.name.as_str())) {
                match changed.iter().find(|column| column.name == name) {
                    Some(column) => {
                        let (bytes, file) = encode_column(column, lines)?;
                        file.metadata()
                            .row_groups()
                            .iter()
                            .try_for_each(|new| copy_column(name, &bytes, new, &mut group))?;
                    }
                    None => copy_column(name, &self.bytes, old, &mut group)?,
                }
            }
            group.close()?;
        }
        writer.into_inner()
    }

    /// Names a person's column that needs the notes which [`Self::writer`] drops when it changes another's type.
    pub fn warn_of_noted_types(&self) -> Option<String> {
        let metadata = self.reader.metadata().file_metadata();
        let fields = metadata.schema().get_fields();
        let is_retyped = |column: &&ShapedColumn| declare(column).is_ok_and(|own| !fields.contains(&own));
        let retyped = self.known.iter().find(is_retyped)?;
        let pandas = metadata.key_value_metadata()?.iter().find(|note| note.key == "pandas");
        let pandas: Value = pandas.and_then(|note| note.value.as_ref()?.parse().ok()).unwrap_or_default();
        let needs_notes = |field: &&TypePtr| {
            let logical = field.get_basic_info().logical_type_ref();
            let is_zoned = matches!(logical, Some(LogicalType::Timestamp(kind)) if kind.is_adjusted_to_u_t_c);
            let note = pandas["columns"].as_array().into_iter().flatten().find(|note| note["name"] == field.name());
            let noted_type = note.and_then(|note| note["numpy_type"].as_str()).unwrap_or_default();
            is_zoned || ["timedelta", "duration", "period"].iter().any(|name| noted_type.starts_with(name))
        };
        let mut added = fields.iter().filter(|field| self.known.iter().all(|known| known.name != field.name()));
        let name = added.find(needs_notes)?.name();
        Some(format!(
            "a review may restore the type of `{}`, and added columns such as `{name}` then lose their time zone or \
             unit; store them as text",
            retyped.name
        ))
    }

    /// A writer in whose schema the `changed` columns have the types that `label` gives them.
    fn writer(&self, changed: &[&ShapedColumn]) -> Result<SerializedFileWriter<Vec<u8>>> {
        let old = self.reader.metadata().file_metadata();
        let mut fields = Vec::new();
        for field in old.schema().get_fields() {
            let new = match changed.iter().find(|column| column.name == field.name()) {
                Some(column) => declare(column)?,
                None => field.clone(),
            };
            if count_leaves(&new) < count_leaves(field) {
                let why =
                    format!("`{}` has keys that the schema lacks; move them to a column of their own", field.name());
                return Err(ParquetError::General(why));
            }
            fields.push(new);
        }
        for column in &self.added {
            fields.push(declare(column)?);
        }
        // What Arrow and pandas note about the columns holds only while their types do.
        let notes = old.key_value_metadata().filter(|_| fields == old.schema().get_fields()).cloned();
        let properties = WriterProperties::builder()
            .set_created_by("quorum".to_owned())
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(parquet::file::properties::EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .set_key_value_metadata(notes);
        SerializedFileWriter::new(
            Vec::new(),
            Arc::new(with_fields(old.schema(), fields)?),
            Arc::new(properties.build()),
        )
    }
}

fn count_leaves(field: &TypePtr) -> usize {
    if field.is_group() { field.get_fields().iter().map(count_leaves).sum() } else { 1 }
}

fn with_fields(schema: &Type, fields: Vec<TypePtr>) -> Result<Type> {
    Type::group_type_builder(schema.name()).with_fields(fields).build()
}

/// A file with this column alone, and its reader.
fn encode_column(column: &ShapedColumn, lines: &[Line]) -> Result<(Bytes, SerializedFileReader<Bytes>)> {
    let bytes = Bytes::from(table::encode(&[(&column.name, to_cells(column, lines))])?);
    Ok((bytes.clone(), SerializedFileReader::new(bytes)?))
}

/// The column's entry in a schema, as `label` writes it.
fn declare(column: &ShapedColumn) -> Result<TypePtr> {
    let (_, file) = encode_column(column, &[])?;
    let field = file.metadata().file_metadata().schema().get_fields().first().cloned();
    field.ok_or_else(|| ParquetError::General(format!("`{}` has no type", column.name)))
}

/// Copies a column from a row group of `file`. An object or a list has a chunk for each plain value in it.
fn copy_column(
    name: &str,
    file: &Bytes,
    from: &RowGroupMetaData,
    to: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
) -> Result<()> {
    for chunk in
        from.columns().iter().filter(|chunk| chunk.column_path().parts().first().is_some_and(|own| own == name))
    {
        let copy = ColumnCloseResult {
            bytes_written: chunk.compressed_size().unsigned_abs(),
            rows_written: from.num_rows().unsigned_abs(),
            metadata: chunk.clone(),
            bloom_filter: None,
            column_index: None,
            offset_index: None,
        };
        to.append_column(file, copy)?;
    }
    Ok(())
}

/// A column's cells. Those that another tool has stored as text get the column's type back.
fn to_cells(column: &ShapedColumn, lines: &[Line]) -> Cells {
    let ColumnShape::Plain(column_type) = column.shape else {
        let values = lines.iter().map(|line| line.get(&column.name).cloned().unwrap_or_default());
        return Cells::Nested(column.shape.clone(), values.collect());
    };
    let typed = |line: &Line| match (line.get(&column.name), column_type) {
        (Some(Value::Number(n)), ColumnType::Whole) if n.is_f64() => n.as_f64().map(|whole| whole as i64).into(),
        (Some(Value::String(text)), ColumnType::Real | ColumnType::Whole | ColumnType::Truth) => {
            text.parse().unwrap_or_default()
        }
        (cell, _) => cell.cloned().unwrap_or_default(),
    };
    Cells::from_json(column_type, Vec::from_iter(lines.iter().map(typed)).iter())
}
