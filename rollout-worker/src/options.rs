//! Command line of the worker. Everything else comes from the coordinator at Join.

use crate::relay::RelayOptions;
use crate::sampler::ServerKind;
use clap::Parser;
use quorum_cluster::foreign::to_id;
use quorum_cluster::logging::LogSpec;
use quorum_cluster::member::{MemberFlags, cores};
use quorum_engine::{Device, Devices, EngineError};
use std::path::PathBuf;

/// Generates and votes for a Quorum run; joins and leaves at any time.
#[derive(Debug, Clone, Parser)]
#[command(name = "rollout-worker", version)]
pub struct Options {
    #[command(flatten)]
    pub member: MemberFlags,
    /// Where to compute: cpu, candle-cpu or cuda:N; several are separated by commas and get an engine each;
    /// several joined with + (cuda:0+cuda:1) are one engine and hold a part of the model each.
    #[arg(long, value_name = "DEVICE", value_delimiter = ',', default_value = "cpu")]
    pub device: Vec<Devices>,
    /// vLLM or SGLang servers that sample in place of our own engine, http://HOST:PORT; several are separated by commas. docs/engines.md says how to
    /// start them.
    #[arg(long, value_name = "URL", value_delimiter = ',', env = "QUORUM_ENGINE_URL", value_parser = engine_url)]
    pub engine_url: Vec<String>,
    /// What these servers are; without it sglang if --engine-launch runs that, else vllm. A key that they ask for goes into QUORUM_ENGINE_KEY.
    #[arg(long, value_name = "KIND", requires = "engine_url")]
    pub engine: Option<ServerKind>,
    /// Send weights to vLLM by NCCL in place of files, from this GPU, which none of the servers may use. Needs --features nccl.
    #[arg(long, value_name = "cuda:N", requires = "engine_url", value_parser = cuda_device)]
    pub engine_nccl: Option<usize>,
    /// Directory in which these servers find each version of the weights, which they must see under the same name; without it, that for temporary files.
    #[arg(long, value_name = "DIR", requires = "engine_url")]
    pub engine_dir: Option<PathBuf>,
    /// Command that starts the server at --engine-url, e.g. 'vllm serve MODEL_DIR'; it ends with the worker, and is started again if it ends before.
    /// In it {port} is the server's port, and n in such braces its number from 0 on. One for all servers, or one for each.
    #[arg(long, value_name = "COMMAND", requires = "engine_url")]
    pub engine_launch: Vec<String>,
    /// Only say whether this executable can compute on --device here: asked by the coordinator before a run begins.
    #[arg(long, hide = true)]
    pub check_device: bool,
    /// Threads of the engines together; 0 = one a core. Never changes a result.
    #[arg(long, default_value_t = 0)]
    pub threads: usize,
    /// Name of this worker, stable over reconnects.
    #[arg(long, value_name = "NAME", env = "QUORUM_ID")]
    pub id: Option<String>,
    /// Address on which weights are handed on to other workers, or "off". Without it: a free port if the coordinator is on this machine, else off.
    /// Beyond this machine it needs --tls-cert, --tls-key and --token-file, or --insecure.
    #[arg(long, value_name = "HOST:PORT", env = "QUORUM_RELAY")]
    pub relay: Option<String>,
    /// Directory for weights beyond 64 MB that are handed on while they arrive; without it, versions are handed on once they are complete, and frozen
    /// weights that large are not.
    #[arg(long, value_name = "DIR")]
    pub relay_dir: Option<PathBuf>,
    /// After the end of a run look for the next one of the same coordinator every 30 s instead of exiting: for supervisors that start again
    /// whatever ends.
    #[arg(long)]
    pub stay: bool,
    /// What is logged to stderr, e.g. info or quorum_rollout_worker=debug; with json in front (json,info) or alone as JSON lines.
    #[arg(long, value_name = "[json,]FILTER", default_value = "info")]
    pub log: LogSpec,
}

/// This machine's name, as identifiers hold it.
pub(crate) fn host() -> String {
    to_id(&quorum_cluster::os::hostname())
}

