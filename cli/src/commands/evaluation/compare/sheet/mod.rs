//! Judging in a spreadsheet: the unjudged rows are written to a CSV file, filled in and read back.

mod read;

use super::pairs::Pair;
use super::sample::Sample;
use crate::forms::sheet;
use anyhow::{Context, bail};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_output::{Inputs, Output};
use read::SheetRow;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

const COLUMNS: [&str; 6] = [sheet::ITEM, "image", "question", "left", "right", read::JUDGEMENT];

pub(super) enum Sheet {
    New(PathBuf, Output),
    Filled(PathBuf, Vec<SheetRow>),
}

impl Sheet {
    pub fn new(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        match sheet::SheetFile::open(path, inputs)? {
            sheet::SheetFile::New(output) => Ok(Self::New(path.to_owned(), output)),
            sheet::SheetFile::Filled(bytes) => {
                let rows = read::read_rows(&bytes).with_context(|| format!("--csv {}", path.display()))?;
                Ok(Self::Filled(path.to_owned(), rows))
            }
        }
    }

    /// Writes the sample's unjudged rows to a new file, or imports the judgements from a filled-in one.
    pub fn exchange(self, mut sample: Sample) -> anyhow::Result<Sample> {
        match self {
            Self::New(path, _) if sample.is_finished() => {
                notify(&format!("nothing is left to judge, so {} is not written", path.display()))
            }
            Self::New(path, output) => write_open_pairs(&path, &output, &sample)?,
            Self::Filled(path, rows) => import_judgements(&path, &rows, &mut sample)?,
        }
        Ok(sample)
    }
}

fn write_open_pairs(path: &Path, output: &Output, sample: &Sample) -> anyhow::Result<()> {
    let rows = sample.open_pairs().map(|pair| make_row(pair, &sample.dir().join("images")));
    let rows = rows.collect::<anyhow::Result<Vec<_>>>()?;
    let number = count(rows.len() as u64, "row");
    sheet::write(output, &COLUMNS, rows)?;
    notify(&format!(
        "wrote {number} to {}; in the column `judgement`, say which answer is correct (left, right, both \
             or neither), then repeat the command",
        path.display()
    ));
    Ok(())
}

/// The cells of a pair. Its images are copied into the folder `images`.
fn make_row(pair: &Pair, images: &Path) -> anyhow::Result<Vec<String>> {
    let images = sheet::copy_images(&pair.record, &pair.item, images)?;
    let [left, right] = pair.shown_answers().map(String::from);
    Ok(vec![pair.item.clone(), images, pair.question(), left, right, String::new()])
}

/// The pair that an item in a sheet stands for.
struct SheetPair<'a> {
    /// With the id and the sides that it has in the sheet.
    shown: Pair,
    /// With the id under which its judgement is saved.
    saved: &'a Pair,
}

/// Finds each pair under both ids that a sheet may give it: by content, and by position.
fn index_by_item<'a>(pairs: &'a [Pair], folder: &str) -> HashMap<String, SheetPair<'a>> {
    let mut by_item = HashMap::new();
    for saved in pairs {
        for shown in [saved.clone(), saved.with_positional_id(folder)] {
            by_item.insert(shown.item.clone(), SheetPair { shown, saved });
        }
    }
    by_item
}

/// Saves all of the file's judgements, or none.
fn import_judgements(file: &Path, rows: &[SheetRow], sample: &mut Sample) -> anyhow::Result<()> {
    let path = file.display();
    let differing = sample.differing().to_vec();
    let by_item = index_by_item(&differing, &sample.folder);

    let mut judged = Vec::new();
    let mut cleared_lines = Vec::new();
    for SheetRow { line, item, choice } in rows {
        match (by_item.get(item), choice) {
            (Some(pair), Some(choice)) => judged.push((pair.saved, pair.shown.judgement(*choice))),
            (Some(pair), None) if sample.is_judged(pair.saved) => cleared_lines.push(line),
            (None, Some(_)) => bail!(
                "--csv {path}, line {line}: item {item:?} is not of this comparison; restore the cell, or give the \
                 checkpoint, data and settings that the file was written for. If the compared answers have changed, \
                 name a new file"
            ),
            (_, None) => {}
        }
    }
    sample.record(judged)?;

    if let Some(first) = cleared_lines.first() {
        notify(&format!(
            "{path} is empty in {} judged earlier, first on line {first}; those judgements stay, until you enter \
             others",
            count(cleared_lines.len() as u64, "row")
        ));
    }
    report_open_pairs(file, rows, &by_item, sample);
    Ok(())
}

/// Says how many of the unjudged pairs are blank in the file, and how many are missing from it.
fn report_open_pairs(file: &Path, rows: &[SheetRow], by_item: &HashMap<String, SheetPair<'_>>, sample: &Sample) {
    let path = file.display();
    let open: HashSet<&str> = sample.open_pairs().map(|pair| pair.item.as_str()).collect();
    let is_open = |row: &&SheetRow| by_item.get(&row.item).is_some_and(|pair| open.contains(pair.saved.item.as_str()));
    let blank: Vec<&SheetRow> = rows.iter().filter(is_open).collect();
    if let Some(first) = blank.first() {
        notify(&format!(
            "{path} has {} without a judgement, first on line {}",
            count(blank.len() as u64, "row"),
            first.line
        ));
    }
    if open.len() > blank.len() {
        let rows = count((open.len() - blank.len()) as u64, "row");
        notify(&format!("{path} lacks {rows} of the sample; give --csv a new file name to get all open rows"));
    }
}
