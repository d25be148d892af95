//! Versions pushed by the learner's broadcast, possibly while the worker is still sampling from the previous one.

use quorum_cluster::weights::Fetched;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Extra time to wait after a broadcast round's deadline.
const GRACE: Duration = Duration::from_secs(10);

/// State of the newest broadcast.
#[derive(Debug, Default)]
#[cfg_attr(not(any(test, feature = "nccl")), expect(dead_code, reason = "only who follows a fabric makes them"))]
pub(crate) enum Arrival {
    #[default]
    Nothing,
    /// This version is in transit, and will have arrived or failed by the deadline.
    Coming(u64, Instant),
    Here(Fetched),
}

/// Receives broadcast versions until it is dropped.
pub struct Arrivals {
    pub(crate) state: Arc<watch::Sender<Arrival>>,
    pub(crate) _follower: Box<dyn Send + Sync>,
}

impl Arrivals {
    /// Takes `version` if it has arrived, waiting first if it is in transit.
    pub async fn take(&self, version: u64) -> Option<Fetched> {
        let mut changes = self.state.subscribe();
        let until = match &*changes.borrow_and_update() {
            Arrival::Coming(coming, until) if *coming == version => Some(*until + GRACE),
            _ => None,
        };
        if let Some(until) = until {
            let arrived = changes.wait_for(|a| !matches!(a, Arrival::Coming(coming, _) if *coming == version));
            if tokio::time::timeout_at(until, arrived).await.is_err() {
                tracing::warn!(version, "the broadcast does not end: the stream of chunks serves");
            }
        }
        let mut taken = None;
        self.state.send_if_modified(|a| {
            if matches!(a, Arrival::Here(fetched) if fetched.weights.version == version) {
                taken = Some(std::mem::take(a));
            }
            false
        });
        match taken {
            Some(Arrival::Here(fetched)) => Some(fetched),
            _ => None,
        }
    }
}
