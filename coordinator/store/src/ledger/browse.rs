//! A small pool of read-only connections for the dashboard and reports. They never block the writer.

use super::read::{EVAL, EvalRow, STEP, StepRow, eval_row, step_row, uint};
use super::seal::{BODY, GROUP, GROUPS, check_group, int};
use super::{LedgerError, open, schema};
use quorum_core::TaskKind;
use rusqlite::{Connection, Row, params};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Connections kept open between reads.
const MAX_IDLE_CONNECTIONS: usize = 4;
/// A reader waits this long for a lock, which in WAL mode only a recovery takes.
const BUSY: Duration = Duration::from_secs(5);

/// One group as the ledger has it.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupRow {
    pub step: u64,
    pub slot: u32,
    /// Row of the question in its data set.
    pub prompt: u64,
    pub version: u64,
    /// `VoteRecord` as JSON.
    pub vote: String,
    /// JSON array.
    pub rewards: String,
    pub worker: String,
    /// The encoded group. `None` if its tokens were pruned or not requested.
    pub body: Option<Vec<u8>>,
    /// Whether the ledger still has its tokens.
    pub kept: bool,
}

/// A pool of read-only connections to one ledger.
#[derive(Debug)]
pub struct Browser {
    path: PathBuf,
    idle: Mutex<Vec<Connection>>,
}

impl Browser {
    /// Connections to the ledger at `path` are opened on demand.
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_path_buf(), idle: Mutex::default() }
    }

    /// Committed steps from `from` on, at most `limit`.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub fn steps(&self, from: u64, limit: usize) -> Result<Vec<StepRow>, LedgerError> {
        let sql = format!("SELECT {STEP} FROM steps WHERE step >= ?1 ORDER BY step LIMIT ?2");
        self.rows(&sql, params![int(from), int(limit as u64)], step_row)
    }

    /// The value of a meta key.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn meta(&self, key: &str) -> Result<Option<String>, LedgerError> {
        Ok(self.rows("SELECT value FROM meta WHERE key = ?1", params![key], |row| row.get(0))?.pop())
    }

    /// Groups of the steps `from..until`, newest step first, without their tokens.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn groups(&self, from: u64, until: u64) -> Result<Vec<GroupRow>, LedgerError> {
        let sql = format!(
            "SELECT {GROUP}, body IS NOT NULL FROM groups WHERE step >= ?1 AND step < ?2 ORDER BY step DESC, slot"
        );
        self.rows(&sql, params![int(from), int(until)], |r| {
            GROUPS.check(r)?;
            Ok(GroupRow { kept: r.get(BODY)?, ..group(r)? })
        })
    }

    /// The first results of an evaluation that have their texts, each as its row and its JSON.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn evaluated_texts(&self, version: u64, limit: usize) -> Result<Vec<(u64, String)>, LedgerError> {
        let sql = "SELECT row, outcome FROM evals WHERE version = ?1 AND instr(outcome, '\"texts\":') > 0 ORDER BY slot \
                   LIMIT ?2";
        self.rows(sql, params![int(version), int(limit as u64)], |r| {
            Ok((r.get::<_, i64>(0)?.unsigned_abs(), r.get(1)?))
        })
    }

    /// The results of one kind of task for a version, in the order of its questions.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn results(&self, version: u64, kind: TaskKind) -> Result<Vec<EvalRow>, LedgerError> {
        let sql = format!("SELECT {EVAL} FROM evals WHERE version = ?1 AND purpose = ?2 ORDER BY slot");
        self.rows(&sql, params![int(version), kind.name()], eval_row)
    }

    /// One group with its tokens.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn group(&self, step: u64, prompt_index: u32) -> Result<Option<GroupRow>, LedgerError> {
        let sql = format!("SELECT {GROUP}, body FROM groups WHERE step = ?1 AND slot = ?2");
        Ok(self.rows(&sql, params![int(step), prompt_index], whole)?.pop())
    }

    /// The groups of a step with their tokens, in prompt order.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn whole_groups(&self, step: u64) -> Result<Vec<GroupRow>, LedgerError> {
        let sql = format!("SELECT {GROUP}, body FROM groups WHERE step = ?1 ORDER BY slot");
        self.rows(&sql, params![int(step)], whole)
    }

    /// (step, prompt index, data row) of every group from step `from` on, in order.
    ///
    /// # Errors
    /// As for `steps`.
    pub fn visits(&self, from: u64) -> Result<Vec<(u64, u32, u64)>, LedgerError> {
        let sql = "SELECT step, slot, prompt FROM groups WHERE step >= ?1 ORDER BY step, slot";
        self.rows(sql, params![int(from)], |r| Ok((uint(r, 0)?, r.get(1)?, uint(r, 2)?)))
    }

    fn rows<T>(
        &self,
        sql: &str,
        params: impl rusqlite::Params,
        map: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>, LedgerError> {
        let wrap = |e: rusqlite::Error| schema::explain(&self.path, &e);
        let held = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let connection = match held {
            Some(connection) => connection,
            None => self.connect()?,
        };
        let read = || -> rusqlite::Result<Vec<T>> {
            let mut statement = connection.prepare_cached(sql)?;
            statement.query_map(params, map)?.collect()
        };
        let found = read().map_err(wrap);
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < MAX_IDLE_CONNECTIONS {
            idle.push(connection);
        }
        found
    }

    fn connect(&self) -> Result<Connection, LedgerError> {
        let connection = open::reader(&self.path)?;
        connection.busy_timeout(BUSY).map_err(|e| schema::explain(&self.path, &e))?;
        Ok(connection)
    }
}

/// A row of `GROUP, body`, checked.
fn whole(r: &Row<'_>) -> rusqlite::Result<GroupRow> {
    check_group(r)?;
    let body: Option<Vec<u8>> = r.get(BODY)?;
    Ok(GroupRow { kept: body.is_some(), body, ..group(r)? })
}

/// A row of `GROUP`.
fn group(r: &Row<'_>) -> rusqlite::Result<GroupRow> {
    Ok(GroupRow {
        step: uint(r, 0)?,
        slot: r.get(1)?,
        prompt: uint(r, 2)?,
        version: uint(r, 3)?,
        vote: r.get(5)?,
        rewards: r.get(6)?,
        worker: r.get(7)?,
        body: None,
        kept: false,
    })
}
