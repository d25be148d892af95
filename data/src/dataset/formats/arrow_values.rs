//! Turns the values of Arrow's arrays into cells, for Arrow and Parquet files.

use super::{IMPLIED, Projection, SAMPLED, TYPED};
use crate::dataset::available::Available;
use crate::dataset::cells::Cell;
use crate::dataset::name::{head, quoted};
use crate::dataset::stored::MAX_INLINE_BYTES;
use crate::schema::is_exact;
use arrow_array::cast::AsArray;
use arrow_array::temporal_conversions::{as_datetime, as_time};
use arrow_array::types::*;
use arrow_array::{Array, RecordBatch, downcast_integer_array};
use arrow_schema::{DataType, Schema, TimeUnit};
use bytes::Bytes;
use serde_json::Value;
use std::fmt::{Display, LowerExp};
use std::ops::Range;

/// Most rows of a batch, and items of a list.
pub(super) const MAX_ITEMS: usize = 1 << 22;

pub(super) fn list_columns(schema: &Schema) -> Vec<Available> {
    let mut columns = Vec::new();
    for field in schema.fields() {
        Available::add(&mut columns, field.name(), &outline(field.data_type()));
        if let Some(column) = columns.last_mut() {
            column.looks_like_images |= has_bytes_field(field.data_type());
        }
    }
    columns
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

fn has_bytes_field(of: &DataType) -> bool {
    match of {
        DataType::Struct(fields) => fields.find("bytes").is_some(),
        DataType::List(item) | DataType::LargeList(item) => has_bytes_field(item.data_type()),
        _ => false,
    }
}

/// Converts one row, and notes where its large values lie in the file.
#[derive(Default)]
pub(super) struct RowConverter<'a> {
    body: &'a [u8],
    /// Of the body in the file.
    offset: u64,
    /// `None` once a large value does not lie in the body as it is.
    pub ranges: Option<Vec<Range<u64>>>,
    /// The role of the column that is being converted.
    role: &'static str,
}

impl<'a> RowConverter<'a> {
    /// For a batch whose arrays point into `body`, which is at `offset` in its file.
    pub fn within(body: &'a [u8], offset: u64) -> Self {
        Self { body, offset, ranges: Some(Vec::new()), role: "" }
    }

