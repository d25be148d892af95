//! A run under way: its servers, children and observers, from their start to their end.

use super::join_lines::{JoinLines, choose_secrets_id};
use crate::options::RunOptions;
use crate::show::{Progress, Start};
use anyhow::Context;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use quorum_cluster::logging::{self, LogSpec};
use quorum_cluster::member::cores;
use quorum_coordinator::authority::Authority;
use quorum_coordinator::launcher::{self, ChildEvent, Hung, Launch, LaunchSpec, Launcher, Roster};
use quorum_coordinator::run::{Handle, Parts, RunEnd, start};
use quorum_coordinator::service::{PublicAddress, Server, Shared, Sockets, serve_with_secrets};
use quorum_coordinator::trace::{self, Trace};
use quorum_coordinator::weights::WeightStore;
use quorum_core::config::ClusterSection;
use quorum_core::metric;
use quorum_preflight::prepare::Prepared;
use quorum_store::ledger::Ledger;
use quorum_store::mirror::Mirror;
use quorum_store::record::hook::Hook;
use quorum_store::record::{Event, Observer};
use quorum_store::rundir::{ENDPOINTS, REPORT, RunDir, replace};
use quorum_votes::inputs::RunInputs;
use quorum_votes::reader::Reader;
use quorum_votes::reward_program::RewardProgram;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Grace period for children to exit after the run, and the timeout for the final mirror copy of an incomplete run.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Assumed write speed of a slow disk, in bytes per second.
const SLOW_DISK_SPEED: u64 = 50_000_000;

/// The services that run alongside the run's owner task.
pub(crate) struct ActiveRun {
    pub handle: Handle,
    server: Server,
    launcher: Option<Launcher>,
    trace: Option<Arc<Trace>>,
    hook: Option<Arc<Hook>>,
    /// Whether another run follows, in which case local workers do not exit by themselves.
    has_next_run: bool,
}

/// Starts the run, its servers, its observers and its child processes.
pub(crate) fn start_run(
    options: &RunOptions,
    traces: &trace::TraceOptions,
    prepared: Prepared,
    sockets: Sockets,
    progress: Arc<Progress>,
    mirror: Option<Mirror>,
) -> anyhow::Result<(Ledger, ActiveRun)> {
    let metrics_page = install_metrics()?;
    let grpc = sockets.grpc.local_addr()?;
    let http = sockets.http.local_addr()?;
    let takes_learner = options.workers == 0 && prepared.inputs.sample_only.is_none();
    let run_dir = Some(prepared.dir.path()).filter(|_| takes_learner);
    let secrets_id = choose_secrets_id(&prepared.run_id);
    let join_lines = JoinLines::write(&prepared.inputs.config, &secrets_id, grpc, http, run_dir, options)?;
    show_start(&progress, &prepared, grpc, http, join_lines.as_ref());
    spawn_progress_ticker(&progress);

    let Prepared { inputs, ledger, dir, recovery, run_id, epoch, .. } = prepared;
    let weights = WeightStore::new(inputs.config.rollout.max_lag);
    // Locate the child executables first, so that a missing one fails before the run starts.
    let launches = plan_launches(options, &inputs, grpc, &secrets_id)?;

    let (hung, inbox) = launcher::hung();
    logging::about_run(&run_id, "coordinator", false);
    let trace = Trace::start(traces, dir.path(), &run_id, epoch, inputs.config.run.steps)?.map(Arc::new);
    let hook = start_hook(options, &dir, &run_id)?;
    let observers = RunObservers { progress, hung, mirror: mirror.clone(), trace: trace.clone(), hook: hook.clone() };
    let observer: Arc<dyn Observer> = Arc::new(observers);

    let children = Roster::default();
    let parts = Parts {
        inputs: inputs.clone(),
        ledger: ledger.clone(),
        dir: dir.clone(),
        weights: weights.clone(),
        recovery,
        observer: observer.clone(),
        run_id: run_id.clone(),
        epoch,
        children: children.clone(),
    };
    let handle = start(parts);
    if let Some(mirror) = mirror {
        stop_when_fenced(handle.clone(), mirror);
    }

    let config = &inputs.config;
    let logs = dir.logs();
    let reader = Reader::from_config(config, &logs);
    let reward_program = RewardProgram::from_config(config, &logs);
    let shared = Shared { run: handle.clone(), inputs: inputs.clone(), reader, reward_program, weights, run_id, epoch };
    let server = serve_with_secrets(sockets, &inputs.config.cluster, &shared, metrics_page, Some(&secrets_id))?;
    let launcher = if launches.is_empty() {
        None
    } else {
        let on_event = forward_child_events(handle.clone(), observer);
        Some(Launcher::start(launches, dir.logs(), children, inbox, on_event)?)
    };
    write_endpoints(&dir, &inputs, grpc, http, &secrets_id)?;
    if let Some(join_lines) = join_lines {
        join_lines.announce();
    }
    Ok((ledger, ActiveRun { handle, server, launcher, trace, hook, has_next_run: inputs.within.is_some() }))
}