fn engine_url(text: &str) -> Result<String, String> {
    let url = text.trim().trim_end_matches('/');
    let host = url.strip_prefix("http://").unwrap_or_default();
    match host.is_empty() || host.contains('/') {
        true => Err("give http://HOST:PORT, of a server on this machine or in a network that you trust".into()),
        false => Ok(url.to_owned()),
    }
}

fn cuda_device(text: &str) -> Result<usize, String> {
    text.strip_prefix("cuda:").and_then(|n| n.parse().ok()).ok_or_else(|| "give a GPU, e.g. cuda:0".into())
}

impl Options {
    /// What the servers of `--engine-url` are.
    pub fn server_kind(&self) -> ServerKind {
        let runs = |command: &String| command.contains("sglang serve") || command.contains("sglang.launch_server");
        self.engine.unwrap_or(if self.engine_launch.iter().any(runs) { ServerKind::Sglang } else { ServerKind::Vllm })
    }

    /// How weights are handed on.
    pub fn relay(&self) -> RelayOptions {
        let (listen, dir) = (self.relay.clone(), self.relay_dir.clone());
        RelayOptions { listen, dir, link: self.member.link(), insecure: self.member.insecure }
    }

    /// `--id`, or host and process number.
    pub fn caller_id(&self) -> String {
        self.id.clone().unwrap_or_else(|| format!("worker-{}-{}", host(), std::process::id()))
    }

    /// Threads of one engine: a share of `--threads`, or of the cores.
    pub fn threads(&self) -> usize {
        let all = if self.threads == 0 { cores() } else { self.threads };
        (all / self.device.len().max(1)).max(1)
    }

    /// The command that starts server number `i`.
    pub fn engine_command(&self, i: usize) -> Option<&String> {
        self.engine_launch.get(i).or(self.engine_launch.first())
    }

    /// Where engines that are servers find their weights.
    pub fn engine_dir(&self) -> PathBuf {
        self.engine_dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    /// Refuses devices that this executable or this machine does not have, or that are named twice.
    ///
    /// # Errors
    /// Names the device and what is missing.
    pub fn check_devices(&self) -> Result<(), EngineError> {
        for (i, devices) in self.device.iter().enumerate() {
            let before = |d: &&Device| self.device.iter().take(i).any(|other| other.all().contains(d));
            if let Some(device) = devices.all().iter().filter(|_| devices.is_cuda()).find(before) {
                let reason = "it is named twice; one engine fills a GPU".to_owned();
                return Err(EngineError::Unavailable { device: device.to_string(), reason });
            }
            devices.check()?;
        }
        let Some(device) = self.engine_nccl else { return Ok(()) };
        #[cfg(feature = "nccl")]
        let usable = quorum_fabric::nccl::usable(device).map_err(|e| e.to_string());
        #[cfg(not(feature = "nccl"))]
        let usable = Err("this executable has no NCCL: build it with --features nccl".to_owned());
        usable.map_err(|reason| EngineError::Unavailable { device: format!("cuda:{device} of --engine-nccl"), reason })
    }

    /// Number of the first CUDA device, on which weights arrive by broadcast; 0 without any.
    pub fn first_device(&self) -> usize {
        self.device.iter().flat_map(|devices| devices.all()).find_map(|device| device.ordinal()).unwrap_or(0)
    }

    /// Backends, devices and instruction set, for the record of the run.
    pub fn describe_devices(&self) -> String {
        if !self.engine_url.is_empty() {
            return vec![self.server_kind().name(); self.engine_url.len()].join(", ");
        }
        self.device.iter().map(|d| d.describe()).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engines_share_the_threads() {
        let of = |more: &[&str]| {
            let line = ["rollout-worker", "--coordinator", "http://127.0.0.1:9"];
            Options::try_parse_from(line.iter().chain(more)).unwrap().threads()
        };
        assert_eq!(of(&["--threads", "6"]), 6);
        assert_eq!(
            (of(&["--threads", "6", "--device", "cpu,cpu"]), of(&["--threads", "1", "--device", "cpu,cpu"])),
            (3, 1)
        );
    }
}
