//! Uncompressed Arrow files, as `save_to_disk` writes them. Messages are framed here, so that each is checked against
//! the limit before it is read and the offset of each image in the file is known.

use super::features::{self, Features};
use super::{
    Header, IMPLIED, Opened, Projection, Row, SAMPLED, Sink, TYPED, TableReader, guarded, read_range, reread_ranges,
};
use crate::dataset::available::Available;
use crate::dataset::cells::Cell;
use crate::dataset::name::{head, quoted};
use crate::dataset::stored::MAX_INLINE_BYTES;
use crate::error::DataError;
use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, TimestampMicrosecondType, TimestampNanosecondType,
};
use arrow_array::{Array, RecordBatch, downcast_integer_array};
use arrow_ipc::reader::{read_dictionary, read_record_batch};
use arrow_schema::{DataType, SchemaRef, TimeUnit};
use bytes::Bytes;
use std::collections::HashMap;
use std::error::Error;
use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

const FORMAT: &str = "an Arrow file";
/// Largest record batch, bytes.
const MAX_BATCH: u64 = 2 << 30;
const MAX_ALIGNMENT: u64 = 64;
/// Most rows of a batch, and items of a list.
const MAX_ITEMS: usize = 1 << 22;

struct Arrow {
    path: Arc<Path>,
    schema: SchemaRef,
    features: Features,
    largest: std::cell::Cell<u64>,
}

struct Messages {
    file: File,
    at: u64,
    length: u64,
}

impl Messages {
    fn open(path: &Path) -> Result<Self, Box<dyn Error>> {
        let file = File::open(path)?;
        let mut this = Self { length: file.metadata()?.len(), file, at: 0 };
        if this.take(8)? != b"ARROW1\0\0" {
            return Ok(Self { at: 0, ..this });
        }
        // pyarrow pads the magic to 8 bytes, and arrow-rs to its alignment.
        let padding = this.take(MAX_ALIGNMENT.min(this.length) - 8)?;
        this.at = 8 + 8 * padding.chunks(8).take_while(|word| *word == [0; 8]).count() as u64;
        Ok(this)
    }

    fn take(&mut self, bytes: u64) -> Result<Vec<u8>, Box<dyn Error>> {
        if bytes > self.length - self.at {
            return Err("it ends early; was it copied completely, or is it a Git LFS pointer?".into());
        }
        if bytes > MAX_BATCH {
            return Err("a record batch exceeds the limit of 2 GiB; save it with a smaller max_shard_size".into());
        }
        self.at += bytes;
        Ok(read_range(&self.file, &(self.at - bytes..self.at))?)
    }

    /// The metadata of the next message.
    fn metadata(&mut self) -> Result<Option<Vec<u8>>, Box<dyn Error>> {
        while self.at < self.length {
            match u32::from_le_bytes(self.take(4)?.as_slice().try_into()?) {
                u32::MAX => {}
                0 => break,
                bytes => return self.take(bytes.into()).map(Some),
            }
        }
        Ok(None)
    }
}

pub(super) fn open(path: &Path) -> Opened {
    let schema = guarded(path, FORMAT, || {
        let metadata = Messages::open(path)?.metadata()?.ok_or("it has no schema")?;
        let message = arrow_ipc::root_as_message(&metadata).map_err(|e| e.to_string())?;
        Ok(Arc::new(arrow_ipc::convert::try_fb_to_schema(message.header_as_schema().ok_or("it has no schema")?)?))
    })?;
    let mut columns = Vec::new();
    schema.fields().iter().for_each(|field| Available::add(&mut columns, field.name(), &outline(field.data_type())));
    let features = Features::parse(schema.metadata().get(features::KEY).map(|text| &**text));
    let table = Arrow { path: path.into(), schema, features, largest: 0.into() };
    Ok((Box::new(table), Header { columns, ..Header::default() }))
}

/// An empty value of a type.
fn outline(of: &DataType) -> Cell {
    match of {
        DataType::Struct(fields) => {
            Cell::Map(fields.iter().map(|f| (f.name().clone(), outline(f.data_type()))).collect())
        }
        _ if of.is_nested() => Cell::List(Vec::new()),
        _ => Cell::Null,
    }
}

/// A decimal, or a timestamp without a time zone.
fn read_typed(array: &dyn Array, i: usize) -> Option<Cell> {
    let moment = match array.data_type() {
        DataType::Decimal128(..) => {
            return Some(Cell::number(array.as_primitive::<Decimal128Type>().value_as_string(i)));
        }
        DataType::Timestamp(TimeUnit::Microsecond, None) => {
            array.as_primitive::<TimestampMicrosecondType>().value_as_datetime(i)
        }
        DataType::Timestamp(TimeUnit::Nanosecond, None) => {
            array.as_primitive::<TimestampNanosecondType>().value_as_datetime(i)
        }
        _ => None,
    };
    moment.map(|moment| Cell::Text(moment.to_string()))
}

