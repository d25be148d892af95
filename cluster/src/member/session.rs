//! A process's session with the coordinator: its identity, its run, and retries with backoff.
//! Each join creates a new session, except that a learner keeps its own through an outage if the coordinator lets it.

use super::{ClientError, Link, LinkOptions};
use crate::certificate::Revoked;
use quorum_core::config::{self, RunConfig};
use quorum_proto::v1;
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Deadline of a short call.
const SHORT: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// Interval between log lines while waiting for the coordinator.
const REMINDER: Duration = Duration::from_secs(15);

/// The joining process and the run it wants to join.
#[derive(Debug, Clone)]
pub struct JoinOptions {
    pub link: LinkOptions,
    pub role: v1::Role,
    /// Stable over reconnects.
    pub caller_id: String,
    /// Empty = any run.
    pub run_id: String,
    /// Empty = any configuration.
    pub config_digest: String,
    /// Instruction set of the numeric kernels, e.g. `avx512`. Results are bitwise reproducible only within one set.
    pub instruction_set: String,
    /// Address of the process's own metrics page; empty = none.
    pub metrics_address: String,
    /// URL of the process's weight relay; empty = none.
    pub relay_address: String,
    pub rank: u32,
    pub world: u32,
    /// How long to wait for an unreachable coordinator.
    pub timeout: Duration,
    /// How long the process will wait for the coordinator in an outage, which the run then waits for the process.
    pub reconnect_timeout: Duration,
}

/// An error that ends a member, for the coordinator to show.
pub struct MemberFailure {
    pub message: String,
    /// Whether the member is a learner that cannot write to the run directory.
    pub lacks_run_dir: bool,
}

/// What a session needs to outlast an outage.
struct Continuity {
    /// The epoch of the coordinator that admitted this process last.
    epoch: AtomicU64,
    /// The request to join this very run again.
    request: v1::JoinRequest,
    /// The weights with which a learner would carry on. Without any, the session ends when it is fenced.
    held: Mutex<Option<v1::HeldWeights>>,
    has_left: AtomicBool,
}

/// The reply to Join and the link to the coordinator. Cheap to clone.
#[derive(Clone)]
pub struct Session {
    pub link: Link,
    pub reply: Arc<v1::JoinReply>,
    pub config: Arc<RunConfig>,
    caller_id: Arc<str>,
    /// The original options, if the address was read from a file.
    source: Option<Arc<LinkOptions>>,
    continuity: Arc<Continuity>,
}

impl Session {
    /// Joins the run, waiting for the coordinator to come up.
    ///
    /// # Errors
    /// `Unreachable` after `options.timeout`, `Refused` immediately, `Protocol` if the reply's configuration is
    /// unreadable or has another digest.
    pub async fn join(options: &JoinOptions) -> Result<Self, ClientError> {
        let fixed = if options.link.file().is_none() { Some(Link::new(&options.link)?) } else { None };
        let request = request(options);
        let url = fixed.as_ref().map_or(options.link.url.as_str(), Link::url).to_owned();
        let start = Instant::now();
        let (link, reply) = retry(&url, "Join", &options.caller_id, options.timeout, || {
            let fixed = fixed.clone();
            let request = request.clone();
            // A coordinator that accepts the connection but never replies gets the same timeout as an absent one.
            let deadline = SHORT.min(options.timeout.saturating_sub(start.elapsed()));
            async move {
                let link = fixed.map_or_else(|| options.link.found().and_then(|found| Link::new(&found)), Ok)?;
                let reply = link.call("Join", deadline, link.cluster().join(request)).await?;
                Ok((link, reply))
            }
        })
        .await?;
        let unusable = |reason: String| ClientError::Protocol { url: link.url().into(), call: "Join", reason };
        let config = config::from_toml(&reply.config_toml, "the coordinator's configuration")
            .map_err(|e| unusable(e.to_string()))?;
        let digest = config::digest(&config);
        if digest != reply.config_digest {
            return Err(unusable(format!(
                "its configuration digest is {} but reads here as {digest}",
                reply.config_digest
            )));
        }
        Revoked::learn(&reply.revoked_keys);
        let link = link.with_limit(reply.max_message_bytes);
        crate::logging::about_run(&reply.run_id, &options.caller_id, options.role == v1::Role::RolloutWorker);
        let request =
            v1::JoinRequest { run_id: reply.run_id.clone(), config_digest: reply.config_digest.clone(), ..request };
        let continuity =
            Continuity { epoch: reply.epoch.into(), request, held: Mutex::default(), has_left: false.into() };
        Ok(Self {
            link,
            continuity: Arc::new(continuity),
            reply: Arc::new(reply),
            config: Arc::new(config),
            caller_id: options.caller_id.as_str().into(),
            source: options.link.file().map(|_| Arc::new(options.link.clone())),
        })
    }

