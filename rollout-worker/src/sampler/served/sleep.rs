//! A vLLM server that shares its GPUs with the learner. It wakes when it is handed the weights of its next lease.

use super::{PAUSE, RETRY_TIMEOUT, Served};
use crate::sampler::dialect::ServerError;
use crate::sampler::{SampleError, vllm};
use std::sync::atomic::Ordering;
use tokio::time::Instant;

impl Served {
    /// Returns once the server holds no GPU memory.
    pub(crate) async fn sleep(&self) -> Result<(), SampleError> {
        let _nobody_samples = self.loaded.write().await;
        self.asleep.store(true, Ordering::Relaxed);
        // An externally started server outlives the run, so it keeps its weights even if the next version replaces them
        // all.
        let discard = self.program.is_some() && self.parts.frozen.total() == 0;

        let mut failing_since = Instant::now();
        while self.program.as_ref().is_none_or(|program| program.is_running()) {
            match vllm::sleep(&self.server.http, discard).await {
                Ok(()) => break,
                Err(ServerError::Transient(_) | ServerError::Internal(_))
                    if self.program.as_ref().is_some_and(|p| p.is_starting()) =>
                {
                    failing_since = Instant::now()
                }
                Err(ServerError::Transient(reason) | ServerError::Internal(reason))
                    if failing_since.elapsed() < RETRY_TIMEOUT =>
                {
                    tracing::warn!(engine = self.server.url(), reason, "asking it again to sleep")
                }
                Err(error) => return Err(self.fatal_error(format!("it does not go to sleep: {}", error.into_reason()))),
            }
            self.may_have_restarted.store(true, Ordering::Relaxed);
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Leaves a server that outlives the run ready for others.
    pub(crate) async fn leave_awake(&self) {
        if self.program.is_none() && self.asleep.load(Ordering::Relaxed) {
            let _ = tokio::time::timeout(PAUSE, vllm::wake(&self.server.http)).await;
        }
    }
}
