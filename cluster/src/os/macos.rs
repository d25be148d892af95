//! macOS-specific calls. The rest is in `portable.rs`.

use super::{OomKills, Thread};
use std::ffi::CStr;
use std::ptr::null_mut;

/// Identifies the running kernel: processes with the same id share file locks.
pub fn boot_id() -> Option<String> {
    let mut id = [0u8; 64];
    let mut size = id.len();
    // SAFETY: the name is a C string, and `id` has room for `size` bytes.
    let status = unsafe {
        libc::sysctlbyname(c"kern.bootsessionuuid".as_ptr(), id.as_mut_ptr().cast(), &mut size, null_mut(), 0)
    };
    text(&id).filter(|id| status == 0 && !id.is_empty())
}

/// macOS publishes no such counts.
pub fn oom_kills() -> OomKills {
    OomKills::default()
}

/// macOS has no control groups.
pub(super) fn memory_limit() -> Option<u64> {
    None
}

/// The calling thread's [`Thread::id`].
pub(crate) fn thread_id() -> u32 {
    // SAFETY: the calling thread exists.
    unsafe { libc::pthread_mach_thread_np(libc::pthread_self()) }
}

/// Runs `handler` on every thread of this process and returns the threads.
/// Leaks the kernel's list, so call it only just before exit.
///
/// # Safety
/// `handler` runs as a signal handler.
pub(crate) unsafe fn interrupt_threads(handler: extern "C" fn(libc::c_int)) -> Vec<Thread> {
    let mut ports = null_mut();
    let mut count = 0;
    // SAFETY: on success the kernel has allocated `count` ports. macOS validates pthread handles, so a thread may end
    // meanwhile.
    unsafe {
        #[expect(deprecated, reason = "libc points to another crate for the same symbol")]
        let task = libc::mach_task_self();
        if libc::task_threads(task, &mut ports, &mut count) != libc::KERN_SUCCESS {
            return Vec::new();
        }
        let describe = |&id: &u32| {
            let mut name = [0u8; 64];
            libc::pthread_getname_np(libc::pthread_from_mach_thread_np(id), name.as_mut_ptr().cast(), name.len());
            Thread { id, name: text(&name).unwrap_or_default(), waits_in: None }
        };
        let threads: Vec<Thread> = std::slice::from_raw_parts(ports, count as usize).iter().map(describe).collect();
        libc::signal(libc::SIGUSR2, handler as libc::sighandler_t);
        for thread in &threads {
            libc::pthread_kill(libc::pthread_from_mach_thread_np(thread.id), libc::SIGUSR2);
        }
        threads
    }
}

/// macOS has no BBR.
pub fn keep_window_if_distant(_socket: &impl std::os::fd::AsFd) {}

fn text(buffer: &[u8]) -> Option<String> {
    Some(CStr::from_bytes_until_nul(buffer).ok()?.to_string_lossy().into_owned())
}
