//! Reads parquet by columns, the needed ones only: images as `{bytes, path}`, raw bytes or paths, single or in lists; texts, numbers, and lists of them for templates; conversations.

mod leaf;
mod nested;
mod shape;

use super::OpenOptions;
use super::available::Available;
use super::build::{Reading, build};
use super::cells::{Cells, ImageCell};
use super::columns::Chosen;
use super::images::ImageRoots;
use super::{name, object, picture};
use crate::decode::DecodeError;
use crate::error::DataError;
use crate::fault::Fault;
use crate::template::Shown;
use leaf::{Datum, LeafReader, LeafRow};
use nested::NestedReader;
use parquet::basic::{Compression, Repetition};
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use parquet::schema::types::Type;
use serde_json::Value;
use shape::{Column, Shape};
use std::borrow::Cow;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

/// Rows that are held as columns at once.
const BATCH: usize = 64;

/// Why the rows of a group cannot be read.
#[derive(Debug, thiserror::Error)]
enum RowsError {
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    #[error("a row group has a different schema")]
    Schema,
    #[error("its columns have different lengths")]
    Lengths,
    #[error("a column of the INT96 type")]
    Int96,
}

/// Every row of the file with its record or the reason against it.
pub(super) fn read(path: &Path, place: &ImageRoots, options: &OpenOptions) -> Result<Reading, DataError> {
    let file = File::open(path).map_err(|e| DataError::io(path, e))?;
    // The parquet crate panics on some damaged files; that is a bad file like any other.
    catch_unwind(AssertUnwindSafe(|| read_rows(file, path, place, options)))
        .unwrap_or_else(|_| Err(broken(path, "its pages are damaged")))
}

fn broken(path: &Path, reason: impl ToString) -> DataError {
    DataError::NotParquet { path: path.to_path_buf(), reason: name::quoted(&reason.to_string()) }
}

fn read_rows(file: File, path: &Path, place: &ImageRoots, options: &OpenOptions) -> Result<Reading, DataError> {
    let reader = SerializedFileReader::new(file).map_err(|e| broken(path, e))?;
    let schema = reader.metadata().file_metadata().schema_descr_ptr();
    let available: Vec<Available> = schema.root_schema().get_fields().iter().map(|f| available(f)).collect();
    let chosen = Chosen::of_file(path, options, &available)?;
    let columns = chosen
        .names()
        .into_iter()
        .map(|(name, role)| Column::of(path, &schema, name, role))
        .collect::<Result<Vec<_>, _>>()?;
    let mut reading = Reading::of(Some(&chosen));
    let mut number = 0;
    for index in 0..reader.num_row_groups() {
        let group = reader.get_row_group(index).map_err(|e| broken(path, e))?;
        readable(path, &columns, group.as_ref())?;
        let rows = read_group(&columns, group.as_ref(), options, |row| {
            reading.push(number, None, build(row, &chosen, place, options));
            number += 1;
        })
        .map_err(|reason| broken(path, reason))?;
        if i64::try_from(rows) != Ok(group.metadata().num_rows()) {
            let promised = group.metadata().num_rows();
            return Err(broken(path, format!("a row group promises {promised} rows and holds {rows}")));
        }
    }
    Ok(reading.counting(Some(&chosen)))
}

fn available(field: &Type) -> Available {
    let named = Available::named(field.name());
    let is_struct = |t: &Type| t.is_group() && t.get_fields().iter().any(|f| f.name() == "bytes");
    let mut inner = field;
    while let [only] = if inner.is_group() { inner.get_fields() } else { &[] } {
        inner = only;
    }
    let mut this = Available { looks_like_images: named.looks_like_images || is_struct(inner), ..named };
    fields(field, field.name(), &mut this);
    this
}

/// Dotted names of the fields of a struct, as far as no list lies between.
fn fields(group: &Type, prefix: &str, found: &mut Available) {
    let is_list =
        |t: &Type| t.get_basic_info().has_repetition() && t.get_basic_info().repetition() == Repetition::REPEATED;
    for field in if group.is_group() { group.get_fields() } else { &[] } {
        if is_list(field) {
            found.has_lists = true;
            continue;
        }
        let name = format!("{prefix}.{}", field.name());
        fields(field, &name, found);
        found.fields.push(name);
    }
}

