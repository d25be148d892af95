//! Core count and shutdown signals.

use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Cores this process may use, at least 1.
pub fn cores() -> usize {
    quorum_core::parallel::count_cores()
}

/// Listens for SIGTERM, SIGINT and SIGHUP (terminal closed).
/// SIGHUP is skipped if it was ignored at startup, as under `nohup`.
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the handlers, after which these signals no longer terminate the process. Needs a Tokio runtime.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn watch() -> io::Result<Self> {
        // Installing a handler would stop the signal from being ignored.
        let hangup = if ignored(libc::SIGHUP) { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())?, hangup })
    }

    /// Waits for the next signal and returns its number.
    pub async fn next(&mut self) -> u8 {
        let hangup = async {
            match &mut self.hangup {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => 15,
            _ = self.interrupt.recv() => 2,
            _ = hangup => 1,
        }
    }
}

fn ignored(signal: libc::c_int) -> bool {
    let mut now = std::mem::MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: with a null new action the call only writes the current one, for which all zeros is a valid value.
    unsafe {
        libc::sigaction(signal, std::ptr::null(), now.as_mut_ptr()) == 0
            && now.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

/// Completes on the next shutdown signal, or never if handlers cannot be installed.
pub async fn shutdown_signal() {
    match StopSignals::watch() {
        Ok(mut signals) => drop(signals.next().await),
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lost_terminal_asks_to_stop_unless_that_was_to_be_ignored() {
        // SAFETY: no other test in this process uses the signal.
        unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
        assert!(StopSignals::watch().unwrap().hangup.is_none());
        // SAFETY: as above; the signal is raised only after a handler is installed.
        unsafe { libc::signal(libc::SIGHUP, libc::SIG_DFL) };
        let mut signals = StopSignals::watch().unwrap();
        unsafe { libc::raise(libc::SIGHUP) };
        assert_eq!(signals.next().await, 1);
    }
}
