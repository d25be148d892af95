//! The run's status over HTTP or gRPC (`quorum status`): the actor's status plus the run's health. The servers linger
//! briefly after the run ends, so that a client that polls every second sees the end.

use super::Shared;
use crate::web::{Source, has_listeners};
use serde_json::Value;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A status request within this time before the end means that a client is watching.
const WATCHING: Duration = Duration::from_secs(3);
/// How long the servers linger for watching clients.
const FAREWELL: Duration = Duration::from_millis(1500);
/// Timeout of the health assessment, which reads the ledger. After it, the reply omits the health.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Look {
    pub source: Arc<Source>,
    last_request: Arc<Mutex<Option<Instant>>>,
}

impl Look {
    pub(super) fn new(shared: &Shared) -> Self {
        let ledger = Path::new(&shared.inputs.config.run.dir).join(quorum_store::rundir::LEDGER);
        let source = Source::live(&ledger, shared.inputs.clone(), &shared.run_id, shared.run.clone());
        Self { source, last_request: Arc::default() }
    }

    /// The status with the run's health; `None` if the actor is gone.
    pub(super) async fn status(&self) -> Option<Value> {
        let mut status = self.source.status().await;
        if status.get("state")?.as_str() == Some("running") {
            *self.last_request.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        let evaluations = self.source.evaluations(&status);
        let judged = async {
            let health = self.source.judged(evaluations.clone()).await;
            (health, self.source.find_outcome(&status).await)
        };
        let (health, outcome) = match tokio::time::timeout(HEALTH_TIMEOUT, judged).await {
            Ok((Ok((_, _, health)), Ok(outcome))) => (serde_json::to_value(health).unwrap_or_default(), outcome),
            // The disk is busy; a later reply will include the health again.
            _ => (Value::Null, self.source.summarize(&evaluations)),
        };
        status.as_object_mut()?.insert("verdict".into(), health);
        status["outcome"] = serde_json::json!(outcome);
        Some(status)
    }

    /// Waits briefly if a client is watching, so that it sees the end.
    pub(super) async fn farewell(&self) {
        let last_request = *self.last_request.lock().unwrap_or_else(PoisonError::into_inner);
        if has_listeners() || last_request.is_some_and(|at| at.elapsed() < WATCHING) {
            tokio::time::sleep(FAREWELL).await;
        }
    }
}
