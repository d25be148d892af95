//! How `quorum status` queries a coordinator: over HTTP on this machine, or over gRPC from anywhere.

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorum_cluster::member::{Credentials, Link};
use quorum_labels::outcome::Outcome;
use quorum_proto::v1::StatusRequest;
use quorum_store::rundir::{ENDPOINTS, LEDGER, REPORT, RunDir};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size, in bytes.
const LARGEST: u64 = 16 << 20;

/// Default HTTP address of a coordinator.
const USUAL: &str = "127.0.0.1:7071";

/// Whom to ask. Without any of them 127.0.0.1:7071.
#[derive(Debug, Clone, Args)]
pub struct StatusOptions {
    /// Run directory. Without it or an address, 127.0.0.1:7071 is queried.
    #[arg(value_name = "RUN_DIR", conflicts_with = "http")]
    pub run_dir: Option<PathBuf>,
    /// HTTP address of the coordinator.
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// gRPC address of the coordinator, for remote or TLS clusters. Overrides RUN_DIR.
    #[arg(long, value_name = "URL", env = "QUORUM_COORDINATOR")]
    pub coordinator: Option<String>,
    #[command(flatten)]
    pub credentials: Credentials,
    /// Show only this worker or learner, and fail if it is not connected.
    #[arg(long, value_name = "ID", env = "QUORUM_ID")]
    pub member: Option<String>,
    /// Refresh every second until the run ends. Exits with 0 if it completes.
    #[arg(long, conflicts_with = "json")]
    pub watch: bool,
    /// Print JSON, as in a pipe. For a finished run, prints its report and exits with 1.
    #[arg(long)]
    pub json: bool,
}

/// A status client for the coordinator that the options name.
#[derive(Clone)]
pub(super) struct StatusClient(pub(super) StatusOptions);

impl StatusClient {
    /// Fetches the current status.
    pub(super) fn ask(&self) -> anyhow::Result<Value> {
        match (&self.0.coordinator, &self.0.run_dir) {
            (Some(url), _) if self.0.http.is_none() => call(url, &self.0),
            (_, Some(dir)) => found(dir, &self.0),
            _ => page(self.0.http.as_deref().unwrap_or(USUAL)),
        }
    }
}

/// Fetches the status over gRPC.
fn call(url: &str, options: &StatusOptions) -> anyhow::Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reply = runtime.block_on(async {
        let link = Link::new(&options.credentials.link(url.to_owned()))?;
        link.call("Status", TIMEOUT, link.cluster().status(StatusRequest {})).await
    });
    // A DNS lookup can hang for longer than the call's timeout, so do not wait for it.
    runtime.shutdown_background();
    Ok(serde_json::from_str(&reply?.json)?)
}

/// Queries the coordinator of a run directory: over gRPC if it uses TLS and `--tls-ca` is given, otherwise over HTTP.
fn found(dir: &Path, options: &StatusOptions) -> anyhow::Result<Value> {
    let endpoints = announced(dir)?;
    let text = |key: &str| endpoints.get(key).and_then(Value::as_str);
    let url = text("url").filter(|url| url.starts_with("https://"));
    if let Some(url) = url.filter(|_| options.credentials.tls_ca.is_some()) {
        return call(url, options);
    }
    let http = text("http").ok_or_else(|| anyhow!("{} names no HTTP address", dir.join(ENDPOINTS).display()))?;
    let answer = get(http, "/status");
    if answer.is_err() && url.is_none() && dir.join(REPORT).is_file() {
        bail!(finished(dir));
    }
    let word = quorum_core::shell::path(dir);
    let dir = dir.display();
    let body = answer.with_context(|| match url {
        Some(url) => format!(
            "the dashboard of the run in {dir} does not answer at {http}; from another machine, query {url}: give \
             --tls-ca and, as its workers have them, --token-file, --tls-cert and --tls-key"
        ),
        None => format!(
            "the coordinator of {dir} does not answer at {http}; if it was killed, resume with `quorum resume {word}`"
        ),
    })?;
    parsed(&body, http)
}

/// Fetches the status over HTTP.
fn page(http: &str) -> anyhow::Result<Value> {
    let body = get(http, "/status").with_context(|| {
        format!("no coordinator answers at {http}; give its run directory, or its HTTP address with --http")
    })?;
    parsed(&body, http)
}

fn parsed(body: &str, http: &str) -> anyhow::Result<Value> {
    serde_json::from_str(body).with_context(|| format!("{http} is not a coordinator's HTTP address"))
}

/// No coordinator answers because the run is over.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct RunFinished {
    message: String,
    /// Whether the model improved; `None` for reports written by older versions.
    pub outcome: Option<Outcome>,
    /// For `--json`: the report, and those fields of a live status that still apply.
    pub status: Value,
}

fn finished(dir: &Path) -> RunFinished {
    let report = std::fs::read_to_string(dir.join(REPORT)).unwrap_or_default();
    let report: Value = serde_json::from_str(&report).unwrap_or_default();
    let halted = report.get("halted").and_then(Value::as_str);
    let word = quorum_core::shell::path(dir);
    let dir = dir.display().to_string();
    let complete = format!(
        "the run in {dir} is finished: open it with `quorum view {word}`, export its model with `quorum export {word} \
         --to DIR`, or add steps with `quorum extend {word} --steps N`"
    );
    let state = if halted.is_some() { "halted" } else { "complete" };
    let outcome: Option<Outcome> = report.get("outcome").and_then(|found| serde_json::from_value(found.clone()).ok());
    RunFinished {
        message: halted.map_or(complete, str::to_owned),
        status: json!({"state": state, "outcome": outcome, "reason": halted, "run_dir": dir, "committed": report.get("steps"), "report": report}),
        outcome,
    }
}

/// Reads the endpoints that the coordinator wrote to its run directory.
fn announced(dir: &Path) -> anyhow::Result<Value> {
    RunDir::check(dir)?;
    let path = dir.join(ENDPOINTS);
    let text = std::fs::read_to_string(&path).map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound if dir.join(REPORT).is_file() => anyhow!(finished(dir)),
        std::io::ErrorKind::NotFound if dir.join(LEDGER).is_file() => anyhow!(
            "no coordinator runs in {dir}, and the run is not finished; resume with `quorum resume {word}`",
            dir = dir.display(),
            word = quorum_core::shell::path(dir)
        ),
        std::io::ErrorKind::NotFound => anyhow!("run directory {} holds no run", dir.display()),
        _ => anyhow!("{}: {e}", path.display()),
    })?;
    serde_json::from_str(&text).with_context(|| path.display().to_string())
}

/// A minimal HTTP/1.1 GET, which is enough for our own server.
fn get(address: &str, path: &str) -> anyhow::Result<String> {
    let resolved = address.to_socket_addrs()?.next().ok_or_else(|| anyhow!("the name has no address"))?;
    let mut stream = TcpStream::connect_timeout(&resolved, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nAccept: application/json\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.take(LARGEST).read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| {
        anyhow!(
            "the reply is not HTTP; if the coordinator uses HTTPS, pass --coordinator https://HOST:PORT and the flags \
             of a worker"
        )
    })?;
    let line = head.lines().next().unwrap_or_default();
    ensure!(line.split(' ').nth(1) == Some("200"), "it says: {line}");
    Ok(body.to_owned())
}
