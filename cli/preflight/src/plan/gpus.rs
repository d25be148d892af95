//! Estimates the memory of each GPU that the torch backend's ranks use, alone or in turn with vLLM.

use super::estimate::{Demand, Remedy};
use super::shapes::Shapes;
use super::torch::{self, Turn};
use quorum_coordinator::launcher::Devices;
use serde::Serialize;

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

/// The assignment of the learner's ranks to devices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    pub learner: Vec<String>,
    /// Memory per GPU in bytes, if known.
    pub room: Option<u64>,
}

impl Placement {
    /// Assigns `devices` to the ranks as the launcher does.
    pub fn new(devices: &Devices, ranks: u32, capacity: Option<u64>) -> Self {
        Self { learner: devices.for_learner(ranks).to_vec(), room: capacity }
    }
}

/// One rank's memory on its GPU by category, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct OnGpu {
    pub weights: u64,
    pub gradients: u64,
    /// The tensors that are saved between the forward and the backward pass.
    pub activations: u64,
    /// Temporaries.
    pub workspace: u64,
    /// Overhead of the driver and its libraries.
    pub driver: u64,
    /// Adam's moments.
    pub optimizer: u64,
    /// An allowance for fragmentation and for the workspaces of kernels.
    pub margin: u64,
}

impl OnGpu {
    pub fn total(&self) -> u64 {
        let Self { weights, gradients, activations, workspace, driver, optimizer, margin } = *self;
        weights + gradients + activations + workspace + driver + optimizer + margin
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
    /// `None` if no rank of the torch backend uses a GPU.
    pub fn estimate(s: &Shapes, d: &Demand, placement: &Placement) -> Option<Self> {
        if !d.torch || !on_gpu(&placement.learner) {
            return None;
        }
        let learner = torch::on_device(s, d);
        let mut plan = Self { learner, gpus: Vec::new(), room: placement.room, remedy: None, phases: Vec::new() };
        if d.colocate {
            plan.phases = torch::turns(s, d, plan.learner.total(), placement.room).into();
        }
        let peak = plan.phases.iter().map(|turn| turn.server + turn.learner).max().unwrap_or(plan.learner.total());
        let ranks = placement.learner.len();
        for (rank, device) in placement.learner.iter().enumerate() {
            let who = if ranks > 1 { format!("learner rank {rank}") } else { "learner".to_owned() };
            plan.put(device, &if d.colocate { format!("{who} and vLLM in turn") } else { who }, peak);
        }
        for gpu in &mut plan.gpus {
            gpu.fits = plan.room.map(|capacity| gpu.used <= capacity);
        }
        plan.gpus.sort_by_key(|gpu| gpu.name.trim_start_matches("cuda:").parse::<u64>().unwrap_or(u64::MAX));
        Some(plan)
    }

    fn put(&mut self, name: &str, who: &str, bytes: u64) {
        match self.gpus.iter_mut().find(|gpu| gpu.name == name) {
            Some(gpu) => {
                gpu.used += bytes;
                gpu.holds.push(who.to_owned());
            }
            None => self.gpus.push(Gpu { name: name.to_owned(), holds: vec![who.to_owned()], used: bytes, fits: None }),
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
