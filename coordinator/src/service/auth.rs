//! Authentication, authorisation and rate limiting. Decided from a call's headers, before its message is read.
//!
//! - On loopback, a run without a token takes calls from its own account, and from others only with a secret.
//! - Each caller may make `cluster.calls_per_second` calls. Messages are limited to 1 MiB, or
//!   `cluster.max_message_bytes` for groups and weights.
//! - Connections are capped, and close after 10 seconds without a valid request or 75 seconds of silence.
//! - The tokens, lengths, log-probs and vote of every group are validated, and the coordinator computes rewards itself.
//!   A worker that keeps sending invalid groups gets no more work until it restarts.
//! - A process id (`--id`, up to 128 letters, digits and `._-:@`) is bound to the certificate it joined with, and text
//!   from callers is escaped in logs.
//!
//! A certificate that names no role is a viewer's, but has all client roles if it names `quorum-member`. Without client
//! certificates (`cluster.tls_client_ca`), the token allows everything. CRLs and OCSP are not consulted, and the key
//! exchange is not post-quantum. The line for Prometheus pins the coordinator's public key, which curl checks even with
//! `--insecure`.

use super::error::ServeError;
use super::methods::{Method, may_call};
use crate::authority::Secrets;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use quorum_cluster::certificate::{Holder, Revoked};
use quorum_cluster::listen::{Guest, Origin, welcome};
use quorum_cluster::secret::SecretRole;
use quorum_cluster::token::Token;
use quorum_core::config::ClusterSection;
use quorum_core::metric;
use quorum_scheduler::complaints::Complaints;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tonic::service::Interceptor;
use tonic::{Extensions, Request, Status};

/// Number of rate-limit buckets above which idle ones are dropped.
const ALLOWANCES: usize = 1 << 16;

/// The key of a rate-limit bucket.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Allowance {
    address: IpAddr,
    key: Option<blake3::Hash>,
    /// Heartbeats have their own bucket, so that a throttled member is not declared lost.
    heartbeats: bool,
}

/// Rejects calls that lack the token or a secret, have a revoked certificate or the wrong role, or exceed the rate
/// limit.
#[derive(Clone)]
pub(super) struct Authenticator {
    /// The shared token.
    pub token: Option<Token>,
    /// The secrets that are accepted.
    secrets: Vec<(SecretRole, Token)>,
    /// Whether nothing but a secret is accepted, as with `--host`.
    needs_secret: bool,
    pub revoked: Option<Revoked>,
    rate: Option<Arc<DefaultKeyedRateLimiter<Allowance>>>,
    /// Limits the warnings about refused joins.
    complaints: Arc<Mutex<Complaints>>,
    began: Instant,
}

impl Authenticator {
    pub fn new(cluster: &ClusterSection, secrets: Option<&Secrets>) -> Result<Self, ServeError> {
        let [token, revoked] =
            [&cluster.token_file, &cluster.tls_revoked].map(|f| (!f.is_empty()).then(|| Path::new(f)));
        let pair_with_roles = |all: &Secrets| SecretRole::ALL.map(|role| (role, Token::from_secrets([all.get(role)])));
        Ok(Self {
            token: token.map(|path| Token::read("cluster.token_file", path)).transpose()?,
            secrets: secrets.into_iter().flat_map(pair_with_roles).collect(),
            needs_secret: cluster.uses_secrets(),
            revoked: revoked.map(Revoked::read).transpose()?,
            rate: NonZeroU32::new(cluster.calls_per_second).map(|n| Arc::new(RateLimiter::keyed(Quota::per_second(n)))),
            complaints: Arc::default(),
            began: Instant::now(),
        })
    }

