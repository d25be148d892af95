//! A run's known labels: those that it began with are in its ledger, and those of its review are in a journal.

use super::error::RunDirError;
use super::files::LEDGER;
use super::journal::{read_lines, write_lines};
use crate::ledger::{EARLIER_ROWS, History, KNOWN_LABELS};
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use std::collections::HashSet;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The folder of a run's review.
pub const REVIEW: &str = "review";
/// Its decisions, relative to the run directory.
pub const JOURNAL: &str = "review/labels.jsonl";
/// The decisions that were taken back, so that their copies in ledgers no longer count.
pub(crate) const UNDONE: &str = "review/undone.jsonl";

/// The labels that the run in `dir` began with.
pub fn initial(dir: &Path, history: &History) -> Result<Vec<KnownLabel>, RunDirError> {
    Ok(history.json(&dir.join(LEDGER), KNOWN_LABELS)?.unwrap_or_default())
}

/// Gives `inputs` the known labels and the earlier rows that the run in `dir` began with.
pub fn restore(dir: &Path, history: &History, inputs: &mut RunInputs) -> Result<(), RunDirError> {
    inputs.known_labels = initial(dir, history)?;
    inputs.earlier_rows = history.json(&dir.join(LEDGER), EARLIER_ROWS)?.unwrap_or_default();
    Ok(())
}

/// The decisions of its review, oldest first.
pub fn decisions(dir: &Path) -> Result<Vec<KnownLabel>, RunDirError> {
    read_journal(&dir.join(JOURNAL))
}

/// The decisions of its review that were taken back.
pub fn undone(dir: &Path) -> Result<Vec<KnownLabel>, RunDirError> {
    read_if_there(&dir.join(UNDONE))
}

/// The decisions of a journal, oldest first. No line counts as older than the one above it.
pub fn read_journal(path: &Path) -> Result<Vec<KnownLabel>, RunDirError> {
    let mut decisions = read_if_there(path)?;
    let mut latest = None;
    for decision in &mut decisions {
        latest = latest.max(decision.decided);
        decision.decided = latest;
    }
    Ok(decisions)
}

fn read_if_there(path: &Path) -> Result<Vec<KnownLabel>, RunDirError> {
    if path.is_file() { read_lines(path, "a decision; correct or remove the line") } else { Ok(Vec::new()) }
}

pub fn save(dir: &Path, decisions: &[KnownLabel]) -> Result<(), RunDirError> {
    write_lines(&dir.join(JOURNAL), decisions)
}

/// Adds decisions to the journal. Whatever the clock says, they count as later than `initial` and than all that it
/// has ever had.
pub fn append(dir: &Path, initial: &[KnownLabel], new: Vec<KnownLabel>) -> Result<(), RunDirError> {
    let mut all = decisions(dir)?;
    let latest = all.iter().chain(initial).chain(&undone(dir)?).filter_map(|label| label.decided).max().unwrap_or(0);
    let now = microseconds(SystemTime::now());
    for label in new {
        let decided = label.decided.unwrap_or(now).max(latest.saturating_add(1));
        all.push(KnownLabel { decided: Some(decided), source: None, ..label });
    }
    save(dir, &all)
}

/// Takes back the last decision that `may_go`.
pub fn undo(dir: &Path, may_go: impl Fn(&KnownLabel) -> bool) -> Result<(), RunDirError> {
    let mut all = decisions(dir)?;
    let Some(last) = all.iter().rposition(may_go) else { return Ok(()) };
    let mut undone = undone(dir)?;
    undone.push(all.remove(last));
    // A decision counts as long as the journal has it, so a kill between these writes changes nothing.
    write_lines(&dir.join(UNDONE), undone)?;
    save(dir, &all)
}

/// Takes back all `labels` and all other decisions on their rows, so that the voters decide those again.
pub fn retract(dir: &Path, labels: &[KnownLabel]) -> Result<(), RunDirError> {
    if labels.is_empty() {
        return Ok(());
    }
    let items = HashSet::<_>::from_iter(labels.iter().map(|label| &label.item));
    let (gone, kept): (Vec<_>, _) = decisions(dir)?.into_iter().partition(|label| items.contains(&label.item));
    write_lines(&dir.join(UNDONE), [&undone(dir)?, labels, &gone].concat())?;
    save(dir, &kept)
}

/// A time as [`KnownLabel::decided`] has it.
pub fn microseconds(time: SystemTime) -> u64 {
    u64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}
