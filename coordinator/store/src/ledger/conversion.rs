//! Brings a ledger of an earlier release, and its rows, to today's form.

use super::History;
use rusqlite::Connection;

/// The schema before rows had hashes.
pub(super) const UNSEALED: i64 = 1;

const ADD_HASHES: &str = "
ALTER TABLE meta ADD COLUMN hash BLOB;
ALTER TABLE groups ADD COLUMN body_hash BLOB;
ALTER TABLE groups ADD COLUMN hash BLOB;
ALTER TABLE steps ADD COLUMN hash BLOB;
ALTER TABLE evals ADD COLUMN hash BLOB;
ALTER TABLE quarantine ADD COLUMN hash BLOB;
PRAGMA user_version = 2;
";

/// The read-only equivalent of `ADD_HASHES`: temporary views that shadow the file's tables.
const SHOW_HASHES: &str = "
PRAGMA temp_store = MEMORY;
CREATE TEMP VIEW meta AS SELECT *, NULL AS hash FROM main.meta;
CREATE TEMP VIEW groups AS SELECT *, NULL AS body_hash, NULL AS hash FROM main.groups;
CREATE TEMP VIEW steps AS SELECT *, NULL AS hash FROM main.steps;
CREATE TEMP VIEW evals AS SELECT *, NULL AS hash FROM main.evals;
CREATE TEMP VIEW quarantine AS SELECT *, NULL AS hash FROM main.quarantine;
";

/// The purpose of the votes that `rollout.anchor_share` took beside each step. The steps' metrics keep their result.
const ANCHOR_VOTES: &str = "anchor";

fn is_unsealed(connection: &Connection) -> rusqlite::Result<bool> {
    Ok(connection.pragma_query_value(None, "user_version", |row| row.get::<_, i64>(0))? == UNSEALED)
}

/// Gives the file today's tables.
pub(super) fn convert_tables(connection: &mut Connection) -> rusqlite::Result<()> {
    if !is_unsealed(connection)? {
        return Ok(());
    }
    let transaction = connection.transaction()?;
    transaction.execute_batch(ADD_HASHES)?;
    transaction.commit()
}

/// Shows today's tables to this connection, and leaves the file as it is.
pub(super) fn shadow_tables(connection: &Connection) -> rusqlite::Result<()> {
    if is_unsealed(connection)? { connection.execute_batch(SHOW_HASHES) } else { Ok(()) }
}

/// Converts the rows that were read.
pub(super) fn convert_history(history: &mut History) {
    for step in &mut history.steps {
        count_from_one(&mut step.metrics, step.step);
        count_from_one(&mut step.timings, step.step);
    }
    history.evals.retain(|row| row.purpose != ANCHOR_VOTES);
    history.quarantine.retain(|row| row.purpose != ANCHOR_VOTES);
}

/// The first release counted the steps in its lines of metrics from 0.
fn count_from_one(line: &mut String, step: u64) {
    if let Some(rest) = line.strip_prefix(&format!("{{\"step\":{step},")) {
        *line = format!("{{\"step\":{},{rest}", step + 1);
    }
}
