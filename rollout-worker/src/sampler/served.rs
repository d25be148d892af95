//! Drives an external inference server: loads each weight version into it and requests samples.

mod sleep;

use super::authors::{Authors, Handed};
use super::copies::{Copies, Copy};
use super::dialect::{Source, Version, Wrong};
use super::program::Program;
use super::server::Server;
use super::{Answer, FrozenFiles, SampleError, SampleRequest, VersionFiles, files};
use anyhow::Context;
use futures::StreamExt;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use quorum_cluster::weights::PolicyVersion;
use quorum_engine::EngineError;
use quorum_model::{Checkpoint, Partition};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, RwLockReadGuard, watch};
use tokio::time::Instant;

/// How long to retry an unresponsive server, which may be starting.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
/// Pause between retries.
const PAUSE: Duration = Duration::from_secs(2);
/// Interval between cancellation checks.
const GLANCE: Duration = Duration::from_millis(100);

/// A server with the weights of a run.
pub struct Served {
    runtime: Handle,
    server: Arc<Server>,
    /// The server's process, if this worker started it.
    program: Option<Arc<Program>>,
    checkpoint: Arc<Checkpoint>,
    parts: Partition,
    frozen: Option<FrozenFiles>,
    /// Where versions are fetched to, if not into memory.
    pub(crate) versions: Option<Arc<VersionFiles>>,
    /// Files of the most recently loaded version.
    copy: Mutex<Option<Arc<Copy>>>,
    /// Dropped after the copies, whose parent directory it owns.
    way: Way,
    /// The server's last known version. Requests that need exactly this version hold the read lock; weight updates take
    /// the write lock.
    held: Arc<RwLock<Held>>,
    /// Read-locked instead of `held` by requests that may continue with newer weights.
    /// Any other weight update waits for them.
    partial: RwLock<()>,
    /// Signals those requests to give up, because a failed weight update may have left the server paused.
    stranded: watch::Sender<()>,
    handed: Handed,
    /// Set by any error since the last weight update: the server may have restarted with other weights.
    doubted: AtomicBool,
    /// Whether the server may be asleep.
    asleep: AtomicBool,
    /// Held while waiting for `held`. Otherwise a writer queued behind another with the same version would wait for all
    /// its responses.
    turn: tokio::sync::Mutex<()>,
}

/// How versions reach a server.
#[derive(Clone)]
pub enum Way {
    Files(Arc<Copies>),
    /// From the CUDA device of this number.
    #[cfg(feature = "nccl")]
    Nccl(usize),
}

type Held = Option<Known>;

/// Weights that a server has.
struct Known {
    version: u64,
    digest: String,
    /// Alive while these weights are this session's policy at `version`.
    /// A teacher has versions too, and the run may have been rewound.
    policy: Weak<PolicyVersion>,
}

/// The weights that a request must be sampled with.
#[derive(Clone, Copy)]
pub(crate) struct WeightsSpec<'a> {
    pub weights: &'a Arc<PolicyVersion>,
    /// Newer weights up to this version are also acceptable, and may take over mid-response.
    pub newest: Option<u64>,
}

impl WeightsSpec<'_> {
    fn takes(&self, known: &Known) -> bool {
        let newer = |newest| (self.weights.version..=newest).contains(&known.version);
        known.digest == self.weights.digest || known.policy.strong_count() > 0 && self.newest.is_some_and(newer)
    }
}

/// A guard that keeps the server's weights valid for running responses.
type Claim<'a> = Either<OwnedRwLockReadGuard<Held>, RwLockReadGuard<'a, ()>>;

impl Served {
    /// Does not contact the server yet.
    pub fn new(
        server: Server,
        program: Option<Program>,
        way: Way,
        checkpoint: Arc<Checkpoint>,
        parts: Partition,
    ) -> Self {
        let runtime = Handle::current();
        let server = Arc::new(server);
        let program = program.map(Arc::new);
        let frozen = Default::default();
        let copy = Default::default();
        let held = Default::default();
        let partial = Default::default();
        let stranded = Default::default();
        let handed = Default::default();
        let doubted = Default::default();
        let turn = Default::default();
        Self {
            runtime,
            server,
            program,
            checkpoint,
            parts,
            frozen,
            versions: None,
            copy,
            way,
            held,
            partial,
            stranded,
            handed,
            doubted,
            asleep: AtomicBool::new(false),
            turn,
        }
    }

    /// Also loads the run's frozen weights into the server, at first and whenever it may have been restarted.
    pub(crate) fn with_files(self, frozen: Option<FrozenFiles>, versions: Option<Arc<VersionFiles>>) -> Self {
        Self { frozen, versions, ..self }
    }

    /// In a colocated run, assumes that the server is asleep, as an earlier worker may have left it.
    pub(crate) fn colocated(self, on: bool) -> Self {
        Self { asleep: on.into(), ..self }
    }

    /// Whether running responses can continue with new weights.
    pub(crate) fn goes_on(&self) -> bool {
        self.server.goes_on()
    }

