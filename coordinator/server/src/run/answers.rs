//! Pending ledger writes of answers, and the callers waiting for each.
//! One transaction holds many answers and wakes the actor once.

use super::command::Reply;
use quorum_core::Task;
use quorum_proto::v1::{SubmitOutcome, SubmitReply};
use quorum_store::ledger::{LedgerError, Note};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Notify;

/// Callers waiting for one task's answer to become durable: (outcome to send, reply channel).
pub(super) type PendingReplies = Vec<(SubmitOutcome, Reply<SubmitReply>)>;

/// The result of writing one answer to the ledger.
pub(super) struct Recorded {
    pub(super) task: Task,
    pub(super) tokens: u64,
    pub(super) result: Result<(), LedgerError>,
}

/// Write results that the ledger thread passes to the actor. Bounded by the number of pending answers.
#[derive(Clone, Default)]
pub(super) struct Arrivals {
    recorded: Arc<Mutex<Vec<Recorded>>>,
    arrived: Arc<Notify>,
}

impl Arrivals {
    /// Waits until a result has arrived.
    pub(super) async fn wait(&self) {
        self.arrived.notified().await;
    }
}

/// Answers that are not durable yet, or whose write result has not been handled.
#[derive(Default)]
pub(super) struct Answers {
    waiting: HashMap<Task, PendingReplies>,
    /// Writes sent to the ledger whose results have not been taken.
    under_way: usize,
    arrivals: Arrivals,
}

impl Answers {
    /// Registers `reply` to receive `outcome` once the answer to `task` is durable.
    pub(super) fn wait(&mut self, task: Task, outcome: SubmitOutcome, reply: Reply<SubmitReply>) {
        self.waiting.entry(task).or_default().push((outcome, reply));
    }

    /// Counts a pending write, and returns the callback that the ledger calls with its result.
    pub(super) fn hand_over(&mut self, task: Task, tokens: u64) -> Note {
        self.under_way += 1;
        let Arrivals { recorded, arrived } = self.arrivals.clone();
        Box::new(move |result| {
            recorded.lock().unwrap_or_else(PoisonError::into_inner).push(Recorded { task, tokens, result });
            arrived.notify_one();
        })
    }

    pub(super) fn under_way(&self) -> bool {
        self.under_way > 0
    }

    pub(super) fn arrivals(&self) -> Arrivals {
        self.arrivals.clone()
    }

    /// Takes all write results, each with its waiting callers.
    pub(super) fn take(&mut self) -> Vec<(Recorded, PendingReplies)> {
        let all = std::mem::take(&mut *self.arrivals.recorded.lock().unwrap_or_else(PoisonError::into_inner));
        self.under_way -= all.len();
        let with_waiting = |one: Recorded| {
            let waiting = self.waiting.remove(&one.task).unwrap_or_default();
            (one, waiting)
        };
        all.into_iter().map(with_waiting).collect()
    }
}
