//! Updates the worker's metrics, which are declared in core's catalogue.

use crate::error::WorkerError;
use crate::load::LOAD;
use quorum_cluster::member::{PageOptions, set_ready, start_metrics};
use quorum_core::metric;
use quorum_proto::v1;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Update interval of the engine gauges.
const SHOWN: Duration = Duration::from_secs(1);

static NAME: OnceLock<String> = OnceLock::new();

/// Installs the recorder and serves it; returns the page's address, empty if another recorder is installed (tests).
///
/// # Errors
/// The address of --metrics cannot be used.
pub async fn start(page: &PageOptions) -> Result<String, WorkerError> {
    start_metrics(page).await.map_err(|source| WorkerError::Start { what: "the metrics endpoint", source })
}

/// Sets the worker label, starts the engine gauges and initializes counters to zero.
/// Otherwise rates would miss a counter's first event.
pub fn of_worker(name: &str) {
    let _ = NAME.set(name.to_owned());
    metric::announce(&[("candle", cfg!(feature = "candle")), ("cuda", cfg!(feature = "cuda"))]);
    for reason in ["stop", "length", "error", "cancelled"] {
        metric::ROLLOUT_COMPLETIONS.with([reason]).increment(0);
    }
    for reason in ["checksum", "disconnected", "timeout"] {
        metric::WEIGHT_SYNC_FAILURES.with([reason]).increment(0);
    }
    metric::ROLLOUT_GENERATED_TOKENS.with([worker()]).increment(0);
    metric::ROLLOUT_PROMPT_TOKENS.with([worker()]).increment(0);
    tokio::spawn(show());
}

fn worker() -> &'static str {
    NAME.get().map_or("", String::as_str)
}

/// Counts one finished group.
pub fn group(group: &v1::GroupMsg) {
    let mut tokens = 0;
    for completion in &group.completions {
        let reason = if completion.finish == v1::Finish::Stop as i32 { "stop" } else { "length" };
        metric::ROLLOUT_COMPLETIONS.with([reason]).increment(1);
        metric::ROLLOUT_RESPONSE_LENGTH_TOKENS.with([]).record(completion.tokens.len() as f64);
        tokens += completion.tokens.len() as u64;
    }
    metric::ROLLOUT_GENERATED_TOKENS.with([worker()]).increment(tokens);
}

/// Counts prefilled prompt tokens, once per prompt regardless of its number of samples.
pub fn prefilled(tokens: usize) {
    metric::ROLLOUT_PROMPT_TOKENS.with([worker()]).increment(tokens as u64);
}

/// Counts completions that failed or were cancelled.
pub fn lost(reason: &'static str, samples: usize) {
    metric::ROLLOUT_COMPLETIONS.with([reason]).increment(samples as u64);
}

/// Records the version now being served and marks the worker ready.
pub fn serves(version: u64) {
    metric::ROLLOUT_WEIGHT_VERSION.with([worker()]).set(version as f64);
    set_ready(true);
}

/// Updates the engine gauges every second, forever.
async fn show() {
    let mut began = (Instant::now(), LOAD.busy());
    loop {
        tokio::time::sleep(SHOWN).await;
        let now = (Instant::now(), LOAD.busy());
        let wall = (now.0 - began.0).as_secs_f64();
        let busy = (now.1.saturating_sub(began.1)).as_secs_f64();
        began = now;
        metric::ROLLOUT_IDLE_RATIO.with([worker()]).set((1.0 - busy / wall.max(1e-9)).clamp(0.0, 1.0));
        metric::ROLLOUT_QUEUE_DEPTH.with([worker()]).set(LOAD.waiting() as f64);
        metric::ROLLOUT_RUNNING_REQUESTS.with([worker()]).set(LOAD.running() as f64);
        metric::ROLLOUT_KV_CACHE_USAGE_RATIO.with([worker()]).set(quorum_engine::kv_usage_ratio());
    }
}
