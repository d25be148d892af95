//! Processes and sockets without /proc and `prctl`. macOS uses this; the tests also run it on Linux.

use super::Process;
use super::Signal;
use std::ffi::CStr;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, parent_id};
use std::process::Command;
use std::time::Duration;
use sysinfo::{Pid, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};

/// Sends signal `$3` to process `$1` once its parent is no longer `$2`, and exits when `$1` does.
/// Unlike a thread, a separate process also works for third-party programs and for stopped processes.
const WATCHER: &CStr = cr#"exec </dev/null >/dev/null 2>&1
trap '' HUP INT TERM
PATH=/bin:/usr/bin:$PATH
while kill -0 "$1"; do
    if parent=$(ps -o ppid= -p "$1") && [ $parent -ne "$2" ]; then kill "-$3" "$1"; exit; fi
    sleep 1
done"#;

/// macOS comes with `lsof`, but not every PATH leads to it.
const LSOF: &str = if cfg!(target_os = "macos") { "/usr/sbin/lsof" } else { "lsof" };
const LSOF_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether this process's account holds the socket that connects `from` to `to`. False if that cannot be told.
pub fn is_own_socket(from: SocketAddr, to: SocketAddr) -> bool {
    let mut command = Command::new(LSOF);
    // Lists this account's sockets with that port by their addresses, and touches no file system that might hang.
    command.args(["-bwnP", "-Fn", "-a"]).arg(format!("-u{}", super::user_id())).arg(format!("-iTCP:{}", from.port()));
    let wanted = format!("n{from}->{to}");
    crate::process::ask(&mut command, LSOF_TIMEOUT).is_ok_and(|sockets| sockets.lines().any(|line| line == wanted))
}

/// The process with this id, if there is one.
pub fn process(pid: u32) -> Option<Process> {
    inspect(pid, ProcessRefreshKind::nothing().with_cpu(), entry)
}

/// The children of a process, in no particular order.
pub fn children(parent: u32) -> Vec<Process> {
    let table = table(ProcessesToUpdate::All, ProcessRefreshKind::nothing().with_cpu());
    table.processes().values().map(entry).filter(|p| p.parent == parent).collect()
}

/// The command line of a process; empty if it is gone.
pub fn arguments(pid: u32) -> Vec<String> {
    let to_args = |p: &sysinfo::Process| p.cmd().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    inspect(pid, ProcessRefreshKind::nothing().with_cmd(UpdateKind::Always), to_args).unwrap_or_default()
}

/// Makes the process started by `command` receive `signal` about a second after this process ends, for any reason.
pub fn dies_with_us(command: &mut Command, signal: Signal) {
    let parent = std::process::id();
    // SAFETY: `watch` allocates nothing and calls only getpid, fork, execv and _exit.
    unsafe { command.pre_exec(move || watch(parent, signal)) };
}

/// Makes this process receive `signal` about a second after its parent ends.
///
/// # Errors
/// The watching process cannot be started.
pub fn die_with_parent(signal: Signal) -> io::Result<()> {
    watch(parent_id(), signal)
}

/// Starts a [`WATCHER`] of the calling process.
fn watch(parent: u32, signal: Signal) -> io::Result<()> {
    // Ten digits at most, so each ends in a NUL.
    let mut numbers = [[0u8; 11]; 3];
    for (text, number) in numbers.iter_mut().zip([std::process::id(), parent, signal.as_raw().unsigned_abs()]) {
        write!(&mut text[..], "{number}")?;
    }
    let [own, parent, signal] = numbers.each_ref().map(|text| text.as_ptr().cast());
    let [shell, flag, script, name] = [c"/bin/sh", c"-c", WATCHER, c"quorum-watcher"].map(CStr::as_ptr);
    let argv = [shell, flag, script, name, own, parent, signal, std::ptr::null()];
    // SAFETY: `argv` is a null-terminated list of C strings, and the new process does nothing but exec or exit.
    unsafe {
        match libc::fork() {
            -1 => Err(io::Error::last_os_error()),
            0 => {
                libc::execv(shell, argv.as_ptr());
                libc::_exit(127)
            }
            _ => Ok(()),
        }
    }
}

fn table(which: ProcessesToUpdate, details: ProcessRefreshKind) -> System {
    let mut system = System::new();
    system.refresh_processes_specifics(which, true, details.without_tasks());
    system
}

fn inspect<T>(pid: u32, details: ProcessRefreshKind, read: impl FnOnce(&sysinfo::Process) -> T) -> Option<T> {
    let pid = Pid::from_u32(pid);
    table(ProcessesToUpdate::Some(&[pid]), details).process(pid).map(read)
}

fn entry(process: &sysinfo::Process) -> Process {
    Process {
        pid: process.pid().as_u32(),
        parent: process.parent().map_or(0, Pid::as_u32),
        name: process.name().to_string_lossy().into_owned(),
        stopped: matches!(process.status(), ProcessStatus::Stop | ProcessStatus::Tracing),
        ticks: process.accumulated_cpu_time(),
    }
}
