//! Estimates GPU memory per process and per device, with one term for each kind of buffer in `engine/src/candle`.
//! Derived from the code, not measured.

use super::estimate::{Demand, F32, Remedy, tower_rows};
use super::shapes::{Blocks, Shapes};
use super::torch::{self, Turn};
use quorum_coordinator::launcher::Devices;
use quorum_core::footprint;
use serde::Serialize;

const ROWS: u64 = footprint::GPU_ROWS as u64;
const LOGITS: u64 = footprint::GPU_LOGITS as u64;
const LARGE: u64 = footprint::GPU_LARGE_PARAMS as u64;
const KV_BLOCK_TOKENS: u64 = footprint::GPU_TOKENS as u64;
const STAGE: u64 = footprint::GPU_PIECE as u64;
/// Context of the driver, handles and workspaces of the libraries.
pub(super) const DRIVER: u64 = 1 << 30;

/// The GPUs of a hypothetical machine, such as `8xH100-80GB`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gpus {
    pub count: u64,
    /// Memory per GPU in bytes.
    pub room: u64,
}

impl Gpus {
    /// Parses text such as `8xH100-80GB`. `None` for anything else, such as a device list.
    pub fn read(text: &str) -> Option<Self> {
        let (count, kind) = text.split_once(['x', '×'])?;
        let size = kind.rsplit(['-', ' ']).next()?;
        let capacity = size.strip_suffix("GB").or_else(|| size.strip_suffix("GiB"))?.parse::<u64>().ok()?;
        let count = count.parse().ok().filter(|n| (1..=1024).contains(n) && (1..=4096).contains(&capacity))?;
        Some(Self { count, room: capacity << 30 })
    }

    /// As `--device` names them.
    pub fn names(&self) -> Vec<String> {
        (0..self.count).map(|i| format!("cuda:{i}")).collect()
    }
}

/// The assignment of processes to devices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// Devices of each worker, and of each rank of the learner; those joined with `+` are one.
    pub workers: Vec<Vec<String>>,
    pub learner: Vec<String>,
    /// Memory per GPU in bytes, if known.
    pub room: Option<u64>,
}

impl Placement {
    /// Assigns `devices` to workers and ranks as the launcher does.
    pub fn new(devices: &Devices, workers: u64, ranks: u32, capacity: Option<u64>) -> Self {
        let of = |i| devices.for_worker(workers as usize, i);
        Self {
            workers: (0..workers as usize).map(of).collect(),
            learner: devices.for_learner(ranks).to_vec(),
            room: capacity,
        }
    }
}

/// One process's memory on one of its GPUs by category, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct OnGpu {
    pub weights: u64,
    pub gradients: u64,
    pub kv: u64,
    /// Buffers of forward and backward passes. With the torch backend, the tensors that are saved between the two.
    pub activations: u64,
    /// The torch backend's temporaries.
    pub workspace: u64,
    /// Overhead of the driver and its libraries.
    pub driver: u64,
    /// Adam's moments, where they are not on the host.
    pub optimizer: u64,
    /// The torch backend's allowance for fragmentation and for the workspaces of kernels.
    pub margin: u64,
}

impl OnGpu {
    pub fn total(&self) -> u64 {
        let Self { weights, gradients, kv, activations, workspace, driver, optimizer, margin } = *self;
        weights + gradients + kv + activations + workspace + driver + optimizer + margin
    }
}

/// One GPU and the processes on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gpu {
    pub name: String,
    pub holds: Vec<String>,
    pub used: u64,
    /// `None` if the GPU's capacity is unknown.
    pub fits: Option<bool>,
}

/// All GPUs of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GpuPlan {
    /// Memory on each of a worker's devices. Zero if it does not use a GPU.
    pub worker: OnGpu,
    pub learner: OnGpu,
    pub gpus: Vec<Gpu>,
    /// Memory per GPU in bytes, if known.
    pub room: Option<u64>,
    /// Suggested changes, if the run does not fit.
    pub remedy: Option<Remedy>,
    /// Memory by phase, in a colocated run.
    pub phases: Vec<Turn>,
}