    pub fn row(&mut self, batch: &RecordBatch, index: usize, projection: &Projection) -> Result<Cell, String> {
        let mut cells = Vec::new();
        for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            let name = field.name();
            let Some((_, role)) = projection.iter().find(|(w, _)| w == name || head(w) == name) else { continue };
            self.role = role;
            let cell = self.cell(array, index).or_else(|| [SAMPLED, IMPLIED].contains(role).then_some(Cell::Null));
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
            DataType::Float16 => self.float(array.as_primitive::<Float16Type>().value(i).to_f32()),
            DataType::Float32 => self.float(array.as_primitive::<Float32Type>().value(i)),
            DataType::Float64 => self.float(array.as_primitive::<Float64Type>().value(i)),
            DataType::Decimal128(..) => Cell::number(array.as_primitive::<Decimal128Type>().value_as_string(i)),
            DataType::Decimal256(..) => Cell::number(array.as_primitive::<Decimal256Type>().value_as_string(i)),
            DataType::Date32 => Cell::Text(array.as_primitive::<Date32Type>().value_as_date(i)?.to_string()),
            DataType::Timestamp(unit, zone) => {
                let offset = if zone.is_some() { " +00:00" } else { "" };
                Cell::Text(format_timestamp(array, i, *unit)? + offset)
            }
            DataType::Time32(unit) | DataType::Time64(unit) => Cell::Text(format_time(array, i, *unit)?),
            DataType::Utf8 => self.text(array.as_string::<i32>().value(i)),
            DataType::LargeUtf8 => self.text(array.as_string::<i64>().value(i)),
            DataType::Utf8View => self.text(array.as_string_view().value(i)),
            DataType::Binary => self.bytes(array.as_binary::<i32>().value(i)),
            DataType::LargeBinary => self.bytes(array.as_binary::<i64>().value(i)),
            DataType::BinaryView => self.bytes(array.as_binary_view().value(i)),
            DataType::FixedSizeBinary(_) => self.bytes(array.as_fixed_size_binary().value(i)),
            DataType::List(_) => self.list(&array.as_list::<i32>().value(i))?,
            DataType::LargeList(_) => self.list(&array.as_list::<i64>().value(i))?,
            DataType::FixedSizeList(..) => self.list(&array.as_fixed_size_list().value(i))?,
            DataType::Struct(fields) => {
                let fields = fields.iter().zip(array.as_struct().columns());
                Cell::Map(
                    fields.map(|(f, inner)| Some((f.name().clone(), self.cell(inner, i)?))).collect::<Option<_>>()?,
                )
            }
            DataType::Map(..) => {
                let entries = array.as_map().value(i);
                let mut read_entry = |at| {
                    let key = self.cell(entries.column(0), at)?.as_str()?.to_owned();
                    Some((key, self.cell(entries.column(1), at)?))
                };
                Cell::Map((0..entries.len()).map(&mut read_entry).collect::<Option<_>>()?)
            }
            DataType::Dictionary(..) => {
                let dictionary = array.as_any_dictionary();
                let key = self.cell(dictionary.keys(), i)?.as_str()?.parse().ok()?;
                self.cell(dictionary.values(), key)?
            }
            _ => downcast_integer_array!(array => Cell::number(array.value(i)), _ => return None),
        })
    }

    /// Without an exponent, a field's number that has lost digits would pass for an exact integer.
    fn float(&self, number: impl Into<f64> + Display + LowerExp + Copy) -> Cell {
        let has_lost_digits = self.role == TYPED && !is_exact(number.into());
        if has_lost_digits { Cell::number(format!("{number:e}")) } else { Cell::number(number) }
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

    /// Some writers do not mark their texts as such.
    fn bytes(&mut self, value: &[u8]) -> Cell {
        if !["image", SAMPLED].contains(&self.role)
            && let Ok(text) = str::from_utf8(value)
        {
            return self.text(text);
        }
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

fn format_timestamp(array: &dyn Array, i: usize, unit: TimeUnit) -> Option<String> {
    fn format<T: ArrowTimestampType>(array: &dyn Array, i: usize) -> Option<String> {
        Some(as_datetime::<T>(array.as_primitive::<T>().value(i))?.to_string())
    }
    match unit {
        TimeUnit::Second => format::<TimestampSecondType>(array, i),
        TimeUnit::Millisecond => format::<TimestampMillisecondType>(array, i),
        TimeUnit::Microsecond => format::<TimestampMicrosecondType>(array, i),
        TimeUnit::Nanosecond => format::<TimestampNanosecondType>(array, i),
    }
}

fn format_time(array: &dyn Array, i: usize, unit: TimeUnit) -> Option<String> {
    fn format<T: ArrowPrimitiveType<Native: Into<i64>>>(array: &dyn Array, i: usize) -> Option<String> {
        Some(as_time::<T>(array.as_primitive::<T>().value(i).into())?.to_string())
    }
    match unit {
        TimeUnit::Second => format::<Time32SecondType>(array, i),
        TimeUnit::Millisecond => format::<Time32MillisecondType>(array, i),
        TimeUnit::Microsecond => format::<Time64MicrosecondType>(array, i),
        TimeUnit::Nanosecond => format::<Time64NanosecondType>(array, i),
    }
}

/// A value as JSON. Decimals and times are text, and a value of an unknown type is null.
pub(super) fn to_json(array: &dyn Array, i: usize) -> Value {
    match array.data_type() {
        _ if array.is_null(i) => Value::Null,
        DataType::Boolean => array.as_boolean().value(i).into(),
        DataType::Struct(fields) => {
            let members = fields.iter().zip(array.as_struct().columns());
            members.map(|(field, inner)| (field.name().clone(), to_json(inner, i))).collect()
        }
        DataType::List(_) => {
            let items = array.as_list::<i32>().value(i);
            (0..items.len()).map(|at| to_json(&items, at)).collect()
        }
        kind => match RowConverter::default().cell(array, i).unwrap_or_default() {
            Cell::Number(digits) if kind.is_floating() => digits.parse::<f64>().ok().into(),
            Cell::Number(digits) if kind.is_integer() => digits.parse().unwrap_or_default(),
            Cell::Bytes(bytes) => String::from_utf8_lossy(&bytes).into(),
            cell => cell.as_str().into(),
        },
    }
}
