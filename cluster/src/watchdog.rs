//! Dumps all thread stacks and exits if the process's owner task stalls.
//! That task checks the deadlines, so none fires while it hangs.

use crate::{logging, os};
use std::backtrace::Backtrace;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

/// Interval between checks. Checks are counted instead of wall time, so a suspended process does not count as stalled.
const LOOK: Duration = Duration::from_millis(250);
/// How long threads get to capture their stacks.
const ANSWER: Duration = Duration::from_secs(1);
/// Seconds after which the kernel kills a process that also hangs while dumping its stacks.
const DUMP_TIMEOUT_SECONDS: u32 = 30;

/// Stacks by thread id.
static STACKS: Mutex<BTreeMap<u32, Backtrace>> = Mutex::new(BTreeMap::new());

/// Watches until it is dropped.
pub struct Watchdog {
    _stop: mpsc::Sender<()>,
}

impl Watchdog {
    /// Starts the watchdog. If `ticks` does not advance for `seconds`, it logs all stacks and `error`, and exits with
    /// status 1.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(ticks: Arc<AtomicU64>, seconds: f64, error: String) -> std::io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let watch = move || {
            let mut seen = 0;
            let mut still = Duration::ZERO;
            while stopped.recv_timeout(LOOK) == Err(mpsc::RecvTimeoutError::Timeout) {
                let now = ticks.load(Ordering::Relaxed);
                still = if std::mem::replace(&mut seen, now) == now { still + LOOK } else { Duration::ZERO };
                if still.as_secs_f64() > seconds {
                    end(&error);
                }
            }
        };
        std::thread::Builder::new().name("watchdog".into()).spawn(watch)?;
        Ok(Self { _stop: stop })
    }
}

fn end(error: &str) -> ! {
    // SAFETY: takes no pointers.
    unsafe { libc::alarm(DUMP_TIMEOUT_SECONDS) };
    for (stack, threads) in stacks() {
        logging::notify(&format!("thread {}:\n{}", threads.join(", "), stack.trim_end()));
    }
    logging::fail(error);
    // SAFETY: takes no pointers. Unlike `exit`, it runs no handlers that could wait for the hung thread.
    unsafe { libc::_exit(1) }
}

/// Stacks as text, each with the names of the threads that have it.
fn stacks() -> BTreeMap<String, Vec<String>> {
    // SAFETY: the handler allocates, and so may deadlock a thread that was allocating; the alarm ends the process then.
    let threads = unsafe { os::interrupt_threads(capture_stack) };
    std::thread::sleep(ANSWER);
    let captured = STACKS.lock().map(|mut stacks| std::mem::take(&mut *stacks)).unwrap_or_default();
    let mut stacks: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for os::Thread { id, name, waits_in } in threads {
        let silent =
            || format!("   takes no signal; the kernel holds it in {}", waits_in.as_deref().unwrap_or("a system call"));
        let stack = captured.get(&id).map_or_else(silent, Backtrace::to_string);
        stacks.entry(stack).or_default().push(format!("{name} ({id})"));
    }
    stacks
}

extern "C" fn capture_stack(_: libc::c_int) {
    let stack = Backtrace::force_capture();
    if let Ok(mut stacks) = STACKS.lock() {
        stacks.insert(os::thread_id(), stack);
    }
}
