//! A Parquet file whose changed columns are encoded anew. The others are copied as they are, whatever their types.

use super::{COLUMNS, Line, text};
use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, DoubleType};
use parquet::errors::Result;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::record::Field;
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::{Type, TypePtr};
use serde_json::Value;
use std::sync::Arc;

/// The only column of numbers that is ever replaced.
const CONFIDENCE: &str = "confidence";

type Group<'a> = SerializedRowGroupWriter<'a, Vec<u8>>;

pub(super) struct ParquetFile {
    bytes: Bytes,
    reader: SerializedFileReader<Bytes>,
    /// The lines as they were read.
    lines: Vec<Line>,
}

impl ParquetFile {
    pub fn read(bytes: Vec<u8>, lines: &mut Vec<Line>) -> Result<Self> {
        let bytes = Bytes::from(bytes);
        let reader = SerializedFileReader::new(bytes.clone())?;
        let schema = reader.metadata().file_metadata().schema();
        let own = schema.get_fields().iter().filter(|field| field.is_primitive() && COLUMNS.contains(&field.name()));
        for row in reader.get_row_iter(Some(with_fields(schema, own.cloned().collect())?))? {
            lines.push(row?.into_columns().into_iter().map(|(name, field)| (name, value(field))).collect());
        }
        Ok(Self { bytes, reader, lines: lines.clone() })
    }

    pub fn encode(&self, lines: &[Line]) -> Result<Vec<u8>> {
        let differs = |name: &&str| {
            lines.iter().zip(&self.lines).any(|(new, old)| new.get(*name).map(text) != old.get(*name).map(text))
        };
        let changed = Vec::from_iter(COLUMNS.into_iter().filter(differs));
        let mut writer = self.writer(&changed)?;
        let mut rest = lines;
        for old in self.reader.metadata().row_groups() {
            let rows = old.num_rows().unsigned_abs();
            let lines = rest.split_off(..rows as usize).unwrap_or_default();
            let mut group = writer.next_row_group()?;
            for chunk in old.columns() {
                let name = chunk.column_path().string();
                if changed.contains(&name.as_str()) {
                    write_column(&mut group, &name, lines)?;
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
    fn writer(&self, changed: &[&str]) -> Result<SerializedFileWriter<Vec<u8>>> {
        let old = self.reader.metadata().file_metadata();
        let mut fields = Vec::new();
        for field in old.schema().get_fields() {
            let declaration = match field.name() {
                name if !changed.contains(&name) => {
                    fields.push(field.clone());
                    continue;
                }
                CONFIDENCE => format!("double {CONFIDENCE}"),
                name => format!("binary {name} (STRING)"),
            };
            fields.extend_from_slice(
                parse_message_type(&format!("message m {{ optional {declaration}; }}"))?.get_fields(),
            );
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
        other => other.to_string().into(),
    }
}

fn write_column(group: &mut Group<'_>, name: &str, lines: &[Line]) -> Result<()> {
    let cells = lines.iter().map(|line| text(line.get(name)?));
    match name {
        CONFIDENCE => write_cells::<DoubleType>(group, cells.map(|cell| cell?.parse().ok()).collect()),
        _ => write_cells::<ByteArrayType>(group, cells.map(|cell| cell.as_deref().map(ByteArray::from)).collect()),
    }
}

fn write_cells<T: DataType>(group: &mut Group<'_>, cells: Vec<Option<T::T>>) -> Result<()> {
    let Some(mut column) = group.next_column()? else { return Ok(()) };
    let levels = Vec::from_iter(cells.iter().map(|cell| i16::from(cell.is_some())));
    column.typed::<T>().write_batch(&Vec::from_iter(cells.into_iter().flatten()), Some(&levels), None)?;
    column.close()
}
