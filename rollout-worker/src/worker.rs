//! The worker's life: join, then each engine's rounds of lease → weights → images → generate → submit, until the run ends, the coordinator is gone for good, or it is asked to drain.

use crate::engine_actor::EngineHandle;
use crate::engines::{EngineSource, Engines, Loaded};
use crate::error::WorkerError;
use crate::generator::{Generated, LeasedPrompt};
use crate::images::Images;
use crate::metrics;
use crate::options::Options;
use crate::relay::{Relay, Shelf};
use crate::submit::submit;
use crate::weights::WeightStore;
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use quorum_cluster::logging::about_step;
use quorum_cluster::member::{ClientError, Heartbeat, JoinOptions, Pulse, Session, Vitals, set_ready};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::metric;
use quorum_proto::v1;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Longest poll for a lease, and what the call may take beyond it.
const POLL: Duration = Duration::from_secs(15);
const GRACE: Duration = Duration::from_secs(10);
/// Between being fenced and joining again, and after stale leases.
const PAUSE: Duration = Duration::from_millis(300);
/// Between the end of a run and looking for the next, with `--stay`.
const NEXT_RUN: Duration = Duration::from_secs(30);
/// Transfers that may be given up, with nothing sampled between them, before the worker ends.
const CUT_OFF: u32 = 3;

/// How the outside asks the worker to stop.
#[derive(Debug, Clone, Default)]
pub struct Stop {
    /// Finish and submit what is leased, then leave (SIGTERM).
    pub drain: CancellationToken,
    /// Give leases back at once and leave (a second signal).
    pub release: CancellationToken,
}

/// How a session ended.
enum End {
    Over(String),
    Drained,
    Rejoin(String),
}

/// Serves until the run is over or `stop` says so.
///
/// # Errors
/// One line that names the coordinator, the model or the engine.
pub async fn run(options: Options, stop: Stop) -> Result<(), WorkerError> {
    let metrics_address = metrics::start(&options.member.page()).await?;
    metrics::of_worker(&options.caller_id());
    run_on(Loaded::default(), options, metrics_address, stop).await
}

/// As [`run`], with other engines than those of the run's model; `metrics_address` is announced, empty = none.
///
/// # Errors
/// As [`run`].
pub async fn run_on(
    mut engines: impl EngineSource,
    options: Options,
    metrics_address: String,
    stop: Stop,
) -> Result<(), WorkerError> {
    let mut relay = Relay::bind(options.relay()).await?;
    let mut join = JoinOptions {
        link: options.member.link(),
        role: v1::Role::RolloutWorker,
        caller_id: options.caller_id(),
        run_id: options.member.run.clone(),
        config_digest: String::new(),
        instruction_set: options.describe_devices(),
        metrics_address,
        relay_address: relay.url.clone(),
        rank: 0,
        world: 1,
        patience: options.member.join_patience(),
    };
    let mut cut_off = 0;
    loop {
        let session = tokio::select! {
            joined = Session::join(&join) => joined,
            () = stop.drain.cancelled() => return Ok(()),
        };
        let end = match session {
            Ok(session) => {
                joined(&session, &mut join);
                join.patience = options.member.reconnect_patience();
                relay.serve(&session)?;
                serve(session, &options, &relay.shelf, &mut engines, &stop, &mut cut_off).await
            }
            Err(error) => Err(error.into()),
        };
        match end {
            Ok(End::Drained) => return Ok(()),
            Ok(End::Rejoin(reason)) => {
                tracing::info!(reason, "joining again");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Ok(End::Over(reason)) => tracing::info!(reason, "the run is over for this worker"),
            Err(error) if options.stay && error.is_run_failed() => tracing::error!("{error}"),
            Err(error) => return Err(error),
        }
        if !options.stay {
            return Ok(());
        }
        join.run_id.clone_from(&options.member.run);
        join.config_digest.clear();
        tokio::select! {
            () = tokio::time::sleep(NEXT_RUN) => {}
            () = stop.drain.cancelled() => return Ok(()),
        }
    }
}

/// Notes what was joined, so that the next join is to the same.
fn joined(session: &Session, join: &mut JoinOptions) {
    tracing::info!(run = session.reply.run_id, epoch = session.reply.epoch, coordinator = session.link.url(), "joined");
    join.run_id.clone_from(&session.reply.run_id);
    join.config_digest.clone_from(&session.reply.config_digest);
}

/// One session, from Join to its end. `cut_off` counts transfers that were given up since anything was sampled.
async fn serve(
    session: Session,
    options: &Options,
    shelf: &Shelf,
    engines: &mut impl EngineSource,
    stop: &Stop,
    cut_off: &mut u32,
) -> Result<End, WorkerError> {
    let (ended, sampled) = match Serving::start(session, options, shelf, engines).await {
        Ok(serving) => (serving.until_end(stop).await, serving.vitals.tokens.load(Ordering::Relaxed) > 0),
        Err(error) => (Err(error), false),
    };
    if sampled {
        *cut_off = 0;
    }
    match ended {
        Err(WorkerError::Client(error)) if error.is_fenced() => Ok(End::Rejoin(error.to_string())),
        // A transfer is given up long before a coordinator is: whether that is gone, the next join tells.
        Err(WorkerError::Client(error)) if is_cut_off_transfer(&error) && *cut_off < CUT_OFF => {
            *cut_off += 1;
            tracing::warn!("{error}");
            Ok(End::Rejoin("a transfer was given up".into()))
        }
        other => other,
    }
}

fn is_cut_off_transfer(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { call: "FetchBlob" | "FetchWeights" | "FetchFrozen", .. })
}

