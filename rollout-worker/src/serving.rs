//! A session's main loop: each engine repeats lease → weights → images → generate → submit.

use crate::capacity::{Capacity, Share};
use crate::engine_actor::{Batching, EngineHandle, Job, Task};
use crate::engines::{EngineSource, Engines};
use crate::error::WorkerError;
use crate::generator::{Generated, LeasedPrompt};
use crate::images::Images;
use crate::metrics;
use crate::options::Options;
use crate::relay::RelayCache;
use crate::sampler::Served;
use crate::submit::submit;
use crate::weights::{Author, WeightStore};
use crate::worker::{End, PAUSE, Stop};
use futures::future::{OptionFuture, join_all, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use quorum_cluster::logging::about_step;
use quorum_cluster::member::{ClientError, Heartbeat, Pulse, Session, Vitals, set_ready};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::{TaskKind, metric};
use quorum_proto::{SUBMISSIONS, v1, wire};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Long-poll time for a lease, and the extra time that the call may take.
const POLL: Duration = Duration::from_secs(15);
const GRACE: Duration = Duration::from_secs(10);
/// Top-ups stop once a lease has used this fraction of its deadline, because long responses decode faster in a
/// shrinking batch.
const HURRY: f64 = 1.0 / 3.0;
/// Lease polls per heartbeat interval for a partial-rollout engine that got no prompts.
/// They come with the learner's next version.
const ASKS: f64 = 4.0;

pub(crate) struct Serving {
    session: Session,
    timeout: Duration,
    /// Engines that are idle at the same time split a set of leases. None waits for another.
    engines: Vec<EngineHandle>,
    servers: Vec<Arc<Served>>,
    /// Whether the servers were put to sleep and no lease has arrived since.
    asleep: AtomicBool,
    heartbeat: Heartbeat,
    pub vitals: Arc<Vitals>,
    weights: Mutex<WeightStore>,
    images: Mutex<Images>,
    submissions: std::sync::Mutex<JoinSet<()>>,
}

/// More leases for a running engine, and the pause before its next request (`None` = stop requesting).
#[derive(Default)]
struct TopUp {
    more: Vec<v1::LeaseGrant>,
    again: Option<Duration>,
}

impl Serving {
    pub async fn start(
        session: Session,
        options: &Options,
        cache: &RelayCache,
        engines: &mut impl EngineSource,
    ) -> Result<Self, WorkerError> {
        let vitals = Arc::new(Vitals::default());
        let heartbeat = Heartbeat::start(&session, vitals.clone(), options.member.reconnect_timeout());
        let Engines { handles, trainable } = engines.engines(&session, options, cache).await?;
        Ok(Self {
            weights: Mutex::new(WeightStore::new(trainable, cache.clone()).following(&session, options)),
            engines: handles,
            servers: engines.servers(),
            asleep: AtomicBool::new(false),
            session,
            timeout: options.member.reconnect_timeout(),
            heartbeat,
            vitals,
            images: Mutex::default(),
            submissions: std::sync::Mutex::default(),
        })
    }

    pub async fn until_end(&self, stop: &Stop) -> Result<End, WorkerError> {
        // The next lease's version is fetched on demand, so the worker is ready until then.
        set_ready(true);
        let ended = {
            let pulse = self.heartbeat.watch();
            tokio::select! {
                biased;
                () = stop.release.cancelled() => Ok(End::Drained),
                pulse = pulse => standing(pulse),
                end = self.rounds(stop) => end,
            }
        };
        set_ready(false);
        if matches!(ended, Ok(End::Over(_))) {
            join_all(self.servers.iter().map(|server| server.leave_awake())).await;
        }
        let farewell = match &ended {
            Ok(End::Drained) => Some("drained".to_owned()),
            Ok(End::Over(reason)) => Some(reason.clone()),
            Err(error) if error.is_run_failed() => Some("the run has failed".to_owned()),
            _ => None,
        };
        if let Some(reason) = farewell {
            tracing::info!(reason, "leaving");
            self.session.leave(&reason).await;
        }
        ended
    }

    /// Leases work for idle engines until the run completes or a drain is requested, then waits for pending batches and
    /// submissions.
    async fn rounds(&self, stop: &Stop) -> Result<End, WorkerError> {
        let mut idle: Vec<&EngineHandle> = self.engines.iter().collect();
        let closing = stop.drain.child_token();
        let mut busy = FuturesUnordered::new();
        let mut asks = None;
        let mut end = None;
        let mut must_sleep = false;
        while end.is_none() || !busy.is_empty() {
            if busy.is_empty() && std::mem::take(&mut must_sleep) {
                self.sleep().await?;
            }
            if end.is_none() && !must_sleep && asks.is_none() && !idle.is_empty() {
                asks = Some(Box::pin(self.lease(self.capacity().saturating_mul(idle.len() as u32), None, false)));
            }
            tokio::select! {
                            biased;
                            () = stop.drain.cancelled(), if end.is_none() => {
            end = Some(Ok(End::Drained));
                            asks = None;
            }
                            Some((engine, done)) = busy.next() => match done {
                                Ok(()) => idle.push(engine),
                                // Let the other engines finish and submit.
                                // The remaining leases are released with the session.
                                Err(lost @ WorkerError::Lost(_)) => {
                                    closing.cancel();
                                    end = Some(Err(lost));
                                    asks = None;
                                }
                                Err(error) => return Err(error),
                            },
                            Some(leased) = OptionFuture::from(asks.as_mut()) => {
                                asks = None;
                                let v1::LeaseReply { leases, run_complete, sleep } = leased?;
                                must_sleep = sleep;
                                self.asleep.fetch_and(leases.is_empty(), Ordering::Relaxed);
                                if run_complete {
                                    end = Some(Ok(End::Over("complete".into())));
                                } else if leases.is_empty() && busy.is_empty() && !sleep {
                                    tracing::info!("no prompt to answer now; `quorum status` says what the run waits for");
                                }
                                // Split the leases among all engines that are idle by now.
                                for part in leases.chunks(leases.len().div_ceil(idle.len()).max(1)) {
                                    let Some(engine) = idle.pop() else { break };
                                    let part = part.to_vec();
                                    let closing = closing.clone();
                                    busy.push(async move { (engine, self.round(engine, part, &closing).await) });
                                }
                            }
                        }
        }
        let mut left = std::mem::take(&mut *self.submissions.lock().unwrap_or_else(PoisonError::into_inner));
        while left.join_next().await.is_some() {}
        end.unwrap_or(Ok(End::Drained))
    }

    /// Gives the GPUs to the learner.
    async fn sleep(&self) -> Result<(), WorkerError> {
        let start = Instant::now();
        try_join_all(self.servers.iter().map(|server| server.sleep()))
            .await
            .map_err(|e| WorkerError::Lost(e.to_string()))?;
        self.asleep.store(true, Ordering::Relaxed);
        tracing::info!(seconds = start.elapsed().as_secs_f64(), "servers asleep");
        Ok(())
    }

    /// Prompts that an idle engine takes.
    fn capacity(&self) -> u32 {
        self.session.config.cluster.prompts_per_lease
    }

    /// Leases up to `capacity` prompts. A top-up does not wait, and is limited to the given version unless `partial` is
    /// set.
    async fn lease(&self, capacity: u32, top_up: Option<u64>, partial: bool) -> Result<v1::LeaseReply, ClientError> {
        let session = &self.session;
        let asleep = self.asleep.load(Ordering::Relaxed);
        let wait_seconds = if top_up.is_some() { 0.0 } else { POLL.as_secs_f64() };
        session
            .retry("Lease", self.timeout, || async move {
                let request = v1::LeaseRequest {
                    caller: Some(session.caller("")),
                    capacity,
                    wait_seconds,
                    top_up,
                    partial,
                    asleep,
                };
                session.link.call("Lease", POLL + GRACE, session.link.rollout().lease(request)).await
            })
            .await
    }

    /// Samples one set of leases, version by version; with partial rollouts, training leases of all versions run
    /// together. An engine that got a full batch is topped up until `closing`. Topping up one that got less would hold
    /// up the others.
    async fn round(
        &self,
        engine: &EngineHandle,
        mut leases: Vec<v1::LeaseGrant>,
        closing: &CancellationToken,
    ) -> Result<(), WorkerError> {
        let received = Instant::now();
        let full = leases.len() as u32 >= self.capacity();
        self.vitals.leases.fetch_add(leases.len() as u32, Ordering::Relaxed);
        leases.first().inspect(|l| about_step(l.step));
        leases.sort_by_key(|l| l.version);
        let goes_on = |l: &v1::LeaseGrant| {
            engine.batching == Batching::Partial && wire::task_kind(l.purpose).is_ok_and(TaskKind::is_of_step)
        };
        let mut parts = leases.chunk_by(|a, b| a.version == b.version || goes_on(a) && goes_on(b)).peekable();
        while let Some(part) = parts.next() {
            let topped_up = full && engine.batching != Batching::Whole && parts.peek().is_none();
            self.batches(engine, part, received, topped_up.then_some(closing)).await?;
        }
        Ok(())
    }

    /// Samples leases, oldest version first. With `closing`, also leases more as capacity frees up, until it is
    /// cancelled.
    async fn batches(
        &self,
        engine: &EngineHandle,
        first: &[v1::LeaseGrant],
        received: Instant,
        closing: Option<&CancellationToken>,
    ) -> Result<(), WorkerError> {
        let Some(mut version) = first.last().map(|l| l.version) else { return Ok(()) };
        let deadline_seconds = first.iter().map(|l| l.deadline_seconds).fold(f64::INFINITY, f64::min);
        let capacity = Capacity::new(self.capacity());
        let begin = |leases: &[v1::LeaseGrant], received: Instant| {
            let seated = leases.iter().map(|l| (l.clone(), capacity.take())).collect();
            self.batch(engine, seated, received).map_ok(move |()| received)
        };
        let partial = engine.batching == Batching::Partial;
        let ask = |version, pause| {
            closing.map(|closing| Box::pin(self.top_up(&capacity, (version, partial), pause, closing)))
        };
        let versions = first.chunk_by(|a, b| a.version == b.version);
        let mut batches: FuturesUnordered<_> = versions.map(|part| begin(part, received)).collect();
        // When each running batch was leased, oldest first.
        let mut leased_at = vec![received; batches.len()];
        let mut asks = ask(version, Duration::ZERO);
        loop {
            tokio::select! {
                biased;
                Some(done) = batches.next() => {
                    let done = done?;
                    leased_at.remove(leased_at.partition_point(|at| *at < done));
                }
                Some(leased) = OptionFuture::from(asks.as_mut()) => {
                    let TopUp { more, again } = leased?;
                    let now = Instant::now();
                    self.vitals.leases.fetch_add(more.len() as u32, Ordering::Relaxed);
                    for part in more.chunk_by(|a, b| a.version == b.version) {
                        version = version.max(part[0].version);
                        batches.push(begin(part, now));
                        leased_at.push(now);
                    }
                    let in_time = leased_at.first().is_some_and(|at| (now - *at).as_secs_f64() < HURRY * deadline_seconds);
                    asks = again.filter(|_| in_time).and_then(|pause| ask(version, pause));
                }
                else => return Ok(()),
            }
        }
    }

    /// After `pause`, leases prompts for the capacity freed by finished responses.
    /// An empty engine leases as an idle one instead.
    async fn top_up(
        &self,
        capacity: &Capacity,
        (version, partial): (u64, bool),
        pause: Duration,
        closing: &CancellationToken,
    ) -> Result<TopUp, ClientError> {
        if !pause.is_zero() {
            let _ = tokio::time::timeout(pause, capacity.emptied()).await;
        }
        let credit = capacity.credit().await;
        if closing.is_cancelled() || credit == self.capacity() {
            return Ok(TopUp::default());
        }
        let more = self.lease(credit, Some(version), partial).await?.leases;
        let later = Duration::try_from_secs_f64(self.session.config.cluster.heartbeat_seconds / ASKS).ok();
        let again = if more.len() as u32 == credit { Some(Duration::ZERO) } else { later.filter(|_| partial) };
        Ok(TopUp { more, again })
    }

    /// Returns the weights for a lease; `None` if the coordinator no longer has them.
    /// Teacher leases are never mixed with others.
    async fn weights(&self, lease: &v1::LeaseGrant) -> Result<Option<Arc<PolicyVersion>>, WorkerError> {
        let version = lease.version;
        let author = Author::of(lease, &self.session.config);
        set_ready(self.vitals.version.load(Ordering::Relaxed) == version);
        let files = self.servers.first().and_then(|server| server.versions.as_deref());
        let weights = match self.weights.lock().await.get_for(&self.session, author, files).await {
            Ok(weights) => weights,
            Err(WorkerError::Client(error @ ClientError::Missing { .. })) => {
                tracing::info!(version, %error, "leases dropped: their version is gone");
                tokio::time::sleep(PAUSE).await;
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        self.vitals.version.store(version, Ordering::Relaxed);
        metrics::serves(version);
        Ok(Some(weights))
    }

    /// Sends leases of one version to the engine, and submits each answer as it arrives.
    async fn batch(
        &self,
        engine: &EngineHandle,
        leases: Vec<(v1::LeaseGrant, Share)>,
        received: Instant,
    ) -> Result<(), WorkerError> {
        let Some((first, _)) = leases.first() else { return Ok(()) };
        let Some(weights) = self.weights(first).await? else {
            self.vitals.leases.fetch_sub(leases.len() as u32, Ordering::Relaxed);
            return Ok(());
        };
        let mut tasks = Vec::with_capacity(leases.len());
        let answers = FuturesUnordered::new();
        for (grant, share) in leases {
            let hashes = grant.prompt.as_ref().map_or(&[][..], |p| &p.images);
            match self.images.lock().await.of_prompt(&self.session, hashes).await? {
                Ok(images) => {
                    let leased = LeasedPrompt { grant: grant.clone(), images };
                    let (task, answer) = Task::new(leased, share, self.heartbeat.cancellations());
                    tasks.push(task);
                    answers.push(answer.map_ok(|answer| (grant, answer)));
                }
                Err(error) => self.submit(vec![(grant, Generated::Failure(error.to_string()))], received, 0.0),
            }
        }
        let start = Instant::now();
        engine.send(Job { weights, tasks }).await?;
        let mut answers = answers.ready_chunks(SUBMISSIONS);
        while let Some(ready) = answers.next().await {
            let ready = ready.into_iter().collect::<Result<Vec<_>, _>>().map_err(|_| WorkerError::EngineGone)?;
            let lost =
                ready.iter().find_map(|a| if let Generated::Lost(why) = &a.1 { Some(why.clone()) } else { None });
            self.submit(ready, received, start.elapsed().as_secs_f64());
            if let Some(reason) = lost {
                return Err(WorkerError::Lost(reason));
            }
        }
        Ok(())
    }

    /// Sends answers in the background, so that the next lease need not wait for them.
    /// Their leases count as held until then.
    fn submit(&self, answers: Vec<(v1::LeaseGrant, Generated)>, received: Instant, seconds: f64) {
        let longest = answers.iter().map(|(grant, _)| grant.deadline_seconds).fold(0.0, f64::max);
        let deadline = received + Duration::try_from_secs_f64(longest).unwrap_or(POLL);
        let session = self.session.clone();
        let vitals = self.vitals.clone();
        let held = answers.len() as u32;
        let all: Vec<_> = answers.into_iter().filter_map(|(grant, a)| self.submission(&grant, a, seconds)).collect();
        let mut submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        while submissions.try_join_next().is_some() {}
        submissions.spawn(async move {
            submit(&session, all, deadline).await;
            vitals.leases.fetch_sub(held, Ordering::Relaxed);
        });
    }

    /// Records an answer in the metrics, and returns its submission unless it was cancelled or lost.
    fn submission(&self, grant: &v1::LeaseGrant, answer: Generated, seconds: f64) -> Option<v1::SubmitRequest> {
        let (group, failure) = match answer {
            Generated::Group(group) => {
                metrics::group(&group);
                metric::ROLLOUT_GROUP_DURATION_SECONDS.with([]).record(seconds);
                let tokens: usize = group.completions.iter().map(|c| c.tokens.len()).sum();
                self.vitals.tokens.fetch_add(tokens as u64, Ordering::Relaxed);
                (Some(group), String::new())
            }
            Generated::Failure(reason) => {
                metrics::lost("error", grant.samples.len());
                (None, reason)
            }
            Generated::Cancelled | Generated::Lost(_) => {
                metrics::lost("cancelled", grant.samples.len());
                return None;
            }
        };
        Some(v1::SubmitRequest {
            caller: Some(self.session.caller(format!("{}-{}", grant.lease_id, grant.fence))),
            lease_id: grant.lease_id,
            fence: grant.fence,
            group,
            generate_seconds: seconds,
            failure,
        })
    }
}

/// Maps the final heartbeat state to the session's outcome.
fn standing(pulse: Pulse) -> Result<End, WorkerError> {
    match pulse {
        Pulse::Beating => Ok(End::Rejoin("the heartbeats stopped".into())),
        Pulse::Fenced(reason) => Ok(End::Rejoin(reason)),
        Pulse::Stopped(reason) => Ok(End::Over(reason)),
        Pulse::Lost(error) => Err(error.into()),
    }
}
