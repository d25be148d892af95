//! Edge cases of the worker's relay, sessions and process lifecycle.

mod process;
mod relay;
mod sessions;
use crate::support;

use quorum_core::RunConfig;
use quorum_proto::v1;
use quorum_rollout_worker::Options;
use support::{Fake, Running, checkpoint, config, grant};

/// Starts a fake coordinator with versions 0 to 2.
async fn coordinator(change: impl FnOnce(&mut RunConfig)) -> (Fake, Running) {
    let model = checkpoint();
    let mut config = config();
    change(&mut config);
    let fake = Fake::new(config, model.side_files());
    fake.inside().weights = (0..3).map(|version| (version, model.load_weights().unwrap())).collect();
    let running = fake.serve().await;
    (fake, running)
}

fn options(url: &str, flags: &str) -> Options {
    clap::Parser::parse_from(format!("rollout-worker --coordinator {url} {flags}").split_whitespace())
}

/// Leases of these versions on a question without images.
fn lease(fake: &Fake, versions: &[u64]) {
    let prompt = v1::PromptSpec { text: "Why?".into(), ..Default::default() };
    fake.inside().leases.extend((0..).zip(versions).map(|(id, v)| grant(&config(), id, id as u32, *v, prompt.clone())));
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(std::time::Duration::from_secs(60), future).await.expect("no end within 60 s")
}
