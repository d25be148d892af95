//! Changes of the ledger, each one statement or a few, applied inside the writer's transaction.

use super::read::{CheckpointRow, STEP, StepRow, step_row};
use super::seal::{GROUP, insert, int};
use quorum_core::TaskKind;
use rusqlite::types::ValueRef::{Blob, Integer, Text};
use rusqlite::{OptionalExtension, Transaction, params};

/// One change.
#[derive(Debug, Clone)]
pub enum Write {
    Meta {
        key: &'static str,
        value: String,
    },
    /// An accepted group. `body` is its prost encoding.
    Group {
        step: u64,
        slot: u32,
        prompt: u64,
        version: u64,
        samples: u32,
        vote: String,
        rewards: String,
        worker: String,
        body: Vec<u8>,
    },
    /// Removes invalid groups for resampling, and reopens their step if it was committed.
    Forget {
        step: u64,
        slots: Vec<u32>,
    },
    /// Removes the answers and the pseudo-labels of the teacher of this version, so that it is asked again.
    ForgetTeacher {
        version: u64,
    },
    /// An answered evaluation question.
    Eval {
        version: u64,
        purpose: &'static str,
        slot: u32,
        row: u64,
        outcome: String,
    },
    Quarantine {
        purpose: &'static str,
        step: u64,
        slot: u32,
        row: u64,
        reasons: String,
    },
    /// The commit point of a step.
    Commit {
        step: u64,
        version: u64,
        digest: String,
        metrics: String,
        timings: String,
        checkpoint: String,
        manifest: String,
    },
    /// Drops group bodies of steps before `below`, oldest first, until at most `keep` bytes remain.
    /// Votes and rewards stay.
    Prune {
        below: u64,
        keep: u64,
    },
    /// Wall seconds of this epoch so far.
    Seconds {
        epoch: u64,
        seconds: f64,
    },
    /// Names a checkpoint that became durable after the commit of its step.
    Checkpoint(CheckpointRow),
}

/// Applies one change. A key that is already there is an error: nothing is written twice (INV-1).
pub(super) fn apply(tx: &Transaction<'_>, write: &Write) -> rusqlite::Result<()> {
    match write {
        Write::Meta { key, value } => {
            let sql = "INSERT INTO meta (key, value, hash) VALUES (?1, ?2, ?3) \
                       ON CONFLICT (key) DO UPDATE SET value = excluded.value, hash = excluded.hash";
            insert(tx, sql, &[Text(key.as_bytes()), Text(value.as_bytes())], &[])?;
        }
        Write::Group { step, slot: index, prompt, version, samples, vote, rewards, worker, body } => {
            let sql = "INSERT INTO groups (step, slot, prompt, version, samples, vote, rewards, worker, body_hash, \
                       hash, body) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)";
            let numbers =
                [int(*step), i64::from(*index), int(*prompt), int(*version), i64::from(*samples)].map(Integer);
            let texts = [vote, rewards, worker].map(|t| Text(t.as_bytes()));
            let body_hash = blake3::hash(body);
            insert(tx, sql, &[&numbers[..], &texts, &[Blob(body_hash.as_bytes())]].concat(), &[Blob(body)])?;
        }
        Write::Forget { step, slots: indices } => drop(forget(tx, *step, indices)?),
        Write::ForgetTeacher { version } => {
            let sql = "DELETE FROM evals WHERE version = ?1 AND purpose IN (?2, ?3)";
            tx.prepare_cached(sql)?.execute(params![int(*version), TaskKind::Teach.name(), super::POOLED])?;
        }
        Write::Eval { version, purpose: kind, slot: index, row, outcome } => {
            let sql = "INSERT INTO evals (version, purpose, slot, row, outcome, hash) VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
            let version = Integer(int(*version));
            let index = Integer(i64::from(*index));
            let row = Integer(int(*row));
            insert(tx, sql, &[version, Text(kind.as_bytes()), index, row, Text(outcome.as_bytes())], &[])?;
        }
        Write::Quarantine { purpose: kind, step, slot: index, row, reasons } => {
            let sql =
                "INSERT INTO quarantine (purpose, step, slot, row, reasons, hash) VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
            let step = Integer(int(*step));
            let index = Integer(i64::from(*index));
            let row = Integer(int(*row));
            insert(tx, sql, &[Text(kind.as_bytes()), step, index, row, Text(reasons.as_bytes())], &[])?;
        }
        Write::Commit { step, version, digest, metrics, timings, checkpoint, manifest } => {
            let sql = "INSERT INTO steps (step, version, digest, metrics, timings, checkpoint, manifest, hash) \
                       VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
            let numbers = [int(*step), int(*version)].map(Integer);
            let texts = [digest, metrics, timings, checkpoint, manifest].map(|t| Text(t.as_bytes()));
            insert(tx, sql, &[&numbers[..], &texts].concat(), &[])?;
        }
        Write::Checkpoint(CheckpointRow { name, steps, manifest }) => {
            // Reinsert the row to recompute its hash.
            let sql = format!("DELETE FROM steps WHERE version = ?1 RETURNING {STEP}");
            let StepRow { step, version, digest, metrics, timings, .. } =
                tx.query_row(&sql, [int(*steps)], step_row)?;
            let checkpoint = name.clone();
            let manifest = manifest.clone();
            apply(tx, &Write::Commit { step, version, digest, metrics, timings, checkpoint, manifest })?;
        }
        Write::Prune { below, keep } => prune(tx, *below, *keep)?,
        Write::Seconds { epoch, seconds } => {
            let sql = "UPDATE epochs SET seconds = ?2 WHERE epoch = ?1";
            tx.prepare_cached(sql)?.execute(params![int(*epoch), seconds])?;
        }
    }
    Ok(())
}

