//! Writes records as parquet in the Hugging Face layout (`images: list<struct<bytes, path>>`, …), readable by
//! `datasets` and pyarrow. Byte-deterministic.

use crate::dataset::{PREFILL, SHOWN_CHOICES};
use crate::error::DataError;
use crate::record::Record;
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, DataType};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::ColumnPath;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Rows of one row group: about what a reader holds at once.
const ROW_GROUP: usize = 4096;
/// A row group also ends once its images have so many bytes.
const GROUP_BYTES: u64 = 16 << 20;

/// Text columns in file order, with the value of each in a record. All but `problem` exist only if some record has one.
type TextColumn = (&'static str, fn(&Record) -> Option<String>);

const TEXT_COLUMNS: [TextColumn; 7] = [
    ("id", |r| r.id.clone()),
    ("problem", |r| Some(r.question.clone())),
    ("answer", |r| r.answer.clone()),
    ("response", |r| r.response.clone()),
    ("system", |r| r.system.clone()),
    (SHOWN_CHOICES, |r| (!r.choices.is_empty()).then(|| serde_json::json!(r.choices).to_string())),
    (PREFILL, |r| r.prefill.clone()),
];

/// Writes `records` to `path` (columns id, problem, answer, response, system, shown_choices and assistant_prefill as
/// far as present, and images).
///
/// # Errors
/// `DataError::Write` names the file and the reason.
pub fn write_parquet(path: &Path, records: &[Record]) -> Result<(), DataError> {
    let wrong = |reason: String| DataError::Write { path: path.to_path_buf(), reason };
    let file = File::create(path).map_err(|e| wrong(e.to_string()))?;
    write(file, records).map_err(|e| wrong(e.to_string()))
}

fn write(file: File, records: &[Record]) -> parquet::errors::Result<()> {
    let texts: Vec<TextColumn> = TEXT_COLUMNS
        .into_iter()
        .filter(|(name, get)| *name == "problem" || records.iter().any(|r| get(r).is_some()))
        .collect();
    let schema = Arc::new(parse_message_type(&schema_text(&texts))?);
    let mut writer = SerializedFileWriter::new(file, schema, Arc::new(properties(&texts)?))?;
    let mut rest = records;
    while let Some(rows) = rest.split_off(..group_length(rest)).filter(|rows| !rows.is_empty()) {
        let mut group = writer.next_row_group()?;
        for (_, get) in &texts {
            write_text(&mut group, rows, *get)?;
        }
        write_images(&mut group, rows, |image| Ok(Some(image.load()?.to_vec())))?;
        write_images(&mut group, rows, |image| Ok(image.path.clone().map(String::into_bytes)))?;
        group.close()?;
    }
    writer.close().map(|_| ())
}

fn group_length(records: &[Record]) -> usize {
    let mut bytes = 0;
    let fits = |record: &&Record| {
        let before = bytes;
        bytes += record.images.iter().map(crate::ImageBytes::size).sum::<u64>();
        before < GROUP_BYTES
    };
    records.iter().take(ROW_GROUP).take_while(fits).count()
}

fn schema_text(texts: &[TextColumn]) -> String {
    let texts: String = texts.iter().map(|(name, _)| format!("  optional binary {name} (STRING);\n")).collect();
    format!(
        "message schema {{\n{texts}  optional group images (LIST) {{\n    repeated group list {{\n      optional \
         group element {{\n        optional binary bytes;\n        optional binary path (STRING);\n      }}\n    }}\n  \
         }}\n}}"
    )
}

/// zstd, because thousands of small PNG files share their headers; dictionaries only where values repeat.
fn properties(texts: &[TextColumn]) -> parquet::errors::Result<WriterProperties> {
    let level = ZstdLevel::try_new(19)?;
    let bytes = ColumnPath::from(vec!["images".to_string(), "list".into(), "element".into(), "bytes".into()]);
    Ok(WriterProperties::builder()
        .set_created_by("quorum".to_string())
        .set_compression(Compression::ZSTD(level))
        .set_statistics_enabled(EnabledStatistics::None)
        .set_column_dictionary_enabled(bytes, false)
        .set_key_value_metadata(Some(vec![KeyValue::new("huggingface".to_string(), features(texts))]))
        .build())
}

/// The footer entry by which `datasets` knows that `images` are images.
fn features(texts: &[TextColumn]) -> String {
    let mut features = serde_json::Map::new();
    for (name, _) in texts {
        features.insert((*name).to_string(), serde_json::json!({"dtype": "string", "_type": "Value"}));
    }
    features.insert("images".to_string(), serde_json::json!([{"_type": "Image"}]));
    serde_json::json!({"info": {"features": features}}).to_string()
}

pub(crate) type GroupWriter<'a> = SerializedRowGroupWriter<'a, File>;

fn write_text(
    group: &mut GroupWriter<'_>,
    rows: &[Record],
    get: fn(&Record) -> Option<String>,
) -> parquet::errors::Result<()> {
    let values: Vec<ByteArray> = rows.iter().filter_map(get).map(|text| text.into_bytes().into()).collect();
    let levels: Vec<i16> = rows.iter().map(|r| i16::from(get(r).is_some())).collect();
    write_column::<ByteArrayType>(group, &values, &levels, None)
}

/// One leaf of the image list. Definition levels: 1 = empty list, 3 = element without this leaf, 4 = value.
/// Repetition: 0 opens a row, 1 continues it.
fn write_images(
    group: &mut GroupWriter<'_>,
    rows: &[Record],
    get: impl Fn(&crate::record::ImageBytes) -> Result<Option<Vec<u8>>, DataError>,
) -> parquet::errors::Result<()> {
    let mut values = Vec::new();
    let mut definition = Vec::new();
    let mut repetition = Vec::new();
    for row in rows {
        if row.images.is_empty() {
            definition.push(1);
            repetition.push(0);
        }
        for (i, image) in row.images.iter().enumerate() {
            repetition.push(i16::from(i > 0));
            let value = get(image).map_err(|e| parquet::errors::ParquetError::External(e.into()))?;
            definition.push(3 + i16::from(value.is_some()));
            values.extend(value.map(ByteArray::from));
        }
    }
    write_column::<ByteArrayType>(group, &values, &definition, Some(&repetition))
}

/// The next leaf of a row group.
pub(crate) fn write_column<T: DataType>(
    group: &mut GroupWriter<'_>,
    values: &[T::T],
    definition: &[i16],
    repetition: Option<&[i16]>,
) -> parquet::errors::Result<()> {
    if let Some(mut column) = group.next_column()? {
        column.typed::<T>().write_batch(values, Some(definition), repetition)?;
        column.close()?;
    }
    Ok(())
}
