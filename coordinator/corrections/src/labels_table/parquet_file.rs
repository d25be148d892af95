//! A Parquet file whose changed columns are encoded anew. The others are copied as they are, whatever their types.

use super::{Column, Line, text};
use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::record::Field;
use parquet::schema::types::{Type, TypePtr};
use quorum_data::schema::{ColumnShape, ColumnType};
use quorum_data::table::Cells;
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
        let known = schema.get_fields().iter().filter_map(find_known).collect();
        let own = schema.get_fields().iter().filter(|field| find_known(field).is_some());
        for row in reader.get_row_iter(Some(with_fields(schema, own.cloned().collect())?))? {
            lines.push(row?.into_columns().into_iter().map(|(name, field)| (name, value(field))).collect());
        }
        Ok(Self { bytes, reader, known, lines: lines.clone() })
    }

    pub fn encode(&self, lines: &[Line]) -> Result<Vec<u8>> {
        let differs = |ShapedColumn { name, .. }: &&ShapedColumn| {
            lines.iter().zip(&self.lines).any(|(new, old)| new.get(name).map(text) != old.get(name).map(text))
        };
        let changed = Vec::from_iter(self.known.iter().filter(differs));
        let mut writer = self.writer(&changed)?;
        let mut rest = lines;
        for old in self.reader.metadata().row_groups() {
            let rows = old.num_rows().unsigned_abs();
            let lines = rest.split_off(..rows as usize).unwrap_or_default();
            let mut group = writer.next_row_group()?;
            let mut written = None;
            for (at, chunk) in old.columns().iter().enumerate() {
                // An object or a list has a chunk for each plain value in it.
                let name = old.schema_descr().get_column_root(at).name();
                if let Some(column) = changed.iter().find(|column| column.name == name) {
                    if written.replace(name) != Some(name) {
                        to_cells(column, lines).write_to(&mut group)?;
                    }
                    continue;
                }
                let copy = ColumnCloseResult {
                    bytes_written: chunk.compressed_size().unsigned_abs(),
                    rows_written: rows,
                    metadata: chunk.clone(),
                    bloom_filter: None,
                    column_index: None,
                    offset_index: None,
                };
                group.append_column(&self.bytes, copy)?;
            }
            group.close()?;
        }
        writer.into_inner()
    }

    /// A writer in whose schema the `changed` columns have the types that `label` gives them.
    fn writer(&self, changed: &[&ShapedColumn]) -> Result<SerializedFileWriter<Vec<u8>>> {
        let old = self.reader.metadata().file_metadata();
        let mut fields = Vec::new();
        for field in old.schema().get_fields() {
            let new = match changed.iter().find(|column| column.name == field.name()) {
                Some(column) => to_cells(column, &[]).declare(&column.name)?,
                None => field.clone(),
            };
            if count_leaves(&new) < count_leaves(field) {
                let why =
                    format!("`{}` has keys that the schema lacks; move them to a column of their own", field.name());
                return Err(ParquetError::General(why));
            }
            fields.push(new);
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

fn value(field: Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Str(text) => text.into(),
        Field::Bytes(bytes) => String::from_utf8_lossy(bytes.data()).into(),
        Field::Double(number) => number.into(),
        Field::Float(number) => number.into(),
        Field::Group(row) => row.into_columns().into_iter().map(|(key, inner)| (key, read_inner(inner))).collect(),
        Field::ListInternal(list) => list.elements().iter().cloned().map(read_inner).collect(),
        other => other.to_string().into(),
    }
}

fn read_inner(field: Field) -> Value {
    match field {
        Field::Bool(truth) => truth.into(),
        Field::Int(number) => number.into(),
        Field::Long(number) => number.into(),
        other => value(other),
    }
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
