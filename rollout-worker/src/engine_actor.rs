//! The engine on a thread of its own behind a bounded channel, so that long arithmetic never delays heartbeats or calls.

use crate::error::WorkerError;
use crate::generator::{Generated, Generator, LeasedPrompt};
use crate::load::LOAD;
use crate::room::Share;
use quorum_cluster::member::Cancellations;
use quorum_cluster::weights::PolicyVersion;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Leases of one version that an engine is to answer.
pub struct Job {
    pub weights: Arc<PolicyVersion>,
    pub tasks: Vec<Task>,
}

/// One lease in an engine.
pub struct Task {
    pub leased: LeasedPrompt,
    /// What it takes of the engine's room, until it is answered.
    pub share: Share,
    reply: oneshot::Sender<Generated>,
    cancelled: Cancellations,
    load: Counted,
}

/// Samples in [`LOAD`], for as long as it lives.
struct Counted {
    samples: usize,
    running: bool,
}

impl Counted {
    fn begin(&mut self) {
        if !std::mem::replace(&mut self.running, true) {
            LOAD.began(self.samples);
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.begin();
        LOAD.ended(self.samples);
    }
}

impl Task {
    /// A task and where its answer arrives. Dropping that cancels it.
    pub fn new(leased: LeasedPrompt, share: Share, cancelled: Cancellations) -> (Self, oneshot::Receiver<Generated>) {
        let ((reply, answer), samples) = (oneshot::channel(), leased.grant.samples.len());
        LOAD.queued(samples);
        (Self { leased, share, reply, cancelled, load: Counted { samples, running: false } }, answer)
    }

    /// An engine has taken it up.
    pub(crate) fn begin(&mut self) {
        self.load.begin();
    }

    /// Whether nobody waits for its answer any more.
    pub fn is_unwanted(&self) -> bool {
        self.reply.is_closed() || self.cancelled.contains(self.leased.grant.lease_id)
    }

    pub fn answer(self, answer: Generated) {
        let _ = self.reply.send(answer);
    }
}

/// When an engine takes further prompts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// Once it has answered all.
    Whole,
    /// Whenever responses that have ended leave room.
    Continuous,
    /// The same, and those of later steps, too: by their weights the responses under way go on (`rollout.partial`).
    Partial,
}

/// Handle of the engine thread; the thread ends with its last handle.
#[derive(Clone)]
pub struct EngineHandle {
    jobs: mpsc::Sender<Job>,
    pub batching: Batching,
}

impl EngineHandle {
    /// A handle whose jobs the caller answers.
    pub fn with_inbox(batching: Batching) -> (Self, mpsc::Receiver<Job>) {
        let (jobs, inbox) = mpsc::channel(1);
        (Self { jobs, batching }, inbox)
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub fn start(generator: Generator) -> Result<Self, WorkerError> {
        let (handle, inbox) = Self::with_inbox(generator.batching());
        std::thread::Builder::new()
            .name("engine".into())
            .spawn(move || generator.serve(inbox))
            .map_err(|source| WorkerError::Start { what: "the engine thread", source })?;
        Ok(handle)
    }

    /// Hands a job over.
    ///
    /// # Errors
    /// The engine thread died.
    pub async fn send(&self, job: Job) -> Result<(), WorkerError> {
        self.jobs.send(job).await.map_err(|_| WorkerError::EngineGone)
    }
}
