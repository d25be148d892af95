//! `quorum view`: serves the dashboard for a run directory, without a coordinator.

use anyhow::{Context, anyhow, ensure};
use quorum_cluster::listen::{Listener, ListenerKind};
use quorum_labels::evaluate::metrics_by_version;
use quorum_labels::inputs::RunInputs;
use quorum_preflight::prepare::looked_at;
use quorum_server::web::{Caller, Plain, Source, local_names, router, welcoming};
use quorum_store::ledger::{History, Recovery, recover, supervised_per_step};
use quorum_store::rundir::LEDGER;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum runs on one page, limited by the number of distinguishable colours.
const MOST: usize = 6;

/// The contents of a run directory, and the run's questions if they are available.
pub(super) struct Looked {
    pub history: History,
    pub recovery: Recovery,
    /// Includes the teacher's votes, if the run has a teacher.
    pub inputs: Arc<RunInputs>,
    /// Why questions and images are not shown.
    pub note: Option<String>,
}

/// Loads a run directory and its training data, printing a note if the data is missing.
/// `data` and `labels` override the run's `data.train` and `data.train_labels`.
pub(super) fn look(run_dir: &Path, data: Option<&Path>, labels: Option<&Path>) -> anyhow::Result<Looked> {
    let (history, mut config) = super::at_rest::opened(run_dir)?;
    if let Some(data) = data {
        config.data.train = data.display().to_string();
    }
    if let Some(labels) = labels {
        config.data.train_labels = labels.display().to_string();
    }
    let mut recovery = recover(&history, supervised_per_step(&config))?;
    let (mut inputs, gone) = looked_at(config, super::at_rest::data_digest(&history))?;
    quorum_store::rundir::reviewed::restore(run_dir, &history, &mut inputs)?;
    inputs.teacher.remember(std::mem::take(&mut recovery.taught));
    let note = gone.map(|e| {
        format!(
            "questions and images are not shown, because the run's data was not found ({e}); give its new path with \
             --data PATH"
        )
    });
    if let Some(note) = &note {
        quorum_cluster::logging::notify(&format!("note: {note}"));
    }
    Ok(Looked { history, recovery, inputs: Arc::new(inputs), note })
}

/// Loads a run directory as a dashboard source. If its data is missing, everything but questions and images is shown.
pub(super) fn source(run_dir: &Path, data: Option<&Path>) -> anyhow::Result<Arc<Source>> {
    source_of(run_dir, look(run_dir, data, None)?)
}

/// Like `source`, for a directory that is already loaded.
pub(super) fn source_of(run_dir: &Path, looked: Looked) -> anyhow::Result<Arc<Source>> {
    let Looked { history, recovery, inputs, note } = looked;
    let questions: u32 = history.meta.get("test_rows").and_then(|n| n.parse().ok()).unwrap_or(0);
    let evaluations = serde_json::to_value(metrics_by_version(&recovery.evaluations, questions))?;
    let run_id = history.meta.get("run_id").cloned().unwrap_or_default();
    let halted = history.halted().map(str::to_owned);
    Ok(Source::at_rest(&run_dir.join(LEDGER), inputs, &run_id, run_dir, evaluations, note, halted))
}

/// Parses `--http`, which must be a loopback address. `example` and `advice` complete the errors.
pub(super) fn loopback(http: &str, example: &str, advice: &str) -> anyhow::Result<SocketAddr> {
    let address = http.to_socket_addrs().ok().and_then(|mut all| all.next());
    let address = address.ok_or_else(|| anyhow!("--http {http} is no address; give HOST:PORT, e.g. {example}"))?;
    ensure!(
        address.ip().is_loopback(),
        "--http {http} is not a loopback address{advice}, and an SSH tunnel from elsewhere"
    );
    Ok(address)
}

pub(super) fn view(run_dirs: &[PathBuf], http: &str, data: Option<&Path>) -> anyhow::Result<()> {
    let address = loopback(http, "127.0.0.1:7071", ", and the dashboard has no token: use a loopback address")?;
    ensure!(run_dirs.len() <= MOST, "{} runs are too many to compare; give at most {MOST}", run_dirs.len());
    let mut sources = run_dirs.iter().map(|dir| source(dir, data)).collect::<anyhow::Result<Vec<_>>>()?.into_iter();
    let first = sources.next().ok_or_else(|| anyhow!("give the directory of a run"))?;
    let further: Vec<Arc<Source>> = sources.collect();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))?;
        let names: Vec<String> = run_dirs.iter().map(|dir| dir.display().to_string()).collect();
        quorum_output::print::show(&format!(
            "http://{}/ shows {}; stop with Ctrl-C\n",
            listener.local_addr()?,
            names.join(" and ")
        ))?;
        tokio::spawn(first.clone().warm());
        let stop = async {
            let _ = tokio::signal::ctrl_c().await;
        };
        let app = local_names(welcoming(router(first, further)));
        let listener = Plain(Listener::new(listener, ListenerKind::Pages));
        tokio::select! {
            served = axum::serve(listener, app.into_make_service_with_connect_info::<Caller>()) => Ok(served?),
            () = stop => Ok(()),
        }
    })
}
