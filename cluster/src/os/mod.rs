//! Everything that Linux and macOS do differently: the process table, threads, memory, the owners of sockets,
//! TCP's congestion control, and ending with the parent process.

#[cfg(target_os = "linux")]
mod congestion;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(any(target_os = "macos", test))]
mod portable;
#[cfg(target_os = "linux")]
mod socket_owner;
#[cfg(test)]
mod tests;

#[cfg(target_os = "linux")]
pub use {congestion::keep_window_if_distant, linux::*, socket_owner::is_own_socket};
#[cfg(target_os = "macos")]
pub use {macos::*, portable::*};
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Quorum supports Linux and macOS; on Windows, use WSL");

pub use rustix::process::Signal;

use rustix::process::{Pid, Resource, getrlimit};
use sysinfo::{CpuRefreshKind, RefreshKind, System};

/// An entry of the process table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    pub pid: u32,
    pub parent: u32,
    pub name: String,
    /// Whether a signal or a debugger has stopped the process.
    pub stopped: bool,
    /// CPU time of all its threads. The unit depends on the system, so only compare it.
    pub ticks: u64,
}

/// Bytes of RAM, within the container's limit if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    pub total: u64,
    /// What can be allocated now without swapping.
    pub available: u64,
}

/// How many processes the kernel has killed for lack of memory; `None` where the count is unavailable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OomKills {
    /// In this control group, because its limit was reached.
    pub group: Option<u64>,
    /// On the whole machine.
    pub machine: Option<u64>,
}

/// A thread of this process.
pub(crate) struct Thread {
    pub id: u32,
    pub name: String,
    /// The kernel function in which it waits, if known.
    pub waits_in: Option<String>,
}

/// This machine's name; empty if it has none.
pub fn hostname() -> String {
    System::host_name().unwrap_or_default()
}

/// The account under which this process acts.
pub fn user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Signals a process, unless it has gone.
pub fn send_signal(pid: u32, signal: Signal) {
    if let Some(pid) = to_pid(pid) {
        _ = rustix::process::kill_process(pid, signal);
    }
}

pub(crate) fn to_pid(pid: u32) -> Option<Pid> {
    Pid::from_raw(pid.try_into().ok()?)
}

/// The CPU's model name.
pub fn cpu_model() -> Option<String> {
    let system = System::new_with_specifics(RefreshKind::nothing().with_cpu(CpuRefreshKind::nothing()));
    Some(system.cpus().first()?.brand().to_owned()).filter(|name| !name.is_empty())
}

/// The most bytes that this process can allocate: its RAM, or less under `ulimit -v`.
pub fn memory_ceiling() -> u64 {
    memory().total.min(getrlimit(Resource::As).current.unwrap_or(u64::MAX))
}

/// The RAM that this process may use.
pub fn memory() -> Memory {
    let mut system = System::new();
    system.refresh_memory();
    let limit = memory_limit().unwrap_or(u64::MAX);
    Memory { total: system.total_memory().min(limit), available: system.available_memory().min(limit) }
}
