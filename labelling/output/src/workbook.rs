//! Writes tables as the sheets of an Excel workbook.

use crate::column::{Column, text_of};
use crate::sheet_aids::SheetAids;
use anyhow::Context;
use quorum_store::record::escape::as_workbook_number;
use rust_xlsxwriter::{Format, Workbook, Worksheet};
use serde_json::Value;
use std::path::Path;

/// In characters.
const COLUMN_WIDTH: f64 = 18.0;

#[derive(Default)]
pub(crate) struct Sheets(Workbook);

impl Sheets {
    pub fn add<R>(
        &mut self,
        name: &str,
        rows: &[R],
        columns: &[(&str, Column<R>)],
        aids: &SheetAids,
    ) -> anyhow::Result<()> {
        fill_sheet(self.0.add_worksheet().set_name(name)?, rows, columns, aids)
    }

    pub fn save(mut self, path: &Path) -> anyhow::Result<()> {
        Ok(self.0.save(path)?)
    }
}

fn fill_sheet<R>(
    sheet: &mut Worksheet,
    rows: &[R],
    columns: &[(&str, Column<R>)],
    aids: &SheetAids,
) -> anyhow::Result<()> {
    let bold = Format::new().set_bold();
    // In a cell of this format, Excel leaves a correction such as `007` or `4-6` as it was typed.
    let as_text = Format::new().set_num_format("@");
    for (index, (name, column)) in (0..).zip(columns) {
        sheet.write_string_with_format(0, index, *name, &bold)?;
        sheet.set_column_width(index, COLUMN_WIDTH)?;
        if column.is_text() {
            sheet.set_column_format(index, &as_text)?;
        }
        for (line, row) in (1..).zip(rows) {
            let value = column.value(row);
            let number = as_workbook_number(&value);
            let written = match (value, number) {
                (Value::Null, _) if column.is_text() => sheet.write_blank(line, index, &as_text),
                (Value::Null, _) => continue,
                (Value::Bool(truth), _) => sheet.write_boolean(line, index, truth),
                (_, Some(number)) => sheet.write_number(line, index, number),
                (value, None) => sheet.write_string_with_format(line, index, aids.fit_cell(text_of(value)), &as_text),
            };
            written.with_context(|| format!("`{name}` on line {} does not fit a workbook; write CSV", line + 1))?;
            if *name == "image" {
                aids.link_image(sheet, line, index, &text_of(column.value(row)));
            }
        }
        if let Some(choices) = aids.offer_choices(name) {
            sheet.add_data_validation(1, index, rows.len().max(1).try_into()?, index, &choices)?;
        }
    }
    sheet.set_freeze_panes(1, 0)?;
    sheet.autofilter(0, 0, rows.len().try_into()?, columns.len().saturating_sub(1).try_into()?)?;
    Ok(())
}
