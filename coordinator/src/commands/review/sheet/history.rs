//! What each line of a sheet was written with, and what has been read from it. The file itself tells neither, since
//! spreadsheets rewrite cells and people read a sheet many times.

use quorum_data::Record;
use quorum_labels::known::KnownLabel;
use quorum_preflight::prepare::matching::item_as_letters;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_store::rundir::reviewed::REVIEW;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// One line of one sheet.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct LineHistory {
    /// The sheet's id. Empty for sheets without the column `sheet`.
    pub sheet: String,
    /// The row's item, spelled in letters as on the sheet.
    pub item: String,
    /// `None` if the run has no record of writing the line.
    pub written: Option<WrittenLine>,
    /// Each different cell that was read, oldest first.
    pub readings: Vec<CellReading>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct WrittenLine {
    /// The decision that a confirmation stands for.
    pub label: KnownLabel,
    pub image_hash: Option<String>,
    pub question: String,
    /// The word that the command asked for as a confirmation.
    pub confirmation: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CellReading {
    pub cell: String,
    pub file: SavedFile,
    /// The number of decisions on the row, once the cell had been read.
    pub decisions: usize,
}

/// A sheet's file as it was saved at one time.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedFile {
    pub path: String,
    pub modified: SystemTime,
}

impl SavedFile {
    pub fn inspect(path: &Path) -> std::io::Result<Self> {
        let modified = path.metadata()?.modified()?.max(SystemTime::UNIX_EPOCH);
        Ok(Self { path: path.canonicalize()?.display().to_string(), modified })
    }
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
        Self { sheet: sheet.into(), item, written: Some(written), readings: Vec::new() }
    }

    /// Whether the cell comes from a copy of the sheet that is older than the one that was read last.
    pub fn is_outdated(&self, cell: &str, file: &SavedFile) -> bool {
        let Some(last) = self.readings.last() else { return false };
        let was_read = cell.is_empty() || self.readings.iter().any(|reading| reading.cell == cell);
        let is_other_copy = file.path != last.file.path || file.modified < last.file.modified;
        was_read && is_other_copy
    }
}

pub(super) struct SheetHistory {
    path: PathBuf,
    /// By item, with the oldest sheet first.
    entries: BTreeMap<String, Vec<LineHistory>>,
}

impl SheetHistory {
    pub fn load(run: &Path) -> anyhow::Result<Self> {
        let mut history = Self { path: run.join(REVIEW).join("sheets.jsonl"), entries: BTreeMap::new() };
        if history.path.is_file() {
            for entry in read_lines(&history.path, "a line of a sheet; correct or remove it")? {
                history.put(entry);
            }
        }
        Ok(history)
    }

    pub fn save(&self) -> anyhow::Result<()> {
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