impl GpuPlan {
    /// Plans GPU memory for a placement. `None` if no process uses a GPU.
    pub fn estimate(s: &Shapes, d: &Demand, placement: &Placement) -> Option<Self> {
        let joined = |devices: &[String]| devices.first().map_or(1, |d| d.split('+').count() as u64);
        let worker = placement.workers.first().map_or(&[][..], |w| w);
        let learner = &placement.learner[..];
        let mut plan = Self {
            worker: if on_gpu(worker) { estimate_worker(s, d, joined(worker)) } else { OnGpu::default() },
            learner: if on_gpu(learner) { estimate_learner(s, d, joined(learner)) } else { OnGpu::default() },
            gpus: Vec::new(),
            room: placement.room,
            remedy: None,
            phases: Vec::new(),
        };
        if d.colocate {
            plan.phases = torch::turns(s, d, plan.learner.total(), placement.room).into();
        }
        let peak = plan.phases.iter().map(|turn| turn.server + turn.learner).max().unwrap_or(plan.learner.total());
        let ranks = placement.learner.len();
        for (rank, device) in placement.learner.iter().enumerate() {
            let who = if ranks > 1 { format!("learner rank {rank}") } else { "learner".to_owned() };
            plan.put(device, &if d.colocate { format!("{who} and vLLM in turn") } else { who }, peak);
        }
        for (i, devices) in placement.workers.iter().enumerate() {
            devices.iter().for_each(|device| plan.put(device, &format!("worker {i}"), plan.worker.total()));
        }
        for gpu in &mut plan.gpus {
            gpu.fits = plan.room.map(|capacity| gpu.used <= capacity);
        }
        plan.gpus.sort_by_key(|gpu| gpu.name.trim_start_matches("cuda:").parse::<u64>().unwrap_or(u64::MAX));
        (!plan.gpus.is_empty()).then_some(plan)
    }

    fn put(&mut self, devices: &str, who: &str, bytes: u64) {
        for name in devices.split('+').filter(|d| d.starts_with("cuda")) {
            match self.gpus.iter_mut().find(|gpu| gpu.name == name) {
                Some(gpu) => {
                    gpu.used += bytes;
                    gpu.holds.push(who.to_owned());
                }
                None => {
                    self.gpus.push(Gpu { name: name.to_owned(), holds: vec![who.to_owned()], used: bytes, fits: None });
                }
            }
        }
    }

    /// Bytes of the fullest GPU.
    pub fn fullest(&self) -> u64 {
        self.gpus.iter().map(|gpu| gpu.used).max().unwrap_or(0)
    }

    /// Bytes over capacity, summed over all GPUs.
    pub fn excess(&self) -> u64 {
        self.room.map_or(0, |capacity| self.gpus.iter().map(|gpu| gpu.used.saturating_sub(capacity)).sum())
    }

    /// Whether every GPU has enough memory. True if the capacity is unknown.
    pub fn fits(&self) -> bool {
        self.gpus.iter().all(|gpu| gpu.fits != Some(false))
    }
}

/// Whether a process with these devices computes on GPUs.
pub fn on_gpu(devices: &[String]) -> bool {
    devices.first().is_some_and(|d| d.starts_with("cuda"))
}

/// The part of `all` elements that one of `joined` devices holds: its share of the decoder's blocks, and all of the
/// rest.
fn share(s: &Shapes, all: u64, joined: u64) -> u64 {
    let rest = s.elements - s.parts.decoder;
    let own = rest + s.parts.decoder.div_ceil(joined.max(1));
    (all as f64 * own as f64 / s.elements.max(1) as f64) as u64
}

/// Bytes of weights in the compute type (`d.panel_bytes` per element), plus one f32 tensor being loaded.
fn weights(s: &Shapes, d: &Demand, joined: u64) -> u64 {
    let versions = if d.trainable > LARGE { 1 } else { 2 };
    let frozen = s.elements.saturating_sub(d.trainable);
    share(s, versions * d.trainable + frozen, joined) * d.panel_bytes + s.largest * F32
}

