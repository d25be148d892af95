//! Skipped rows: invalid or too long at start-up, or quarantined during the run. RUN_DIR/set-aside.jsonl lists their
//! file, row and reason, and is rebuilt from the data and ledger at every start.

use crate::ledger::QuarantineRow;
use quorum_core::task::TaskKind;
use quorum_votes::inputs::RunInputs;
use serde::{Deserialize, Serialize};

/// Name of the list in the run directory.
pub const FILE: &str = "set-aside.jsonl";
/// Records named in the report and at the end of a run; the file has all.
const SHOWN: usize = 5;

/// One skipped row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// `train` or `test`.
    pub set: String,
    pub file: String,
    /// Row in the data set, from 0.
    pub row: u64,
    pub reason: String,
    /// The step that failed (from 1) or the version being evaluated. `None` for rows skipped at start-up.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub step: Option<u64>,
}

impl std::fmt::Display for Skipped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, row {}: {}", self.file, self.row, self.reason)
    }
}

/// Counts of skipped rows, with the first few as examples.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedReport {
    /// Invalid or overlong training rows found at start-up. `test` counts the same for test rows.
    pub train: u64,
    pub test: u64,
    /// Rows quarantined during the run.
    pub running: u64,
    pub first: Vec<Skipped>,
}

impl SkippedReport {
    /// Total number of skipped rows.
    pub fn count(&self) -> u64 {
        self.train + self.test + self.running
    }
}

/// Describes a prompt that was quarantined during the run.
pub fn quarantined(inputs: &RunInputs, row: &QuarantineRow) -> Skipped {
    let reasons: Vec<String> = serde_json::from_str(&row.reasons).unwrap_or_else(|_| vec![row.reasons.clone()]);
    let kind = TaskKind::named(&row.purpose).unwrap_or(TaskKind::Train);
    describe_row(inputs, kind, row.step, row.row, &reasons)
}

/// Like `quarantined`, but from individual fields.
pub fn describe_row(inputs: &RunInputs, kind: TaskKind, step: u64, row: u64, reasons: &[String]) -> Skipped {
    let mut distinct: Vec<&str> = reasons.iter().map(String::as_str).collect();
    distinct.dedup();
    let set = if kind.grades() { "test" } else { "train" };
    let reason = format!("{} ({})", distinct.join("; "), kind.name());
    let step = if kind.grades() { step } else { step + 1 };
    Skipped { set: set.into(), file: inputs.file_of(kind).display().to_string(), row, reason, step: Some(step) }
}

/// All skipped rows: those found at start-up, then the quarantined ones.
pub fn all(inputs: &RunInputs, quarantine: &[QuarantineRow]) -> Vec<Skipped> {
    let before = inputs.skipped_rows().map(|(set, s)| Skipped {
        set: set.into(),
        file: s.file.display().to_string(),
        row: s.row,
        reason: s.reason.clone(),
        step: None,
    });
    before.chain(quarantine.iter().map(|q| quarantined(inputs, q))).collect()
}

/// The content of set-aside.jsonl.
pub fn lines(all: &[Skipped]) -> String {
    all.iter().filter_map(|a| serde_json::to_string(a).ok()).fold(String::new(), |out, line| out + &line + "\n")
}

/// Counts and first examples.
pub fn report(inputs: &RunInputs, quarantine: &[QuarantineRow]) -> SkippedReport {
    let (train, test) = inputs.skipped_counts();
    let mut first = all(inputs, quarantine);
    first.truncate(SHOWN);
    SkippedReport { train, test, running: quarantine.len() as u64, first }
}
