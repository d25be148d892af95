//! Creates a ledger atomically, and detects and removes the remains of an interrupted start.

use super::schema::{APPLICATION_ID, SCHEMA, TABLES, beside, check, explain};
use super::write::apply;
use super::{LedgerError, Write};
use crate::ledger::moments::reached;
use rusqlite::{Connection, OpenFlags, Transaction};
use std::borrow::Borrow;
use std::path::{Path, PathBuf};

/// A new ledger beside the place where it belongs. It is renamed once durable, so a crash leaves a complete ledger or
/// none. It is removed if it is dropped before that.
pub struct LedgerDraft {
    path: PathBuf,
    draft: PathBuf,
}

impl LedgerDraft {
    /// Writes the first rows of a ledger for `path`. Any ledger there stays as it is.
    ///
    /// # Errors
    /// It cannot be written, or one of `first` is an error.
    pub fn fill<E: From<LedgerError>>(
        path: &Path,
        first: impl Iterator<Item = Result<impl Borrow<Write>, E>>,
    ) -> Result<Self, E> {
        let explain = |error| explain(path, &error);
        let this = Self { path: path.into(), draft: beside(path, ".new") };
        remove(&this.draft)?;
        let mut connection = Connection::open(&this.draft).map_err(explain)?;
        reached();
        let tx = begin_draft(&mut connection).map_err(explain)?;
        for write in first {
            apply(&tx, write?.borrow()).map_err(explain)?;
        }
        tx.commit().map_err(explain)?;
        Ok(this)
    }

    /// Puts it in place of any earlier ledger.
    ///
    /// # Errors
    /// It cannot be synced or renamed.
    pub fn commit(self) -> Result<(), LedgerError> {
        // SQLite would apply a deleted ledger's stale log to the new one.
        for suffix in ["-wal", "-shm", "-journal"] {
            remove(&beside(&self.path, suffix))?;
        }
        reached();
        let named = quorum_core::durable::commit(&self.draft, &self.path).map_err(|e| failed(&self.path, &e));
        reached();
        named
    }
}

impl Drop for LedgerDraft {
    fn drop(&mut self) {
        _ = std::fs::remove_file(&self.draft);
    }
}

/// Creates a ledger with its first rows.
pub(super) fn make(path: &Path, first: &[Write]) -> Result<(), LedgerError> {
    LedgerDraft::fill(path, first.iter().map(Ok::<_, LedgerError>))?.commit()
}

fn begin_draft(connection: &mut Connection) -> rusqlite::Result<Transaction<'_>> {
    // The draft has no readers and never needs a rollback.
    connection.pragma_update(None, "journal_mode", "OFF")?;
    connection.pragma_update(None, "synchronous", "OFF")?;
    let tx = connection.transaction()?;
    tx.execute_batch(TABLES)?;
    tx.pragma_update(None, "application_id", APPLICATION_ID)?;
    tx.pragma_update(None, "user_version", SCHEMA)?;
    Ok(tx)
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
