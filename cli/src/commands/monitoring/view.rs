//! `quorum view`: serves the dashboard for a run directory, without a coordinator.

use crate::options::address::parse_loopback;
use crate::runs::contents::load_dashboard_source;
use anyhow::{Context, ensure};
use quorum_cluster::listen::{Caller, Listener, ListenerKind};
use quorum_coordinator::authority::{LocalAddresses, LocalSecrets};
use quorum_coordinator::web::{Door, Source, router};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum runs on one page, limited by the number of distinguishable colours.
const MAX_RUNS: usize = 6;

pub(crate) fn run(run_dirs: &[PathBuf], http: &str, data: Option<&Path>) -> anyhow::Result<()> {
    let address = parse_loopback(http, "127.0.0.1:7071", ", and the dashboard has no TLS: use a loopback address")?;
    ensure!(run_dirs.len() <= MAX_RUNS, "{} runs are too many to compare; give at most {MAX_RUNS}", run_dirs.len());

    let mut sources = Vec::new();
    for dir in run_dirs {
        sources.push(load_dashboard_source(dir, data)?);
    }
    ensure!(!sources.is_empty(), "give the directory of a run");
    let first = sources.remove(0);

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(serve_dashboard(address, run_dirs, first, sources))
}

/// Serves the dashboard of `first`, with the curves of `others` overlaid, until Ctrl-C.
async fn serve_dashboard(
    address: SocketAddr,
    run_dirs: &[PathBuf],
    first: Arc<Source>,
    others: Vec<Arc<Source>>,
) -> anyhow::Result<()> {
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))?;
    let bound = listener.local_addr()?;
    let url = format!("http://{bound}");
    // The secret of one run, which is the same as while it ran, must not open the runs beside it.
    let run_ids: Vec<&str> = std::iter::once(&first).chain(&others).map(|source| source.run_id()).collect();
    let addresses = LocalAddresses { dashboard_url: &url, dashboard_port: bound.port(), members_url: None };
    let local = LocalSecrets::publish(&run_ids.join(" "), &addresses);
    let door = Door { secrets: local.as_ref().map(|local| local.secrets.to_token()), ..Door::default() };

    let names: Vec<String> = run_dirs.iter().map(|dir| dir.display().to_string()).collect();
    quorum_output::print::show(&format!("{url}/ shows {}; stop with Ctrl-C\n", names.join(" and ")))?;

    tokio::spawn(first.clone().warm());
    let stop = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    let app = door.guard(router(first, others));
    let listener = Listener::new(listener, ListenerKind::Pages);
    tokio::select! {
        served = axum::serve(listener, app.into_make_service_with_connect_info::<Caller>()) => Ok(served?),
        () = stop => Ok(()),
    }
}
