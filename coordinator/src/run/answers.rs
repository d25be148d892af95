//! Tracks the workers' answers that are being written to the ledger, and the calls that wait for each of them.
//!
//! The ledger's thread writes many answers in one transaction, and then wakes the actor once for all of them.

use super::command::Reply;
use quorum_core::Task;
use quorum_proto::v1::{SubmitOutcome, SubmitReply};
use quorum_store::ledger::{LedgerError, Note};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Notify;

/// A call that gets `outcome` once an answer is on disk.
pub(super) struct WaitingCall {
    pub(super) outcome: SubmitOutcome,
    pub(super) reply: Reply<SubmitReply>,
}

/// The result of writing one answer to the ledger.
pub(super) struct WriteResult {
    pub(super) task: Task,
    /// The number of tokens that were sampled for the answer.
    pub(super) tokens: u64,
    pub(super) result: Result<(), LedgerError>,
}

/// The results that the ledger's thread passes to the actor. There is at most one for each pending answer.
#[derive(Clone, Default)]
pub(super) struct WriteResults {
    results: Arc<Mutex<Vec<WriteResult>>>,
    arrived: Arc<Notify>,
}

impl WriteResults {
    /// Waits until a result has arrived.
    pub(super) async fn wait(&self) {
        self.arrived.notified().await;
    }
}

/// The answers that are not on disk yet, or whose write result the actor has not handled yet.
#[derive(Default)]
pub(super) struct PendingAnswers {
    /// A task can have several calls, because a worker may repeat its submission.
    waiting_calls: HashMap<Task, Vec<WaitingCall>>,
    pending_writes: usize,
    write_results: WriteResults,
}

impl PendingAnswers {
    /// Arranges for `reply` to get `outcome` once the answer to `task` is on disk.
    pub(super) fn reply_when_durable(&mut self, task: Task, outcome: SubmitOutcome, reply: Reply<SubmitReply>) {
        self.waiting_calls.entry(task).or_default().push(WaitingCall { outcome, reply });
    }

    /// Counts a new write, and returns the callback that the ledger calls with its result.
    pub(super) fn begin_write(&mut self, task: Task, tokens: u64) -> Note {
        self.pending_writes += 1;
        let WriteResults { results, arrived } = self.write_results.clone();
        Box::new(move |result| {
            results.lock().unwrap_or_else(PoisonError::into_inner).push(WriteResult { task, tokens, result });
            arrived.notify_one();
        })
    }

    pub(super) fn has_pending_writes(&self) -> bool {
        self.pending_writes > 0
    }

    pub(super) fn write_results(&self) -> WriteResults {
        self.write_results.clone()
    }

    /// Takes the results that have arrived, each with the calls that wait for it.
    pub(super) fn take_finished(&mut self) -> Vec<(WriteResult, Vec<WaitingCall>)> {
        let results = std::mem::take(&mut *self.write_results.results.lock().unwrap_or_else(PoisonError::into_inner));
        self.pending_writes -= results.len();
        let mut finished = Vec::with_capacity(results.len());
        for result in results {
            let calls = self.waiting_calls.remove(&result.task).unwrap_or_default();
            finished.push((result, calls));
        }
        finished
    }
}