impl TableReader for Arrow {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        guarded(&self.path, FORMAT, || {
            let mut messages = Messages::open(&self.path)?;
            let mut dictionaries = HashMap::new();
            let mut number = 0;
            while let Some(metadata) = messages.metadata()? {
                let message = arrow_ipc::root_as_message(&metadata).map_err(|e| e.to_string())?;
                let offset = messages.at;
                let version = message.version();
                let body = Bytes::from(messages.take(message.bodyLength().try_into()?)?);
                self.largest.update(|largest| largest.max(body.len() as u64));
                let dictionary = message.header_as_dictionary_batch();
                let Some(batch) = message.header_as_record_batch().or_else(|| dictionary?.data()) else { continue };
                if batch.compression().is_some() || batch.length() > MAX_ITEMS as i64 {
                    return Err(
                        format!("a batch is compressed or has over {MAX_ITEMS} rows; save it as Parquet").into()
                    );
                }
                let buffer = body.clone().into();
                if let Some(dictionary) = dictionary {
                    read_dictionary(&buffer, dictionary, &self.schema, &mut dictionaries, &version)?;
                    continue;
                }
                let batch = read_record_batch(&buffer, batch, self.schema.clone(), &dictionaries, None, &version)?;
                for index in 0..batch.num_rows() {
                    let mut values = RowConverter { body: &body, offset, ranges: Some(Vec::new()) };
                    let mut cells = values.row(&batch, index, projection)?;
                    self.features.name_classes(&mut cells);
                    let reread = values.ranges.map(|ranges| reread_ranges(self.path.clone(), ranges));
                    if sink(Row { number, line: None, cells: Ok(cells), reread }).is_break() {
                        return Ok(());
                    }
                    number += 1;
                }
            }
            Ok(())
        })
    }

    fn buffer_bytes(&self) -> u64 {
        self.largest.get()
    }
}

/// Converts one row and notes where its large values lie in the file.
struct RowConverter<'a> {
    body: &'a [u8],
    /// Of the body in the file.
    offset: u64,
    /// `None` once a large value does not lie in the body as it is.
    ranges: Option<Vec<Range<u64>>>,
}

impl RowConverter<'_> {
    fn row(&mut self, batch: &RecordBatch, index: usize, projection: &Projection) -> Result<Cell, String> {
        let mut cells = Vec::new();
        for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            let name = field.name();
            let Some((_, role)) = projection.iter().find(|(w, _)| w == name || head(w) == name) else { continue };
            let cell = self.cell(array, index).or_else(|| match *role {
                SAMPLED | IMPLIED => Some(Cell::Null),
                TYPED => read_typed(array, index),
                _ => None,
            });
            let unread = || format!("column `{}` has type {}; cast it to text", quoted(name), field.data_type());
            cells.push((name.clone(), cell.ok_or_else(unread)?));
        }
        Ok(Cell::Map(cells))
    }

    fn cell(&mut self, array: &dyn Array, i: usize) -> Option<Cell> {
        Some(match array.data_type() {
            _ if array.is_null(i) => Cell::Null,
            DataType::Null => Cell::Null,
            DataType::Boolean => Cell::Text(array.as_boolean().value(i).to_string()),
            DataType::Float32 => Cell::number(array.as_primitive::<Float32Type>().value(i)),
            DataType::Float64 => Cell::number(array.as_primitive::<Float64Type>().value(i)),
            DataType::Date32 => Cell::Text(array.as_primitive::<Date32Type>().value_as_date(i)?.to_string()),
            DataType::Utf8 => self.text(array.as_string::<i32>().value(i)),
            DataType::LargeUtf8 => self.text(array.as_string::<i64>().value(i)),
            DataType::Utf8View => self.text(array.as_string_view().value(i)),
            DataType::Binary => self.bytes(array.as_binary::<i32>().value(i)),
            DataType::LargeBinary => self.bytes(array.as_binary::<i64>().value(i)),
            DataType::BinaryView => self.bytes(array.as_binary_view().value(i)),
            DataType::List(_) => self.list(&array.as_list::<i32>().value(i))?,
            DataType::LargeList(_) => self.list(&array.as_list::<i64>().value(i))?,
            DataType::FixedSizeList(..) => self.list(&array.as_fixed_size_list().value(i))?,
            DataType::Struct(fields) => {
                let fields = fields.iter().zip(array.as_struct().columns());
                Cell::Map(
                    fields.map(|(f, inner)| Some((f.name().clone(), self.cell(inner, i)?))).collect::<Option<_>>()?,
                )
            }
            DataType::Dictionary(..) => {
                let dictionary = array.as_any_dictionary();
                let key = self.cell(dictionary.keys(), i)?.as_str()?.parse().ok()?;
                self.cell(dictionary.values(), key)?
            }
            _ => downcast_integer_array!(array => Cell::number(array.value(i)), _ => return None),
        })
    }

    fn list(&mut self, items: &dyn Array) -> Option<Cell> {
        // It may be an image's bytes as numbers.
        self.ranges.take_if(|_| items.len() > MAX_INLINE_BYTES);
        let indices = (items.len() <= MAX_ITEMS).then_some(0..items.len())?;
        indices.map(|i| self.cell(items, i)).collect::<Option<_>>().map(Cell::List)
    }

    fn text(&mut self, value: &str) -> Cell {
        self.locate(value.as_bytes());
        Cell::Text(value.to_owned())
    }

    fn bytes(&mut self, value: &[u8]) -> Cell {
        self.locate(value);
        Cell::Bytes(Bytes::copy_from_slice(value))
    }

    fn locate(&mut self, value: &[u8]) {
        if value.len() <= MAX_INLINE_BYTES {
            return;
        }
        self.ranges.take_if(|_| !self.body.as_ptr_range().contains(&value.as_ptr()));
        if let Some(ranges) = &mut self.ranges {
            let start = self.offset + (value.as_ptr().addr() - self.body.as_ptr().addr()) as u64;
            ranges.push(start..start + value.len() as u64);
        }
    }
}
