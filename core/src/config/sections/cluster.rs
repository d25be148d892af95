//! `[cluster]` and `[learner]`: addresses, timeouts, security, and the learner's parallelism.

use serde::{Deserialize, Serialize};

/// `[cluster]`: addresses, timeouts and security.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSection {
    /// gRPC address that workers and the learner connect to. A non-loopback address needs `cluster.hosts`, TLS and a
    /// token of your own (`quorum certs`), or `cluster.insecure`.
    pub listen: String,
    /// HTTP address of the dashboard, its API, `/metrics` and `/healthz`.
    pub http: String,
    /// Timeout before a lease is reassigned; 0 = its responses at 100 tokens per second, at least 120.
    pub lease_seconds: f64,
    /// Heartbeat interval. A worker that misses 5 is considered lost.
    pub heartbeat_seconds: f64,
    /// Timeout for a worker or the learner to join; `--host` raises it to 1800. For one that is lost, the run waits at
    /// least as long as that process waits for the run (its `--reconnect-seconds`).
    pub join_seconds: f64,
    /// Timeout for one learner step; 0 = the step at 250 tokens per second, at least 1800.
    pub step_seconds: f64,
    /// How long the coordinator may hang before it logs its stack traces and exits.
    pub stall_seconds: f64,
    /// Time to wait for a checkpoint after SIGUSR1. Keep it below the scheduler's notice period.
    pub preempt_seconds: f64,
    /// Refuse a new run whose local processes cannot fit in this machine's RAM, and warn if they may not fit.
    pub check_memory: bool,
    /// Maximum prompts per engine that a worker gets at once, which bounds its memory. Slow workers get fewer.
    pub prompts_per_lease: u32,
    /// Largest gRPC message, bytes.
    pub max_message_bytes: usize,
    /// The coordinator's certificate (PEM). With `cluster.tls_key`, it enables TLS.
    pub tls_cert: String,
    /// Its private key, PEM file.
    pub tls_key: String,
    /// CA that workers and learner trust, PEM; empty = none (plain text).
    pub tls_ca: String,
    /// CA that must have signed the certificate of every caller, PEM; empty = callers need no certificate.
    pub tls_client_ca: String,
    /// Client certificate (PEM) of local processes; needed with `cluster.tls_client_ca`.
    pub tls_member_cert: String,
    /// Its private key, PEM.
    pub tls_member_key: String,
    /// File of revoked certificates (PEM), reloaded every second. Needs `cluster.tls_client_ca`.
    pub tls_revoked: String,
    /// Rate limit per address and certificate; 0 = off. Without a token, loopback is exempt.
    pub calls_per_second: u32,
    /// File with the shared token, reloaded during the run. Tokens on further lines are accepted too.
    pub token_file: String,
    /// Allow non-loopback addresses without TLS and a token.
    pub insecure: bool,
    /// Workers that each process relays new weights to at a time; 0 = all download from the coordinator.
    pub relay_fanout: u32,
    /// Timeout before a silent relay is replaced by the next source.
    pub relay_seconds: f64,
    /// Send only the changes from the previous weights, when that is smaller.
    pub weight_delta: bool,
    /// Timeout for forming a weight broadcast group, excluding the transfer. After it, weights are streamed instead.
    pub broadcast_seconds: f64,
    /// vLLM and the learner take turns on the same GPUs, and each frees its memory for the other (`--colocate`).
    pub colocate: bool,
    /// Names or addresses by which other machines reach this one (`--host`). With any, the coordinator makes its own
    /// certificates and secrets, and prints the lines that join those machines.
    pub hosts: Vec<String>,
}

impl ClusterSection {
    /// Whether the coordinator makes its own certificates, and admits callers by their secrets.
    pub fn uses_secrets(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Whether the gRPC address speaks TLS.
    pub fn uses_tls(&self) -> bool {
        self.uses_secrets() || !self.tls_cert.is_empty()
    }
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7070".into(),
            http: "127.0.0.1:7071".into(),
            lease_seconds: 0.0,
            heartbeat_seconds: 2.0,
            join_seconds: 60.0,
            step_seconds: 0.0,
            stall_seconds: 600.0,
            preempt_seconds: 90.0,
            check_memory: true,
            prompts_per_lease: 16,
            max_message_bytes: 64 << 20,
            tls_cert: String::new(),
            tls_key: String::new(),
            tls_ca: String::new(),
            tls_client_ca: String::new(),
            tls_member_cert: String::new(),
            tls_member_key: String::new(),
            tls_revoked: String::new(),
            calls_per_second: 5000,
            token_file: String::new(),
            insecure: false,
            relay_fanout: 4,
            relay_seconds: 5.0,
            weight_delta: false,
            broadcast_seconds: 20.0,
            colocate: false,
            hosts: Vec::new(),
        }
    }
}

/// How the ranks of a learner group add their gradients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reduction {
    /// Reduce-scatter: least traffic, but rounding depends on the number of ranks.
    #[default]
    Fast,
    /// In lane order: bitwise identical for any number of ranks.
    Fixed,
}

/// What computes the learner's gradients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LearnerBackend {
    /// Quorum's own engine. Every rank holds the whole model.
    #[default]
    Native,
    /// PyTorch's FSDP2, with the model sharded over the ranks. Needs the quorum-torch Python package.
    Torch,
}

/// `[learner]`: how the learner shares its work.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LearnerSection {
    /// Gradient buffers, summed in a fixed order.
    /// More lanes use more threads, cost 4 bytes per trained parameter each, and change rounding. Native backend only.
    pub lanes: u32,
    /// Threads per rank; 0 = one per core. Never affects results.
    pub threads: u32,
    /// Learner processes. The native backend takes at most one per lane, and another number on resume only with
    /// `reduction = "fixed"`.
    pub ranks: u32,
    /// How ranks sum gradients. With several ranks, it cannot change on resume.
    pub reduction: Reduction,
    /// Report groups in which worker and learner differ by more than this on a token's log-prob.
    /// Between `cpu` processes with the same instruction set, any difference stops the run.
    pub max_mismatch_nats: f32,
    /// What computes gradients.
    pub backend: LearnerBackend,
    /// Hash each version of the weights in pieces, so that a GPU can do it. Native backend only.
    pub hash_in_pieces: bool,
}

impl LearnerSection {
    /// Whether PyTorch computes the gradients.
    pub fn uses_torch(&self) -> bool {
        self.backend == LearnerBackend::Torch
    }
}

impl Default for LearnerSection {
    fn default() -> Self {
        Self {
            lanes: 8,
            threads: 0,
            ranks: 1,
            reduction: Reduction::Fast,
            max_mismatch_nats: 1.0,
            backend: LearnerBackend::Native,
            hash_in_pieces: false,
        }
    }
}
