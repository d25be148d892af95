//! The file that `answer` writes: the same columns in each format.

use super::rows::Row;
use crate::commands::output::{Inputs, Output};
use crate::record::escape::write_csv;
use anyhow::{Context, bail};
use quorum_data::table::{Cells, Table};
use serde_json::Value;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

const ROW_GROUP: usize = 4096;

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Jsonl,
    Csv,
    Parquet,
}

pub(super) struct AnswerFile {
    output: Output,
    format: Format,
}

impl AnswerFile {
    pub fn new(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("jsonl") => Format::Jsonl,
            Some("csv") => Format::Csv,
            Some("parquet") => Format::Parquet,
            _ => bail!("--to {}: the name must end in .jsonl, .csv or .parquet", path.display()),
        };
        Ok(Self { output: Output::fresh(path, inputs).context("--to")?, format })
    }

    pub fn write(&self, rows: &[Row], votes: bool) -> anyhow::Result<()> {
        let scores = rows.iter().any(|row| row.probability.is_some());
        let names: Vec<String> = columns(&[], votes, scores).into_iter().map(|(name, _)| name.to_owned()).collect();
        let cells = |row: &Row| {
            let mut row = serde_json::json!(row);
            names.iter().map(move |name| (name.clone(), row[name].take()))
        };
        self.output.write_with(|draft| match self.format {
            Format::Parquet => {
                let mut table = Table::create(draft, &columns(&[], votes, scores))?;
                rows.chunks(ROW_GROUP).try_for_each(|rows| table.write(&columns(rows, votes, scores)))?;
                Ok(table.close()?)
            }
            Format::Csv => {
                let rows = rows.iter().map(|row| cells(row).map(|(_, value)| text_of(value)).collect());
                Ok(write_csv(File::create(draft)?, std::iter::once(names.clone()).chain(rows))?)
            }
            Format::Jsonl => {
                let mut out = BufWriter::new(File::create(draft)?);
                rows.iter().try_for_each(|row| writeln!(out, "{}", Value::from_iter(cells(row))))?;
                Ok(out.flush()?)
            }
        })
    }
}

fn columns(rows: &[Row], votes: bool, scores: bool) -> Vec<(&'static str, Cells)> {
    let text = |of: fn(&Row) -> &Option<String>| Cells::Text(rows.iter().map(of).cloned().collect());
    let mut columns = vec![
        ("row", Cells::Whole(rows.iter().map(|r| i64::try_from(r.row).ok()).collect())),
        ("id", text(|r| &r.id)),
        ("image", text(|r| &r.image)),
        ("question", text(|r| &r.question)),
        ("response", text(|r| &r.response)),
        ("answer", text(|r| &r.answer)),
    ];
    if scores {
        columns.extend([
            ("probability", Cells::Real(rows.iter().map(|r| r.probability).collect())),
            (
                "probabilities",
                Cells::Text(rows.iter().map(|r| r.probabilities.as_ref().map(Value::to_string)).collect()),
            ),
        ]);
    }
    if votes {
        columns.extend([
            ("vote", text(|r| &r.vote)),
            ("agreement", Cells::Real(rows.iter().map(|r| r.agreement).collect())),
        ]);
    }
    columns.extend([("finish_reason", text(|r| &r.finish_reason)), ("error", text(|r| &r.error))]);
    columns
}

fn text_of(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        number => number.to_string(),
    }
}
