//! `quorum view`: serves the dashboard for a run directory, without a coordinator.

use crate::options::address::parse_loopback;
use crate::runs::contents::load_dashboard_source;
use anyhow::{Context, anyhow, ensure};
use quorum_cluster::listen::{Listener, ListenerKind};
use quorum_server::web::{Caller, Plain, Source, local_names, router, welcoming};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum runs on one page, limited by the number of distinguishable colours.
const MOST: usize = 6;

pub(super) fn run(run_dirs: &[PathBuf], http: &str, data: Option<&Path>) -> anyhow::Result<()> {
    let address = parse_loopback(http, "127.0.0.1:7071", ", and the dashboard has no token: use a loopback address")?;
    ensure!(run_dirs.len() <= MOST, "{} runs are too many to compare; give at most {MOST}", run_dirs.len());
    let mut sources =
        run_dirs.iter().map(|dir| load_dashboard_source(dir, data)).collect::<anyhow::Result<Vec<_>>>()?.into_iter();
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
