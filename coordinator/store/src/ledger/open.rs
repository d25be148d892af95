//! Opens a ledger for the coordinator or for concurrent readers.

use super::LedgerError;
use super::begin::make;
use super::conversion::{convert_tables, shadow_tables};
use super::moments::reached;
use super::schema::{beside, check, explain, is_shm_full};
use rusqlite::{Connection, ErrorCode, OpenFlags};
use std::path::{Path, PathBuf};

/// Opens the ledger at `path`, making an empty one if there is none.
pub(super) fn open(path: &Path) -> Result<Connection, LedgerError> {
    let wrap = |e: rusqlite::Error| explain(path, &e);
    if !path.exists() {
        make(path, &[])?;
    }
    let mut connection = Connection::open(path).map_err(wrap)?;
    check(&connection, path)?;
    // WAL allows concurrent readers, and FULL makes every commit durable.
    connection.pragma_update(None, "journal_mode", "WAL").map_err(wrap)?;
    connection.pragma_update(None, "synchronous", "FULL").map_err(wrap)?;
    // In pages. Replies wait while a WAL checkpoint copies them.
    connection.pragma_update(None, "wal_autocheckpoint", 1000).map_err(wrap)?;
    reached();
    convert_tables(&mut connection).map_err(wrap)?;
    Ok(connection)
}

/// Opens an existing ledger read-only. A coordinator may be writing to it.
pub(super) fn open_read_only(path: &Path) -> Result<Connection, LedgerError> {
    let connection = reader(path)?;
    check(&connection, path)?;
    Ok(connection)
}

/// Opens a read-only connection. WAL mode needs a shared-memory file, which cannot be created in a read-only directory.
/// In that case the ledger is opened as immutable, provided that its log is empty.
pub(super) fn reader(path: &Path) -> Result<Connection, LedgerError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let open = |target: &Path, flags| {
        let connection = Connection::open_with_flags(target, flags)?;
        shadow_tables(&connection)?;
        Ok(connection)
    };
    let shut = |e: &rusqlite::Error| {
        let closed = matches!(e.sqlite_error_code(), Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly));
        (closed || is_shm_full(e)) && path.is_file()
    };
    match open(path, flags) {
        Err(e) if shut(&e) => {
            if std::fs::metadata(beside(path, "-wal")).is_ok_and(|m| m.len() > 0) {
                let reason = "its newest commits are in the write-ahead log, which cannot be used in a directory that \
                              cannot be written; copy the run directory to one that can";
                return Err(LedgerError::Sql { path: path.into(), reason: reason.into() });
            }
            open(&immutable(path), flags | OpenFlags::SQLITE_OPEN_URI).map_err(|e| explain(path, &e))
        }
        opened => opened.map_err(|e| explain(path, &e)),
    }
}

/// `path` as a SQLite URI with `immutable=1`.
fn immutable(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    let path = path.to_string_lossy().replace('%', "%25").replace('?', "%3f").replace('#', "%23");
    format!("file:{path}?immutable=1").into()
}
