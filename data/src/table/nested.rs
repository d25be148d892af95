//! Writes a Parquet column of objects or lists. Each plain value inside it has a column of its own, whose levels say
//! how far its path exists and in which list it begins an item. The `parquet` crate does this only for Arrow's arrays.

use super::{Cells, Levels};
use crate::schema::{ColumnShape, ColumnType};
use parquet::basic::{LogicalType, Repetition};
use parquet::errors::Result;
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::{Type, TypePtr};
use serde_json::Value;
use std::io::Write;
use std::sync::Arc;

pub(super) fn declare(shape: &ColumnShape, name: &str) -> Result<TypePtr> {
    let group = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL);
    let group = match shape {
        ColumnShape::Plain(column_type) => return Cells::from_json(*column_type, [].iter()).declare(name),
        ColumnShape::Object(members) => {
            group.with_fields(members.iter().map(|(key, inner)| declare(inner, key)).collect::<Result<_>>()?)
        }
        ColumnShape::List(item) => {
            let repeated = Type::group_type_builder("list").with_repetition(Repetition::REPEATED);
            let repeated = repeated.with_fields(vec![declare(item, "element")?]).build()?;
            group.with_logical_type(Some(LogicalType::List)).with_fields(vec![Arc::new(repeated)])
        }
    };
    group.build().map(Arc::new)
}

/// A value at some depth of a row, with the levels of the path up to it.
#[derive(Clone, Copy)]
struct NestedValue<'a> {
    value: &'a Value,
    definition: i16,
    repetition: i16,
}

impl<'a> NestedValue<'a> {
    /// The same entry, for a value inside this one.
    fn descend(self, value: &'a Value) -> Self {
        Self { value, definition: self.definition + i16::from(!self.value.is_null()), ..self }
    }
}

pub(super) fn write<W: Write + Send>(
    shape: &ColumnShape,
    rows: &[Value],
    group: &mut SerializedRowGroupWriter<'_, W>,
) -> Result<()> {
    let entries = Vec::from_iter(rows.iter().map(|value| NestedValue { value, definition: 0, repetition: 0 }));
    write_entries(shape, &entries, 0, group)
}

/// `lists` is the number of lists around the entries.
fn write_entries<W: Write + Send>(
    shape: &ColumnShape,
    entries: &[NestedValue],
    lists: i16,
    group: &mut SerializedRowGroupWriter<'_, W>,
) -> Result<()> {
    match shape {
        ColumnShape::Plain(column_type) => write_plain(*column_type, entries, group),
        ColumnShape::Object(members) => members.iter().try_for_each(|(key, inner)| {
            let inside = Vec::from_iter(entries.iter().map(|entry| entry.descend(&entry.value[key])));
            write_entries(inner, &inside, lists, group)
        }),
        ColumnShape::List(item) => {
            let mut inside = Vec::new();
            for entry in entries {
                let items = entry.value.as_array().map_or(&[][..], Vec::as_slice);
                if items.is_empty() {
                    inside.push(entry.descend(&Value::Null));
                }
                for (at, value) in items.iter().enumerate() {
                    let repetition = if at == 0 { entry.repetition } else { lists + 1 };
                    inside.push(NestedValue { value, definition: entry.definition + 2, repetition });
                }
            }
            write_entries(item, &inside, lists + 1, group)
        }
    }
}

fn write_plain<W: Write + Send>(
    column_type: ColumnType,
    entries: &[NestedValue],
    group: &mut SerializedRowGroupWriter<'_, W>,
) -> Result<()> {
    let levels = Levels {
        definitions: entries.iter().map(|entry| entry.definition).collect(),
        repetitions: entries.iter().map(|entry| entry.repetition).collect(),
    };
    Cells::from_json(column_type, entries.iter().map(|entry| entry.value)).write_at(Some(&levels), group)
}
