//! This machine: memory and cores.

use serde::Serialize;

/// A machine's resources. Memory is in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Machine {
    pub ram: u64,
    /// Memory available now without swapping.
    pub available: u64,
    pub cores: u64,
}

/// The resources available to this process, respecting container limits.
pub fn machine() -> Machine {
    let memory = quorum_cluster::os::memory();
    let cores = quorum_cluster::member::cores() as u64;
    Machine { ram: memory.total, available: memory.available, cores }
}
