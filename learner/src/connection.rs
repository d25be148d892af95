//! The learner's connection to the coordinator. Its calls block until an answer, a deadline or a stop, so that the
//! training loop needs no async code.

use crate::collective::Interrupt;
use crate::encode::Blobs;
use crate::error::LearnerError;
use crate::model_files::provide_model;
use crate::options::Options;
use crate::run_dir::check_run_dir;
use quorum_cluster::member::{ClientError, Heartbeat, JoinOptions, Pulse, Session, Vitals};
use quorum_cluster::weights::{ByteCache, fetch_blobs};
use quorum_core::footprint::LEARNER_IMAGES;
use quorum_proto::v1;
use quorum_rollout_worker::WorkerError;
use std::future::Future;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// How long the coordinator may hold a request before it answers "pending".
const LONG_POLL: Duration = Duration::from_secs(15);
/// How much longer than that its answer may take.
const GRACE: Duration = Duration::from_secs(30);
/// The pause between two requests to a run that is stopping, which answers them at once.
pub(crate) const STOPPING_PAUSE: Duration = Duration::from_millis(100);

/// What the coordinator asks the learner to do next.
pub(crate) enum Instruction {
    Train(v1::BatchHead, Vec<v1::BatchItem>),
    /// The run is stopping, and its last step has no checkpoint.
    Save,
    /// The coordinator has restarted, and lacks the current weights.
    Publish,
    /// A worker in another process needs the weights that were withheld.
    Upload,
    /// The run has no more steps.
    Finish,
}

/// Ends the learner's waits, after a signal or a failure on another thread.
#[derive(Clone)]
pub(crate) struct Alarm {
    raised: CancellationToken,
    failure: Arc<OnceLock<Arc<WorkerError>>>,
}

impl Alarm {
    pub fn raise(&self, failure: WorkerError) {
        let _ = self.failure.set(Arc::new(failure));
        self.raised.cancel();
    }

    fn explain(&self) -> LearnerError {
        self.failure.get().cloned().map_or_else(stop_error, LearnerError::Worker)
    }
}

/// A session with the coordinator, kept alive by heartbeats.
pub struct Connection {
    pub session: Session,
    /// How long an absent coordinator is waited for.
    pub timeout: Duration,
    /// Where the start model is on this machine.
    pub(crate) model_dir: PathBuf,
    runtime: Handle,
    heartbeat: Arc<Heartbeat>,
    vitals: Arc<Vitals>,
    pub(crate) alarm: Alarm,
    images: ByteCache,
}

impl Connection {
    /// Joins and starts the heartbeats.
    ///
    /// # Errors
    /// The coordinator is absent, refuses, or `stop` was cancelled first.
    pub fn join(
        join: &JoinOptions,
        options: &Options,
        runtime: &Handle,
        stop: &CancellationToken,
    ) -> Result<Self, LearnerError> {
        let session = runtime.block_on(async {
            tokio::select! {
                joined = Session::join(join) => joined.map_err(LearnerError::from),
                () = stop.cancelled() => Err(stop_error()),
            }
        })?;

        let vitals = Arc::new(Vitals::default());
        let timeout = options.member.reconnect_timeout();
        let runtime_guard = runtime.enter();
        let heartbeat = Arc::new(Heartbeat::start(&session, vitals.clone(), timeout));
        drop(runtime_guard);
        // An outage must not cost the work of loading either.
        session.hold(Some(v1::HeldWeights::default()));
        Ok(Self {
            model_dir: session.reply.learner.as_ref().map(|start| PathBuf::from(&start.model_dir)).unwrap_or_default(),
            session,
            timeout,
            runtime: runtime.clone(),
            heartbeat,
            vitals,
            alarm: Alarm { raised: stop.child_token(), failure: Arc::default() },
            images: ByteCache::new(LEARNER_IMAGES),
        })
    }

    /// Checks that this machine has the coordinator's run directory, and fetches the model if it lacks that.
    ///
    /// # Errors
    /// Names the directory that is missing or cannot be written.
    pub fn prepare_files(&mut self, options: &Options) -> Result<(), LearnerError> {
        check_run_dir(self)?;
        self.vitals.starting.store(true, Ordering::Relaxed);
        let model_dir = provide_model(self, options.member.link().is_loopback());
        self.vitals.starting.store(false, Ordering::Relaxed);
        self.model_dir = model_dir?;
        Ok(())
    }

