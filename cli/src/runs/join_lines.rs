//! The lines that join other machines to a run with `--host`. They hold secrets, so they go to a private file, and to
//! the screen only if that is a terminal. The runs that a command starts one after the other share their secrets.

use crate::options::RunOptions;
use anyhow::Context;
use quorum_cluster::logging::{is_json, line, notify};
use quorum_cluster::secret::{SECRET_VARIABLE, SecretRole};
use quorum_coordinator::authority::{Authority, Secrets, format_dashboard_lines, generate_hex, locate_folder};
use quorum_coordinator::service::{PublicAddress, addresses};
use quorum_core::RunConfig;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Tells a child run that its command has announced the lines.
const ANNOUNCED_VARIABLE: &str = "QUORUM_JOIN_LINES_ANNOUNCED";
static ANNOUNCED: AtomicBool = AtomicBool::new(false);
/// Tells a child run the id from which its command derives secrets.
const SECRETS_ID_VARIABLE: &str = "QUORUM_SECRETS_ID";
static SECRETS_ID: OnceLock<String> = OnceLock::new();
/// Holds that id in the work directory of a command whose own run is made last.
const SECRETS_ID_FILE: &str = "secrets-id";

/// The id from which a run's secrets are derived: its own, unless it is one of several that a command starts.
pub(crate) fn choose_secrets_id(run_id: &str) -> String {
    std::env::var(SECRETS_ID_VARIABLE).unwrap_or_else(|_| run_id.to_owned())
}

/// Returns an id for the unfinished work in `work`, which stays the same when the command is repeated.
pub(crate) fn identify_work(work: &Path) -> anyhow::Result<String> {
    let file = work.join(SECRETS_ID_FILE);
    if !file.is_file() {
        let written = quorum_core::durable::write(&file, generate_hex(8)?.as_bytes());
        written.with_context(|| format!("cannot write {}", file.display()))?;
    }
    std::fs::read_to_string(&file).with_context(|| file.display().to_string())
}

/// The join lines of a run, which are in their file already.
pub(crate) struct JoinLines {
    pub file: PathBuf,
    /// What to print; `None` if it has been printed.
    message: Option<String>,
}

impl JoinLines {
    /// Writes the lines of a run that listens at `grpc` and `http`. `run_dir` is given if a learner is to join.
    /// Returns `None` if the run uses no secrets.
    pub fn write(
        config: &RunConfig,
        secrets_id: &str,
        grpc: SocketAddr,
        http: SocketAddr,
        run_dir: Option<&Path>,
        options: &RunOptions,
    ) -> anyhow::Result<Option<Self>> {
        if !config.cluster.uses_secrets() {
            return Ok(None);
        }
        let name = format!("join-{}.txt", grpc.port());
        if ANNOUNCED.swap(true, Ordering::Relaxed) || std::env::var_os(ANNOUNCED_VARIABLE).is_some() {
            return Ok(Some(Self { file: locate_folder()?.join(name), message: None }));
        }

        let authority = Authority::open()?;
        let secrets = authority.derive_secrets(secrets_id);
        let is_resumed =
            run_dir.is_some_and(|dir| dir.join("metrics.jsonl").metadata().is_ok_and(|file| file.len() > 0));
        let mut lines = format_member_lines(&secrets, config, grpc, run_dir, options.auto.is_some())?;
        lines += &format_viewer_lines(&authority, &secrets, &PublicAddress::for_dashboard(&config.cluster, http));
        let file = authority.publish(&secrets, &name, &lines)?;

        let mut message = format!("the lines that join other machines are in {}", file.display());
        if is_resumed {
            message += "; processes that are still running rejoin by themselves";
        }
        if std::io::stderr().is_terminal() && !is_json() {
            message += &format!(":\n\n{lines}");
        }
        Ok(Some(Self { file, message: Some(message) }))
    }

    pub fn announce(&self) {
        match &self.message {
            Some(message) if is_json() => notify(message),
            // A terminal wraps the long lines in such a way that they can be copied.
            Some(message) => line(message),
            None => {}
        }
    }
}

