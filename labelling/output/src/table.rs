//! Writes one result per row as JSON lines, CSV, Parquet or an Excel workbook, with the same columns in each format.

pub use crate::column::Column;

use super::{Inputs, Output, workbook};
use crate::column::text_of;
use crate::sheet_aids::SheetAids;
use anyhow::{Context, bail};
use quorum_data::table::Table;
use quorum_store::record::escape::write_csv;
use serde_json::Value;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

const ROW_GROUP: usize = 4096;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    Jsonl,
    Csv,
    Parquet,
    Xlsx,
}

pub struct TableFile {
    pub(crate) output: Output,
    pub(crate) format: Format,
}

impl TableFile {
    pub fn new(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("jsonl") => Format::Jsonl,
            Some("csv") => Format::Csv,
            Some("parquet") => Format::Parquet,
            Some("xlsx") => Format::Xlsx,
            _ => bail!("--to {}: the name must end in .xlsx, .jsonl, .csv or .parquet", path.display()),
        };
        Ok(Self { output: Output::fresh(path, inputs).context("--to")?, format })
    }

    pub fn write<R>(&self, rows: &[R], columns: &[(&str, Column<R>)]) -> anyhow::Result<()> {
        self.write_with_aids(rows, columns, &SheetAids::default())
    }

    pub(crate) fn write_with_aids<R>(
        &self,
        rows: &[R],
        columns: &[(&str, Column<R>)],
        aids: &SheetAids,
    ) -> anyhow::Result<()> {
        let cells = |rows: &[R]| Vec::from_iter(columns.iter().map(|(name, column)| (*name, column.cells(rows))));
        self.output.write_with(|draft| match self.format {
            Format::Parquet => {
                let mut table = Table::create(draft, &cells(&[]))?;
                rows.chunks(ROW_GROUP).try_for_each(|rows| table.write(&cells(rows)))?;
                Ok(table.close()?)
            }
            Format::Csv => {
                let names = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
                let rows =
                    rows.iter().map(|row| columns.iter().map(|(_, column)| text_of(column.value(row))).collect());
                Ok(write_csv(File::create(draft)?, std::iter::once(names).chain(rows))?)
            }
            Format::Xlsx => {
                let mut sheets = workbook::Sheets::default();
                sheets.add("Sheet1", rows, columns, aids)?;
                sheets.save(draft)
            }
            Format::Jsonl => {
                let mut out = BufWriter::new(File::create(draft)?);
                rows.iter().try_for_each(|row| writeln!(out, "{}", to_object(row, columns)))?;
                Ok(out.flush()?)
            }
        })
    }
}

/// A row as JSON lines have it.
pub fn to_object<R>(row: &R, columns: &[(&str, Column<R>)]) -> Value {
    Value::from_iter(columns.iter().map(|(name, column)| (*name, column.value(row))))
}
