//! Authentication, authorisation and rate limiting. Decided from a call's headers, before its message is read.

use super::error::ServeError;
use super::methods::{Method, may_call};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use quorum_cluster::certificate::{Holder, Revoked, Roles};
use quorum_cluster::listen::{Guest, welcome};
use quorum_cluster::token::Token;
use quorum_core::config::ClusterSection;
use quorum_core::metric;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use tonic::service::Interceptor;
use tonic::{Request, Status};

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

/// Rejects calls that lack the token, have a revoked certificate or one of the wrong role, or exceed the rate limit.
#[derive(Clone)]
pub(super) struct Authenticator {
    pub token: Option<Token>,
    revoked: Option<Revoked>,
    rate: Option<Arc<DefaultKeyedRateLimiter<Allowance>>>,
}

impl Authenticator {
    pub fn new(cluster: &ClusterSection) -> Result<Self, ServeError> {
        let [token, revoked] =
            [&cluster.token_file, &cluster.tls_revoked].map(|f| (!f.is_empty()).then(|| Path::new(f)));
        Ok(Self {
            token: token.map(|path| Token::read("cluster.token_file", path)).transpose()?,
            revoked: revoked.map(Revoked::read).transpose()?,
            rate: NonZeroU32::new(cluster.calls_per_second).map(|n| Arc::new(RateLimiter::keyed(Quota::per_second(n)))),
        })
    }

    fn is_used_up(&self, allowance: &Allowance) -> bool {
        let Some(rate) = &self.rate else { return false };
        // Without a token, local processes are indistinguishable and have full access anyway.
        if self.token.is_none() && allowance.address.is_loopback() {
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
        let given = request.metadata().get("authorization").map(|v| v.as_bytes());
        if self.token.as_ref().is_some_and(|token| !token.matches(given)) {
            let reason = "the call carries no valid token: give the process --token-file";
            return Err(counted("unauthenticated", Status::unauthenticated(reason)));
        }
        let holder = Holder::identify(request.extensions());
        if self.revoked.as_ref().is_some_and(|revoked| revoked.contains(&holder)) {
            let reason = "the certificate is revoked (cluster.tls_revoked): give the process another --tls-cert";
            return Err(counted("revoked", Status::permission_denied(reason)));
        }
        let method = request.extensions().get::<Method>().map_or("", |method| method.0);
        if !may_call(holder.roles, method) {
            return Err(not_its_role(holder.roles, &format!("call {method}")));
        }
        let address = request.extensions().get::<Guest>().map(|guest| guest.peer.ip().to_canonical());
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

/// The error for an action that the certificate's role does not allow.
pub(super) fn not_its_role(roles: Roles, what: &str) -> Status {
    let reason =
        format!("a {}'s certificate may not {what}: give the process the --tls-cert of its role", roles.name());
    counted("forbidden", Status::permission_denied(reason))
}

pub(super) fn counted(reason: &'static str, status: Status) -> Status {
    metric::COORDINATOR_RPC_REJECTED.with([reason]).increment(1);
    status
}
