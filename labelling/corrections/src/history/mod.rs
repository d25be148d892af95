//! What Quorum wrote into a cell of a file that it handed to a person, and what it has since read from that cell. The
//! file itself tells neither, since spreadsheets rewrite cells and a file is read many times.
//!
//! Each cell of a review sheet and of a revision of the labels' file has such a history.

mod sheets;

pub use sheets::{LineHistory, SheetHistory, WrittenLine};

use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::SystemTime;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CellHistory<Written> {
    pub written: Written,
    /// Each different text that was read, oldest first.
    readings: Vec<CellReading>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CellReading {
    pub cell: String,
    /// `None` for a labels' file, whose copies are told apart by their contents.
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

impl CellReading {
    /// A reading of which only the text is kept.
    pub fn from_text(cell: String) -> Self {
        Self { cell, ..Self::default() }
    }
}

impl<Written> CellHistory<Written> {
    pub fn new(written: Written) -> Self {
        Self { written, readings: Vec::new() }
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

    /// Notes that the cell holds what was written again.
    pub fn forget_readings(&mut self) {
        self.readings.clear();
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

    fn is_new(history: &CellHistory<()>, reading: CellReading) -> bool {
        history.is_new(&reading, |last| last == reading.cell)
    }

    #[test]
    fn a_cell_is_new_until_it_is_recorded() {
        let mut history = CellHistory::new(());
        assert!(is_new(&history, CellReading::from_text("pear".into())));
        history.record(CellReading::from_text("pear".into()));
        assert!(!is_new(&history, CellReading::from_text("pear".into())));
        assert!(is_new(&history, CellReading::from_text("lime".into())));
    }

    #[test]
    fn an_earlier_text_is_new_again_only_in_a_later_save_of_the_same_file() {
        let mut history = CellHistory::new(());
        history.record(read_from("a.csv", 1, "pear"));
        history.record(read_from("a.csv", 2, "lime"));
        assert!(is_new(&history, read_from("a.csv", 3, "pear")));
        assert!(!is_new(&history, read_from("a.csv", 1, "pear")));
        assert!(!is_new(&history, read_from("copy.csv", 3, "pear")));
        assert!(is_new(&history, read_from("copy.csv", 1, "apple")));
    }
}
