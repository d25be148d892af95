//! What Quorum wrote into each line of a run's review sheets, and what it has since read from its answer. A sheet
//! itself tells neither, since spreadsheets rewrite cells and a sheet is read many times.

use crate::matching::item_as_letters;
use quorum_data::Record;
use quorum_store::opening::PrepareError;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_store::rundir::reviewed::REVIEW;
use quorum_votes::known::KnownLabel;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// One line of one sheet.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct LineHistory {
    /// The sheet's id. Empty for sheets without the column `sheet`.
    pub sheet: String,
    /// The row's item, spelled in letters as on the sheet.
    pub item: String,
    /// `None` if the run has no record of writing the line.
    pub written: Option<WrittenLine>,
    /// Each different text that was read, oldest first.
    readings: Vec<CellReading>,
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

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CellReading {
    pub cell: String,
    pub file: Option<SavedFile>,
}

/// A file as it was saved at one time.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SavedFile {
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

    pub fn last_reading(&self) -> Option<&CellReading> {
        self.readings.last()
    }

    /// Whether a reading is yet to be acted on. Acting on one twice would undo the decisions made in between.
    /// `means_the_same` is given the text that was read last.
    pub fn is_new(&self, reading: &CellReading, means_the_same: impl FnOnce(&str) -> bool) -> bool {
        let Some(last) = self.last_reading() else { return true };
        !self.is_outdated(reading, last) && !means_the_same(&last.cell)
    }

    /// Whether a reading comes from a copy of the file that is older than the one that was read last.
    fn is_outdated(&self, reading: &CellReading, last: &CellReading) -> bool {
        let Some((file, last_file)) = reading.file.as_ref().zip(last.file.as_ref()) else { return false };
        let was_read = reading.cell.is_empty() || self.readings.iter().any(|earlier| earlier.cell == reading.cell);
        let is_other_copy = file.path != last_file.path || file.modified < last_file.modified;
        was_read && is_other_copy
    }

    /// Notes that a reading has been acted on.
    pub fn record(&mut self, reading: CellReading) {
        self.readings.retain(|earlier| earlier.cell != reading.cell);
        self.readings.push(reading);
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn read_from(path: &str, seconds: u64, cell: &str) -> CellReading {
        let file = SavedFile { path: path.into(), modified: SystemTime::UNIX_EPOCH + Duration::from_secs(seconds) };
        CellReading { cell: cell.into(), file: Some(file) }
    }

    fn is_new(history: &LineHistory, reading: CellReading) -> bool {
        history.is_new(&reading, |last| last == reading.cell)
    }

    #[test]
    fn a_cell_is_new_until_it_is_recorded() {
        let mut history = LineHistory::default();
        assert!(is_new(&history, read_from("a.csv", 1, "pear")));
        history.record(read_from("a.csv", 1, "pear"));
        assert!(!is_new(&history, read_from("a.csv", 1, "pear")));
        assert!(is_new(&history, read_from("a.csv", 1, "lime")));
    }

    #[test]
    fn an_earlier_text_is_new_again_only_in_a_later_save_of_the_same_file() {
        let mut history = LineHistory::default();
        history.record(read_from("a.csv", 1, "pear"));
        history.record(read_from("a.csv", 2, "lime"));
        assert!(is_new(&history, read_from("a.csv", 3, "pear")));
        assert!(!is_new(&history, read_from("a.csv", 1, "pear")));
        assert!(!is_new(&history, read_from("copy.csv", 3, "pear")));
        assert!(is_new(&history, read_from("copy.csv", 1, "apple")));
    }
}
