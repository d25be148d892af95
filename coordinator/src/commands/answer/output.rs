//! The file that `answer` writes: where it may go, and the same columns in each format.

use super::rows::Row;
use anyhow::{Context, bail, ensure};
use quorum_data::table::{Cells, Table};
use serde_json::Value;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

const ROW_GROUP: usize = 4096;

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Jsonl,
    Csv,
    Parquet,
}

pub(super) struct Output<'a> {
    path: &'a Path,
    format: Format,
}

impl<'a> Output<'a> {
    /// Refuses a path that would replace anything, or become part of the data at `input`.
    pub fn new(path: &'a Path, input: &str) -> anyhow::Result<Self> {
        let shown = path.display();
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("jsonl") => Format::Jsonl,
            Some("csv") => Format::Csv,
            Some("parquet") => Format::Parquet,
            _ => bail!("--to {shown}: the name must end in .jsonl, .csv or .parquet"),
        };
        let without_split = input.rsplit_once('#').map_or(input, |(place, _)| place);
        let input = fs::canonicalize(input).or_else(|_| fs::canonicalize(without_split)).ok();
        let nearest = std::path::absolute(path)?.ancestors().find_map(|path| path.canonicalize().ok());
        if let Some(input) = input.filter(|input| nearest.is_some_and(|path| path.starts_with(input))) {
            ensure!(input.is_dir(), "--to {shown} is the input; choose another file");
            bail!("--to {shown} is inside the input folder, where it would be read as data; choose a file outside it");
        }
        let output = Self { path, format };
        output.check_free().map(|()| output)
    }

    fn check_free(&self) -> anyhow::Result<()> {
        let taken = fs::symlink_metadata(self.path).is_ok_and(|found| !found.is_file() || found.len() > 0);
        ensure!(!taken, "--to {} exists; remove it, or choose another file", self.path.display());
        Ok(())
    }

    /// Writes a draft in `work`, then renames it: the file is complete or absent.
    pub fn write(&self, rows: &[Row], votes: bool, work: &Path) -> anyhow::Result<()> {
        let (draft, unwritable) = (work.join("output.part"), || format!("cannot write {}", self.path.display()));
        if self.format == Format::Parquet {
            let mut table = Table::create(&draft, &columns(&[], votes))?;
            rows.chunks(ROW_GROUP).try_for_each(|rows| table.write(&columns(rows, votes)))?;
            table.close()?;
        } else {
            self.write_lines(&draft, rows, votes).with_context(unwritable)?;
        }
        self.check_free()?;
        File::open(&draft)
            .and_then(|file| file.sync_all())
            .and_then(|()| fs::rename(&draft, self.path))
            .with_context(unwritable)
    }

    fn write_lines(&self, path: &Path, rows: &[Row], votes: bool) -> std::io::Result<()> {
        let mut out = BufWriter::new(File::create(path)?);
        let names: Vec<&str> = columns(&[], votes).into_iter().map(|(name, _)| name).collect();
        if self.format == Format::Csv {
            writeln!(out, "{}", names.join(","))?;
        }
        for row in rows {
            let mut row = serde_json::to_value(row)?;
            let cells = names.iter().map(|&name| (name, row[name].take()));
            if self.format == Format::Csv {
                writeln!(out, "{}", Vec::from_iter(cells.map(|(_, value)| csv_cell(value))).join(","))?;
            } else {
                writeln!(out, "{}", Value::from_iter(cells))?;
            }
        }
        out.flush()
    }
}

fn columns(rows: &[Row], votes: bool) -> Vec<(&'static str, Cells)> {
    let text = |of: fn(&Row) -> &Option<String>| Cells::Text(rows.iter().map(of).cloned().collect());
    let mut columns = vec![
        ("row", Cells::Whole(rows.iter().map(|r| i64::try_from(r.row).ok()).collect())),
        ("id", text(|r| &r.id)),
        ("image", text(|r| &r.image)),
        ("question", text(|r| &r.question)),
        ("response", text(|r| &r.response)),
        ("answer", text(|r| &r.answer)),
    ];
    if votes {
        columns.extend([
            ("vote", text(|r| &r.vote)),
            ("agreement", Cells::Real(rows.iter().map(|r| r.agreement).collect())),
        ]);
    }
    columns.extend([("finish_reason", text(|r| &r.finish_reason)), ("error", text(|r| &r.error))]);
    columns
}

/// Quoted as in RFC 4180.
fn csv_cell(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) if text.contains([',', '"', '\n', '\r']) => format!("\"{}\"", text.replace('"', "\"\"")),
        Value::String(text) => text,
        number => number.to_string(),
    }
}
