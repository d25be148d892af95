//! Creates a ledger atomically, and detects and removes the remains of an interrupted start.

use super::schema::{APPLICATION_ID, SCHEMA, TABLES, beside, check, explain};
use super::write::apply;
use super::{LedgerError, Write};
use crate::ledger::moments::reached;
use rusqlite::{Connection, OpenFlags};
use std::path::Path;

/// Creates a ledger with its first rows. It is renamed to `path` once durable, so a crash leaves a complete ledger or
/// none.
pub(super) fn make(path: &Path, first: &[Write]) -> Result<(), LedgerError> {
    let draft = beside(path, ".new");
    // SQLite would apply a deleted ledger's stale log to the new one.
    for old in [draft.clone(), beside(path, "-wal"), beside(path, "-shm"), beside(path, "-journal")] {
        remove(&old)?;
    }
    let named = fill(&draft, first).map_err(|e| explain(path, &e)).and_then(|()| {
        reached();
        quorum_core::durable::commit(&draft, path).map_err(|e| failed(path, &e))
    });
    if named.is_err() {
        let _ = std::fs::remove_file(&draft);
    }
    reached();
    named
}

fn fill(draft: &Path, first: &[Write]) -> rusqlite::Result<()> {
    let mut connection = Connection::open(draft)?;
    reached();
    // The draft has no readers and never needs a rollback.
    connection.pragma_update(None, "journal_mode", "OFF")?;
    connection.pragma_update(None, "synchronous", "OFF")?;
    let tx = connection.transaction()?;
    tx.execute_batch(TABLES)?;
    tx.pragma_update(None, "application_id", APPLICATION_ID)?;
    tx.pragma_update(None, "user_version", SCHEMA)?;
    first.iter().try_for_each(|write| apply(&tx, write))?;
    tx.commit()
}

/// Whether the ledger at `path` belongs to a run, rather than being left by an interrupted start.
pub(super) fn begun(path: &Path) -> Result<bool, LedgerError> {
    let wrap = |e: rusqlite::Error| explain(path, &e);
    // Open for writing, because SQLite may have to recover an interrupted transaction.
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(wrap)?;
    let tables = "SELECT COUNT(*) FROM sqlite_master";
    if connection.query_row(tables, [], |r| r.get::<_, i64>(0)).map_err(wrap)? == 0 {
        return Ok(false);
    }
    check(&connection, path)?;
    let row = "SELECT EXISTS (SELECT 1 FROM meta WHERE key = 'run_id') OR EXISTS (SELECT 1 FROM steps)";
    connection.query_row(row, [], |r| r.get(0)).map_err(wrap)
}

/// Removes a ledger and SQLite's auxiliary files.
pub(super) fn discard(path: &Path) -> Result<(), LedgerError> {
    // Remove the ledger last, so that an interrupted cleanup is retried.
    ["-wal", "-shm", "-journal", ""].iter().try_for_each(|suffix| remove(&beside(path, suffix)))
}

fn remove(path: &Path) -> Result<(), LedgerError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(failed(path, &e)),
        _ => Ok(()),
    }
}

fn failed(path: &Path, error: &std::io::Error) -> LedgerError {
    match quorum_cluster::disk::is_full(error) {
        true => LedgerError::Full { path: path.into() },
        false => LedgerError::Sql { path: path.into(), reason: error.to_string() },
    }
}