    /// Whether the coordinator has restarted since this learner joined.
    pub(crate) fn has_outlasted_coordinator(&self) -> bool {
        self.session.epoch() != self.session.reply.epoch
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Sets the version of the weights that the next heartbeats report.
    pub fn holds(&self, version: u64) {
        self.vitals.version.store(version, Ordering::Relaxed);
    }

    /// Sets what the next heartbeats report as unwritable because of a full disk. An empty string clears the report.
    pub fn disk_full(&self, what: &str) {
        what.clone_into(&mut self.vitals.disk_full.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Sleeps for `time`, unless the run ends first.
    ///
    /// # Errors
    /// As `wait`.
    pub fn rest(&self, time: Duration) -> Result<(), LearnerError> {
        self.wait(async {
            tokio::time::sleep(time).await;
            Ok::<(), LearnerError>(())
        })
    }

    /// Waits for `future` unless the run ends, the coordinator is lost or a signal comes first.
    ///
    /// # Errors
    /// The future's own, or why the wait was given up.
    pub fn wait<T, E: Into<LearnerError>>(
        &self,
        future: impl Future<Output = Result<T, E>>,
    ) -> Result<T, LearnerError> {
        let pulse = self.heartbeat.watch();
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                result = future => result.map_err(Into::into),
                pulse = pulse => Err(self.explain_pulse(pulse)),
                () = self.alarm.raised.cancelled() => Err(self.alarm.explain()),
            }
        })
    }

    /// Checks, without waiting, that the learner should go on.
    ///
    /// # Errors
    /// A signal arrived, the run stopped, or the coordinator is lost or has fenced this rank.
    pub fn check(&self) -> Result<(), LearnerError> {
        if self.alarm.raised.is_cancelled() {
            return Err(self.alarm.explain());
        }
        match self.heartbeat.pulse() {
            Pulse::Beating => Ok(()),
            end => Err(self.explain_pulse(end)),
        }
    }

    /// Returns an error's root cause: an interrupted collective is replaced by the coordinator's or the user's reason
    /// for stopping.
    pub fn cause(&self, error: LearnerError) -> LearnerError {
        match error {
            LearnerError::Group { .. } => self.check().err().unwrap_or(error),
            // The restarted run does not fit this learner's work after all, so the learner must load a checkpoint.
            LearnerError::NotAccepted { reason, .. } if self.has_outlasted_coordinator() => {
                ClientError::Fenced { url: self.session.link.url().to_owned(), reason }.into()
            }
            other => other,
        }
    }

    /// Turns the state in which the heartbeats ended into an error.
    fn explain_pulse(&self, pulse: Pulse) -> LearnerError {
        let url = self.session.link.url().to_owned();
        match pulse {
            Pulse::Stopped(reason) => LearnerError::Stopped(reason),
            Pulse::Lost(error) => error.into(),
            Pulse::Fenced(reason) => ClientError::Fenced { url, reason }.into(),
            Pulse::Beating => ClientError::Fenced { url, reason: "the heartbeats stopped".into() }.into(),
        }
    }

    /// Returns the callback that collectives poll while they wait. It gives a reason once they should give up.
    pub fn interrupt(&self) -> Interrupt {
        let heartbeat = self.heartbeat.clone();
        let stop = self.alarm.raised.clone();
        Arc::new(move || match heartbeat.pulse() {
            _ if stop.is_cancelled() => Some("asked to stop by a signal".into()),
            Pulse::Beating => None,
            Pulse::Stopped(reason) => Some(format!("the run stopped: {reason}")),
            Pulse::Fenced(reason) => Some(format!("the coordinator no longer counts on this rank: {reason}")),
            Pulse::Lost(error) => Some(error.to_string()),
        })
    }

    /// As [`Self::interrupt`], but it also gives a reason while the coordinator or another rank is lost. That is no
    /// cause to give up, but it explains a collective that has failed.
    pub(crate) fn watch_for_outage(&self) -> Interrupt {
        let interrupt = self.interrupt();
        let vitals = self.vitals.clone();
        Arc::new(move || {
            let has_outage = vitals.has_outage.load(Ordering::Relaxed);
            interrupt().or_else(|| has_outage.then(|| "the coordinator or another rank is lost".to_owned()))
        })
    }

    /// Waits until all ranks have arrived at the coordinator.
    ///
    /// # Errors
    /// As for `wait`. Also if this rank is refused, or others are still missing after `timeout`.
    pub fn form_group(&self, request: &v1::FormGroupRequest) -> Result<v1::FormGroupReply, LearnerError> {
        const CALL: &str = "FormGroup";
        let request = v1::FormGroupRequest { wait_seconds: LONG_POLL.as_secs_f64(), ..request.clone() };
        let start = Instant::now();
        loop {
            let reply = self.wait(self.session.retry(CALL, self.timeout, || {
                let link = self.session.link.clone();
                let request = v1::FormGroupRequest { caller: Some(self.session.caller("")), ..request.clone() };
                async move { link.call(CALL, LONG_POLL + GRACE, link.learner().form_group(request)).await }
            }))?;

            let missing = || reply.missing.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
            match reply.state() {
                v1::GroupState::Ready => return Ok(reply),
                // The coordinator enforces the deadline of this wait.
                v1::GroupState::Pending if reply.missing.is_empty() => {
                    tracing::info!("waiting for the servers to sleep")
                }
                v1::GroupState::Pending if start.elapsed() > self.timeout => {
                    return Err(LearnerError::Missing { seconds: start.elapsed().as_secs_f64(), missing: missing() });
                }
                v1::GroupState::Pending => tracing::info!(missing = missing(), "waiting for the other ranks"),
                v1::GroupState::Refused | v1::GroupState::Unspecified => {
                    let what = format!("rank {} of {}", request.rank, request.world);
                    return Err(LearnerError::NotAccepted { what, reason: reply.reason });
                }
            }
        }
    }