/// Removes groups and returns their number. If their step was committed, reopens it and deletes everything after it.
pub(super) fn forget(tx: &Transaction<'_>, step: u64, indices: &[u32]) -> rusqlite::Result<usize> {
    let mut gone = 0;
    for index in indices {
        let sql = "DELETE FROM groups WHERE step = ?1 AND slot = ?2";
        gone += tx.prepare_cached(sql)?.execute(params![int(step), index])?;
    }
    let committed = "SELECT EXISTS (SELECT 1 FROM steps WHERE step = ?1)";
    if !tx.prepare_cached(committed)?.query_row([int(step)], |r| r.get::<_, bool>(0))? {
        return Ok(gone);
    }
    for later in [
        "DELETE FROM steps WHERE step >= ?1",
        "DELETE FROM groups WHERE step > ?1",
        "DELETE FROM evals WHERE version > ?1",
        "DELETE FROM quarantine WHERE step > ?1",
    ] {
        tx.prepare_cached(later)?.execute([int(step)])?;
    }
    Ok(gone)
}

/// Scans only steps that have not been pruned yet.
fn prune(tx: &Transaction<'_>, below: u64, keep: u64) -> rusqlite::Result<()> {
    let since = "SELECT CAST(value AS INTEGER) FROM meta WHERE key = 'pruned_below'";
    let since: i64 = tx.query_row(since, [], |r| r.get(0)).optional()?.unwrap_or(0);
    let sizes =
        "SELECT step, SUM(LENGTH(body)) FROM groups WHERE step >= ?1 AND step < ?2 GROUP BY step ORDER BY step DESC";
    let mut statement = tx.prepare_cached(sizes)?;
    let mut rows = statement.query(params![since, int(below)])?;
    let mut total = 0;
    while let Some(row) = rows.next()? {
        let step: i64 = row.get(0)?;
        let bytes: Option<i64> = row.get(1)?;
        total += bytes.unwrap_or(0).unsigned_abs();
        if total > keep {
            // Rewrite the rows, because rows that shrink in place keep their pages.
            let sql = format!(
                "REPLACE INTO groups ({GROUP}) SELECT {GROUP} FROM groups WHERE step >= ?1 AND step <= ?2 AND body IS \
                 NOT NULL"
            );
            tx.prepare_cached(&sql)?.execute(params![since, step])?;
            let value = (step + 1).to_string();
            return apply(tx, &Write::Meta { key: "pruned_below", value });
        }
    }
    Ok(())
}

/// The newest epoch.
pub(super) fn newest_epoch(connection: &rusqlite::Connection) -> rusqlite::Result<u64> {
    let sql = "SELECT COALESCE(MAX(epoch), 0) FROM epochs";
    connection.prepare_cached(sql)?.query_row([], |r| r.get::<_, i64>(0)).map(i64::unsigned_abs)
}

/// Begins a new epoch and returns its number.
pub(super) fn begin_epoch(tx: &Transaction<'_>, now_unix: f64) -> rusqlite::Result<u64> {
    tx.execute("INSERT INTO epochs (started_unix) VALUES (?1)", params![now_unix])?;
    Ok(tx.last_insert_rowid().unsigned_abs())
}

/// Marks `epoch` as used by a coordinator that wrote to another copy of the ledger.
pub(super) fn skip_to_epoch(connection: &rusqlite::Connection, epoch: u64) -> rusqlite::Result<()> {
    connection.execute("INSERT INTO epochs (epoch, started_unix) VALUES (?1, 0)", params![int(epoch)]).map(drop)
}
