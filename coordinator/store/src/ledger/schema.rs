//! The ledger's schema, its validation, and the translation of SQLite errors.

use super::LedgerError;
use super::conversion::UNSEALED;
use rusqlite::{Connection, ErrorCode};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// "Quor" in ASCII: tells our files from other SQLite files.
pub(super) const APPLICATION_ID: i64 = 0x5175_6f72;
pub(super) const SCHEMA: i64 = 2;
/// Bytes written to test whether the disk is full.
const PROBE: usize = 1 << 20;

pub(super) const TABLES: &str = "
CREATE TABLE meta (key TEXT PRIMARY KEY, value TEXT NOT NULL, hash BLOB) STRICT, WITHOUT ROWID;
-- One row a start of the coordinator; its number is the fencing epoch.
CREATE TABLE epochs (epoch INTEGER PRIMARY KEY, started_unix REAL NOT NULL, seconds REAL NOT NULL DEFAULT 0) STRICT;
-- hash: BLAKE3 of the row, or NULL if it has none.
-- body: prost bytes of the group; NULL once it is pruned. Empty groups stand for quarantined prompts.
-- With rowids: rows are large and come in any order.
CREATE TABLE groups (step INTEGER NOT NULL, slot INTEGER NOT NULL, prompt INTEGER NOT NULL, version INTEGER NOT NULL,
  samples INTEGER NOT NULL, vote TEXT NOT NULL, rewards TEXT NOT NULL, worker TEXT NOT NULL, body_hash BLOB, hash BLOB, body BLOB,
  PRIMARY KEY (step, slot)) STRICT;
CREATE TABLE steps (step INTEGER PRIMARY KEY, version INTEGER NOT NULL, digest TEXT NOT NULL, metrics TEXT NOT NULL, timings TEXT NOT NULL,
  checkpoint TEXT NOT NULL, manifest TEXT NOT NULL, hash BLOB) STRICT;
CREATE TABLE evals (version INTEGER NOT NULL, purpose TEXT NOT NULL, slot INTEGER NOT NULL, row INTEGER NOT NULL, outcome TEXT NOT NULL, hash BLOB,
  PRIMARY KEY (version, purpose, slot)) STRICT, WITHOUT ROWID;
CREATE TABLE quarantine (purpose TEXT NOT NULL, step INTEGER NOT NULL, slot INTEGER NOT NULL, row INTEGER NOT NULL, reasons TEXT NOT NULL, hash BLOB,
  PRIMARY KEY (purpose, step, slot)) STRICT, WITHOUT ROWID;
";

/// Checks that this is an intact ledger with a supported schema.
pub(super) fn check(connection: &Connection, path: &Path) -> Result<(), LedgerError> {
    let number = |pragma: &str| {
        connection.pragma_query_value(None, pragma, |r| r.get::<_, i64>(0)).map_err(|e| explain(path, &e))
    };
    let id = number("application_id")?;
    let version = number("user_version")?;
    if id != APPLICATION_ID {
        return Err(LedgerError::Foreign {
            path: path.into(),
            reason: "another program's SQLite file, or an empty one".into(),
        });
    }
    if version != SCHEMA && version != UNSEALED {
        return Err(LedgerError::Version { path: path.into(), found: version, expected: SCHEMA });
    }
    // `quick_check` would not verify the index of `groups` against its rows.
    let integrity: String =
        connection.pragma_query_value(None, "integrity_check", |r| r.get(0)).map_err(|e| explain(path, &e))?;
    if integrity != "ok" {
        return Err(LedgerError::Damaged { path: path.into(), reason: integrity });
    }
    Ok(())
}

/// Whether SQLite failed to grow its shared-memory file. It reports an I/O error, but the disk is full.
pub(super) fn is_shm_full(error: &rusqlite::Error) -> bool {
    error.sqlite_error().is_some_and(|e| e.extended_code == rusqlite::ffi::SQLITE_IOERR_SHMSIZE)
}

/// Tests for a full disk by writing a probe file, because SQLite reports an exhausted quota as an I/O error.
fn probe_disk_full(path: &Path) -> bool {
    let probe = beside(path, ".room");
    let written = File::create(&probe).and_then(|mut f| f.write_all(&vec![0; PROBE]).and_then(|()| f.sync_all()));
    let _ = std::fs::remove_file(&probe);
    written.is_err_and(|e| quorum_cluster::disk::is_full(&e))
}

/// The error of a SQLite call in the user's terms.
pub(super) fn explain(path: &Path, error: &rusqlite::Error) -> LedgerError {
    let path = path.to_path_buf();
    let reason = error.to_string();
    match (error, error.sqlite_error_code()) {
        (_, Some(ErrorCode::NotADatabase)) => LedgerError::Foreign { path, reason },
        (_, Some(ErrorCode::DiskFull)) => LedgerError::Full { path },
        _ if is_shm_full(error) => LedgerError::Full { path },
        (_, Some(ErrorCode::SystemIoFailure)) if probe_disk_full(&path) => LedgerError::Full { path },
        (_, Some(ErrorCode::DatabaseCorrupt)) => LedgerError::Damaged { path, reason },
        // Values that are not what was written.
        (rusqlite::Error::FromSqlConversionFailure(_, _, source), _) => {
            LedgerError::Damaged { path, reason: source.to_string() }
        }
        (rusqlite::Error::InvalidColumnType(..) | rusqlite::Error::IntegralValueOutOfRange(..), _) => {
            LedgerError::Damaged { path, reason }
        }
        _ => LedgerError::Sql { path, reason },
    }
}

/// Appends `suffix` to the file name of `path`.
pub(super) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
