//! The worker's outer loop. A *session* lasts from joining the coordinator until that membership ends, for example
//! because the coordinator has restarted. The worker then joins again, until the run is over, the coordinator stays
//! away for too long, or the user stops the worker.

use crate::engines::{EngineSource, ModelEngines};
use crate::error::WorkerError;
use crate::metrics;
use crate::options::Options;
use crate::relay::{Relay, RelayCache};
use crate::serving::Serving;
use quorum_cluster::member::{ClientError, JoinOptions, MemberFailure, Session};
use quorum_proto::v1;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A short pause before the worker tries something again, such as joining.
pub(crate) const PAUSE: Duration = Duration::from_millis(300);
/// With `--stay`, the worker waits this long before it looks for the next run.
const NEXT_RUN_PAUSE: Duration = Duration::from_secs(30);
/// Each local voter has a run of its own. The worker waits this long between two, so that the first can shut down.
const NEXT_VOTER_PAUSE: Duration = Duration::from_secs(1);
/// The worker exits if more downloads than this fail without any sampling in between.
const MAX_FAILED_TRANSFERS: u32 = 3;

/// The two ways to stop a worker.
#[derive(Debug, Clone, Default)]
pub struct Stop {
    /// The worker finishes and submits its leases, and then leaves. SIGTERM asks for this.
    pub drain: CancellationToken,
    /// The worker gives its leases back and leaves at once. A second signal asks for this.
    pub release: CancellationToken,
}

/// How a session ended.
pub(crate) enum SessionEnd {
    /// The run is over, for this reason.
    Over(String),
    /// The worker was asked to stop.
    Drained,
    /// The session is no longer valid, for this reason, but the run may continue.
    Rejoin(String),
}

/// Serves until the run ends or `stop` is triggered.
///
/// # Errors
/// The coordinator is lost or refuses the worker, or the model or the engine fails.
pub async fn run(options: Options, stop: Stop) -> Result<(), WorkerError> {
    let metrics_address = metrics::start(&options.member.page()).await?;
    metrics::register_worker(&options.caller_id());
    let mut engines = ModelEngines::default();
    let end = run_on(&mut engines, options, metrics_address, stop).await;
    engines.release().await;
    end
}

/// As [`run`], with other engines than the model's. The worker tells the coordinator its `metrics_address`, which is
/// empty if it serves no metrics.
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
    if options.relay_dir.is_some() && relay.url.is_empty() {
        tracing::warn!("--relay-dir has no effect without --relay HOST:PORT");
    }
    if !options.engine_url.is_empty() && options.device.iter().any(|device| device.is_cuda()) {
        tracing::warn!("--device does not choose the GPUs of the servers of --engine-url, which do the sampling");
    }
    let mut join = join_options(&options, metrics_address, &relay);
    let mut failed_transfers = 0;
    loop {
        let session = tokio::select! {
            joined = Session::join(&join) => joined,
            () = stop.drain.cancelled() => return Ok(()),
        };
        let another_run_follows = session.as_ref().is_ok_and(|session| session.reply.followed);
        let end = match session {
            Ok(session) => {
                record_join(&session, &mut join, &options);
                // From now on, a coordinator that does not answer is in an outage, which has a timeout of its own.
                join.timeout = options.member.reconnect_timeout();
                let ended = async {
                    relay.serve(&session)?;
                    let cache = &relay.cache;
                    serve_session(session.clone(), &options, cache, &mut engines, &stop, &mut failed_transfers).await
                };
                let ended = ended.await;
                if let Some(error) = ended.as_ref().err().filter(|error| !error.is_run_failed()) {
                    let failure = MemberFailure { message: error.to_string(), lacks_run_dir: false };
                    session.leave_after_failure(failure).await;
                }
                ended
            }
            Err(error) => Err(error.into()),
        };

        match end {
            Ok(SessionEnd::Drained) => return Ok(()),
            Ok(SessionEnd::Rejoin(reason)) => {
                tracing::info!(reason, "joining again");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Ok(SessionEnd::Over(_)) if another_run_follows => {
                tokio::time::sleep(NEXT_VOTER_PAUSE).await;
                continue;
            }
            Ok(SessionEnd::Over(reason)) => tracing::info!(reason, "the run is over for this worker"),
            Err(error) if options.stay && error.is_run_failed() => tracing::error!("{error}"),
            Err(error) => return Err(error),
        }

        if !options.stay {
            return Ok(());
        }
        join.run_id.clone_from(&options.member.run);
        join.config_digest.clear();
        tokio::select! {
            () = tokio::time::sleep(NEXT_RUN_PAUSE) => {}
            () = stop.drain.cancelled() => return Ok(()),
        }
    }
}

fn join_options(options: &Options, metrics_address: String, relay: &Relay) -> JoinOptions {
    JoinOptions {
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
        timeout: options.member.join_timeout(),
        reconnect_timeout: options.member.reconnect_timeout(),
    }
}

/// Makes sure that the worker rejoins only this run, with this configuration. A voter's run is the exception, because
/// the worker must join the run that follows it.
fn record_join(session: &Session, join: &mut JoinOptions, options: &Options) {
    tracing::info!(run = session.reply.run_id, epoch = session.reply.epoch, coordinator = session.link.url(), "joined");
    if session.reply.followed {
        join.run_id = options.member.run.clone();
        join.config_digest = String::new();
        return;
    }
    join.run_id.clone_from(&session.reply.run_id);
    join.config_digest.clone_from(&session.reply.config_digest);
}

/// Serves one session. `failed_transfers` counts the failed transfers since anything was last sampled.
async fn serve_session(
    session: Session,
    options: &Options,
    cache: &RelayCache,
    engines: &mut impl EngineSource,
    stop: &Stop,
    failed_transfers: &mut u32,
) -> Result<SessionEnd, WorkerError> {
    let ended = match Serving::start(session, options, cache, engines).await {
        Ok(serving) => {
            let ended = serving.serve_until_end(stop).await;
            if serving.vitals.tokens.load(Ordering::Relaxed) > 0 {
                *failed_transfers = 0;
            }
            ended
        }
        Err(error) => Err(error),
    };

    match ended {
        Err(WorkerError::Client(error)) if error.is_fenced() => Ok(SessionEnd::Rejoin(error.to_string())),
        // A download times out long before the coordinator is considered lost. Joining again shows whether it is lost.
        Err(WorkerError::Client(error)) if is_cut_off_transfer(&error) && *failed_transfers < MAX_FAILED_TRANSFERS => {
            *failed_transfers += 1;
            tracing::warn!("{error}");
            Ok(SessionEnd::Rejoin("a transfer was given up".into()))
        }
        other => other,
    }
}

fn is_cut_off_transfer(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { call: "FetchBlob" | "FetchWeights" | "FetchFrozen", .. })
}
