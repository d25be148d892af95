//! How `quorum status` queries a coordinator: over HTTP on this machine, or over gRPC from anywhere.

use crate::labelling::run_dir::refuse_labelling;
use crate::runs::runtime::start_single_threaded_runtime;
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorum_cluster::member::{Credentials, Link, LinkOptions};
use quorum_coordinator::authority::Authority;
use quorum_core::drift::Drift;
use quorum_proto::v1::StatusRequest;
use quorum_store::rundir::{ENDPOINTS, LEDGER, REPORT, RunDir};
use quorum_votes::outcome::Outcome;
use reqwest::StatusCode;
use reqwest::blocking::ClientBuilder;
use reqwest::redirect::Policy;
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 16 << 20;

/// Default HTTP address of a coordinator.
const DEFAULT_ADDRESS: &str = "127.0.0.1:7071";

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

/// Fetches the current status from the coordinator that the options name.
pub(super) fn fetch_status(options: &StatusOptions) -> anyhow::Result<Value> {
    match (&options.coordinator, &options.run_dir) {
        (Some(url), _) if options.http.is_none() => fetch_over_grpc(&options.credentials.link(url.clone())),
        (_, Some(dir)) => fetch_by_run_dir(dir, options),
        _ => fetch_over_http(options.http.as_deref().unwrap_or(DEFAULT_ADDRESS), &options.credentials),
    }
}

fn fetch_over_grpc(options: &LinkOptions) -> anyhow::Result<Value> {
    let runtime = start_single_threaded_runtime()?;
    let reply = runtime.block_on(async {
        let link = Link::new(options)?;
        link.call("Status", TIMEOUT, link.cluster().status(StatusRequest {})).await
    });
    // A DNS lookup can hang for longer than the call's timeout, so do not wait for it.
    runtime.shutdown_background();
    Ok(serde_json::from_str(&reply?.json)?)
}

/// Queries the coordinator of a run directory: over gRPC if it uses TLS and there is a secret or `--tls-ca`, otherwise
/// over HTTP.
fn fetch_by_run_dir(dir: &Path, options: &StatusOptions) -> anyhow::Result<Value> {
    let endpoints = read_endpoints(dir)?;
    let text = |key: &str| endpoints.get(key).and_then(Value::as_str);
    let tls_url = text("url").filter(|url| url.starts_with("https://"));
    if let Some(url) = tls_url {
        let mut link = options.credentials.link(url.to_owned());
        if endpoints["uses_secrets"] == true && !link.has_secret() {
            let missing = "the run needs a secret: set QUORUM_SECRET to one from its join lines";
            let authority = Authority::find()?.context(missing)?;
            link.secret = Some(authority.derive_secrets(text("secrets_id").context(missing)?).viewer);
        }
        if link.has_secret() || link.tls_ca.is_some() {
            return fetch_over_grpc(&link);
        }
    }

    let http = text("http").ok_or_else(|| anyhow!("{} names no HTTP address", dir.join(ENDPOINTS).display()))?;
    let answer = request_status(http, &options.credentials);
    if answer.is_err() && tls_url.is_none() && dir.join(REPORT).is_file() {
        bail!(describe_finished_run(dir));
    }

    let quoted_dir = quorum_core::shell::path(dir);
    let dir = dir.display();
    let body = answer.with_context(|| match tls_url {
        Some(url) => format!(
            "the dashboard of the run in {dir} does not answer at {http}; from another machine, query {url}: give \
             --tls-ca and, as its workers have them, --token-file, --tls-cert and --tls-key"
        ),
        None => format!(
            "the coordinator of {dir} does not answer at {http}; if it was killed, resume with `quorum resume \
             {quoted_dir}`"
        ),
    })?;
    parse_status(&body, http)
}

fn fetch_over_http(http: &str, credentials: &Credentials) -> anyhow::Result<Value> {
    let body = request_status(http, credentials).with_context(|| {
        format!("no coordinator answers at {http}; give its run directory, or its HTTP address with --http")
    })?;
    parse_status(&body, http)
}

