//! A Parquet file whose changed columns are encoded anew. The others are copied as they are, whatever their types.

use super::{Column, Line, MARKS, text};
use arrow_ipc::convert::try_schema_from_ipc_buffer;
use arrow_schema::{Field, Schema};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use parquet::arrow::{ARROW_SCHEMA_META_KEY, encode_arrow_schema};
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{KeyValue, RowGroupMetaData};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{Type, TypePtr};
use quorum_data::dataset::read_parquet_lines;
use quorum_data::schema::{ColumnShape, ColumnType};
use quorum_data::table::{self, Cells};
use serde_json::Value;
use std::collections::HashMap;

struct ShapedColumn {
    name: String,
    shape: ColumnShape,
}

pub(super) struct ParquetFile {
    bytes: Bytes,
    reader: SerializedFileReader<Bytes>,
    /// Those that the file has, and the marks that it lacks.
    known: Vec<ShapedColumn>,
    /// The lines as they were read.
    pub lines: Vec<Line>,
}

impl ParquetFile {
    pub fn read(bytes: Vec<u8>, plain: &[Column], nested: &[(&str, ColumnShape)]) -> Result<Self> {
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
        let mut known = Vec::from_iter(schema.get_fields().iter().filter_map(find_known));
        for name in MARKS.into_iter().filter(|mark| schema.get_fields().iter().all(|field| field.name() != *mark)) {
            known.push(ShapedColumn { name: name.to_owned(), shape: ColumnShape::Plain(ColumnType::Text) });
        }
        let lines = read_parquet_lines(bytes.clone(), |name| known.iter().any(|column| column.name == name))?;
        Ok(Self { bytes, reader, known, lines })
    }

    pub fn list_columns(&self) -> impl Iterator<Item = &str> {
        self.reader.metadata().file_metadata().schema().get_fields().iter().map(|field| field.name())
    }

    pub fn encode(&self, lines: &[Line]) -> Result<Vec<u8>> {
        let differs = |ShapedColumn { name, .. }: &&ShapedColumn| {
            lines.iter().zip(&self.lines).any(|(new, old)| new.get(name).map(text) != old.get(name).map(text))
        };
        let changed = Vec::from_iter(self.known.iter().filter(differs));
        let fields = self.list_fields(&changed)?;
        let mut writer = self.begin_file(fields.clone(), &changed)?;
        let mut rest = lines;
        for old in self.reader.metadata().row_groups().iter().filter(|group| group.num_rows() > 0) {
            let lines = rest.split_off(..old.num_rows().unsigned_abs() as usize).unwrap_or_default();
            let mut group = writer.next_row_group()?;
            for name in fields.iter().map(|field| field.name()) {
                match changed.iter().find(|column| column.name == name) {
                    Some(column) => {
                        let (bytes, file) = encode_column(column, lines)?;
                        let mut groups = file.metadata().row_groups().iter();
                        groups.try_for_each(|new| copy_column(name, &bytes, new, &mut group))?;
                    }
                    None => copy_column(name, &self.bytes, old, &mut group)?,
                }
            }
            group.close()?;
        }
        writer.into_inner()
    }

    /// The file's columns, of which the `changed` ones have the types that `label` gives them.
    fn list_fields(&self, changed: &[&ShapedColumn]) -> Result<Vec<TypePtr>> {
        let mut fields = self.reader.metadata().file_metadata().schema().get_fields().to_vec();
        for column in changed {
            let new = declare(column)?;
            match fields.iter_mut().find(|field| field.name() == column.name) {
                Some(old) if count_leaves(&new) < count_leaves(old) => {
                    let why = "has keys that the schema lacks; move them to a column of their own";
                    return Err(ParquetError::General(format!("`{}` {why}", column.name)));
                }
                Some(old) => *old = new,
                None => fields.push(new),
            }
        }
        Ok(fields)
    }

    fn begin_file(&self, fields: Vec<TypePtr>, changed: &[&ShapedColumn]) -> Result<SerializedFileWriter<Vec<u8>>> {
        let old = self.reader.metadata().file_metadata();
        let revise = |note: &KeyValue| Some(KeyValue::new(note.key.clone(), revise_note(note, changed)?));
        let properties = WriterProperties::builder()
            .set_created_by("quorum".to_owned())
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(parquet::file::properties::EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .set_key_value_metadata(old.key_value_metadata().map(|notes| notes.iter().filter_map(revise).collect()));
        let schema = Type::group_type_builder(old.schema().name()).with_fields(fields).build()?;
        SerializedFileWriter::new(Vec::new(), schema.into(), properties.build().into())
    }
}

/// Arrow and pandas note types that Parquet lacks, such as a time zone. Those of the `changed` columns no longer hold.
fn revise_note(note: &KeyValue, changed: &[&ShapedColumn]) -> Option<String> {
    let text = note.value.as_ref()?;
    if note.key == "pandas" {
        let mut pandas: Value = text.parse().ok()?;
        let columns = pandas.get_mut("columns")?.as_array_mut()?.iter_mut();
        let stale = columns.filter(|noted| changed.iter().any(|column| noted["field_name"] == column.name));
        stale.for_each(|noted| noted["numpy_type"] = "object".into());
        return Some(pandas.to_string());
    }
    if note.key != ARROW_SCHEMA_META_KEY {
        return Some(text.clone());
    }
    let old = try_schema_from_ipc_buffer(&BASE64_STANDARD.decode(text).ok()?).ok()?;
    let mut fields = old.fields.to_vec();
    for column in changed {
        let new = Field::new(&column.name, to_cells(column, &[]).to_array().ok()?.data_type().clone(), true);
        let at = old.index_of(&column.name).unwrap_or(fields.len());
        fields.splice(at..fields.len().min(at + 1), [new.into()]);
    }
    let revise =
        |(key, value): (String, String)| Some((key.clone(), revise_note(&KeyValue::new(key, value), changed)?));
    let notes = HashMap::<_, _>::from_iter(old.metadata.into_iter().filter_map(revise));
    Some(encode_arrow_schema(&Schema::new_with_metadata(fields, notes)))
}

fn count_leaves(field: &TypePtr) -> usize {
    if field.is_group() { field.get_fields().iter().map(count_leaves).sum() } else { 1 }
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

#[cfg(test)]
mod tests;
