//! Sends weights to vLLM over NCCL instead of files (`--engine-nccl`). The worker is rank 0 of a group with the
//! server's ranks, formed for each version so that either side may restart. The order of calls follows
//! `vllm/distributed/weight_transfer/nccl_engine.py`.

use super::dialect::{LONG_TIMEOUT, SHORT_TIMEOUT, ServerError, post};
use super::http::Http;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::Precision;
use quorum_core::digest::policy_to_le;
use quorum_fabric::collective::{CollectiveError, Timeout};
use quorum_fabric::nccl::{BF16, Communicator, FLOAT, SUM, at, new_id};
use quorum_model::Layout;
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const SETUP: &str =
    r#"start it with --weight-transfer-config '{"backend":"nccl"}', on other GPUs than that of --engine-nccl"#;
/// Timeout for the server's ranks to join, and for sending each tensor.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Serializes transfers, because concurrent groups on one GPU can deadlock.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A version, and the CUDA device that sends it.
#[derive(Clone)]
pub(super) struct Transfer {
    pub device: usize,
    pub weights: Arc<PolicyVersion>,
    pub layout: Arc<Layout>,
    pub precision: Precision,
}

impl Transfer {
    /// Sends the version to a paused server.
    pub async fn to(&self, http: &Http) -> Result<(), ServerError> {
        const WORLD: &str = "/get_world_size";
        let _turn = TURN.lock().await;
        let ranks =
            http.get(WORLD, SHORT_TIMEOUT).await.map_err(|e| ServerError::from_call(e, WORLD, SETUP))?["world_size"]
                .as_u64();
        let world = 1 + ranks.ok_or_else(|| ServerError::Unusable(format!("{WORLD} names no number")))? as usize;
        let id = new_id().map_err(|e| ServerError::Unusable(format!("NCCL: {e}")))?;
        let over = CancellationToken::new();
        let _ends_the_sender = over.clone().drop_guard();
        let transfer = self.clone();
        let group_id = id.clone();
        let runtime = tokio::runtime::Handle::current();
        let sender = tokio::task::spawn_blocking(move || {
            // Keep the group alive until the server has received everything.
            transfer.send(&group_id, world, over.clone()).map(|_group| runtime.block_on(over.cancelled()))
        });
        tokio::select! {
            taken = self.have_taken(http, &id, world) => taken,
            Ok(Err(error)) = sender => Err(ServerError::NeedsRestart(format!("NCCL: {error}; {SETUP}"))),
        }
    }

    /// Drives the server's side of the transfer.
    async fn have_taken(&self, http: &Http, id: &[u8], world: usize) -> Result<(), ServerError> {
        let group = json!({"nccl_unique_id_b64": STANDARD.encode(id), "rank_offset": 1, "world_size": world});
        let formed = post(http, "/init_weight_transfer_engine", json!({"init_info": group}), LONG_TIMEOUT, SETUP).await;
        formed.map_err(|wrong| match wrong.during_update() {
            ServerError::NeedsRestart(reason) | ServerError::Prompt(reason) => {
                ServerError::Unusable(format!("{reason}: {SETUP}"))
            }
            other => other,
        })?;
        let (names, shapes): (Vec<_>, Vec<_>) = self.layout.entries().iter().map(|e| (&e.name, &e.shape)).unzip();
        let types = vec![if self.precision == Precision::Bf16 { "bfloat16" } else { "float32" }; names.len()];
        for (path, body) in [
            ("/start_weight_update", json!({})),
            ("/update_weights", json!({"update_info": {"names": names, "dtype_names": types, "shapes": shapes}})),
            ("/finish_weight_update", json!({})),
            ("/shutdown_weight_transfer_engine", json!({})),
        ] {
            // Any failure here may leave the server waiting for a tensor, with a half-loaded model.
            post(http, path, body, LONG_TIMEOUT, SETUP).await.map_err(|wrong| match wrong {
                ServerError::Transient(reason) | ServerError::Internal(reason) | ServerError::Prompt(reason) => {
                    ServerError::NeedsRestart(reason)
                }
                other => other,
            })?;
        }
        Ok(())
    }

    /// The sending side: the all-reduce that vLLM starts a group with, then one broadcast per tensor. Blocks.
    fn send(&self, id: &[u8], world: usize, over: CancellationToken) -> Result<Communicator, CollectiveError> {
        let interrupt = Arc::new(move || over.is_cancelled().then(|| "the server has given up".to_owned()));
        let mut group = Communicator::form(id, 0, world, self.device, Timeout { deadline: TIMEOUT, interrupt })?;
        let upload = |group: &mut Communicator, name: &str, bytes: &[u8]| {
            let start = Instant::now();
            let buffer = group.prepare(name, start, bytes.len())?;
            group.device().upload_overlapped(0, bytes).map_err(|e| CollectiveError::failed(name, start, e))?;
            Ok::<_, CollectiveError>(at(buffer, 0))
        };
        let zero = upload(&mut group, "greeting", &[0; 4])?;
        group.call("greeting", Instant::now(), |nccl, communicator, stream| {
            // SAFETY: the buffer holds one f32, and is not touched until the stream is idle.
            unsafe { (nccl.all_reduce)(zero, zero, 1, FLOAT, SUM, communicator, stream) }
        })?;
        let kind = if self.precision == Precision::Bf16 { BF16 } else { FLOAT };
        for entry in self.layout.entries() {
            let values = &self.weights.params[entry.range.clone()];
            let address = upload(&mut group, &entry.name, &policy_to_le(values, self.precision))?;
            group.call(&entry.name, Instant::now(), |nccl, communicator, stream| {
                // SAFETY: the buffer holds the tensor in this type, and is not touched until the stream is idle.
                unsafe { (nccl.broadcast)(address, address, values.len(), kind, 0, communicator, stream) }
            })?;
        }
        Ok(group)
    }
}