    /// Unloads the run's last adapter, whose files are about to be removed.
    pub(crate) async fn release(&self) {
        let unload = async {
            if let Some(known) = self.held.write().await.take() {
                self.server.unload(&known.digest).await;
            }
        };
        let _ = tokio::time::timeout(PAUSE, unload).await;
    }

    /// Calls `done` with each prompt's index and answer as it completes. Blocks.
    pub(crate) fn each(
        &self,
        spec: WeightsSpec<'_>,
        requests: &[SampleRequest<'_>],
        cancel: &dyn Fn() -> bool,
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), SampleError> {
        let unwanted = async {
            while !cancel() {
                tokio::time::sleep(GLANCE).await;
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                // Dropping the requests also cancels them on the server.
                () = unwanted => Err(EngineError::Cancelled.into()),
                answers = self.answers(spec, requests, done) => answers,
            }
        })
    }

    async fn answers(
        &self,
        spec: WeightsSpec<'_>,
        requests: &[SampleRequest<'_>],
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), SampleError> {
        let mut open: BTreeSet<usize> = (0..requests.len()).collect();
        let mut failing: Option<Instant> = None;
        loop {
            let reason = match self.once(spec, requests, &mut open, done).await {
                Ok(()) => {
                    self.program.iter().for_each(|program| program.worked());
                    return Ok(());
                }
                Err(Wrong::Prompt(reason)) => return Err(EngineError::Request(reason).into()),
                Err(Wrong::Server(reason)) => return Err(self.useless(reason)),
                Err(Wrong::Invalid(reason)) => match &self.program {
                    Some(program) => {
                        program.end();
                        reason
                    }
                    None => return Err(self.useless(format!("{reason}; start it again"))),
                },
                Err(Wrong::Passing(reason)) => reason,
            };
            match self.starting().await? {
                Some(left) if !left.is_zero() => {
                    failing = None;
                    tracing::debug!(engine = self.server.url(), reason, "it is starting");
                }
                _ if failing.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT => {
                    return Err(self.useless(format!("{reason}; it was asked again for {} s", RETRY_TIMEOUT.as_secs())));
                }
                _ => tracing::warn!(engine = self.server.url(), reason, "asking again"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the remaining startup time, if this worker launched the server and it is still starting.
    async fn starting(&self) -> Result<Option<Duration>, SampleError> {
        let Some(program) = &self.program else { return Ok(None) };
        if self.server.is_well().await {
            program.answered();
        }
        program.tend().map_err(|reason| self.useless(reason))
    }

    fn useless(&self, reason: String) -> SampleError {
        SampleError::Server { url: self.server.url().to_owned(), reason }
    }

    /// Makes one attempt at every unanswered request. A transient failure of one does not hold up the others.
    async fn once(
        &self,
        spec: WeightsSpec<'_>,
        requests: &[SampleRequest<'_>],
        open: &mut BTreeSet<usize>,
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), Wrong> {
        let _claim = self.holding(spec).await?;
        let WeightsSpec { weights, newest } = spec;
        let mut stranded = self.stranded.subscribe();
        let authors =
            Authors { version: weights.version, label: &weights.digest, later: newest.and(Some(&self.handed)) };
        let ask = |i: usize| async move { (i, self.ask(&requests[i], authors).await) };
        let mut running: FuturesUnordered<_> = open.iter().copied().map(ask).collect();
        let mut sick = pin!(self.server.until_sick());
        let mut passing = Ok(());
        let ended = loop {
            tokio::select! {
                sick = &mut sick => break Err(sick),
                _ = stranded.changed() => break Err(Wrong::Passing("new weights did not reach it".into())),
                next = running.next() => match next {
                    None => break passing,
                    Some((i, Ok(answer))) => {
                        open.remove(&i);
                        done(i, answer);
                    }
                    Some((_, Err(wrong @ Wrong::Passing(_)))) => passing = Err(wrong),
                    Some((_, Err(wrong))) => break Err(wrong),
                },
            }
        };
        ended.inspect_err(|_| self.doubted.store(true, Ordering::Relaxed))
    }

    async fn ask(&self, request: &SampleRequest<'_>, authors: Authors<'_>) -> Result<Answer, Wrong> {
        match self
            .server
            .sample(request, self.checkpoint.processor.unexpanded_ids(request.request.prompt), authors)
            .await
        {
            Err(Wrong::Prompt(reason)) => Ok(Err(EngineError::Request(reason).into())),
            other => other.map(Ok),
        }
    }

    /// Ensures that the server has acceptable weights for as long as the returned claim is held.
    async fn holding(&self, spec: WeightsSpec<'_>) -> Result<Claim<'_>, Wrong> {
        let _turn = self.turn.lock().await;
        let mut held = self.held.clone().read_owned().await;
        let known = held.as_ref().filter(|_| !self.doubted.load(Ordering::Relaxed));
        if self.asleep.load(Ordering::Relaxed) || !known.is_some_and(|known| spec.takes(known)) {
            let midway = spec.newest.is_some() && known.is_some_and(|known| known.version < spec.weights.version);
            drop(held);
            let changing = self.held.clone().write_owned().await;
            if changing.is_none() {
                self.stranded.send_replace(());
            }
            if !midway {
                drop(self.partial.write().await);
            }
            held = self.hand_over(spec, changing, midway).await?.downgrade();
        }
        Ok(if spec.newest.is_some() { Either::Right(self.partial.read().await) } else { Either::Left(held) })
    }

    async fn hand_over(
        &self,
        WeightsSpec { weights, newest }: WeightsSpec<'_>,
        mut held: OwnedRwLockWriteGuard<Held>,
        midway: bool,
    ) -> Result<OwnedRwLockWriteGuard<Held>, Wrong> {
        let began = Instant::now();
        let version = weights.version;
        let label = weights.digest.clone();
        // The server's weights are unknown until it confirms the update.
        let before = held.take().map(|known| known.digest);
        let fresh = self.doubted.swap(false, Ordering::Relaxed) || before.is_none();
        let before = before.filter(|before| *before != label);
        let mut policy = Weak::new();
        if newest.is_some() {
            self.handed.add(version, &label);
            policy = Arc::downgrade(weights);
        }
        let unable = |e| Wrong::Server(format!("cannot hand weights over: {e:#}"));
        if fresh && self.checkpoint.layout.entries().iter().any(|entry| entry.name.contains(".experts.")) {
            self.server.check_experts().await?;
        }
        let mut versions = Vec::new();
        if let Some(frozen) = self.frozen.as_ref().filter(|_| fresh) {
            if self.parts.trainable.total() == 0 {
                frozen.check_head(&self.server, &self.checkpoint).await?;
            }
            let source = self.frozen_source(frozen).map_err(unable)?;
            versions.push(Version { label: frozen.digest.clone(), before: None, fresh, midway, source });
        }
        if self.parts.trainable.total() > 0 {
            let source = self.source(weights).map_err(unable)?;
            versions.push(Version { label: label.clone(), before, fresh, midway, source });
        }
        let server = self.server.clone();
        let program = self.program.clone();
        let asleep = self.asleep.load(Ordering::Relaxed);
        let load = async move {
            if asleep {
                super::vllm::wake(&server.http).await?;
            }
            server.load(&versions).await?;
            program.iter().for_each(|program| program.answered());
            *held = Some(Known { version, digest: label, policy });
            Ok(held)
        };
        let ended = |_| Wrong::Server("handing weights over ended abnormally".into());
        let held = tokio::spawn(load).await.map_err(ended)??;
        self.asleep.store(false, Ordering::Relaxed);
        let seconds = began.elapsed().as_secs_f64();
        tracing::info!(engine = self.server.url(), version, midway, seconds, "weights handed over");
        Ok(held)
    }

    fn frozen_source(&self, frozen: &FrozenFiles) -> anyhow::Result<Source> {
        match self.way {
            Way::Files(_) => Ok(Source::Model(frozen.copy.clone())),
            #[cfg(feature = "nccl")]
            Way::Nccl(device) => {
                let layout = self.parts.frozen.clone();
                let precision = self.parts.precision;
                let params = quorum_model::StoredWeights::open(frozen.copy.dir(), &layout, false)?.load(&layout)?;
                let weights = Arc::new(PolicyVersion { version: 0, slab: params, digest: frozen.digest.clone() });
                Ok(Source::Nccl(super::transfer::Transfer { device, weights, layout, precision }))
            }
        }
    }

    fn source(&self, weights: &Arc<PolicyVersion>) -> anyhow::Result<Source> {
        if let Some(copy) = self.versions.as_ref().and_then(|versions| versions.of(weights)) {
            return Ok(Source::Model(copy));
        }
        match &self.way {
            Way::Files(copies) if self.parts.lora.is_some() => self.copy_of(copies, weights).map(Source::Adapters),
            Way::Files(copies) => self.copy_of(copies, weights).map(Source::Model),
            #[cfg(feature = "nccl")]
            &Way::Nccl(device) => {
                let weights = weights.clone();
                let layout = self.parts.trainable.clone();
                let precision = self.parts.precision;
                Ok(Source::Nccl(super::transfer::Transfer { device, weights, layout, precision }))
            }
        }
    }

    /// Returns the version's files. The previous version's are released first, because they are large and no longer
    /// read.
    fn copy_of(&self, copies: &Copies, weights: &PolicyVersion) -> anyhow::Result<Arc<Copy>> {
        let mut copy = self.copy.lock().unwrap_or_else(PoisonError::into_inner);
        copy.take_if(|copy| !copy.dir().ends_with(&weights.digest));
        if copy.is_none() {
            let model = &self.checkpoint;
            let parts = &self.parts;
            let fused = self.server.fused();
            *copy = Some(copies.of(&weights.digest, |dir| files::write(dir, model, parts, &weights.slab, fused))?);
        }
        copy.clone().context("it is gone")
    }
}
