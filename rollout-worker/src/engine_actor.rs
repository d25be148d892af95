//! The engine on a thread of its own behind a bounded channel, so that long arithmetic never delays heartbeats or calls.

use crate::error::WorkerError;
use crate::generator::{Generated, Generator, LeasedPrompt};
use crate::load::LOAD;
use quorum_cluster::weights::PolicyVersion;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Asked between decoding steps whether the batch is still wanted.
pub type Unwanted = Box<dyn Fn() -> bool + Send + Sync>;

/// Leases of one version that an engine is to answer.
pub struct Job {
    pub weights: Arc<PolicyVersion>,
    pub work: Vec<LeasedPrompt>,
    /// Takes an answer for each, in order.
    pub reply: oneshot::Sender<Vec<Generated>>,
    unwanted: Unwanted,
}

impl Job {
    /// Whether nobody waits for its answers any more.
    pub fn is_unwanted(&self) -> bool {
        self.reply.is_closed() || (self.unwanted)()
    }
}

/// Handle of the engine thread; the thread ends with its last handle.
#[derive(Clone)]
pub struct EngineHandle {
    jobs: mpsc::Sender<Job>,
}

impl EngineHandle {
    /// A handle whose jobs the caller answers.
    pub fn with_inbox() -> (Self, mpsc::Receiver<Job>) {
        let (jobs, inbox) = mpsc::channel(1);
        (Self { jobs }, inbox)
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub fn start(generator: Generator) -> Result<Self, WorkerError> {
        let (handle, mut inbox) = Self::with_inbox();
        let serve = move || {
            while let Some(job) = inbox.blocking_recv() {
                let samples = samples(&job.work);
                LOAD.began(samples);
                let answers = generator.answer(&job.weights, &job.work, &|| job.is_unwanted());
                LOAD.ended(samples);
                let _ = job.reply.send(answers);
            }
        };
        std::thread::Builder::new()
            .name("engine".into())
            .spawn(serve)
            .map_err(|source| WorkerError::Start { what: "the engine thread", source })?;
        Ok(handle)
    }

    /// Answers a batch of leases. Dropping the future cancels the batch.
    ///
    /// # Errors
    /// The engine thread died.
    pub async fn answer(
        &self,
        weights: Arc<PolicyVersion>,
        work: Vec<LeasedPrompt>,
        unwanted: Unwanted,
    ) -> Result<Vec<Generated>, WorkerError> {
        let (reply, answers) = oneshot::channel();
        let job = Job { weights, work, unwanted, reply };
        let place = self.jobs.reserve().await.map_err(|_| WorkerError::EngineGone)?;
        LOAD.queued(samples(&job.work));
        place.send(job);
        answers.await.map_err(|_| WorkerError::EngineGone)
    }
}

fn samples(work: &[LeasedPrompt]) -> usize {
    work.iter().map(|w| w.grant.samples.len()).sum()
}
