//! `quorum view`: serves the dashboard for run directories, without a coordinator.

use crate::options::address::parse_loopback;
use crate::runs::contents::load_dashboard_source;
use crate::runs::stored::list_runs_in;
use crate::show::runs::format_run_table;
use anyhow::{Context, ensure};
use quorum_cluster::listen::{Caller, Listener, ListenerKind};
use quorum_cluster::logging::notify;
use quorum_coordinator::authority::{LocalAddresses, LocalSecrets};
use quorum_coordinator::web::{Door, WatchedRun, compare_runs, router};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub(crate) fn run(paths: &[PathBuf], http: &str, data: Option<&Path>) -> anyhow::Result<()> {
    let address = parse_loopback(http, "127.0.0.1:7071", ", and the dashboard has no TLS: use a loopback address")?;
    let mut runs = Vec::new();
    for path in paths {
        let inside = list_runs_in(path);
        if inside.is_empty() {
            runs.push(watch(path, data)?);
        }
        for dir in inside {
            match watch(&dir, data) {
                Ok(run) => runs.push(run),
                Err(error) => notify(&format!("warning: {} is left out: {error:#}", dir.display())),
            }
        }
    }
    ensure!(!runs.is_empty(), "none of these runs can be read");

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(serve_dashboard(address, paths, runs))
}

fn watch(dir: &Path, data: Option<&Path>) -> anyhow::Result<WatchedRun> {
    let owned_dir = dir.to_owned();
    let data = data.map(Path::to_owned);
    WatchedRun::open(dir, move || load_dashboard_source(&owned_dir, data.as_deref()))
}

/// Serves the dashboard of the first run, beside the others, until Ctrl-C.
async fn serve_dashboard(address: SocketAddr, paths: &[PathBuf], mut runs: Vec<WatchedRun>) -> anyhow::Result<()> {
    let sources = Vec::from_iter(runs.iter().map(WatchedRun::source));
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))?;
    let bound = listener.local_addr()?;
    let url = format!("http://{bound}");
    // The secret of one run, which is the same as while it ran, must not open the runs beside it.
    let run_ids: Vec<&str> = sources.iter().map(|source| source.run_id()).collect();
    let addresses = LocalAddresses { dashboard_url: &url, dashboard_port: bound.port(), members_url: None };
    let local = LocalSecrets::publish(&run_ids.join(" "), &addresses);
    let door = Door { secrets: local.as_ref().map(|local| local.secrets.to_token()), ..Door::default() };

    let names: Vec<String> = paths.iter().map(|dir| dir.display().to_string()).collect();
    quorum_output::print::show(&format!("{url}/ shows {}; stop with Ctrl-C\n", names.join(" and ")))?;
    if paths.iter().any(|path| !list_runs_in(path).is_empty()) {
        quorum_output::print::show(&format_run_table(&compare_runs(&sources).await?))?;
    }

    drop(sources);
    let first = runs.remove(0);
    tokio::spawn(first.source().warm());
    let stop = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    let app = door.guard(router(first, runs));
    let listener = Listener::new(listener, ListenerKind::Pages);
    tokio::select! {
        served = axum::serve(listener, app.into_make_service_with_connect_info::<Caller>()) => Ok(served?),
        () = stop => Ok(()),
    }
}
