//! Async runtimes for commands, which are themselves synchronous.

use anyhow::{Context, anyhow};
use quorum_cluster::member::StopSignals;
use std::time::Duration;
use tokio::runtime::Runtime;

pub(crate) fn start_single_threaded_runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")
}

/// Drives a run on a runtime of its own.
pub(crate) fn block_on<T>(run: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")?;
    let result = runtime.block_on(run);
    // Tasks still waiting on a lost connection must not keep the process alive.
    runtime.shutdown_timeout(Duration::from_millis(500));
    result
}

/// Runs blocking `work`, but returns early on a stop signal, so that scratch directories are still cleaned up.
pub(crate) fn run_interruptibly<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let runtime = start_single_threaded_runtime()?;
    let result = runtime.block_on(async {
        let mut stop = StopSignals::watch()?;
        tokio::select! {
            result = tokio::task::spawn_blocking(work) => result.context("it ended abnormally")?,
            _ = stop.next() => Err(anyhow!("stopped")),
        }
    });
    runtime.shutdown_timeout(Duration::ZERO);
    result
}