/// Gives all runs that this command starts the secrets of `run_id`, and announces their lines before the first one,
/// unless each takes another port.
pub(crate) fn announce_early(
    config: &RunConfig,
    run_id: &str,
    run_dir: Option<&Path>,
    options: &RunOptions,
) -> anyhow::Result<()> {
    let secrets_id = SECRETS_ID.get_or_init(|| choose_secrets_id(run_id));
    // The run reports unusable addresses itself.
    let Ok((grpc, http)) = addresses(&config.cluster) else { return Ok(()) };
    if grpc.port() != 0
        && http.port() != 0
        && let Some(lines) = JoinLines::write(config, secrets_id, grpc, http, run_dir, options)?
    {
        lines.announce();
    }
    Ok(())
}

pub(crate) fn pass_to_child(child: &mut Command) {
    if ANNOUNCED.load(Ordering::Relaxed) {
        child.env(ANNOUNCED_VARIABLE, "1");
    }
    if let Some(id) = SECRETS_ID.get() {
        child.env(SECRETS_ID_VARIABLE, id);
    }
}

/// The secret goes into a variable, because other users of a machine can read its command lines.
fn format_member_lines(
    secrets: &Secrets,
    config: &RunConfig,
    grpc: SocketAddr,
    run_dir: Option<&Path>,
    uses_gpus: bool,
) -> anyhow::Result<String> {
    let url = quorum_core::shell::word(&PublicAddress::for_members(&config.cluster, grpc).url()).to_string();
    // While the voters answer, the coordinator takes no learner, and may not listen at all.
    let begins_late = config.teacher.has_voters() || config.replay_rows() > 0;
    let wait = if begins_late { " --join-seconds 86400" } else { "" };
    let format_line = |role, program: &str| {
        format!("{SECRET_VARIABLE}={} {program} --coordinator {url}{wait}", secrets.get(role).expose())
    };

    let mut lines = String::new();
    if let Some(run_dir) = run_dir {
        let run_dir = std::path::absolute(run_dir)?;
        lines += &format!("# On the learner's machine, which must have {} mounted at that path:\n", run_dir.display());
        let mut command = format_line(SecretRole::Learner, "learner");
        if config.learner.uses_torch() {
            command += if uses_gpus { " --backend torch --device cuda" } else { " --backend torch" };
        }
        let ranks = config.learner.ranks;
        if ranks > 1 {
            lines += &format!("# (on several machines: --ranks-per-node N --node-rank I --world {ranks} --insecure)\n");
            command += &format!(" --ranks-per-node {ranks}");
        }
        lines += &format!("{command}\n");
    }
    let worker = format_line(SecretRole::Worker, "rollout-worker");
    lines += &if uses_gpus {
        format!("# On each worker's machine:\n{worker} --device auto\n")
    } else {
        format!("# On each worker's machine (for GPUs, add --device auto):\n{worker}\n")
    };
    Ok(lines)
}

/// No other machine reaches a dashboard on loopback, and Prometheus needs no secret there.
fn format_viewer_lines(authority: &Authority, secrets: &Secrets, dashboard: &PublicAddress) -> String {
    let url = dashboard.url();
    if !dashboard.uses_tls {
        return format_dashboard_lines(secrets, &url);
    }
    let secret = secrets.viewer.expose();
    let pin = authority.format_curl_pin();
    // With --insecure, curl does without a CA, but sends nothing unless the server has the pinned key.
    format!(
        "# In a browser, which will warn of the private CA:
{url}/?token={secret}
# On Prometheus's machine:
curl -fsS --noproxy '*' --insecure --pinnedpubkey {pin} \
         -H 'Authorization: Bearer {secret}' --create-dirs -o 'quorum-prometheus/#1' \
         '{url}/prometheus/{{prometheus.yml,alerts.yml,ca.pem}}' && \
         prometheus --config.file=quorum-prometheus/prometheus.yml --storage.tsdb.path=quorum-prometheus/data \
         --web.listen-address=127.0.0.1:9090
"
    )
}
