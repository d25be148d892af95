//! Memory of the torch backend and of the vLLM servers beside it, by phase.
//! From what FSDP2 and vLLM allocate, not from measurements. tests/torch/real_shapes.py compares a rank with counts.

use super::estimate::{Demand, F32, Footprint};
use super::gpus::{DRIVER, OnGpu};
use super::shapes::Shapes;
use super::torch_activations;
use quorum_core::footprint;
use serde::Serialize;

/// Python with torch and transformers loaded, on the CPU and with CUDA's libraries.
const PYTHON: [u64; 2] = [1 << 30, 4 << 30];
/// A GPU needs this much more than the tensors on it.
const MARGIN_PERCENT: u64 = 25;

/// Bytes on each GPU of a colocated run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Turn {
    /// "sampling" or "training".
    pub phase: &'static str,
    pub server: u64,
    pub learner: u64,
}

/// Memory in both phases, for a rank that needs `learner` bytes on a GPU with `capacity` bytes.
pub(super) fn turns(s: &Shapes, d: &Demand, learner: u64, capacity: Option<u64>) -> [Turn; 2] {
    // vLLM fills its share with KV cache.
    let server = least_server_bytes(s, d).max(footprint::server_share(capacity.unwrap_or(0)));
    [
        Turn { phase: "sampling", server, learner: idle_rank_bytes(d) },
        Turn { phase: "training", server: footprint::server_bytes(0), learner },
    ]
}

/// A server needs room for the weights and the cache of one sequence.
pub(super) fn least_server_bytes(s: &Shapes, d: &Demand) -> u64 {
    let token = 2 * s.text.count * s.text.kv_heads * s.text.head_dim;
    let longest = d.prompt.longest_tokens + d.max_new_tokens.max(d.eval_tokens);
    footprint::server_bytes(s.elements + token * longest)
}

/// What a rank keeps on its GPU throughout: CUDA's context and, with other ranks, NCCL's buffers.
fn idle_rank_bytes(d: &Demand) -> u64 {
    if d.ranks > 1 { 2 * DRIVER } else { DRIVER }
}

/// Bytes of a rank's shard of the trainable weights in f32, and of the frozen ones.
fn shards(s: &Shapes, d: &Demand) -> (u64, u64) {
    let ranks = d.ranks.max(1);
    ((d.trainable * F32).div_ceil(ranks), (s.elements.saturating_sub(d.trainable) * d.panel_bytes).div_ceil(ranks))
}

/// One rank on its device while it trains.
pub(super) fn on_device(s: &Shapes, d: &Demand) -> OnGpu {
    let (masters, frozen) = shards(s, d);
    // Embeddings and head stay gathered throughout a pass, beside the present layer and the next.
    let gathered = s.parts.embedding + s.parts.head + 2 * s.parts.decoder / s.text.count.max(1);
    let activations = torch_activations::estimate(s, d);
    let gathered_gradients = gathered.min(d.trainable);
    // They are reduced in f32, after the activations are gone.
    let reduction = (gathered_gradients * F32).saturating_sub(activations.saved);
    let tensors = OnGpu {
        weights: masters + frozen + gathered * d.panel_bytes,
        gradients: masters + gathered_gradients * d.panel_bytes,
        optimizer: 2 * masters,
        activations: activations.saved,
        workspace: activations.workspace.max(reduction),
        ..OnGpu::default()
    };
    OnGpu { margin: tensors.total() * MARGIN_PERCENT / 100, driver: idle_rank_bytes(d), ..tensors }
}

/// One rank's host memory, derived from the `native` learner's footprint.
pub(super) fn on_host(s: &Shapes, d: &Demand, native: Footprint) -> Footprint {
    let (masters, frozen) = shards(s, d);
    let device = if d.learner_elsewhere { OnGpu::default() } else { on_device(s, d) };
    // One copy for a checkpoint that is being written, and one while the servers have the GPUs.
    let offloaded = u64::from(d.colocate && d.learner_elsewhere);
    Footprint {
        weights: device.weights + (1 + offloaded) * masters,
        frozen: offloaded * frozen,
        gradients: device.gradients,
        optimizer: device.optimizer + (1 + offloaded) * 2 * masters,
        reference: native.reference / d.ranks.max(1),
        activations: device.activations + device.workspace + device.margin,
        data: native.data,
        base: native.base + PYTHON[usize::from(d.learner_elsewhere)],
        ..Footprint::default()
    }
}
