//! The histories of the answer cells of all review sheets of a run.

use super::CellHistory;
use crate::matching::item_as_letters;
use quorum_data::Record;
use quorum_store::opening::PrepareError;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_store::rundir::reviewed::REVIEW;
use quorum_votes::known::KnownLabel;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// One line of one sheet.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct LineHistory {
    /// The sheet's id. Empty for sheets without the column `sheet`.
    pub sheet: String,
    /// The row's item, spelled in letters as on the sheet.
    pub item: String,
    /// Its `written` is `None` if the run has no record of writing the line.
    #[serde(flatten)]
    pub history: CellHistory<Option<WrittenLine>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct WrittenLine {
    /// The decision that a confirmation stands for.
    pub label: KnownLabel,
    pub image_hash: Option<String>,
    pub question: String,
    /// The word that the command asked for as a confirmation.
    pub confirmation: String,
}

impl LineHistory {
    pub fn new(sheet: &str, record: &Record, label: KnownLabel, confirmation: &str) -> Self {
        let item = item_as_letters(&label.item);
        let written = WrittenLine {
            label,
            image_hash: record.image_hash(),
            question: record.question.clone(),
            confirmation: confirmation.into(),
        };
        Self { sheet: sheet.into(), item, history: CellHistory::new(Some(written)) }
    }
}

pub struct SheetHistory {
    path: PathBuf,
    /// By item, with the oldest sheet first.
    entries: BTreeMap<String, Vec<LineHistory>>,
}

impl SheetHistory {
    pub fn load(run: &Path) -> Result<Self, PrepareError> {
        let mut history = Self { path: run.join(REVIEW).join("sheets.jsonl"), entries: BTreeMap::new() };
        if history.path.is_file() {
            for entry in read_lines(&history.path, "a line of a sheet; correct or remove it")? {
                history.put(entry);
            }
        }
        Ok(history)
    }

    pub fn save(&self) -> Result<(), PrepareError> {
        Ok(write_lines(&self.path, self.entries.values().flatten())?)
    }

    pub fn put(&mut self, entry: LineHistory) {
        let entries = self.entries.entry(entry.item.clone()).or_default();
        match entries.iter_mut().find(|known| known.sheet == entry.sheet) {
            Some(known) => *known = entry,
            None => entries.push(entry),
        }
    }

    /// A line that has lost its `sheet` still has its entry, if only one sheet had the item.
    pub fn look_up(&self, sheet: &str, item: &str) -> LineHistory {
        let entries = self.entries.get(item).map_or(&[][..], Vec::as_slice);
        let found = match entries {
            [only] if sheet.is_empty() => Some(only),
            _ => entries.iter().find(|entry| entry.sheet == sheet),
        };
        found.cloned().unwrap_or_else(|| LineHistory {
            sheet: sheet.into(),
            item: item.into(),
            ..LineHistory::default()
        })
    }
}
