//! Runs the engine on its own thread behind a bounded channel, so that long computations never delay heartbeats or
//! RPCs.

use crate::capacity::Share;
use crate::error::WorkerError;
use crate::generator::{Generated, Generator, LeasedPrompt};
use crate::load::LOAD;
use quorum_cluster::member::Cancellations;
use quorum_cluster::weights::PolicyVersion;
use quorum_engine::Engine;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Leases of one version for an engine to sample.
pub struct Job {
    pub weights: Arc<PolicyVersion>,
    pub tasks: Vec<Task>,
}

/// One lease in an engine.
pub struct Task {
    pub leased: LeasedPrompt,
    /// The task's share of the engine's capacity, held until it is answered.
    pub share: Share,
    reply: oneshot::Sender<Generated>,
    cancelled: Cancellations,
    load: LoadGuard,
}

/// Guard that counts a task's samples in [`LOAD`] until it is dropped.
struct LoadGuard {
    samples: usize,
    running: bool,
}

impl LoadGuard {
    fn begin(&mut self) {
        if !self.running {
            self.running = true;
            LOAD.began(self.samples);
        }
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        // A task that never ran must still leave the count of waiting samples.
        self.begin();
        LOAD.ended(self.samples);
    }
}

impl Task {
    /// Returns a task and the receiver of its answer. Dropping the receiver cancels the task.
    pub fn new(leased: LeasedPrompt, share: Share, cancelled: Cancellations) -> (Self, oneshot::Receiver<Generated>) {
        let (reply, answer) = oneshot::channel();
        let samples = leased.grant.samples.len();
        LOAD.queued(samples);
        let load = LoadGuard { samples, running: false };
        (Self { leased, share, reply, cancelled, load }, answer)
    }

    /// Marks the task as running.
    pub(crate) fn begin(&mut self) {
        self.load.begin();
    }

    /// Whether the receiver was dropped or the lease was cancelled.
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
    /// Only after the whole batch is done.
    Whole,
    /// Whenever finished responses free capacity.
    Continuous,
    /// Like `Continuous`, but also prompts of later steps, whose weights then continue the running responses
    /// (`rollout.partial`).
    Partial,
}

/// Handle of the engine thread; the thread ends with its last handle.
#[derive(Clone)]
pub struct EngineHandle {
    jobs: mpsc::Sender<Job>,
    pub batching: Batching,
}

impl EngineHandle {
    /// Returns a handle and its job receiver, without starting a thread.
    pub fn with_inbox(batching: Batching) -> (Self, mpsc::Receiver<Job>) {
        let (jobs, inbox) = mpsc::channel(1);
        (Self { jobs, batching }, inbox)
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(generator: Generator<impl Engine>) -> Result<Self, WorkerError> {
        let (handle, inbox) = Self::with_inbox(generator.batching());
        std::thread::Builder::new()
            .name("engine".into())
            .spawn(move || generator.serve(inbox))
            .map_err(|source| WorkerError::Start { what: "the engine thread", source })?;
        Ok(handle)
    }

    /// Sends a job to the engine.
    ///
    /// # Errors
    /// The engine thread died.
    pub async fn send(&self, job: Job) -> Result<(), WorkerError> {
        self.jobs.send(job).await.map_err(|_| WorkerError::EngineGone)
    }
}