    /// Checks the call's secret, token or account, and returns the role of a secret.
    fn authenticate(&self, request: &Request<()>) -> Result<Option<SecretRole>, &'static str> {
        let given = request.metadata().get("authorization").map(|v| v.as_bytes());
        if let Some((role, _)) = self.secrets.iter().find(|(_, secret)| secret.matches(given)) {
            return Ok(Some(*role));
        }
        if self.needs_secret {
            return Err(
                "the secret is wrong, or belongs to another run; copy the join line again from the coordinator",
            );
        }
        let origin = request.extensions().get::<Guest>().map_or(Origin::OtherAccount, |guest| guest.origin);
        let has_certificate = Holder::identify(request.extensions()).key.is_some();
        match (&self.token, given) {
            (Some(_), None) => Err("the call carries no valid token: give the process --token-file"),
            (Some(token), given) if !token.matches(given) => {
                Err("the call carries no valid token: the one in --token-file is not the coordinator's")
            }
            (None, _) if origin == Origin::OtherAccount && !has_certificate => {
                Err("the run is private to the account that started it: join under that account, or with the run's \
                     secret, which its owner finds in ~/.local/state/quorum/cluster")
            }
            _ => Ok(None),
        }
    }

    fn warn_of_refused_join(&self, address: IpAddr, reason: &str) {
        let mut complaints = self.complaints.lock().unwrap_or_else(PoisonError::into_inner);
        if complaints.about(self.began.elapsed().as_secs_f64(), &address.to_string()).is_some() {
            tracing::warn!("a process at {address} was refused: {reason}");
        }
    }

    fn is_used_up(&self, allowance: &Allowance) -> bool {
        let Some(rate) = &self.rate else { return false };
        // Without credentials, local processes are indistinguishable and have full access anyway.
        if self.token.is_none() && allowance.key.is_none() && allowance.address.is_loopback() {
            return false;
        }
        if rate.len() > ALLOWANCES {
            rate.retain_recent();
        }
        rate.check_key(allowance).is_err()
    }
}

impl Interceptor for Authenticator {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let method = request.extensions().get::<Method>().map_or("", |method| method.0);
        let address = request.extensions().get::<Guest>().map(|guest| guest.peer.ip().to_canonical());
        match self.authenticate(&request) {
            Ok(Some(role)) => drop(request.extensions_mut().insert(role)),
            Ok(None) => {}
            Err(reason) => {
                if let Some(address) = address.filter(|_| method == "Join") {
                    self.warn_of_refused_join(address, reason);
                }
                return Err(counted("unauthenticated", Status::unauthenticated(reason)));
            }
        }
        let holder = Holder::identify(request.extensions());
        if self.revoked.as_ref().is_some_and(|revoked| revoked.contains(&holder)) {
            let reason = "the certificate is revoked (cluster.tls_revoked): give the process another --tls-cert";
            return Err(counted("revoked", Status::permission_denied(reason)));
        }
        if !may_call(holder.roles, method) {
            return Err(not_its_role(request.extensions(), &format!("call {method}")));
        }
        let allowance =
            address.map(|address| Allowance { address, key: holder.key, heartbeats: method == "Heartbeat" });
        if allowance.is_some_and(|allowance| self.is_used_up(&allowance)) {
            let reason = "more calls than cluster.calls_per_second allows one caller: try again";
            return Err(counted("rate", Status::resource_exhausted(reason)));
        }
        welcome(&mut request);
        Ok(request)
    }
}

/// The error for an action that the role of the caller's secret or certificate does not allow.
pub(super) fn not_its_role(call: &Extensions, what: &str) -> Status {
    let role = Holder::identify(call).roles.name();
    let reason = match call.get::<SecretRole>() {
        Some(_) => format!("a {role}'s secret may not {what}: use the join line that is for this program"),
        None => format!(
            "a {role}'s certificate may not {what}: give the process the --tls-cert of its role, which has the DNS \
             name quorum-worker or quorum-learner"
        ),
    };
    counted("forbidden", Status::permission_denied(reason))
}

pub(super) fn counted(reason: &'static str, status: Status) -> Status {
    metric::COORDINATOR_RPC_REJECTED.with([reason]).increment(1);
    status
}
