//! The handle to an open ledger, and operations on a closed one.

use super::closing::OpenGuard;
use super::read::{self, EncodedGroups, EvalRow, History};
use super::write::{self, Write};
use super::writer::{Change, DiskFullAt, Note, Request, Writer};
use super::{LedgerError, begin, open, repair, schema};
use crate::ledger::moments::reached;
use quorum_core::TaskKind;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{mpsc, oneshot};

/// Requests waiting for the thread; senders wait when it is full.
const QUEUE: usize = 4096;
/// How long the disk counts as full after a failed write. Pending writes are retried within this time.
const FULL: Duration = Duration::from_secs(10);

/// Handle to an open ledger; cheap to clone. The thread ends when the last handle is gone.
#[derive(Clone)]
pub struct Ledger {
    queue: mpsc::Sender<Request>,
    path: PathBuf,
    full_at: DiskFullAt,
}

impl Ledger {
    /// Atomically creates a ledger with its first rows.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn create(path: &Path, first: &[Write]) -> Result<(), LedgerError> {
        begin::make(path, first)
    }

    /// Whether the ledger at `path` belongs to a run. If not, an interrupted start left it and it can be discarded.
    ///
    /// # Errors
    /// The file is not a ledger, has another schema, or is damaged.
    pub fn begun(path: &Path) -> Result<bool, LedgerError> {
        begin::begun(path)
    }

    /// Removes a ledger that is not open.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn discard(path: &Path) -> Result<(), LedgerError> {
        begin::discard(path)
    }

    /// Opens or creates the ledger, begins an epoch, drops damaged groups that training still needs, and returns the
    /// history.
    ///
    /// # Errors
    /// The file is not a ledger, has another schema, is damaged, or is not writable.
    pub fn open(path: &Path) -> Result<(Self, History), LedgerError> {
        let (ledger, history, writer) = Self::open_with_writer(path)?;
        let open_guard = OpenGuard::new();
        let write = move || {
            match tokio::runtime::Builder::new_current_thread().enable_time().build() {
                Ok(runtime) => runtime.block_on(writer),
                Err(error) => tracing::error!("the ledger's writer cannot start: {error}"),
            }
            drop(open_guard);
        };
        let thread = std::thread::Builder::new().name("ledger".into()).spawn(write);
        thread.map_err(|e| LedgerError::Stopped(e.to_string()))?;
        Ok((ledger, history))
    }

    /// As `open`, without a thread: the ledger is written while the caller polls the future, which blocks on the disk.
    ///
    /// # Errors
    /// As `open`.
    pub fn open_with_writer(
        path: &Path,
    ) -> Result<(Self, History, impl Future<Output = ()> + Send + use<>), LedgerError> {
        let wrap = |e: rusqlite::Error| schema::explain(path, &e);
        let mut connection = open::open(path)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64());
        let tx = connection.transaction().map_err(wrap)?;
        let epoch = write::begin_epoch(&tx, now).map_err(wrap)?;
        let commits = || tx.query_row("SELECT COUNT(*) FROM steps", [], |r| read::uint(r, 0)).map_err(wrap);
        let before = commits()?;
        let dropped_groups = repair::drop_damaged(&tx).map_err(wrap)?;
        let taken_back = before - commits()?;
        tx.commit().map_err(wrap)?;
        reached();
        let history = History { dropped_groups, taken_back, ..read::history(&connection).map_err(wrap)? };
        let (queue, requests) = mpsc::channel(QUEUE);
        let full_at = DiskFullAt::default();
        let writer = Writer::new(connection, epoch, path, full_at.clone());
        Ok((Self { queue, path: path.to_path_buf(), full_at }, history, writer.serve(requests)))
    }

    /// Reads a ledger without beginning an epoch.
    ///
    /// # Errors
    /// As `open`.
    pub fn inspect(path: &Path) -> Result<History, LedgerError> {
        let connection = open::open_read_only(path)?;
        read::history(&connection).map_err(|e| schema::explain(path, &e))
    }

    /// Writes a consistent copy of the ledger at `path` to the new file `to`, even while a coordinator is writing.
    ///
    /// # Errors
    /// It cannot be read, or the copy not written.
    pub fn copy(path: &Path, to: &Path) -> Result<(), LedgerError> {
        let connection = open::open_read_only(path)?;
        let target = to.to_string_lossy().into_owned();
        connection.execute("VACUUM INTO ?1", [target]).map_err(|e| schema::explain(to, &e))?;
        std::fs::File::open(to)
            .and_then(|f| f.sync_all())
            .map_err(|e| LedgerError::Sql { path: to.into(), reason: e.to_string() })
    }

    /// Ensures that a closed ledger's next epoch is higher than `epoch`.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn raise_epoch(path: &Path, epoch: u64) -> Result<(), LedgerError> {
        let connection = open::open(path)?;
        let wrap = |e: rusqlite::Error| schema::explain(path, &e);
        if write::newest_epoch(&connection).map_err(wrap)? < epoch {
            write::skip_to_epoch(&connection, epoch).map_err(wrap)?;
        }
        Ok(())
    }

    /// Queues `writes` as one atomic change. The receiver resolves once they are durable, or fails if the disk is full.
    pub async fn write(&self, writes: Vec<Write>) -> oneshot::Receiver<Result<(), LedgerError>> {
        let (reply, answer) = oneshot::channel();
        let note = Box::new(move |result| drop(reply.send(result)));
        self.hand_over(Change { writes, note, can_wait: false }).await;
        answer
    }

    /// Queues `writes` as one atomic change and calls `note` once they are durable. Retries while the disk is full.
    pub async fn write_noted(&self, writes: Vec<Write>, note: Note) {
        self.hand_over(Change { writes, note, can_wait: true }).await;
    }

    async fn hand_over(&self, change: Change) {
        if let Err(mpsc::error::SendError(Request::Write(change))) = self.queue.send(Request::Write(change)).await {
            (change.note)(Err(self.stopped()));
        }
    }

    /// Writes and waits until the writes are durable. Does not retry on a full disk.
    ///
    /// # Errors
    /// The writer failed or has stopped.
    pub async fn commit(&self, writes: Vec<Write>) -> Result<(), LedgerError> {
        self.write(writes).await.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    /// The ledger's path if its disk is currently full.
    pub fn full(&self) -> Option<String> {
        let found = *self.full_at.lock().unwrap_or_else(PoisonError::into_inner);
        found.filter(|at| at.elapsed() < FULL).map(|_| self.path.display().to_string())
    }

    /// Runs SQL on the writer's own connection.
    #[cfg(test)]
    pub(super) async fn run(&self, sql: &'static str) {
        let _ = self.queue.send(Request::Sql(sql)).await;
    }

    /// A step's groups in prompt order.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub async fn groups(&self, step: u64) -> Result<EncodedGroups, LedgerError> {
        self.ask(|reply| Request::Groups(step, reply)).await
    }

    /// A step's auxiliary votes of one task kind, such as blind votes.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub async fn side_votes(&self, step: u64, kind: TaskKind) -> Result<Vec<EvalRow>, LedgerError> {
        self.ask(|reply| Request::SideVotes(step, kind, reply)).await
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, LedgerError>>) -> Request,
    ) -> Result<T, LedgerError> {
        let (reply, answer) = oneshot::channel();
        self.queue.send(request(reply)).await.map_err(|_| self.stopped())?;
        answer.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    fn stopped(&self) -> LedgerError {
        LedgerError::Stopped(self.path.display().to_string())
    }
}
