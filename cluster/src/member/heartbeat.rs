//! Sends heartbeats and handles the replies on a separate task, so that a process busy with a long computation does not
//! look dead.

use super::metrics_page::pack_metrics;
use super::token_rate::{TokenCount, TokenRate};
use super::{ClientError, Session};
use crate::certificate::Revoked;
use quorum_proto::v1;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How many of the newest cancelled leases are remembered. More than a worker holds at a time.
const CANCELLED: usize = 4096;
/// Shortest interval between two heartbeats that carry the metrics page.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);
/// A silence of the coordinator is logged after this long, and then at every reminder.
const FIRST_WARNING: Duration = Duration::from_secs(5);
const REMINDER: Duration = Duration::from_secs(30);

/// What a process reports about itself, and what its heartbeats find out.
#[derive(Debug, Default)]
pub struct Vitals {
    /// Policy version served.
    pub version: AtomicU64,
    /// Leases being sampled or submitted. The coordinator reclaims the leases of a worker that reports 0.
    pub leases: AtomicU32,
    /// Tokens generated since the start of the process.
    pub tokens: AtomicU64,
    /// What cannot be written because a disk is full; empty otherwise.
    pub disk_full: Mutex<String>,
    /// Whether the process is fetching the model, or its inference server is starting.
    pub starting: AtomicBool,
    /// Whether the last heartbeat went unanswered, or told of a lost rank in this learner's group.
    pub has_outage: AtomicBool,
    /// The shortest time that a heartbeat has taken; `None` before the first reply.
    pub round_trip: Mutex<Option<Duration>>,
}

/// State of the session with the coordinator.
#[derive(Debug, Clone)]
pub enum Pulse {
    Beating,
    /// The process must join again.
    Fenced(String),
    /// The run ended, or the coordinator asked this process to stop.
    Stopped(String),
    /// Heartbeats timed out or failed permanently.
    Lost(ClientError),
}

/// Leases that the coordinator has cancelled. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Cancellations(Arc<Mutex<BTreeSet<u64>>>);

impl Cancellations {
    /// Whether this lease was cancelled.
    pub fn contains(&self, lease: u64) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&lease)
    }

    fn extend(&self, leases: Vec<u64>) {
        let mut cancelled = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cancelled.extend(leases);
        while cancelled.len() > CANCELLED {
            cancelled.pop_first();
        }
    }
}

/// Handle of the heartbeat task; dropping it ends the task.
pub struct Heartbeat {
    pulse: watch::Receiver<Pulse>,
    cancelled: Cancellations,
    task: JoinHandle<()>,
}

impl Heartbeat {
    /// Starts sending heartbeats at the coordinator's interval. Gives up `timeout` after the last reply.
    pub fn start(session: &Session, vitals: Arc<Vitals>, timeout: Duration) -> Self {
        let (sender, pulse) = watch::channel(Pulse::Beating);
        let cancelled = Cancellations::default();
        let beater = Beater { session: session.clone(), vitals, cancelled: cancelled.clone(), timeout };
        let task = tokio::spawn(async move {
            let end = beater.run().await;
            let _ = sender.send(end);
            // Keep the sender alive, or receivers would take the closed channel for a crashed task.
            sender.closed().await;
        });
        Self { pulse, cancelled, task }
    }

    /// Returns the current state.
    pub fn pulse(&self) -> Pulse {
        self.pulse.borrow().clone()
    }

    /// Completes when the state is no longer `Beating`. A task that ended abnormally counts as `Fenced`.
    pub fn watch(&self) -> impl Future<Output = Pulse> + Send + use<> {
        let mut pulse = self.pulse.clone();
        async move {
            match pulse.wait_for(|p| !matches!(p, Pulse::Beating)).await {
                Ok(end) => end.clone(),
                Err(_) => Pulse::Fenced("the heartbeat task ended".into()),
            }
        }
    }

