//! What runs on each host.

mod coordinator;
mod learner;
mod rogue;
mod worker;

pub use coordinator::write_data;

use crate::scenario::{Host, Scenario};
use crate::world::world;
use anyhow::Context;
use quorum_cluster::member::{JoinOptions, LinkOptions};
use quorum_proto::v1::Role;
use std::path::PathBuf;
use std::time::Duration;

const GRPC: u16 = 7070;
const RELAY: u16 = 7072;
/// How long members wait for a coordinator: the default of `--reconnect-seconds`. No fault lasts as long.
const TIMEOUT: Duration = Duration::from_secs(600);

/// One life of a host, with its files in `dir`. No fault is a reason for it to end with an error.
pub async fn live(host: Host, scenario: Scenario, dir: PathBuf) -> turmoil::Result {
    tokio::spawn(clock(host));
    let ended = match host {
        Host::Coordinator => coordinator::run(&scenario, &dir).await,
        Host::Learner => learner::run(scenario.learner_carries_on()).await,
        Host::Rogue => rogue::run().await,
        Host::Worker(number) => worker::run(number, scenario.engines).await,
    };
    if !world(|w| w.dead.contains(&host.address())) {
        world(|w| w.history.check(|_| ended.with_context(|| format!("{host:?}"))));
    }
    // Turmoil would not take the tasks away from a host that has returned.
    std::future::pending().await
}

async fn clock(host: Host) {
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        if let Some(jump) = world(|w| w.jumps.remove(&host)) {
            tokio::time::advance(jump).await;
        }
    }
}

fn url(host: Host, port: u16) -> String {
    format!("http://{}:{port}", host.address())
}

fn joining(role: Role, name: &str) -> JoinOptions {
    JoinOptions {
        link: LinkOptions { url: url(Host::Coordinator, GRPC), ..LinkOptions::default() },
        role,
        caller_id: name.into(),
        run_id: String::new(),
        config_digest: String::new(),
        instruction_set: String::new(),
        metrics_address: String::new(),
        relay_address: String::new(),
        rank: 0,
        world: 1,
        timeout: TIMEOUT,
        reconnect_timeout: TIMEOUT,
    }
}
