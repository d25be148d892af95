//! Writes a table with a line for each document and a column for each field of a schema. JSON Lines and Parquet get
//! the schema's shape. A workbook gets a further sheet for each list, and CSV a further file.

use crate::column::Column;
use crate::sheet_aids::SheetAids;
use crate::table::{Format, TableFile, to_object};
use crate::workbook::Sheets;
use crate::{Inputs, Output};
use anyhow::Context;
use quorum_data::schema::{DocumentKey, ItemProvenance, ListTable, Schema, SchemaField};
use serde_json::{Map, Value};
use std::path::Path;

type Line = Map<String, Value>;
type Columns<'a, R> = Vec<(&'a str, Column<'a, R>)>;

/// Gives the provenance of a list in the document with this index.
pub type FindProvenance<'a> = &'a dyn Fn(usize, &SchemaField) -> ItemProvenance<'a>;

/// Without a schema, it is a plain table.
pub struct DocumentTable {
    file: TableFile,
    schema: Option<Schema>,
    /// For CSV, one for each list.
    list_files: Vec<TableFile>,
}

impl DocumentTable {
    pub fn new(path: &Path, inputs: &Inputs, schema: Option<Schema>) -> anyhow::Result<Self> {
        let file = TableFile::new(path, inputs)?;
        let mut list_files = Vec::new();
        for table in schema.iter().flat_map(Schema::list_tables).filter(|_| file.format == Format::Csv) {
            let beside = table.locate_beside(path);
            let output = Output::fresh(&beside, inputs)
                .with_context(|| format!("--to: the list `{}` needs a file of its own", table.field.name))?;
            list_files.push(TableFile { output, format: Format::Csv });
        }
        Ok(Self { file, schema, list_files })
    }

    /// Says where each list is, if the table itself cannot hold it.
    pub fn describe_lists(&self) -> Option<String> {
        let tables = self.schema.as_ref()?.list_tables();
        let places: Vec<String> = match self.file.format {
            Format::Xlsx => tables.iter().map(|table| format!("the sheet `{}`", table.name)).collect(),
            _ => self.list_files.iter().map(|file| file.output.path.display().to_string()).collect(),
        };
        (!places.is_empty()).then(|| format!("the items of the lists are in {}", places.join(", ")))
    }

    pub fn is_workbook(&self) -> bool {
        self.file.format == Format::Xlsx
    }

    pub fn make_aids(&self, data: &quorum_data::Dataset, choices: Vec<String>) -> SheetAids {
        if self.is_workbook() { SheetAids::new(&self.file.output.path, data, choices) } else { SheetAids::default() }
    }

    /// Each field has one of the `columns`, under its dotted name.
    /// Returns how many texts were shortened to fit the cells of a workbook.
    pub fn write<R>(&self, rows: &[R], columns: Columns<R>) -> anyhow::Result<u64> {
        let aids = SheetAids::for_reading();
        self.write_with_aids(rows, columns, None, &aids)?;
        Ok(aids.shortened.unwrap_or_default().get())
    }

    pub fn write_with_aids<R>(
        &self,
        rows: &[R],
        columns: Columns<R>,
        provenance: Option<FindProvenance>,
        aids: &SheetAids,
    ) -> anyhow::Result<()> {
        let Some(schema) = self.schema.as_ref().filter(|schema| !schema.list_nested_columns().is_empty()) else {
            return self.file.write_with_aids(rows, &columns, aids);
        };
        let mut lines = Vec::from_iter(rows.iter().filter_map(|row| to_object(row, &columns).as_object().cloned()));
        let flat =
            Vec::from_iter(columns.iter().map(|(name, column)| (*name, Column::from_key(name, column.column_type()))));
        if matches!(self.file.format, Format::Jsonl | Format::Parquet) {
            let nested = Vec::from_iter(lines.into_iter().map(|line| schema.nest(line)));
            return self.file.write(&nested, &nest_columns(schema, flat));
        }

        let tables = schema.list_tables();
        let items = Vec::from_iter(tables.iter().map(|table| take_items(table, &mut lines, provenance)));
        let lists = tables.iter().zip(&items);
        if self.file.format == Format::Csv {
            // The file of the documents comes last, so that it is never there without its lists.
            for ((table, items), file) in lists.zip(&self.list_files) {
                file.write(items, &list_item_columns(table, provenance.is_some()))?;
            }
            return self.file.write(&lines, &flat);
        }
        self.file.output.write_with(|draft| {
            let mut sheets = Sheets::default();
            sheets.add(ListTable::DOCUMENTS, &lines, &flat, aids)?;
            // Links and choices belong to the columns of the documents.
            let plain = SheetAids::default();
            let list_aids = if aids.shortened.is_some() { aids } else { &plain };
            for (table, items) in lists {
                sheets
                    .add(&table.name, items, &list_item_columns(table, provenance.is_some()), list_aids)
                    .with_context(|| format!("the sheet `{}`", table.name))?;
            }
            sheets.save(draft)
        })
    }
}

/// Gives each list its shape, and puts each object in place of its fields.
fn nest_columns<'a>(schema: &'a Schema, mut columns: Columns<'a, Line>) -> Columns<'a, Line> {
    for (key, shape) in schema.list_nested_columns() {
        let is_inside = |name: &str| schema.fields.iter().any(|field| field.name == name && field.top_key() == key);
        let Some(place) = columns.iter().position(|(name, _)| is_inside(name)) else { continue };
        columns.retain(|(name, _)| !is_inside(name));
        columns.insert(place, (key, Column::Nested(shape, Box::new(move |line: &Line| line[key].clone()))));
    }
    columns
}

/// Returns a line for each item, and leaves the number of its items in each document's line.
fn take_items(table: &ListTable, documents: &mut [Line], provenance: Option<FindProvenance>) -> Vec<Line> {
    let mut lines = Vec::new();
    for (at, document) in documents.iter_mut().enumerate() {
        let key = DocumentKey::from_cells(&document["row"], &document["image"]);
        let Some(list) = document.get_mut(&table.field.name).filter(|list| list.is_array()) else { continue };
        let items = table.items.read_label(&list.to_string());
        *list = items.len().into();
        lines.extend(table.make_lines(&key, &items, provenance.map(|find| find(at, &table.field))));
    }
    lines
}

fn list_item_columns(table: &ListTable, has_provenance: bool) -> Columns<'_, Line> {
    let columns = table.list_columns(has_provenance).into_iter();
    columns.map(|(name, column_type)| (name, Column::from_key(name, column_type))).collect()
}