    /// Returns a live handle to the set of cancelled leases.
    pub fn cancellations(&self) -> Cancellations {
        self.cancelled.clone()
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Beater {
    session: Session,
    vitals: Arc<Vitals>,
    cancelled: Cancellations,
    timeout: Duration,
}

impl Beater {
    async fn run(&self) -> Pulse {
        let interval = Duration::from_secs_f64(self.session.reply.heartbeat_seconds.clamp(0.05, 60.0));
        let deadline = interval.max(Duration::from_secs(2));
        let joined = Instant::now();
        let count_tokens = || TokenCount {
            seconds: joined.elapsed().as_secs_f64(),
            version: self.vitals.version.load(Ordering::Relaxed),
            tokens: self.vitals.tokens.load(Ordering::Relaxed),
        };
        let mut rate = TokenRate::new(count_tokens());
        let mut answered = joined;
        let mut next_warning = FIRST_WARNING;
        let mut metrics_due = joined;
        loop {
            let count = count_tokens();
            let mut request = self.make_request(count.tokens, rate.update(count));
            if Instant::now() >= metrics_due {
                request.metrics = pack_metrics().into();
                metrics_due = Instant::now() + METRICS_INTERVAL;
            }

            let result = self.beat(request, deadline).await;
            let has_outage = result.as_ref().map_or(true, |reply| reply.rank_lost);
            self.vitals.has_outage.store(has_outage, Ordering::Relaxed);
            let silence = answered.elapsed();
            match result {
                Ok(reply) if reply.stop => return Pulse::Stopped(reply.reason),
                Ok(reply) => {
                    if next_warning > FIRST_WARNING {
                        tracing::info!("the coordinator answers again after {:.0} s", silence.as_secs_f64());
                    }
                    answered = Instant::now();
                    next_warning = FIRST_WARNING;
                    Revoked::learn(&reply.revoked_keys);
                    self.cancelled.extend(reply.cancelled_leases);
                }
                Err(ClientError::Fenced { reason, .. }) => return Pulse::Fenced(reason),
                Err(error) if !error.is_transient() => return Pulse::Lost(error),
                Err(error) if silence > self.timeout => return Pulse::Lost(self.given_up(error)),
                Err(error) if silence > interval + next_warning => {
                    next_warning += REMINDER;
                    let seconds = silence.as_secs_f64();
                    let limit = self.timeout.as_secs_f64();
                    tracing::warn!(
                        "the coordinator is lost; waiting: {seconds:.0} s of at most {limit:.0} s ({error})"
                    );
                }
                Err(error) => tracing::debug!(%error, "heartbeat not answered"),
            }
            tokio::time::sleep(interval).await;
        }
    }

    fn make_request(&self, tokens: u64, rate: f64) -> v1::HeartbeatRequest {
        let running_leases = self.vitals.leases.load(Ordering::Relaxed);
        v1::HeartbeatRequest {
            caller: Some(self.session.caller("")),
            version: self.vitals.version.load(Ordering::Relaxed),
            running_leases,
            idle: running_leases == 0,
            tokens_per_second: rate,
            generated_tokens_total: tokens,
            disk_full: self.vitals.disk_full.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            starting: self.vitals.starting.load(Ordering::Relaxed),
            metrics: Default::default(),
        }
    }

    async fn beat(&self, request: v1::HeartbeatRequest, deadline: Duration) -> Result<v1::HeartbeatReply, ClientError> {
        let link = &self.session.link;
        let sent = Instant::now();
        match link.call("Heartbeat", deadline, link.cluster().heartbeat(request)).await {
            Ok(reply) => {
                let mut shortest = self.vitals.round_trip.lock().unwrap_or_else(PoisonError::into_inner);
                *shortest = Some(sent.elapsed().min(shortest.unwrap_or(Duration::MAX)));
                Ok(reply)
            }
            Err(error) if error.is_fenced() => {
                self.session.carry_on(error).await?;
                // The next heartbeat tells whether the other ranks are back.
                Ok(v1::HeartbeatReply { rank_lost: true, ..Default::default() })
            }
            Err(error) => Err(error),
        }
    }

    fn given_up(&self, error: ClientError) -> ClientError {
        ClientError::Unreachable {
            url: self.session.link.url().into(),
            call: "Heartbeat",
            seconds: self.timeout.as_secs_f64(),
            last: error.to_string(),
        }
    }
}
