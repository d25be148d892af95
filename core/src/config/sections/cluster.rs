//! `[cluster]` and `[learner]`: addresses, deadlines, safety; how the learner shares its work.

use serde::{Deserialize, Serialize};

/// `[cluster]`: addresses, deadlines, safety. Not part of the digest.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSection {
    /// gRPC address, where workers and learner dial in. Beyond loopback it needs TLS and a token (`coordinator certs` makes them), or `cluster.insecure`.
    pub listen: String,
    /// HTTP address of the page, its API, `/metrics` and `/healthz`.
    pub http: String,
    /// Seconds until an unanswered lease is given to another worker; 0 = as long as its responses take at 100 tokens a second, 120 at least.
    pub lease_seconds: f64,
    /// Seconds between heartbeats of a worker; after 5 missed ones it is lost.
    pub heartbeat_seconds: f64,
    /// Seconds to wait for a worker or the learner to join before the run fails and names who is missing.
    pub join_seconds: f64,
    /// Seconds the learner may take for one step before the run fails and names it; 0 = as long as the step takes at 250 tokens a second, 1800 at least.
    pub step_seconds: f64,
    /// Seconds the coordinator itself may stand still, as on a file system that hangs, before it logs the stacks of its threads and ends.
    pub stall_seconds: f64,
    /// Seconds that a checkpoint is waited for after SIGUSR1; then the run ends without one. Keep it below the notice that the batch system gives.
    pub preempt_seconds: f64,
    /// Most prompts that a worker is given at once, for each of its engines. It gets fewer where it would hold up the others, by the time that its answers took. Responses that end make room for further prompts, within the memory of this many.
    pub prompts_per_lease: u32,
    /// Largest gRPC message, bytes.
    pub max_message_bytes: usize,
    /// Certificate of the coordinator, PEM file; set with `cluster.tls_key` = TLS.
    pub tls_cert: String,
    /// Its private key, PEM file.
    pub tls_key: String,
    /// CA that workers and learner trust, PEM; empty = none (plain text).
    pub tls_ca: String,
    /// CA that must have signed the certificate of every caller, PEM; empty = callers need no certificate.
    pub tls_client_ca: String,
    /// Certificate, PEM, that processes started by `--workers` show; needed with `cluster.tls_client_ca`.
    pub tls_member_cert: String,
    /// Its private key, PEM.
    pub tls_member_key: String,
    /// File of certificates, PEM, whose keys are refused; needs `cluster.tls_client_ca`. What is added to it counts within a second. Empty = none.
    pub tls_revoked: String,
    /// Calls a second that one caller (an address with its certificate) may make; beyond them it is told to try again. Without a token, callers on
    /// loopback have no limit. 0 = nobody has.
    pub calls_per_second: u32,
    /// File with the shared token; empty = none. It is read again while the run goes on, and may hold further lines with tokens that are accepted, too.
    pub token_file: String,
    /// Allows addresses beyond loopback without TLS and token.
    pub insecure: bool,
    /// Workers that one worker, or the coordinator, hands new weights on to at a time; 0 = all get them from the coordinator.
    pub relay_fanout: u32,
    /// Seconds without a sign of life from a relay until its next source is asked.
    pub relay_seconds: f64,
    /// Send followers what changed since the version before, where that is less.
    pub weight_delta: bool,
    /// Seconds that the learner and the workers of one fabric may take to form a group for new weights; the bytes have their time beside it. A round
    /// that takes longer is given up for the stream of chunks.
    pub broadcast_seconds: f64,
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
        }
    }
}

/// How the ranks of a learner group add their gradients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reduction {
    /// Each rank folds its own lanes, then the library's reduce-scatter: least traffic; the bits depend on the number of ranks.
    #[default]
    Fast,
    /// All lanes travel and are added in lane order: the bits of one rank, whatever the number of ranks.
    Fixed,
}

/// `[learner]`: how the learner shares its work.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LearnerSection {
    /// Gradient slabs summed in fixed order. More use more threads and 4 bytes a trained parameter each; part of what determines the bits.
    pub lanes: u32,
    /// Threads of one rank; 0 = one a core. Not part of the digest: it never changes a bit.
    pub threads: u32,
    /// Learner processes that share a step, at most one a lane. Part of the digest only with `reduction = "fast"` and more than one.
    pub ranks: u32,
    /// How ranks add their gradients.
    pub reduction: Reduction,
    /// Largest difference between a worker's and the learner's log-prob of one token, nats, beyond which a group is reported: its worker in the
    /// learner's log, the number in metrics.jsonl, by the verdict and an alert. It holds where rounding may differ (GPUs, other devices or instruction
    /// sets); between processes on `cpu` with one instruction set the difference is 0, and anything above ends the run.
    pub max_mismatch_nats: f32,
    /// Whether tokens that responses to one prompt begin with alike are trained on once, with the sum of their weights: the same gradient for less work,
    /// with other last bits. On `cpu` alone.
    pub share_prefixes: bool,
}

impl Default for LearnerSection {
    fn default() -> Self {
        Self {
            lanes: 8,
            threads: 0,
            ranks: 1,
            reduction: Reduction::Fast,
            max_mismatch_nats: 1.0,
            share_prefixes: true,
        }
    }
}