    /// Waits until the batch of `step` is complete. Returns `None` when the run has no more steps.
    ///
    /// # Errors
    /// As for `wait`. A stream that breaks off is requested again.
    pub fn next_batch(&self, step: u64) -> Result<Option<(v1::BatchHead, Vec<v1::BatchItem>)>, LearnerError> {
        loop {
            match self.next_instruction(step, None)? {
                Instruction::Train(head, items) => return Ok(Some((head, items))),
                Instruction::Finish => return Ok(None),
                Instruction::Save | Instruction::Publish | Instruction::Upload => self.rest(STOPPING_PAUSE)?,
            }
        }
    }

    /// Waits until the coordinator has something to do for a learner that has finished `step` steps, and that published
    /// its weights in the epoch `published_in`.
    pub(crate) fn next_instruction(&self, step: u64, published_in: Option<u64>) -> Result<Instruction, LearnerError> {
        let session = &self.session;
        let poll = || async {
            if published_in.is_some_and(|epoch| epoch != session.epoch()) {
                return Ok(None);
            }
            poll_batch(session, step).await.map(Some)
        };
        loop {
            let Some((head, items)) = self.wait(session.retry("NextBatch", self.timeout, poll))? else {
                return Ok(Instruction::Publish);
            };
            match head.state() {
                v1::BatchState::Ready => return Ok(Instruction::Train(head, items)),
                v1::BatchState::RunComplete => return Ok(Instruction::Finish),
                v1::BatchState::Pending if head.checkpoint => return Ok(Instruction::Save),
                v1::BatchState::Pending if head.upload => return Ok(Instruction::Upload),
                v1::BatchState::Pending => {}
                v1::BatchState::Unspecified => {
                    return Err(LearnerError::Batch { step, reason: "its head has no state".into() });
                }
            }
        }
    }

    pub(crate) fn fetch_held_out(&self, step: u64) -> Result<(v1::BatchHead, Vec<v1::BatchItem>), LearnerError> {
        let session = &self.session;
        self.wait(session.retry("NextBatch", self.timeout, || request_batch(session, step, true)))
    }

    /// Returns the images with these content hashes, fetching those that are not cached.
    ///
    /// # Errors
    /// Names the image that cannot be fetched.
    pub fn images<'a>(&mut self, hashes: impl Iterator<Item = &'a String>) -> Result<Blobs, LearnerError> {
        let mut blobs = Blobs::new();
        let mut missing = Vec::new();
        for hash in hashes {
            match self.images.get(hash) {
                Some(bytes) => drop(blobs.insert(hash.clone(), bytes)),
                None => missing.push(hash.as_str()),
            }
        }

        let mut fetched = self.wait(fetch_blobs(&self.session, &missing, self.timeout))?;
        for (hash, bytes) in missing.into_iter().filter_map(|hash| fetched.remove_entry(hash)) {
            let bytes = bytes?;
            self.images.put(hash.clone(), bytes.clone());
            blobs.insert(hash, bytes);
        }
        Ok(blobs)
    }
}

impl Drop for Connection {
    /// Tasks that outlive the learner, such as a checkpoint's, must not bring it back into the run.
    fn drop(&mut self) {
        self.session.hold(None);
    }
}

fn stop_error() -> LearnerError {
    LearnerError::Stopped("asked to by a signal".into())
}

/// Asks once for the batch of `step`. Returns its head and, if it is ready, its items.
///
/// # Errors
/// As any call; a stream that breaks off is transient.
pub async fn poll_batch(session: &Session, step: u64) -> Result<(v1::BatchHead, Vec<v1::BatchItem>), ClientError> {
    request_batch(session, step, false).await
}

async fn request_batch(
    session: &Session,
    step: u64,
    held_out: bool,
) -> Result<(v1::BatchHead, Vec<v1::BatchItem>), ClientError> {
    const CALL: &str = "NextBatch";
    let link = &session.link;
    let wait_seconds = LONG_POLL.as_secs_f64();
    let request = v1::NextBatchRequest { caller: Some(session.caller("")), step, wait_seconds, held_out };
    let mut stream = link.call(CALL, LONG_POLL + GRACE, link.learner().next_batch(request)).await?;

    let mut head: Option<v1::BatchHead> = None;
    let mut items = Vec::new();
    while let Some(part) = link.next(CALL, LONG_POLL + GRACE, &mut stream).await? {
        match part.part {
            Some(v1::batch_part::Part::Head(received)) => head = Some(received),
            Some(v1::batch_part::Part::Item(item)) => items.push(item),
            None => {}
        }
    }

    let transient_error = |reason: String| ClientError::Transient { url: link.url().into(), call: CALL, reason };
    let head = head.ok_or_else(|| transient_error("the stream ended before its head".into()))?;
    if head.state() == v1::BatchState::Ready && items.len() != head.items as usize {
        return Err(transient_error(format!("the stream ended after {} of {} groups", items.len(), head.items)));
    }
    Ok((head, items))
}