/// Updates the progress display once a second, for as long as it exists.
fn spawn_progress_ticker(progress: &Arc<Progress>) {
    let progress = Arc::downgrade(progress);
    tokio::spawn(async move {
        loop {
            match progress.upgrade() {
                Some(progress) => progress.tick(),
                None => return,
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
}

/// Lists the child processes to start on this machine.
fn plan_launches(
    options: &RunOptions,
    inputs: &RunInputs,
    grpc: SocketAddr,
    secrets_id: &str,
) -> anyhow::Result<Vec<Launch>> {
    if options.workers == 0 {
        return Ok(Vec::new());
    }
    if inputs.sample_only.is_some() {
        return Ok(launcher::plan_workers(&make_launch_spec(options, inputs, grpc, secrets_id, options.workers)?)?);
    }
    let workers = if has_leases(inputs) { options.workers } else { 0 };
    Ok(launcher::plan(&make_launch_spec(options, inputs, grpc, secrets_id, workers)?)?)
}

fn start_hook(options: &RunOptions, dir: &RunDir, run_id: &str) -> anyhow::Result<Option<Arc<Hook>>> {
    let Some(command) = &options.exec_on_step else { return Ok(None) };
    let hook = Hook::start(command, dir.path(), run_id).context("cannot start the thread of --exec-on-step")?;
    Ok(Some(Arc::new(hook)))
}

/// Fails the run as soon as another coordinator takes over its mirror.
fn stop_when_fenced(run: Handle, mirror: Mirror) {
    tokio::spawn(async move {
        let reason = mirror.fenced().await;
        run.stop(RunEnd::Failed(reason)).await;
    });
}

fn show_start(
    progress: &Progress,
    prepared: &Prepared,
    grpc: SocketAddr,
    http: SocketAddr,
    join_lines: Option<&JoinLines>,
) {
    let Prepared { inputs, dir, recovery, notes, .. } = prepared;
    let (train_skipped, questions_skipped) = inputs.skipped_counts();
    let dashboard = PublicAddress::for_dashboard(&inputs.config.cluster, http);
    let opening = Start {
        run_dir: &dir.path().display().to_string(),
        grpc: &grpc.to_string(),
        http: &http.to_string(),
        tls: dashboard.uses_tls,
        url: &PublicAddress::for_members(&inputs.config.cluster, grpc).url(),
        dashboard: &dashboard.authority,
        join_file: join_lines.map(|lines| lines.file.as_path()),
        steps: (recovery.recovered.committed, inputs.config.run.steps),
        train: inputs.train_len() as u64,
        train_skipped,
        questions: u64::from(inputs.questions()),
        questions_skipped,
        notes,
    };
    match inputs.sample_only {
        Some(kind) => progress.start_sampling(&opening, kind, inputs.test().unwrap_or(inputs.train()).row_noun()),
        None => progress.start(&opening),
    }
}

/// Writes the endpoints file, through which remote processes find the run.
/// Called last, once startup can no longer fail.
fn write_endpoints(
    dir: &RunDir,
    inputs: &RunInputs,
    grpc: SocketAddr,
    http: SocketAddr,
    secrets_id: &str,
) -> anyhow::Result<()> {
    let cluster = &inputs.config.cluster;
    let endpoints = serde_json::json!({
        "grpc": grpc.to_string(),
        "http": http.to_string(),
        "url": PublicAddress::for_members(cluster, grpc).url(),
        "uses_secrets": cluster.uses_secrets(),
        "secrets_id": secrets_id,
        "pid": std::process::id(),
    });

    // Remove the stale report of a run that resumes after its sentinel halted it.
    dir.remove(REPORT);
    let line = format!("{endpoints}\n");
    if let Some(parent_dir) = &inputs.within {
        replace(parent_dir, ENDPOINTS, &line)?;
    }
    Ok(dir.write(ENDPOINTS, &line)?)
}

impl ActiveRun {
    /// Gives members time to learn that the run ended and leave, then stops the children and the servers.
    pub async fn end(self, end: &RunEnd) {
        let server = self.end_but_keep_serving(end).await;
        server.farewell().await;
        server.stop().await;
    }

    /// As [`Self::end`], but returns the servers instead of stopping them.
    pub async fn end_but_keep_serving(self, end: &RunEnd) -> Server {
        let are_members_notified =
            matches!(end, RunEnd::Complete | RunEnd::Failed(_) | RunEnd::FailedForGood(_) | RunEnd::Halted(_));
        let timeout = if are_members_notified { GRACE_PERIOD } else { Duration::ZERO };
        let deadline = tokio::time::Instant::now() + timeout;
        while tokio::time::Instant::now() < deadline && self.count_members().await > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }

        if let Some(launcher) = self.launcher {
            let time_left = deadline.saturating_duration_since(tokio::time::Instant::now());
            let time_to_exit = if self.has_next_run { Duration::ZERO } else { time_left };
            run_blocking(move || launcher.finish(time_to_exit)).await;
        }
        if let Some(hook) = self.hook {
            run_blocking(move || hook.finish()).await;
        }
        if let Some(trace) = self.trace {
            run_blocking(move || trace.close()).await;
        }
        self.server
    }

    async fn count_members(&self) -> usize {
        let status = self.handle.status().await.unwrap_or_default();
        status.get("members").and_then(serde_json::Value::as_array).map_or(0, Vec::len)
    }
}

/// Runs a blocking step of the shutdown. A panic is only logged, so that the other steps still run.
async fn run_blocking(step: impl FnOnce() + Send + 'static) {
    if let Err(error) = tokio::task::spawn_blocking(step).await {
        tracing::error!("{error}");
    }
}

/// Whether workers have anything to answer.
fn has_leases(inputs: &RunInputs) -> bool {
    let config = &inputs.config;
    !inputs.supervised() || config.teacher.votes() || (config.eval.enabled && inputs.questions() > 0)
}

fn make_launch_spec(
    options: &RunOptions,
    inputs: &RunInputs,
    grpc: SocketAddr,
    secrets_id: &str,
    workers: u32,
) -> anyhow::Result<LaunchSpec> {
    let cluster = &inputs.config.cluster;
    // The other ranks wait while rank 0 writes f32 weights and two moments.
    let checkpoint_bytes =
        12 * inputs.weights_bytes() / quorum_core::digest::weight_size(inputs.config.train.precision) as u64;
    let authority = cluster.uses_secrets().then(Authority::open).transpose()?;

    Ok(LaunchSpec {
        workers,
        ranks: inputs.config.learner.ranks,
        torch: inputs.config.learner.uses_torch(),
        group_seconds: options.group_seconds.unwrap_or(300 + checkpoint_bytes / SLOW_DISK_SPEED),
        devices: options.devices(),
        engines: options.engine_url.clone(),
        engine_launch: options.engine_launch.clone(),
        engine_flags: options.engine_flags(),
        url: format_local_url(cluster, grpc),
        cores: cores(),
        learner_threads: inputs.config.learner.threads,
        token_file: cluster.token_file.clone(),
        tls_ca: cluster.tls_ca.clone(),
        tls_cert: cluster.tls_member_cert.clone(),
        tls_key: cluster.tls_member_key.clone(),
        secrets: authority.map(|authority| authority.derive_secrets(secrets_id)),
        log: make_child_log_spec(&options.log).to_string(),
    })
}

/// Children log to files rather than the terminal, so they default to `info` instead of `warn`.
fn make_child_log_spec(own: &LogSpec) -> LogSpec {
    let filter = own.filter.as_deref().filter(|f| *f != "warn").unwrap_or("info");
    LogSpec { filter: Some(filter.to_owned()), ..own.clone() }
}

/// How processes on this machine dial the coordinator.
fn format_local_url(cluster: &ClusterSection, grpc: SocketAddr) -> String {
    let ip = grpc.ip();
    let port = grpc.port();
    match (cluster.uses_tls(), ip.is_unspecified()) {
        // Certificates carry names.
        (true, is_everywhere) if is_everywhere || ip.is_loopback() => format!("https://localhost:{port}"),
        (true, _) => format!("https://{grpc}"),
        (false, true) if ip.is_ipv4() => format!("http://127.0.0.1:{port}"),
        (false, true) => format!("http://[::1]:{port}"),
        (false, false) => format!("http://{grpc}"),
    }
}

/// Forwards events to the progress display, mirror, trace and hook, and has unresponsive children killed.
struct RunObservers {
    progress: Arc<Progress>,
    hung: Hung,
    mirror: Option<Mirror>,
    trace: Option<Arc<Trace>>,
    hook: Option<Arc<Hook>>,
}

impl Observer for RunObservers {
    fn traces(&self) -> bool {
        self.trace.is_some()
    }

    fn event(&self, event: &Event) {
        if let Event::Lost { pid, .. } = event {
            self.hung.process(*pid);
        }
        if let (Event::Checkpoint(row), Some(mirror)) = (event, &self.mirror) {
            mirror.offer(row);
        }
        if let Some(trace) = &self.trace {
            trace.event(event);
        }
        if let Some(hook) = &self.hook {
            hook.event(event);
        }
        self.progress.event(event);
    }
}

/// Returns a callback that forwards child process events to the run.
fn forward_child_events(handle: Handle, observer: Arc<dyn Observer>) -> impl Fn(ChildEvent) + Send + 'static {
    let runtime = tokio::runtime::Handle::current();
    move |event| match event {
        ChildEvent::Gone { pid } => handle.process_gone(pid),
        ChildEvent::GroupGone => handle.group_gone(),
        ChildEvent::Restart { name, why } => {
            tracing::info!(name, why, "child died");
            observer.event(&Event::Note(format!("{name} died by {why}; starting it again")));
        }
        ChildEvent::GaveUp { reason } => {
            let handle = handle.clone();
            runtime.spawn(async move { handle.stop(RunEnd::Failed(reason)).await });
        }
    }
}

fn install_metrics() -> anyhow::Result<PrometheusHandle> {
    let mut builder = PrometheusBuilder::new();
    for histogram in metric::ALL.iter().filter(|metric| metric.kind == metric::Kind::Histogram) {
        builder = builder.set_buckets_for_metric(Matcher::Full(histogram.name.into()), metric::buckets(histogram))?;
    }
    let handle = builder.install_recorder()?;
    metric::describe();
    metric::announce(&[]);
    Ok(handle)
}
