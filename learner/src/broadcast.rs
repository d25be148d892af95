//! Broadcasts new weights over NCCL to the workers whose GPUs share a network with the learner's (`--fabric`).
//!
//! Each version has its own *round*, with a new communicator for the workers that are waiting at that moment. The round
//! runs in the background while training continues. It is only a shortcut: the coordinator has every version too, so a
//! worker that misses a round, or whose round fails, downloads the weights over gRPC.

use quorum_cluster::member::Session;
use quorum_core::config::Precision;
use quorum_core::digest::{policy_to_le, weight_size};
use quorum_core::metric;
use quorum_engine::HostWeights;
use quorum_fabric::collective::{CollectiveError, Interrupt, Timeout};
use quorum_fabric::nccl::{Communicator, Way, broadcast, new_id};
use quorum_proto::v1;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The timeout of a call to the coordinator.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The learner's side of the broadcasts.
pub struct Broadcaster {
    fabric: String,
    device: usize,
    /// The NCCL id for the next round, if one has been made and not used yet.
    unused_id: Option<Vec<u8>>,
    current_round: Option<JoinHandle<()>>,
    stop: CancellationToken,
}

impl Broadcaster {
    /// Creates a broadcaster that sends over `fabric` from the CUDA device with the number `device`.
    pub fn new(fabric: String, device: usize) -> Self {
        Self { fabric, device, unused_id: None, current_round: None, stop: CancellationToken::new() }
    }

    /// Starts a round for a published `version`, if any workers are waiting for one. It returns once the coordinator
    /// has answered, and the weights are then sent by a task on the current Tokio runtime.
    pub async fn begin(&mut self, session: &Session, weights: &HostWeights, version: u64) {
        if self.current_round.as_ref().is_some_and(|task| !task.is_finished()) {
            tracing::info!(version, "the previous broadcast is still running, so workers download this version");
            return;
        }
        let round = match self.request_round(session, version).await {
            Ok(round) if round.members.is_empty() => return,
            Ok(round) => round,
            Err(reason) => {
                tracing::warn!(version, reason, "no weight broadcast, so workers download this version");
                return;
            }
        };

        self.unused_id = None;
        let interrupt = self.make_interrupt();
        let device = self.device;
        let fabric = self.fabric.clone();
        let session = session.clone();
        let weights = weights.clone();
        self.current_round = Some(tokio::spawn(async move {
            let precision = session.config.train.precision;
            let sent = tokio::task::spawn_blocking(move || send(&round, device, &weights, precision, interrupt));
            let failure = match sent.await {
                Ok(Ok(())) => String::new(),
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            if !failure.is_empty() {
                tracing::warn!(version, fabric, failure, "a weight broadcast failed, so workers download this version");
            }
            report_round(&session, fabric, version, failure).await;
        }));
    }

    /// Asks the coordinator to start a round with the workers that are waiting for this version.
    async fn request_round(&mut self, session: &Session, version: u64) -> Result<v1::BroadcastReply, String> {
        let id = match self.unused_id.clone() {
            Some(id) => id,
            // NCCL opens a socket for each id, so an id that no worker used is reused in the next round.
            None => self.unused_id.insert(new_id().map_err(|e| e.to_string())?).clone(),
        };
        let request = v1::BroadcastRequest {
            caller: Some(session.caller("")),
            fabric: self.fabric.clone(),
            version: Some(version),
            collective_id: id.into(),
            wait_seconds: 0.0,
            outcome: None,
        };
        let link = &session.link;
        let reply = link.call("BroadcastWeights", CALL_TIMEOUT, link.cluster().broadcast_weights(request)).await;
        reply.map_err(|e| e.to_string())
    }

    /// Returns a check that ends a round's waits when the learner exits.
    fn make_interrupt(&self) -> Interrupt {
        let stop = self.stop.clone();
        Arc::new(move || stop.is_cancelled().then(|| "the learner is exiting".to_owned()))
    }
}

impl Drop for Broadcaster {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Forms the round's communicator and broadcasts the weights. It blocks until all bytes have been sent.
fn send(
    round: &v1::BroadcastReply,
    device: usize,
    weights: &[f32],
    precision: Precision,
    interrupt: Interrupt,
) -> Result<(), CollectiveError> {
    let start = Instant::now();
    let size = weight_size(precision);
    let total = (weights.len() * size) as u64;
    if total != round.weights_bytes {
        return Err(CollectiveError::Arguments {
            operation: "broadcast",
            reason: format!("{total} bytes are held, the coordinator announced {}", round.weights_bytes),
        });
    }
    let timeout = Timeout { deadline: Duration::from_secs_f64(round.seconds.clamp(0.0, 1e6)), interrupt };
    let mut group = Communicator::form(&round.collective_id, 0, round.members.len(), device, timeout)?;
    // The broadcast asks for the bytes piece by piece. No piece ends in the middle of a weight, in any precision.
    let mut encode_piece = |offset: u64, len: usize| {
        let from = usize::try_from(offset).unwrap_or(usize::MAX) / size;
        policy_to_le(weights.get(from..from.saturating_add(len / size)).unwrap_or_default(), precision)
    };
    broadcast(&mut group, start, total, Way::Send(&mut encode_piece))?;
    group.close(start)?;
    metric::WEIGHT_SYNC_BYTES.with(["nccl"]).increment(total);
    let version = round.version;
    let members = round.members.len();
    tracing::debug!(version, members, bytes = total, seconds = start.elapsed().as_secs_f64(), "weights broadcast");
    Ok(())
}

/// Reports the result of a broadcast round to the coordinator. A failure to report is not fatal.
async fn report_round(session: &Session, fabric: String, version: u64, failure: String) {
    let request = v1::BroadcastRequest {
        caller: Some(session.caller("")),
        fabric,
        outcome: Some(v1::BroadcastOutcome { version, failure }),
        ..Default::default()
    };
    let link = &session.link;
    if let Err(error) = link.call("BroadcastWeights", CALL_TIMEOUT, link.cluster().broadcast_weights(request)).await {
        tracing::debug!(%error, "the result of a broadcast could not be reported");
    }
}
