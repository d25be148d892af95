//! Answers on their way into the ledger, and who waits for each. One transaction of the ledger holds many, and the actor is woken once for all of them.

use super::command::Reply;
use quorum_core::Task;
use quorum_proto::v1::{SubmitOutcome, SubmitReply};
use quorum_store::ledger::{LedgerError, Note};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Notify;

/// Waiting for one task to become durable: (what to answer, whom).
pub(super) type Waiting = Vec<(SubmitOutcome, Reply<SubmitReply>)>;

/// An answer that is durable, or cannot be made so.
pub(super) struct Recorded {
    pub(super) task: Task,
    pub(super) tokens: u64,
    pub(super) result: Result<(), LedgerError>,
}

/// What the ledger's thread tells the actor. No more than answers that are waited for.
#[derive(Clone, Default)]
pub(super) struct Arrivals {
    recorded: Arc<Mutex<Vec<Recorded>>>,
    arrived: Arc<Notify>,
}

impl Arrivals {
    /// Waits until there is something to take.
    pub(super) async fn wait(&self) {
        self.arrived.notified().await;
    }
}

/// Answers that are not durable yet, or were not looked at since.
#[derive(Default)]
pub(super) struct Answers {
    waiting: HashMap<Task, Waiting>,
    /// Handed to the ledger and not taken back from it.
    under_way: usize,
    arrivals: Arrivals,
}

impl Answers {
    /// Somebody is to be told `outcome` when the answer to `work` is durable.
    pub(super) fn wait(&mut self, task: Task, outcome: SubmitOutcome, reply: Reply<SubmitReply>) {
        self.waiting.entry(task).or_default().push((outcome, reply));
    }

    /// An answer is handed to the ledger, which calls this when it is durable.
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

    /// All that came back from the ledger, with those who wait for it.
    pub(super) fn take(&mut self) -> Vec<(Recorded, Waiting)> {
        let all = std::mem::take(&mut *self.arrivals.recorded.lock().unwrap_or_else(PoisonError::into_inner));
        self.under_way -= all.len();
        let with_waiting = |one: Recorded| {
            let waiting = self.waiting.remove(&one.task).unwrap_or_default();
            (one, waiting)
        };
        all.into_iter().map(with_waiting).collect()
    }
}