fn parse_status(body: &str, http: &str) -> anyhow::Result<Value> {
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

fn describe_finished_run(dir: &Path) -> RunFinished {
    let report = std::fs::read_to_string(dir.join(REPORT)).unwrap_or_default();
    let report: Value = serde_json::from_str(&report).unwrap_or_default();
    let halted = report.get("halted").and_then(Value::as_str);
    let quoted_dir = quorum_core::shell::path(dir);
    let dir = dir.display().to_string();
    let outcome: Option<Outcome> = report.get("outcome").and_then(|found| serde_json::from_value(found.clone()).ok());
    let mut complete = format!("the run in {dir} is finished: open it with `quorum view {quoted_dir}`");
    let drift: Option<Drift> = report.get("drift").and_then(|found| serde_json::from_value(found.clone()).ok());
    if let Some(drift) = drift.filter(Drift::has_drifted) {
        complete += &format!("\ndrifted: {}\n{}", drift.line, drift.advise_with_command(dir.as_ref()));
    } else if !outcome.as_ref().is_some_and(|outcome| outcome.nothing_learned) {
        complete += &format!(
            ", export its model with `quorum export {quoted_dir} --to DIR`, or add steps with `quorum extend \
             {quoted_dir} --steps N`"
        );
    }

    let state = if halted.is_some() { "halted" } else { "complete" };
    let status = json!({
        "state": state,
        "outcome": outcome,
        "reason": halted,
        "run_dir": dir,
        "committed": report.get("steps"),
        "report": report,
    });
    RunFinished { message: halted.map_or(complete, str::to_owned), outcome, status }
}

/// Reads the endpoints that the coordinator wrote to its run directory.
fn read_endpoints(dir: &Path) -> anyhow::Result<Value> {
    RunDir::check(dir)?;
    refuse_labelling(dir)?;
    let path = dir.join(ENDPOINTS);
    match std::fs::read_to_string(&path) {
        Ok(text) => serde_json::from_str(&text).with_context(|| path.display().to_string()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(explain_missing_endpoints(dir)),
        Err(error) => bail!("{}: {error}", path.display()),
    }
}

fn explain_missing_endpoints(dir: &Path) -> anyhow::Error {
    if let Err(pending) = crate::runs::pending::refuse(dir) {
        pending
    } else if dir.join(REPORT).is_file() {
        anyhow!(describe_finished_run(dir))
    } else if dir.join(LEDGER).is_file() {
        anyhow!(
            "no coordinator runs in {}, and the run is not finished. If it is still starting, ask again; otherwise \
             resume with `quorum resume {}`",
            dir.display(),
            quorum_core::shell::path(dir)
        )
    } else {
        anyhow!("run directory {} holds no run", dir.display())
    }
}

fn request_status(address: &str, credentials: &Credentials) -> anyhow::Result<String> {
    ensure!(!address.contains('/') && address.contains(':'), "invalid socket address; give HOST:PORT");
    let builder = quorum_cluster::http::plain_client().no_proxy().redirect(Policy::none());
    let client = ClientBuilder::from(builder).timeout(TIMEOUT).build()?;
    let url = format!("http://{address}/status");
    let request = || client.get(&url).header("accept", "application/json");
    let mut response = request().send().map_err(explain_failure)?;
    // Credentials go out only if they are asked for, and never in plain text to another machine.
    if response.status() == StatusCode::UNAUTHORIZED
        && quorum_chat::is_loopback(&url)
        && let Some(token) = credentials.link(url.clone()).read_token()?
        && let Some(header) = token.header()
    {
        response = request().header("authorization", header.as_bytes()).send().map_err(explain_failure)?;
    }
    ensure!(
        response.status() != StatusCode::UNAUTHORIZED,
        "the run is private: ask under the account that started it, or give its secret or token"
    );
    ensure!(response.status() == StatusCode::OK, "it says: {:?} {}", response.version(), response.status());

    let mut body = String::new();
    response.take(MAX_RESPONSE_BYTES).read_to_string(&mut body)?;
    Ok(body)
}

fn explain_failure(error: reqwest::Error) -> anyhow::Error {
    if error.is_builder() || error.is_connect() || error.is_timeout() {
        return anyhow!("{}", anyhow!(error).root_cause());
    }
    anyhow!(
        "the reply is not HTTP; if the coordinator uses HTTPS, give its run directory, or --coordinator \
         https://HOST:PORT and the secret or flags of a worker"
    )
}
