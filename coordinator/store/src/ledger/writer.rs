//! The thread that owns the connection. On a full disk, it retries the changes whose callers can wait.

use super::read::{EncodedGroups, EvalRow};
use super::write::{self, Write};
use super::{LedgerError, read, schema};
use quorum_core::{TaskKind, metric};
use rusqlite::{Connection, TransactionBehavior};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Most requests that share one transaction.
const BATCH: usize = 1024;
/// Retry interval on a full disk.
const AGAIN: Duration = Duration::from_secs(3);
/// Minimum interval before a transaction of worker results.
/// Without it, tiny transactions on a fast disk would use a core.
const GATHER: Duration = Duration::from_millis(5);

pub(super) type Reply<T> = oneshot::Sender<Result<T, LedgerError>>;

/// Called on the ledger's thread once the changes are durable or have failed. Must not block.
pub type Note = Box<dyn FnOnce(Result<(), LedgerError>) + Send>;

/// When a write last found the disk full. `None` once there is space again.
pub(super) type DiskFullAt = Arc<Mutex<Option<Instant>>>;

/// Changes that become durable together.
pub(super) struct Change {
    pub(super) writes: Vec<Write>,
    pub(super) note: Note,
    /// Whether to retry on a full disk instead of failing.
    pub(super) can_wait: bool,
}

pub(super) enum Request {
    Write(Change),
    Groups(u64, Reply<EncodedGroups>),
    SideVotes(u64, TaskKind, Reply<Vec<EvalRow>>),
    #[cfg(test)]
    Sql(&'static str),
}

pub(super) struct Writer {
    connection: Connection,
    epoch: u64,
    path: PathBuf,
    full_at: DiskFullAt,
    /// Changes waiting for disk space. Bounded by the number of pending replies.
    waiting: Vec<Change>,
    /// Start of the last transaction.
    tried: Instant,
    /// When to retry the waiting changes.
    again: Instant,
}

impl Writer {
    pub(super) fn new(connection: Connection, epoch: u64, path: &Path, full_at: DiskFullAt) -> Self {
        Self {
            connection,
            epoch,
            path: path.into(),
            full_at,
            waiting: Vec::new(),
            tried: Instant::now(),
            again: Instant::now(),
        }
    }

    /// Serves requests until all senders are dropped.
    pub(super) async fn serve(mut self, mut requests: mpsc::Receiver<Request>) {
        while let Some(first) = self.next(&mut requests).await {
            if matches!(first, Request::Write(Change { can_wait: true, .. })) && self.tried.elapsed() < GATHER {
                tokio::time::sleep_until(self.tried + GATHER).await;
            }
            let mut changes = Vec::new();
            let mut next = Some(first);
            while let Some(request) = next {
                match request {
                    Request::Write(change) => changes.push(change),
                    other => {
                        // Reads must see the writes queued before them.
                        self.flush(std::mem::take(&mut changes));
                        self.answer(other);
                    }
                }
                next = if changes.len() < BATCH { requests.try_recv().ok() } else { None };
            }
            self.flush(changes);
        }
        let left = std::mem::take(&mut self.waiting);
        self.flush(left.into_iter().map(|change| Change { can_wait: false, ..change }).collect());
        // A clean stop leaves all data in the main file. After a crash, SQLite recovers the WAL on the next open.
        if let Err(e) = self.connection.pragma_update(None, "wal_checkpoint", "TRUNCATE") {
            tracing::debug!("ledger: final checkpoint: {e}");
        }
    }

    /// Waits for the next request, meanwhile retrying changes that found the disk full.
    async fn next(&mut self, requests: &mut mpsc::Receiver<Request>) -> Option<Request> {
        while !self.waiting.is_empty() {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(self.again) => {}
                request = requests.recv() => return request,
            }
            let waiting = std::mem::take(&mut self.waiting);
            self.flush(waiting);
        }
        requests.recv().await
    }

    fn answer(&mut self, request: Request) {
        let wrap = |e: rusqlite::Error| schema::explain(&self.path, &e);
        match request {
            Request::Write(_) => {}
            Request::Groups(step, reply) => drop(reply.send(read::groups(&self.connection, step).map_err(wrap))),
            Request::SideVotes(step, kind, reply) => {
                drop(reply.send(read::side_votes(&self.connection, step, kind).map_err(wrap)))
            }
            #[cfg(test)]
            Request::Sql(sql) => drop(self.connection.execute_batch(sql)),
        }
    }

    fn flush(&mut self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        self.tried = Instant::now();
        let result = match transact(&mut self.connection, &changes, self.epoch) {
            Ok(newest) if newest == self.epoch => Ok(()),
            Ok(newest) => Err(LedgerError::Fenced { path: self.path.clone(), epoch: self.epoch, newest }),
            Err(e) => Err(schema::explain(&self.path, &e)),
        };
        metric::COORDINATOR_LEDGER_FSYNC_DURATION_SECONDS.with([]).record(self.tried.elapsed().as_secs_f64());
        let full = result.as_ref().is_err_and(LedgerError::is_full);
        *self.full_at.lock().unwrap_or_else(PoisonError::into_inner) = full.then(Instant::now);
        for change in changes {
            if full && change.can_wait {
                if self.waiting.is_empty() {
                    self.again = Instant::now() + AGAIN;
                }
                self.waiting.push(change);
            } else {
                (change.note)(result.clone());
            }
        }
    }
}

/// Applies the changes unless an epoch newer than `epoch` has begun. Returns the newest epoch.
fn transact(connection: &mut Connection, changes: &[Change], epoch: u64) -> rusqlite::Result<u64> {
    let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let newest = write::newest_epoch(&tx)?;
    if newest != epoch {
        return Ok(newest);
    }
    for write in changes.iter().flat_map(|change| &change.writes) {
        write::apply(&tx, write)?;
    }
    tx.commit().map(|()| newest)
}