    /// Identifies a state-changing call; `key` is its idempotency key.
    pub fn caller(&self, key: impl Into<String>) -> v1::Caller {
        v1::Caller {
            run_id: self.reply.run_id.clone(),
            epoch: self.epoch(),
            caller_id: self.caller_id.to_string(),
            idempotency_key: key.into(),
        }
    }

    /// The coordinator's current epoch. It differs from the reply's once this session has outlasted a restart.
    pub fn epoch(&self) -> u64 {
        self.continuity.epoch.load(Ordering::Relaxed)
    }

    /// Sets the weights with which this learner would carry on after an outage; `None` means that it would not.
    pub fn hold(&self, weights: Option<v1::HeldWeights>) {
        let is_understood = self.reply.learner.as_ref().is_some_and(|start| start.may_carry_on);
        *self.continuity.held.lock().unwrap_or_else(PoisonError::into_inner) = weights.filter(|_| is_understood);
    }

    /// Asks the coordinator that has `fenced` this process to take it back as it is. Idempotent.
    ///
    /// # Errors
    /// `Fenced` if the process must join afresh. Otherwise as for any call.
    pub(super) async fn carry_on(&self, fenced: ClientError) -> Result<(), ClientError> {
        let held = self.continuity.held.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(held) = held else { return Err(fenced) };
        let version = held.version;
        let request = v1::JoinRequest { held: Some(held), ..self.continuity.request.clone() };
        let reply = self.link.call("Join", SHORT, self.link.cluster().join(request)).await?;
        if reply.config_toml != self.reply.config_toml {
            let reason = "the run was resumed with other settings or in another directory".to_owned();
            return Err(ClientError::Fenced { url: self.link.url().to_owned(), reason });
        }
        self.continuity.epoch.fetch_max(reply.epoch, Ordering::Relaxed);
        tracing::info!(version, epoch = reply.epoch, "back in the run; carrying on with the same weights");
        Ok(())
    }

