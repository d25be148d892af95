//! The lines that join other machines to a run with `--host`. They hold secrets, so they go to a private file, and to
//! the screen only if that is a terminal.

use crate::options::RunOptions;
use quorum_cluster::logging::{is_json, line, notify};
use quorum_cluster::secret::{SECRET_VARIABLE, SecretRole};
use quorum_core::RunConfig;
use quorum_server::authority::{Authority, locate_folder};
use quorum_server::service::{PublicAddress, addresses};
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// Tells a child run that its command has announced the lines.
const ANNOUNCED_VARIABLE: &str = "QUORUM_JOIN_LINES_ANNOUNCED";
static ANNOUNCED: AtomicBool = AtomicBool::new(false);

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
        let is_resumed =
            run_dir.is_some_and(|dir| dir.join("metrics.jsonl").metadata().is_ok_and(|file| file.len() > 0));
        let mut lines = format_member_lines(&authority, config, grpc, run_dir, options.auto.is_some())?;
        lines += &format_viewer_lines(&authority, &PublicAddress::for_dashboard(&config.cluster, http));
        let file = authority.write_private(&name, &lines)?;

        let mut message = format!("the lines that join other machines are in {}", file.display());
        if authority.is_new {
            message += ", and stay valid for later runs";
        } else if is_resumed {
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

/// Announces the lines before a command's first run, unless each of its runs takes another port.
pub(crate) fn announce_early(config: &RunConfig, run_dir: Option<&Path>, options: &RunOptions) -> anyhow::Result<()> {
    // The run reports unusable addresses itself.
    let Ok((grpc, http)) = addresses(&config.cluster) else { return Ok(()) };
    if grpc.port() != 0
        && http.port() != 0
        && let Some(lines) = JoinLines::write(config, grpc, http, run_dir, options)?
    {
        lines.announce();
    }
    Ok(())
}

pub(crate) fn pass_to_child(child: &mut Command) {
    if ANNOUNCED.load(Ordering::Relaxed) {
        child.env(ANNOUNCED_VARIABLE, "1");
    }
}

/// The secret goes into a variable, because other users of a machine can read its command lines.
fn format_member_lines(
    authority: &Authority,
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
        format!("{SECRET_VARIABLE}={} {program} --coordinator {url}{wait}", authority.secret(role).expose())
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

/// A dashboard on loopback needs no secret, and no other machine reaches it.
fn format_viewer_lines(authority: &Authority, dashboard: &PublicAddress) -> String {
    if !dashboard.uses_tls {
        return String::new();
    }
    let url = dashboard.url();
    let secret = authority.secret(SecretRole::Viewer).expose();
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
