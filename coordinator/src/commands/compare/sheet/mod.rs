//! Judging in a spreadsheet: the unjudged rows are written to a CSV file, filled in and read back.

mod read;

use super::pairs::Pair;
use super::sample::Sample;
use crate::forms::sheet;
use anyhow::{Context, bail};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_output::{Inputs, Output};
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

const COLUMNS: [&str; 6] = [sheet::ITEM, "image", "question", "left", "right", read::JUDGEMENT];

pub(super) enum Sheet {
    New(PathBuf, Output),
    Filled(PathBuf, Vec<read::SheetRow>),
}

impl Sheet {
    pub fn new(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        Ok(match sheet::SheetFile::open(path, inputs)? {
            sheet::SheetFile::New(output) => Self::New(path.to_owned(), output),
            sheet::SheetFile::Filled(bytes) => Self::Filled(
                path.to_owned(),
                read::entries(&bytes).with_context(|| format!("--csv {}", path.display()))?,
            ),
        })
    }

    /// Writes the sample's unjudged rows to a new file, or imports the judgements from a filled-in one.
    pub fn exchange(self, mut sample: Sample) -> anyhow::Result<Sample> {
        match self {
            Self::New(path, _) if sample.is_finished() => {
                notify(&format!("nothing is left to judge, so {} is not written", path.display()))
            }
            Self::New(path, output) => {
                let rows = sample.open_pairs().map(|pair| row(pair, &sample.dir().join("images")));
                let rows = rows.collect::<anyhow::Result<Vec<_>>>()?;
                let number = count(rows.len() as u64, "row");
                sheet::write(&output, &COLUMNS, rows)?;
                notify(&format!(
                    "wrote {number} to {}; in the column `judgement`, say which answer is correct (left, right, both \
                     or neither), then repeat the command",
                    path.display()
                ));
            }
            Self::Filled(path, entries) => take(&path, &entries, &mut sample)?,
        }
        Ok(sample)
    }
}

fn row(pair: &Pair, images: &Path) -> anyhow::Result<Vec<String>> {
    let images = sheet::copy_images(&pair.record, &pair.item, images)?;
    let [left, right] = pair.shown().map(String::from);
    Ok(vec![pair.item.clone(), images, pair.question(), left, right, String::new()])
}

/// Saves all of the file's judgements, or none.
fn take(path: &Path, entries: &[read::SheetRow], sample: &mut Sample) -> anyhow::Result<()> {
    let differing = sample.differing().to_vec();
    let path = path.display();
    // For each item of a sheet: the pair as that sheet shows it, and as it is saved.
    let shown =
        |pair| [Pair::clone(pair), pair.by_position(&sample.folder)].map(|shown| (shown.item.clone(), (shown, pair)));
    let by_item: HashMap<String, (Pair, &Pair)> = differing.iter().flat_map(shown).collect();
    let mut judged = Vec::new();
    let mut cleared = Vec::new();
    for read::SheetRow { line, item, choice } in entries {
        match (by_item.get(item.as_str()), choice) {
            (Some((shown, pair)), Some(choice)) => judged.push((*pair, shown.judgement(*choice))),
            (Some((_, pair)), None) if sample.is_judged(pair) => cleared.push(line),
            (None, Some(_)) => bail!(
                "--csv {path}, line {line}: item {item:?} is not of this comparison; restore the cell, or give the \
                 checkpoint, data and settings that the file was written for"
            ),
            (_, None) => {}
        }
    }
    sample.record(judged)?;
    if let Some(first) = cleared.first() {
        notify(&format!(
            "{path} is empty in {} judged earlier, first on line {first}; those judgements stay, until you enter \
             others",
            count(cleared.len() as u64, "row")
        ));
    }
    let open: HashSet<&str> = sample.open_pairs().map(|pair| pair.item.as_str()).collect();
    let is_open =
        |entry: &&read::SheetRow| by_item.get(&entry.item).is_some_and(|(_, pair)| open.contains(&*pair.item));
    let blank: Vec<&read::SheetRow> = entries.iter().filter(is_open).collect();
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
    Ok(())
}