/// Whether the crate was built with what the columns are compressed with.
fn readable(path: &Path, columns: &[Column], group: &dyn RowGroupReader) -> Result<(), DataError> {
    for column in columns {
        for index in column.shape.indices() {
            match group.metadata().column(index).compression() {
                Compression::UNCOMPRESSED | Compression::SNAPPY | Compression::GZIP(_) | Compression::ZSTD(_) => {}
                other => {
                    let codec = format!("{other:?}").split('(').next().unwrap_or_default().to_lowercase();
                    return Err(DataError::Codec { path: path.to_path_buf(), column: column.name.clone(), codec });
                }
            }
        }
    }
    Ok(())
}

/// The rows of a group one by one; returns their number.
fn read_group(
    columns: &[Column],
    group: &dyn RowGroupReader,
    options: &OpenOptions,
    mut row: impl FnMut(&Row),
) -> Result<usize, RowsError> {
    let (mut readers, mut nested) = (Vec::new(), Vec::new());
    for column in columns {
        if let Shape::Nested(shape) = &column.shape {
            nested.push(NestedReader::new(shape, group, BATCH)?);
        }
        for leaf in column.shape.leaves() {
            let reader = group.get_column_reader(leaf.index)?;
            readers.push(LeafReader::new(leaf, reader));
        }
    }
    let mut total = 0;
    loop {
        let batch = readers.iter_mut().map(|r| r.read(BATCH)).collect::<Result<Vec<_>, _>>()?;
        let values = nested.iter_mut().map(|r| r.read(BATCH)).collect::<Result<Vec<_>, _>>()?;
        let lengths = || batch.iter().map(Vec::len).chain(values.iter().map(Vec::len));
        let rows = lengths().next().unwrap_or(0);
        if lengths().any(|n| n != rows) {
            return Err(RowsError::Lengths);
        }
        if rows == 0 {
            return Ok(total);
        }
        for i in 0..rows {
            let leaves = batch.iter().filter_map(|leaf| leaf.get(i)).collect();
            let values = values.iter().filter_map(|column| column.get(i)).collect();
            row(&Row { columns, options, leaves, values });
        }
        total += rows;
    }
}

/// One row: its leaves in the order of the columns.
struct Row<'a> {
    columns: &'a [Column],
    options: &'a OpenOptions,
    leaves: Vec<&'a LeafRow>,
    /// Values of the nested columns, in their order.
    values: Vec<&'a Value>,
}

impl Row<'_> {
    /// The text of a value, if it is no larger than a record may be.
    fn plain(&self, column: &str, datum: &Datum) -> Result<String, Fault> {
        let max = self.options.max_record_bytes;
        if datum.bytes() as u64 > max { Err(Fault::too_long(max)) } else { datum.text(column) }
    }

    /// A column with its leaves of this row.
    fn find(&self, name: &str) -> Option<(&Column, &[&LeafRow])> {
        let mut at = 0;
        for column in self.columns {
            let n = column.shape.leaves().len();
            if column.name == name {
                return Some((column, self.leaves.get(at..at + n)?));
            }
            at += n;
        }
        None
    }

    /// The value of a nested column.
    fn value(&self, name: &str) -> Option<&Value> {
        let nested = self.columns.iter().filter(|c| matches!(c.shape, Shape::Nested(_)));
        nested.zip(&self.values).find(|(c, _)| c.name == name).map(|(_, value)| *value)
    }

    /// Bytes win over a path, which then is only a name.
    fn image(&self, column: &str, bytes: Option<Datum>, path: Option<Datum>) -> Result<Option<ImageCell>, Fault> {
        match (bytes, path) {
            (Some(Datum::Bytes(bytes)), path) => {
                self.few_enough(column, bytes.len())?;
                let path = path.and_then(|p| self.plain(column, &p).ok()).filter(|p| !p.is_empty());
                Ok(Some(ImageCell::Bytes(bytes.data().to_vec(), path)))
            }
            (_, Some(path)) => {
                // Text may be the image in base64, four letters for three bytes.
                self.few_enough(column, path.bytes() / 4 * 3)?;
                let text = path.text(column)?;
                if text.trim().is_empty() { Ok(None) } else { picture::of_text(column, &text).map(Some) }
            }
            _ => Ok(None),
        }
    }

    fn few_enough(&self, column: &str, bytes: usize) -> Result<(), Fault> {
        let (bytes, max) = (bytes as u64, self.options.limits.max_bytes);
        if bytes <= max {
            return Ok(());
        }
        let error = DecodeError::TooManyBytes { bytes, max };
        Err(Fault::new(Fault::IMAGE_TOO_LARGE, format!("column `{column}`: {error}")))
    }
}

