//! Processes that this one started.

pub use crate::os::dies_with_us;

/// Kills a child that leads a process group of its own, with all that it started in turn. It must not have been waited for: its number may be another's then.
pub fn kill_group(leader: u32) {
    if let Ok(group) = i32::try_from(leader) {
        // SAFETY: a signal to the group of a child that is not reaped yet, so the number is still its own.
        unsafe { libc::kill(-group, libc::SIGKILL) };
    }
}
