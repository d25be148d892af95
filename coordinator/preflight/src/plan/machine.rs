//! This machine: memory and cores.

use serde::Serialize;

/// What there is, bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Machine {
    pub ram: u64,
    /// What could be had now without swapping.
    pub available: u64,
    pub cores: u64,
}

/// What this process may use: in a container, its limits count.
pub fn machine() -> Machine {
    let memory = quorum_cluster::os::memory();
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    Machine { ram: memory.total, available: memory.available, cores }
}
