//! Linux: /proc, control groups and `prctl`. Processes are not read through `sysinfo`, which on Linux raises the limit
//! of open files to the hard limit as a side effect.

use super::Signal;
use super::{OomKills, Process, Thread};
use std::io;
use std::os::unix::process::{CommandExt, parent_id};
use std::process::Command;

/// Identifies the running kernel: processes with the same id share file locks.
pub fn boot_id() -> Option<String> {
    read("/proc/sys/kernel/random/boot_id")
}

/// The process with this id, if there is one.
pub fn process(pid: u32) -> Option<Process> {
    parse_stat(&read(&format!("/proc/{pid}/stat"))?)
}

/// The children of a process, in no particular order.
pub fn children(parent: u32) -> Vec<Process> {
    numbered("/proc").filter_map(process).filter(|p| p.parent == parent).collect()
}

/// The command line of a process; empty if it is gone.
pub fn arguments(pid: u32) -> Vec<String> {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned).collect()
}

/// Makes the process started by `command` receive `signal` when the spawning thread ends, for any reason.
pub fn dies_with_us(command: &mut Command, signal: Signal) {
    let parent = std::process::id();
    // SAFETY: prctl, getppid and _exit are async-signal-safe, and nothing else happens between fork and exec.
    unsafe {
        command.pre_exec(move || {
            die_with_parent(signal)?;
            // The parent may have died before the line above.
            if parent_id() != parent {
                libc::_exit(1);
            }
            Ok(())
        });
    }
}

/// Makes this process receive `signal` when its parent ends.
///
/// # Errors
/// The kernel refuses the request.
pub fn die_with_parent(signal: Signal) -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(signal))?)
}

/// Returns the kernel's OOM kill counters.
pub fn oom_kills() -> OomKills {
    let counted = |path: &str| count(&read(path)?);
    let group =
        oom_counter_paths(&read("/proc/self/cgroup").unwrap_or_default()).iter().find_map(|place| counted(place));
    OomKills { group, machine: counted("/proc/vmstat") }
}

/// The lowest limit of this process's control group and its ancestors. Slurm sets it on an ancestor.
pub(super) fn memory_limit() -> Option<u64> {
    let own = read("/proc/self/cgroup").unwrap_or_default();
    list_limit_paths(&own).iter().filter_map(|path| read(path)?.parse().ok()).min()
}

/// The calling thread's [`Thread::id`].
pub(crate) fn thread_id() -> u32 {
    rustix::thread::gettid().as_raw_pid().cast_unsigned()
}

/// Runs `handler` on every thread of this process and returns the threads.
///
/// # Safety
/// `handler` runs as a signal handler.
pub(crate) unsafe fn interrupt_threads(handler: extern "C" fn(libc::c_int)) -> Vec<Thread> {
    let describe = |id| {
        let of = |file: &str| read(&format!("/proc/self/task/{id}/{file}"));
        Thread { id, name: of("comm").unwrap_or_default(), waits_in: of("wchan") }
    };
    let threads: Vec<Thread> = numbered("/proc/self/task").map(describe).collect();
    // SAFETY: only threads of this process are signalled, and the caller guarantees that the handler is safe.
    unsafe {
        libc::signal(libc::SIGRTMIN(), handler as libc::sighandler_t);
        for thread in &threads {
            libc::syscall(libc::SYS_tgkill, libc::getpid(), thread.id, libc::SIGRTMIN());
        }
    }
    threads
}

fn read(path: &str) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
}

/// The entries of a directory whose names are numbers.
fn numbered(dir: &str) -> impl Iterator<Item = u32> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Parses `pid (name) state ppid …`. The name may contain spaces and parentheses. CPU ticks are fields 14 and 15.
fn parse_stat(stat: &str) -> Option<Process> {
    let (pid, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let stopped = matches!(fields.next()?, "T" | "t");
    let parent = fields.next()?.parse().ok()?;
    let mut times = fields.skip(9).map(str::parse::<u64>);
    let ticks = times.next()?.ok()? + times.next()?.ok()?;
    Some(Process { pid: pid.parse().ok()?, parent, name: name.to_owned(), stopped, ticks })
}

/// A control group that accounts for memory.
struct MemoryGroup<'a> {
    mount: &'static str,
    /// Its path below `mount`, without a final slash.
    path: &'a str,
    oom_file: &'static str,
    limit_file: &'static str,
}

/// Finds the groups of version 2 and version 1 in the text of /proc/self/cgroup.
fn find_memory_groups(own: &str) -> Vec<MemoryGroup<'_>> {
    let mut groups = Vec::new();
    for line in own.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let path = path.trim_end_matches('/');
        if controllers.is_empty() {
            groups.push(MemoryGroup {
                mount: "/sys/fs/cgroup",
                path,
                oom_file: "memory.events",
                limit_file: "memory.max",
            });
        } else if controllers.split(',').any(|controller| controller == "memory") {
            groups.push(MemoryGroup {
                mount: "/sys/fs/cgroup/memory",
                path,
                oom_file: "memory.oom_control",
                limit_file: "memory.limit_in_bytes",
            });
        }
    }
    groups
}

/// Returns candidate paths of the cgroup's OOM counter, as seen from the host or a container.
fn oom_counter_paths(own: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for MemoryGroup { mount, path, oom_file, .. } in find_memory_groups(own) {
        paths.extend([format!("{mount}{path}/{oom_file}"), format!("{mount}/{oom_file}")]);
    }
    paths
}

/// Lists the files that may limit the cgroup's memory, from its own to the root's.
fn list_limit_paths(own: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for MemoryGroup { mount, path, limit_file, .. } in find_memory_groups(own) {
        let ancestors = std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0));
        paths.extend(ancestors.map(|path| format!("{mount}{path}/{limit_file}")));
    }
    paths
}

/// Parses the number after `oom_kill`.
fn count(text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_is_found_under_both_versions_of_control_groups() {
        let hybrid = "4:memory:/job/7\n1:cpu,cpuacct:/\n0::/\n";
        let expected = [
            "/sys/fs/cgroup/memory/job/7/memory.oom_control",
            "/sys/fs/cgroup/memory/memory.oom_control",
            "/sys/fs/cgroup/memory.events",
            "/sys/fs/cgroup/memory.events",
        ];
        assert_eq!(oom_counter_paths(hybrid), expected);
        assert_eq!(count("low 0\noom 3\noom_kill 2\noom_group_kill 0\n"), Some(2));
        assert_eq!(count("oom_kill_disable 0\nunder_oom 0\n"), None);
    }

    #[test]
    fn every_ancestor_of_the_control_group_may_limit_memory() {
        let expected = ["/job/7", "/job", ""].map(|path| format!("/sys/fs/cgroup{path}/memory.max"));
        assert_eq!(list_limit_paths("0::/job/7\n"), expected);
        assert_eq!(list_limit_paths("4:memory:/\n1:cpu:/job\n"), ["/sys/fs/cgroup/memory/memory.limit_in_bytes"]);
    }

    #[test]
    fn state_and_ticks_are_read() {
        let line = "42 (a) b (c) T 1 42 42 0 -1 4194560 100 0 0 0 17 5 0 0 20 0 3 0 100 1000 10";
        let expected = Process { pid: 42, parent: 1, name: "a) b (c".into(), stopped: true, ticks: 22 };
        assert_eq!(parse_stat(line), Some(expected));
        assert_eq!(parse_stat("nonsense"), None);
    }
}
