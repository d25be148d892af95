//! What a plan reports, as `text.rs` prints it and as it is written in JSON.

use super::batch::Amounts;
use super::disk::Disk;
use super::estimate::{Demand, Footprint, Remedy};
use super::gpus::GpuPlan;
use super::machine::Machine;
use super::prompts::Prompts;
use super::shapes::Parts;
use super::time::TimePlan;
use crate::prepare::decisions::Decision;
use serde::Serialize;

/// The model's parameter counts.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ModelPlan {
    pub path: String,
    pub family: &'static str,
    /// Total number of parameters.
    pub parameters: u64,
    pub parts: Parts,
    pub trainable: u64,
    pub frozen: u64,
}

/// Memory of all processes, compared with the machine's.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MemoryPlan {
    pub coordinator: Footprint,
    /// The footprint of one worker.
    pub worker: Footprint,
    pub workers: u64,
    pub learner: Footprint,
    /// Bytes of all processes together.
    pub total: u64,
    pub machine: Machine,
    pub fits: bool,
    /// Changes that would help, cheapest first, each with the total it leads to.
    pub remedies: Vec<Remedy>,
    /// The inputs to the estimate.
    pub demand: Demand,
}

/// Required and free disk space.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DiskPlan {
    pub need: Disk,
    /// Bytes of the run directory at most.
    pub run_directory: u64,
    pub free: Option<u64>,
    pub fits: bool,
}

/// The output of `plan`.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Plan {
    /// Errors that would stop the run from starting, one line each.
    pub mistakes: Vec<String>,
    /// Non-fatal notes.
    pub notes: Vec<String>,
    /// The settings that `--device auto` or a server chose, as written after `--set`.
    pub chosen: Vec<String>,
    /// What `train` would choose without sampling.
    pub choices: Vec<Decision>,
    pub model: Option<ModelPlan>,
    pub prompts: Option<Prompts>,
    /// Held-out questions of an evaluation.
    pub test_questions: u64,
    pub batch: Option<Amounts>,
    pub memory: Option<MemoryPlan>,
    pub gpus: Option<GpuPlan>,
    pub disk: Option<DiskPlan>,
    /// Only for the built-in engine on this machine's CPUs.
    pub time: Option<TimePlan>,
}
