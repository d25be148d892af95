//! Starts the workers and the learner from this executable's directory and keeps them running. One OS thread owns the
//! children, because a parent-death signal is tied to the thread that spawned the child. The launcher knows nothing of
//! the run: it reports deaths and gives up after too many.

mod child;
mod group;
mod killed;
mod launch;
mod plan;
mod probe;
#[cfg(test)]
mod tests;

pub use launch::{Launch, LaunchError};
pub use plan::{Devices, LaunchSpec, check, plan};
pub use plan::{check_run, check_workers, executable, plan_workers};
pub use probe::CHECK;

use child::Child;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(20);
/// Time a child gets to exit after SIGTERM.
const GRACE: Duration = Duration::from_secs(3);

const RUNNING: u8 = 0;
/// Children may exit and are not restarted.
const FINISHING: u8 = 1;
const STOPPING: u8 = 2;

/// What happened to a child.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChildEvent {
    /// The child's process exited, so its leases can be released.
    Gone { pid: u32 },
    /// A wrapper such as mpirun exited, and its learner ranks with it.
    GroupGone,
    /// The child died and is being restarted.
    Restart { name: String, why: String },
    /// The child died too often, or could not be started.
    GaveUp { reason: String },
}

/// Names and process ids of the running children; cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Roster(Arc<Mutex<BTreeMap<String, u32>>>);

impl Roster {
    /// Returns (name, process id) pairs, sorted by name.
    pub fn list(&self) -> Vec<(String, u32)> {
        self.held().iter().map(|(name, pid)| (name.clone(), *pid)).collect()
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<String, u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports unresponsive processes to the launcher; cheap to clone.
#[derive(Debug, Clone)]
pub struct Hung(mpsc::Sender<u32>);

impl Hung {
    /// Kills the child with this process id if it shows no activity, and restarts it as after any death.
    /// Other process ids are ignored.
    pub fn process(&self, pid: u32) {
        // If the launcher is gone, so are its children.
        let _ = self.0.send(pid);
    }
}

/// The receiving end, for the launcher.
pub type HungInbox = mpsc::Receiver<u32>;

/// Creates the channel for reporting unresponsive processes.
pub fn hung() -> (Hung, HungInbox) {
    let (sender, inbox) = mpsc::channel();
    (Hung(sender), inbox)
}

/// The running children.
pub struct Launcher {
    order: Arc<AtomicU8>,
    thread: Option<JoinHandle<()>>,
}

impl Launcher {
    /// Starts all children.
    ///
    /// # Errors
    /// The thread cannot be started. A child that cannot be started is reported as `GaveUp`.
    pub fn start(
        launches: Vec<Launch>,
        logs: PathBuf,
        roster: Roster,
        hung: HungInbox,
        report: impl Fn(ChildEvent) + Send + 'static,
    ) -> Result<Self, LaunchError> {
        let order = Arc::new(AtomicU8::new(RUNNING));
        let seen = order.clone();
        let thread = std::thread::Builder::new()
            .name("launcher".into())
            .spawn(move || {
                let children = launches.into_iter().map(|l| Child::new(l, &logs, roster.clone())).collect();
                supervise(children, &seen, &hung, &report);
            })
            .map_err(LaunchError::Thread)?;
        Ok(Self { order, thread: Some(thread) })
    }

    /// Called when the run is over: waits for the children to exit, then sends SIGTERM, then SIGKILL.
    pub fn finish(mut self, timeout: Duration) {
        self.order.store(FINISHING, Ordering::Release);
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && self.thread.as_ref().is_some_and(|t| !t.is_finished()) {
            std::thread::sleep(POLL);
        }
        self.halt();
    }

    fn halt(&mut self) {
        self.order.store(STOPPING, Ordering::Release);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the launcher's thread failed");
        }
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        self.halt();
    }
}

fn supervise(mut children: Vec<Child>, order: &AtomicU8, hung: &HungInbox, report: &dyn Fn(ChildEvent)) {
    loop {
        for pid in hung.try_iter() {
            // A stopped process reacts only to SIGKILL; its exit is handled below like any other death.
            children.iter_mut().for_each(|c| c.suspect(pid));
        }
        let order = order.load(Ordering::Acquire);
        if order == STOPPING {
            return end_all(&mut children);
        }
        for child in &mut children {
            for event in child.look(order == RUNNING) {
                report(event);
            }
        }
        if order == FINISHING && children.iter().all(|c| !c.running()) {
            return;
        }
        std::thread::sleep(POLL);
    }
}

fn end_all(children: &mut [Child]) {
    children.iter().for_each(Child::ask_to_stop);
    let deadline = Instant::now() + GRACE;
    while Instant::now() < deadline && children.iter_mut().any(Child::still_running) {
        std::thread::sleep(POLL);
    }
    children.iter_mut().for_each(Child::kill);
}