/// Elements per row saved for a block's backward pass: input, q, k, v, attention output, mid-block residual and first
/// MLP product.
fn saved_activations(b: &Blocks) -> u64 {
    let raw = if b.qk_norm { (b.heads + b.kv_heads) * b.head_dim } else { 0 };
    2 * b.width + b.qkv() + raw + b.attended() + b.up
}

/// Elements per row of a block's temporaries.
fn passing(b: &Blocks) -> u64 {
    2 * b.up + b.ffn + 3 * b.width + 2 * b.qkv() + 2 * b.attended()
}

/// Bytes of all blocks of a tower on `n` rows.
fn tower(b: &Blocks, n: u64, trained: bool, d: &Demand) -> u64 {
    let held = match (trained, d.checkpointing) {
        (false, _) => 0,
        (true, false) => b.count * saved_activations(b),
        (true, true) => b.count * b.width,
    };
    n * ((held + saved_activations(b)) * d.panel_bytes + passing(b) * F32)
}

/// Bytes for both towers and the head. The largest pack has `rows` rows, and small packs are batched up to `limit`
/// rows.
fn pass(s: &Shapes, d: &Demand, rows: u64, limit: u64, trained: bool) -> u64 {
    let n = rows.max(limit);
    let images = (limit / d.prompt.usual_tokens.max(1)).max(1) * d.prompt.usual_patches;
    let patches = d.prompt.longest_patches.max(images);
    let vision = s.vision.map_or(0, |v| tower(&v.blocks, tower_rows(s, d, patches), trained && d.vision_trained, d));
    // Copies of the logits: the model's, scaled, exponentiated, without bias, and their gradient.
    let copies = if trained { 4 } else { 3 };
    let logits = LOGITS.min(n * s.vocab) * (d.panel_bytes + copies * F32);
    tower(&s.text, n, trained, d) + vision + logits + n * s.text.width * F32
}

fn estimate_learner(s: &Shapes, d: &Demand, joined: u64) -> OnGpu {
    if d.torch {
        return torch::on_device(s, d);
    }
    OnGpu {
        weights: weights(s, d, joined),
        // Accumulating a gradient holds the gradient, the old sum and the new sum at once.
        gradients: (share(s, d.trainable, joined) + 2 * s.largest.min(d.trainable)) * F32,
        kv: 0,
        activations: pass(s, d, d.prompt.longest_tokens + d.branch_rows(), ROWS, true)
            + if d.ranks > 1 { d.ranks * STAGE * F32 } else { 0 },
        driver: DRIVER,
        ..OnGpu::default()
    }
}

fn estimate_worker(s: &Shapes, d: &Demand, joined: u64) -> OnGpu {
    let b = &s.text;
    let token = 2 * b.count * b.kv_heads.div_ceil(joined.max(1)) * b.head_dim * d.panel_bytes;
    let capacity = |tokens: u64| KV_BLOCK_TOKENS * tokens.div_ceil(KV_BLOCK_TOKENS).next_power_of_two();
    let sampled = d.answers * capacity(d.max_new_tokens);
    let evaluated = if d.eval_tokens > 0 { d.eval_samples.max(1) * capacity(d.eval_tokens) } else { 0 };
    // Prefixes are stored twice: first per prompt, then batched.
    let prefixes = 2 * d.asked_views.max(1) * d.prompt.longest_tokens;
    OnGpu {
        weights: weights(s, d, joined),
        gradients: 0,
        kv: d.prompts_per_lease * token * (prefixes + sampled.max(evaluated)),
        activations: pass(s, d, d.prompt.longest_tokens + d.weighed_rows(), ROWS, false),
        driver: DRIVER,
        ..OnGpu::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_named_by_its_gpus() {
        let read = |text| Gpus::read(text).map(|g| (g.count, g.room >> 30));
        assert_eq!(
            ["8xH100-80GB", "2x24GB", "1×RTX 4090-24GiB"].map(read),
            [Some((8, 80)), Some((2, 24)), Some((1, 24))]
        );
        assert_eq!(["cuda:0", "0x80GB", "8xH100", "xx", "8x0GB", ""].map(read), [None; 6]);
        assert_eq!(Gpus::read("2x24GB").unwrap().names(), ["cuda:0", "cuda:1"]);
    }
}