    /// Retries `attempt` on transient errors, with jittered exponential backoff, until `timeout` has passed.
    /// Each attempt must make its own [`Self::caller`], because the epoch may change between two.
    ///
    /// # Errors
    /// The first non-transient error, `Fenced` if the coordinator has moved to another address, or `Unreachable` with
    /// the last error.
    pub async fn retry<T, F, A>(&self, call: &'static str, timeout: Duration, mut attempt: F) -> Result<T, ClientError>
    where
        F: FnMut() -> A,
        A: Future<Output = Result<T, ClientError>>,
    {
        retry(self.link.url(), call, &self.caller_id, timeout, || {
            let tried = attempt();
            async move {
                let result = match tried.await {
                    Err(error) if error.is_fenced() => {
                        let reason = error.to_string();
                        let again = ClientError::Transient { url: self.link.url().into(), call, reason };
                        self.carry_on(error).await.and(Err(again))
                    }
                    other => other,
                };
                match self.moved().filter(|_| result.as_ref().is_err_and(ClientError::is_transient)) {
                    Some(fenced) => Err(fenced),
                    None => result,
                }
            }
        })
        .await
    }

    /// Returns a `Fenced` error if the coordinator has moved to another address.
    fn moved(&self) -> Option<ClientError> {
        let found = self.source.as_ref()?.found().ok()?;
        let now = Link::new(&found).ok()?;
        let url = self.link.url().to_owned();
        (now.url() != url).then(|| ClientError::Fenced { url, reason: format!("it is at {} now", now.url()) })
    }

    /// How long a relay may be silent.
    pub fn relay_timeout(&self) -> Duration {
        Duration::from_secs_f64(self.config.cluster.relay_seconds.clamp(0.05, 600.0))
    }

    /// Leaves the run. Failure is harmless, because the coordinator notices when the heartbeats stop.
    pub async fn leave(&self, reason: &str) {
        self.send_leave(v1::LeaveRequest { reason: reason.to_owned(), ..Default::default() }).await;
    }

    /// Leaves the run, and has the coordinator show the error.
    pub async fn leave_after_failure(&self, failure: MemberFailure) {
        let MemberFailure { message, lacks_run_dir } = failure;
        self.send_leave(v1::LeaveRequest { caller: None, reason: message, failed: true, lacks_run_dir }).await;
    }

    async fn send_leave(&self, mut request: v1::LeaveRequest) {
        self.hold(None);
        if self.continuity.has_left.swap(true, Ordering::Relaxed) {
            return;
        }
        request.caller = Some(self.caller("leave"));
        if let Err(error) = self.link.call("Leave", SHORT, self.link.cluster().leave(request)).await {
            tracing::debug!(%error, "leaving without goodbye");
        }
    }
}

fn request(options: &JoinOptions) -> v1::JoinRequest {
    v1::JoinRequest {
        role: options.role.into(),
        caller_id: options.caller_id.clone(),
        run_id: options.run_id.clone(),
        config_digest: options.config_digest.clone(),
        instruction_set: options.instruction_set.clone(),
        protocol_version: quorum_proto::PROTOCOL_VERSION,
        quorum_version: env!("CARGO_PKG_VERSION").into(),
        metrics_address: options.metrics_address.clone(),
        rank: options.rank,
        world: options.world,
        pid: std::process::id(),
        relay_address: options.relay_address.clone(),
        host: crate::os::hostname(),
        reconnect_seconds: options.reconnect_timeout.as_secs_f64().ceil() as u64,
        held: None,
    }
}

async fn retry<T, F, A>(
    url: &str,
    call: &'static str,
    who: &str,
    timeout: Duration,
    mut attempt: F,
) -> Result<T, ClientError>
where
    F: FnMut() -> A,
    A: Future<Output = Result<T, ClientError>>,
{
    let start = Instant::now();
    let mut last_logged: Option<Instant> = None;
    for round in 0u32.. {
        let error = match attempt().await {
            Err(error) if error.is_transient() => error,
            done => return done,
        };
        if call == "Join" && last_logged.is_none_or(|at| at.elapsed() > REMINDER) {
            last_logged = Some(Instant::now());
            tracing::info!(
                "waiting for the coordinator at {url}: {:.0} s of at most {:.0} s ({error})",
                start.elapsed().as_secs_f64(),
                timeout.as_secs_f64()
            );
        }
        let pause = pause(who, round);
        if start.elapsed() + pause > timeout {
            return Err(late(url, call, timeout, error));
        }
        tracing::debug!(%error, round, "trying again");
        tokio::time::sleep(pause).await;
    }
    Err(ClientError::Protocol { url: url.into(), call, reason: "retries exhausted".into() })
}

/// Turns the last transient error into `Unreachable`. Other errors, such as `Damaged`, are returned unchanged.
fn late(url: &str, call: &'static str, timeout: Duration, last: ClientError) -> ClientError {
    match last {
        ClientError::Transient { reason, .. } => {
            ClientError::Unreachable { url: url.into(), call, seconds: timeout.as_secs_f64(), last: reason }
        }
        other => other,
    }
}

/// Exponential backoff for attempt `round`, with ±25 % jitter so that processes do not all retry at once.
fn pause(who: &str, round: u32) -> Duration {
    let doubled = FIRST_PAUSE.saturating_mul(1 << round.min(16)).min(LONGEST_PAUSE);
    let spread = RandomState::new().hash_one(who) as f64 / u64::MAX as f64;
    doubled.mul_f64(0.75 + 0.5 * spread)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    fn transient() -> ClientError {
        ClientError::Transient { url: "http://c:1".into(), call: "Lease", reason: "connection refused".into() }
    }

    #[tokio::test]
    async fn a_passing_failure_is_retried() {
        let tries = Cell::new(0);
        let value = retry("http://c:1", "Lease", "w", Duration::from_secs(60), || {
            tries.set(tries.get() + 1);
            let n = tries.get();
            async move { if n < 5 { Err(transient()) } else { Ok(n) } }
        })
        .await;
        assert_eq!(value.unwrap(), 5);
    }

    #[tokio::test]
    async fn the_deadline_names_the_coordinator_and_the_last_cause() {
        let start = Instant::now();
        let error =
            retry::<(), _, _>("http://c:1", "Lease", "w", Duration::from_secs(1), || async { Err(transient()) })
                .await
                .unwrap_err();
        assert!(start.elapsed() >= Duration::from_millis(300), "it gave up before trying");
        let text = error.to_string();
        assert!(text.contains("http://c:1") && text.contains("1 s") && text.contains("connection refused"), "{text}");
    }

    #[tokio::test]
    async fn a_socket_that_accepts_and_never_answers_costs_no_more_than_the_timeout() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = JoinOptions {
            link: LinkOptions { url: silent.local_addr().unwrap().to_string(), ..LinkOptions::default() },
            role: v1::Role::RolloutWorker,
            caller_id: "w".into(),
            run_id: String::new(),
            config_digest: String::new(),
            instruction_set: String::new(),
            metrics_address: String::new(),
            relay_address: String::new(),
            rank: 0,
            world: 1,
            timeout: Duration::from_millis(1500),
            reconnect_timeout: Duration::ZERO,
        };
        let start = Instant::now();
        let error = Session::join(&options).await.map(|_| ()).unwrap_err();
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
        assert!(start.elapsed() < Duration::from_secs(3), "it took {:?}", start.elapsed());
    }

    #[tokio::test]
    async fn a_refusal_is_final() {
        let tries = Cell::new(0);
        let refused = ClientError::Refused { url: "u".into(), call: "Join", reason: "another run".into() };
        let error = retry::<(), _, _>("u", "Join", "w", Duration::from_secs(30), || {
            tries.set(tries.get() + 1);
            let refused = refused.clone();
            async move { Err(refused) }
        })
        .await
        .unwrap_err();
        assert!(error.to_string().contains("another run"));
        assert_eq!(tries.get(), 1);
    }
}