impl Cells for Row<'_> {
    fn text(&self, column: &str) -> Result<Option<String>, Fault> {
        match self.find(column) {
            Some((_, [LeafRow::Items(items)])) => {
                items.first().and_then(Option::as_ref).map(|d| self.plain(column, d)).transpose()
            }
            _ => self.value(column).map_or(Ok(None), |value| object::text(column, value)),
        }
    }

    fn list(&self, column: &str) -> Option<Cow<'_, [Value]>> {
        match self.value(column) {
            Some(value) => object::list(value),
            // A conversation may be written out as text.
            None => {
                let text = self.text(column).ok().flatten().filter(|t| t.trim_start().starts_with("[{"))?;
                serde_json::from_str(&text).ok().map(Cow::Owned)
            }
        }
    }

    fn shown(&self, column: &str) -> Result<Option<Shown>, Fault> {
        match self.find(column) {
            Some((Column { shape: Shape::List(_), .. }, [LeafRow::Items(items)])) => {
                let text = |d: &Option<Datum>| d.as_ref().map_or(Ok(String::new()), |d| self.plain(column, d));
                Ok(Some(Shown::List(items.iter().map(text).collect::<Result<_, _>>()?)))
            }
            Some((Column { shape: Shape::Nested(_), .. }, _)) => {
                self.value(column).map_or(Ok(None), |value| object::shown(column, value))
            }
            _ => Ok(self.text(column)?.and_then(Shown::of_text)),
        }
    }

    fn images(&self, column: &str) -> Result<Option<Vec<ImageCell>>, Fault> {
        let Some((Column { shape: Shape::Image { list, bytes, path }, .. }, leaves)) = self.find(column) else {
            return self.value(column).map_or(Ok(None), |value| object::images(column, value));
        };
        let (of_bytes, of_path) = match (bytes, path) {
            (Some(_), Some(_)) => (leaves.first(), leaves.get(1)),
            (Some(_), None) => (leaves.first(), None),
            _ => (None, leaves.first()),
        };
        let count = |leaf: Option<&&LeafRow>| match leaf {
            Some(LeafRow::Items(items)) => items.len(),
            _ => 0,
        };
        let n = count(of_bytes).max(count(of_path));
        if n == 0 {
            let empty = leaves.iter().any(|l| matches!(l, LeafRow::Empty));
            return Ok(empty.then(Vec::new));
        }
        let at = |leaf: Option<&&LeafRow>, i: usize| match leaf {
            Some(LeafRow::Items(items)) => items.get(i).cloned().flatten(),
            _ => None,
        };
        let cells = (0..n).map(|i| self.image(column, at(of_bytes, i), at(of_path, i)));
        let cells = cells.collect::<Result<Vec<Option<ImageCell>>, Fault>>()?;
        if !list && cells.iter().all(Option::is_none) {
            return Ok(None);
        }
        let neither =
            || Fault::new(Fault::BAD_VALUE, format!("column `{column}`: an image has neither bytes nor path"));
        cells.into_iter().map(|c| c.ok_or_else(neither)).collect::<Result<_, _>>().map(Some)
    }
}