/// One session at work.
struct Serving {
    session: Session,
    patience: Duration,
    /// Those that are idle together share their leases; none waits for another.
    engines: Vec<EngineHandle>,
    heartbeat: Heartbeat,
    vitals: Arc<Vitals>,
    weights: Mutex<WeightStore>,
    images: Mutex<Images>,
    submissions: std::sync::Mutex<JoinSet<()>>,
}

impl Serving {
    async fn start(
        session: Session,
        options: &Options,
        shelf: &Shelf,
        engines: &mut impl EngineSource,
    ) -> Result<Self, WorkerError> {
        let vitals = Arc::new(Vitals::default());
        let heartbeat = Heartbeat::start(&session, vitals.clone(), options.member.reconnect_patience());
        let Engines { handles, trainable } = engines.engines(&session, options, shelf).await?;
        Ok(Self {
            weights: Mutex::new(WeightStore::new(trainable, shelf.clone()).following(&session, options)),
            engines: handles,
            session,
            patience: options.member.reconnect_patience(),
            heartbeat,
            vitals,
            images: Mutex::default(),
            submissions: std::sync::Mutex::default(),
        })
    }

    async fn until_end(&self, stop: &Stop) -> Result<End, WorkerError> {
        // Whatever version is leased next will be fetched; until then nothing is missing.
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

    /// Leases for engines that are idle until the run is complete or a drain was asked for; then waits for what is still being answered and submitted.
    async fn rounds(&self, stop: &Stop) -> Result<End, WorkerError> {
        let mut idle: Vec<&EngineHandle> = self.engines.iter().collect();
        let (mut busy, mut asks, mut end) = (FuturesUnordered::new(), None, None);
        while end.is_none() || !busy.is_empty() {
            if end.is_none() && asks.is_none() && !idle.is_empty() {
                asks = Some(Box::pin(self.lease(idle.len())));
            }
            tokio::select! {
                biased;
                () = stop.drain.cancelled(), if end.is_none() => (end, asks) = (Some(Ok(End::Drained)), None),
                Some((engine, done)) = busy.next() => match done {
                    Ok(()) => idle.push(engine),
                    // What the others answer counts; the rest is given back with the session.
                    Err(lost @ WorkerError::Lost(_)) => (end, asks) = (Some(Err(lost)), None),
                    Err(error) => return Err(error),
                },
                Some(leased) = OptionFuture::from(asks.as_mut()) => {
                    asks = None;
                    let v1::LeaseReply { leases, run_complete } = leased?;
                    if run_complete {
                        end = Some(Ok(End::Over("complete".into())));
                    } else if leases.is_empty() && busy.is_empty() {
                        tracing::info!("no prompt to answer now; `coordinator status` says what the run waits for");
                    }
                    // All that are idle by now share them.
                    for part in leases.chunks(leases.len().div_ceil(idle.len()).max(1)) {
                        let (Some(engine), part) = (idle.pop(), part.to_vec()) else { break };
                        busy.push(async move { (engine, self.round(engine, part).await) });
                    }
                }
            }
        }
        let mut left = std::mem::take(&mut *self.submissions.lock().unwrap_or_else(PoisonError::into_inner));
        while left.join_next().await.is_some() {}
        end.unwrap_or(Ok(End::Drained))
    }

    /// As many prompts as some engines take.
    async fn lease(&self, engines: usize) -> Result<v1::LeaseReply, ClientError> {
        let session = &self.session;
        session
            .retry("Lease", self.patience, || async move {
                let request = v1::LeaseRequest {
                    caller: Some(session.caller("")),
                    capacity: session.config.cluster.prompts_per_lease.saturating_mul(engines as u32),
                    wait_seconds: POLL.as_secs_f64(),
                };
                session.link.call("Lease", POLL + GRACE, session.link.rollout().lease(request)).await
            })
            .await
    }

    /// Answers one set of leases; leases of several versions are answered version by version.
    async fn round(&self, engine: &EngineHandle, leases: Vec<v1::LeaseGrant>) -> Result<(), WorkerError> {
        let (received, held) = (Instant::now(), leases.len() as u32);
        self.vitals.leases.fetch_add(held, Ordering::Relaxed);
        leases.first().inspect(|l| about_step(l.step));
        let mut versions: Vec<u64> = leases.iter().map(|l| l.version).collect();
        versions.sort_unstable();
        versions.dedup();
        for version in versions {
            let batch = leases.iter().filter(|l| l.version == version).cloned().collect();
            self.batch(engine, version, batch, received).await?;
        }
        self.vitals.leases.fetch_sub(held, Ordering::Relaxed);
        Ok(())
    }

    /// The weights of `version`; none if the coordinator no longer has them.
    async fn weights(&self, version: u64) -> Result<Option<Arc<PolicyVersion>>, WorkerError> {
        set_ready(self.vitals.version.load(Ordering::Relaxed) == version);
        let weights = match self.weights.lock().await.get(&self.session, version).await {
            Ok(weights) => weights,
            Err(error @ ClientError::Missing { .. }) => {
                tracing::info!(version, %error, "leases dropped: their version is gone");
                tokio::time::sleep(PAUSE).await;
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        };
        self.vitals.version.store(version, Ordering::Relaxed);
        metrics::serves(version);
        Ok(Some(weights))
    }

    async fn batch(
        &self,
        engine: &EngineHandle,
        version: u64,
        leases: Vec<v1::LeaseGrant>,
        received: Instant,
    ) -> Result<(), WorkerError> {
        let Some(weights) = self.weights(version).await? else { return Ok(()) };
        let mut work = Vec::with_capacity(leases.len());
        for grant in leases {
            let hashes = grant.prompt.as_ref().map_or(&[][..], |p| &p.images);
            match self.images.lock().await.of_prompt(&self.session, hashes).await? {
                Ok(images) => work.push(LeasedPrompt { grant, images }),
                Err(error) => self.submit(vec![(&grant, Generated::Failure(error.to_string()))], received, 0.0),
            }
        }
        let start = Instant::now();
        let cancelled = self.heartbeat.cancellations();
        let ids: Vec<u64> = work.iter().map(|w| w.grant.lease_id).collect();
        let unwanted = Box::new(move || !ids.is_empty() && ids.iter().all(|id| cancelled.contains(*id)));
        let answers = engine.answer(weights, work.clone(), unwanted).await?;
        let seconds = start.elapsed().as_secs_f64();
        let lost =
            answers.iter().find_map(|a| if let Generated::Lost(reason) = a { Some(reason.clone()) } else { None });
        self.submit(work.iter().map(|w| &w.grant).zip(answers).collect(), received, seconds);
        lost.map_or(Ok(()), |reason| Err(WorkerError::Lost(reason)))
    }

    /// Sends answers in the background, so that the next lease need not wait for them.
    fn submit(&self, answers: Vec<(&v1::LeaseGrant, Generated)>, received: Instant, seconds: f64) {
        let longest = answers.iter().map(|(grant, _)| grant.deadline_seconds).fold(0.0, f64::max);
        let deadline = received + Duration::try_from_secs_f64(longest).unwrap_or(POLL);
        let all: Vec<_> = answers.into_iter().filter_map(|(grant, a)| self.submission(grant, a, seconds)).collect();
        let (session, vitals, held) = (self.session.clone(), self.vitals.clone(), all.len() as u32);
        vitals.leases.fetch_add(held, Ordering::Relaxed);
        let mut submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        while submissions.try_join_next().is_some() {}
        submissions.spawn(async move {
            submit(&session, all, deadline).await;
            vitals.leases.fetch_sub(held, Ordering::Relaxed);
        });
    }

    /// Counts an answer; what the coordinator is told of it, if anything.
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

/// What the heartbeats' end means.
fn standing(pulse: Pulse) -> Result<End, WorkerError> {
    match pulse {
        Pulse::Beating => Ok(End::Rejoin("the heartbeats stopped".into())),
        Pulse::Fenced(reason) => Ok(End::Rejoin(reason)),
        Pulse::Stopped(reason) => Ok(End::Over(reason)),
        Pulse::Lost(error) => Err(error.into()),
    }
}
