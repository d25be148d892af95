//! Writes records as parquet in the Hugging Face layout (`images: list<struct<bytes, path>>`, …), readable by
//! `datasets` and pyarrow. Byte-deterministic.

use crate::dataset::{PREFILL, SHOWN_CHOICES};
use crate::error::DataError;
use crate::record::Record;
use crate::table::{begin_file, build_list};
use arrow_array::{ArrayRef, BinaryArray, RecordBatch, StringArray, StructArray};
use arrow_schema::{DataType, Field};
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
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
    write_parquet_at(1, path, records)
}

/// As [`write_parquet`], with this `level` of zstd. The highest ones take seconds for a few dozen photographs.
///
/// # Errors
/// As for [`write_parquet`].
pub fn write_parquet_at(level: i32, path: &Path, records: &[Record]) -> Result<(), DataError> {
    let wrong = |reason: String| DataError::Write { path: path.to_path_buf(), reason };
    let file = File::create(path).map_err(|e| wrong(e.to_string()))?;
    write(file, level, records).map_err(|e| wrong(e.to_string()))
}

fn write(file: File, level: i32, records: &[Record]) -> parquet::errors::Result<()> {
    let texts: Vec<TextColumn> = TEXT_COLUMNS
        .into_iter()
        .filter(|(name, get)| *name == "problem" || records.iter().any(|r| get(r).is_some()))
        .collect();
    let mut writer = begin_file(file, &build_batch(&texts, &[])?, properties(level, &texts)?)?;
    let mut rest = records;
    while let Some(rows) = rest.split_off(..group_length(rest)).filter(|rows| !rows.is_empty()) {
        writer.write(&build_batch(&texts, rows)?)?;
        writer.flush()?;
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

fn build_batch(texts: &[TextColumn], rows: &[Record]) -> parquet::errors::Result<RecordBatch> {
    let mut columns: Vec<(&str, ArrayRef, bool)> = Vec::new();
    for (name, get) in texts {
        columns.push((name, Arc::new(StringArray::from_iter(rows.iter().map(get))), true));
    }

    let images = Vec::from_iter(rows.iter().flat_map(|row| &row.images));
    let bytes: Result<Vec<_>, DataError> = images.iter().map(|image| image.load()).collect();
    let bytes = BinaryArray::from_iter_values(bytes.map_err(|error| ParquetError::External(error.into()))?);
    let paths = StringArray::from_iter(images.iter().map(|image| image.path.as_deref()));
    let fields = vec![Field::new("bytes", DataType::Binary, true), Field::new("path", DataType::Utf8, true)];
    let images = StructArray::try_new(fields.into(), vec![Arc::new(bytes), Arc::new(paths)], None)?;
    columns.push(("images", build_list(Arc::new(images), rows.iter().map(|row| row.images.len()), None)?, true));
    Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
}

/// zstd, because thousands of small PNG files share their headers; dictionaries only where values repeat.
fn properties(level: i32, texts: &[TextColumn]) -> parquet::errors::Result<WriterPropertiesBuilder> {
    let level = ZstdLevel::try_new(level)?;
    let bytes = ColumnPath::from(vec!["images".to_string(), "list".into(), "element".into(), "bytes".into()]);
    Ok(WriterProperties::builder()
        .set_compression(Compression::ZSTD(level))
        .set_statistics_enabled(EnabledStatistics::None)
        .set_column_dictionary_enabled(bytes, false)
        .set_key_value_metadata(Some(vec![KeyValue::new("huggingface".to_string(), features(texts))])))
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
