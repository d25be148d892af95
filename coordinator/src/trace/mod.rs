//! Turns a run's events into spans: one trace per step, one span per lease. They go to a file for Perfetto (`--trace`),
//! to an OpenTelemetry collector (`--otlp`), or to both. Neither can block the run: a slow sink drops spans and logs a
//! warning.

mod chrome;
#[cfg(feature = "otel")]
mod otlp;
mod tracer;

pub use chrome::FILE;
pub use tracer::{Sink, Span, Tracer, Value};

use quorum_store::record::Event;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// Where to send spans.
#[derive(Debug, Clone, Default)]
pub struct TraceOptions {
    /// Whether to write `trace.json` in the run directory.
    file: bool,
    /// The gRPC address of a collector.
    otlp: Option<String>,
}

impl TraceOptions {
    /// Takes the values of `--trace` and `--otlp`. Without `otlp`, uses the collector named in the environment.
    ///
    /// # Errors
    /// This build cannot send to a collector.
    pub fn new(file: bool, otlp: Option<&str>) -> anyhow::Result<Self> {
        Ok(Self { file, otlp: collector(otlp)? })
    }
}

/// A run's tracer, shared by all sources of events.
pub struct Trace(Mutex<Tracer>);

impl Trace {
    /// Opens the requested sinks; `None` if there are none. Must be called on the runtime that will export the spans.
    ///
    /// # Errors
    /// The file cannot be written, or the collector's address is invalid.
    pub fn start(
        options: &TraceOptions,
        dir: &Path,
        run_id: &str,
        epoch: u64,
        steps: u64,
    ) -> anyhow::Result<Option<Self>> {
        let mut sinks: Vec<Box<dyn Sink>> = Vec::new();
        if options.file {
            sinks.push(Box::new(chrome::File::open(&dir.join(FILE))?));
        }
        if let Some(url) = &options.otlp {
            sinks.push(exporter(url, run_id)?);
        }
        Ok((!sinks.is_empty()).then(|| Self(Mutex::new(Tracer::new(run_id, epoch, steps, sinks)))))
    }

    pub fn event(&self, event: &Event) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).event(event, SystemTime::now());
    }

    /// Ends open spans and flushes the sinks, taking at most two seconds for each.
    pub fn close(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).close(SystemTime::now());
    }
}

/// The collector's address, from the flag or else the environment.
fn collector(flag: Option<&str>) -> anyhow::Result<Option<String>> {
    const VARIABLE: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
    let found = std::env::var(VARIABLE).ok().filter(|url| !url.is_empty());
    if cfg!(feature = "otel") {
        return Ok(flag.map(str::to_owned).or(found));
    }
    if let Some(url) = flag {
        anyhow::bail!(
            "--otlp {url}: this coordinator was built without traces; build or install it with `--features \
             otel`, or take --trace, which needs no collector"
        );
    }
    if found.is_some() {
        tracing::warn!("{VARIABLE} is set, but this coordinator was built without feature otel: no traces are sent");
    }
    Ok(None)
}

#[cfg(feature = "otel")]
fn exporter(url: &str, run_id: &str) -> anyhow::Result<Box<dyn Sink>> {
    Ok(Box::new(otlp::Collector::dial(url, run_id)?))
}

#[cfg(not(feature = "otel"))]
fn exporter(url: &str, _: &str) -> anyhow::Result<Box<dyn Sink>> {
    anyhow::bail!("{url}: built without feature otel")
}
