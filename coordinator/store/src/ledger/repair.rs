//! Removes damaged groups that training still needs when the ledger is opened, so that they are resampled.

use super::read::History;
use super::seal::{GROUP, check_group};
use super::write::forget;
use rusqlite::Transaction;

/// Removes the damaged groups of the first affected step since the newest checkpoint (the learner replays those steps),
/// or of all open steps if that step is open. Returns their (step, prompt index) for resampling.
///
/// # Errors
/// A group cannot be removed because its key is damaged.
pub(super) fn drop_damaged(tx: &Transaction<'_>) -> rusqlite::Result<Vec<(u64, u32)>> {
    let learned = "SELECT COALESCE(MAX(version), 0) FROM steps WHERE checkpoint <> ''";
    let sql = format!("SELECT {GROUP}, body FROM groups WHERE step >= ({learned}) ORDER BY step, slot");
    let mut statement = tx.prepare_cached(&sql)?;
    let mut rows = statement.query([])?;
    let mut damaged = Vec::new();
    while let Some(row) = rows.next()? {
        if let Err(error) = check_group(row) {
            damaged.push((row.get::<_, i64>(0)?.unsigned_abs(), row.get::<_, u32>(1)?, error));
        }
    }
    let Some(first) = damaged.first().map(|(step, ..)| *step) else { return Ok(Vec::new()) };
    let committed = tx.query_row("SELECT COUNT(*) FROM steps", [], |r| r.get::<_, i64>(0))?.unsigned_abs();
    let mut dropped = Vec::new();
    // Reopening a committed step also removes all later steps.
    for (step, index, error) in damaged.into_iter().take_while(|(step, ..)| *step == first || first >= committed) {
        if forget(tx, step, &[index])? != 1 {
            return Err(error);
        }
        dropped.push((step, index));
    }
    Ok(dropped)
}

/// The notes about damaged groups that a resumed run prints.
pub fn mended(history: &History) -> Vec<String> {
    let first = history.dropped_groups.first().map(|(step, _)| *step);
    let index = |(step, index): &(u64, u32)| match Some(*step) == first {
        true => index.to_string(),
        false => format!("{index} of step {}", step + 1),
    };
    let indices: Vec<String> = history.dropped_groups.iter().map(index).collect();
    let again = first.map(|step| {
        let also = match history.taken_back {
            0 => String::new(),
            n => format!("; {n} committed steps are learned again, from step {} on", step + 1),
        };
        format!(
            "damaged in the ledger and sampled again: groups of step {}, slots {}{also}",
            step + 1,
            indices.join(", ")
        )
    });
    let past = (history.damaged_groups > 0).then(|| {
        format!("damaged in the ledger, but already trained on: {} groups; the run continues", history.damaged_groups)
    });
    again.into_iter().chain(past).collect()
}
