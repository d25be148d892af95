//! Parquet. Only the requested columns are read.

mod group;
mod leaf;
mod nested;
mod shape;
mod typed;

pub use typed::ParquetType;

use super::features::{self, Features};
use super::{Header, Opened, Projection, Reread, Row, SAMPLED, Sink, TYPED, TableReader};
use crate::dataset::available::Available;
use crate::dataset::name;
use crate::error::DataError;
use group::{Group, GroupReader};
use parquet::basic::{Compression, Repetition};
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, FileReader, Length, RowGroupReader, SerializedFileReader};
use parquet::schema::types::Type;
use shape::Column;
use std::fs::File;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Why the rows of a group cannot be read.
#[derive(Debug, thiserror::Error)]
enum RowsError {
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("a row group has a different schema")]
    Schema,
    #[error("its columns have different lengths")]
    Lengths,
    #[error("a column of the INT96 type")]
    Int96,
}

/// A file that records the size of its largest page, which the footer does not contain.
struct Measured(File, Arc<AtomicU64>);

impl Length for Measured {
    fn len(&self) -> u64 {
        self.0.len()
    }
}

impl ChunkReader for Measured {
    type T = <File as ChunkReader>::T;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.0.get_read(start)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<bytes::Bytes, ParquetError> {
        self.1.fetch_max(length as u64, Ordering::Relaxed);
        self.0.get_bytes(start, length)
    }
}

struct Parquet {
    path: PathBuf,
    reader: SerializedFileReader<Measured>,
    features: Features,
    largest_page: Arc<AtomicU64>,
}

pub(super) fn open(path: &Path) -> Opened {
    let largest_page = Arc::new(AtomicU64::new(0));
    let file = Measured(File::open(path).map_err(|e| DataError::io(path, e))?, largest_page.clone());
    let reader = guarded(path, || SerializedFileReader::new(file).map_err(|e| broken(path, e)))?;
    let metadata = reader.metadata().file_metadata();
    let columns = guarded(path, || Ok(metadata.schema().get_fields().iter().map(|f| available(f)).collect()))?;
    let entry = metadata.key_value_metadata().into_iter().flatten().find(|entry| entry.key == features::KEY);
    let features = Features::parse(entry.and_then(|entry| entry.value.as_deref()));
    let table = Parquet { path: path.to_path_buf(), reader, features, largest_page };
    Ok((Box::new(table), Header { columns, ..Header::default() }))
}

/// The parquet crate panics on some damaged files; that is a bad file like any other.
fn guarded<T>(path: &Path, read: impl FnOnce() -> Result<T, DataError>) -> Result<T, DataError> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err(broken(path, "its pages are damaged")))
}

fn broken(path: &Path, reason: impl ToString) -> DataError {
    DataError::NotParquet { path: path.to_path_buf(), reason: name::quoted(&reason.to_string()) }
}

impl TableReader for Parquet {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        guarded(&self.path, || self.rows(projection, sink))
    }

    /// A page before and after decompression. Images hardly compress.
    fn buffer_bytes(&self) -> u64 {
        2 * self.largest_page.load(Ordering::Relaxed)
    }
}

impl Parquet {
    fn rows(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        let path = &self.path;
        let schema = self.reader.metadata().file_metadata().schema_descr();
        let columns = projection.iter().filter_map(|&(name, role)| match role {
            SAMPLED => Column::find(path, schema, name, "image").ok().map(Ok),
            TYPED => Some(Column::find(path, schema, name, role).map(|column| column.keep_all_types(schema))),
            _ => Some(Column::find(path, schema, name, role)),
        });
        let columns: Arc<[Column]> = columns.collect::<Result<_, _>>()?;
        let mut number = 0;
        for index in (0..self.reader.num_row_groups()).filter(|_| !columns.is_empty()) {
            let group = self.reader.get_row_group(index).map_err(|e| broken(path, e))?;
            readable(path, &columns, group.as_ref())?;
            let mut reader = GroupReader::new(&columns, group.as_ref(), 0).map_err(|e| broken(path, e))?;
            let again = Arc::new(Group { path: path.clone(), columns: columns.clone(), index });
            let mut rows = 0;
            while let Some(mut cells) = reader.read().map_err(|e| broken(path, e))? {
                self.features.name_classes(&mut cells);
                let again = again.clone();
                let reread: Reread = Arc::new(move || again.row(rows).map_err(io::Error::other));
                if sink(Row { number, line: None, cells: Ok(cells), reread: Some(reread) }).is_break() {
                    return Ok(());
                }
                number += 1;
                rows += 1;
            }
            let promised = group.metadata().num_rows();
            if i64::try_from(rows) != Ok(promised) {
                return Err(broken(path, format!("a row group promises {promised} rows and holds {rows}")));
            }
        }
        Ok(())
    }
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
