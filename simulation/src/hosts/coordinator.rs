//! The real owner, services and ledger, without a model and without children.

use super::GRPC;
use crate::arithmetic::{VOCABULARY, WEIGHTS};
use crate::scenario::{Host, Scenario};
use crate::world::{work, world};
use anyhow::{bail, ensure};
use metrics_exporter_prometheus::PrometheusBuilder;
use quorum_cluster::network::bind;
use quorum_coordinator::run::{Parts, RunEnd, start};
use quorum_coordinator::service::{Shared, Sockets, serve};
use quorum_coordinator::weights::WeightStore;
use quorum_core::config;
use quorum_data::record::{ImageBytes, Record};
use quorum_data::{Dataset, OpenOptions};
use quorum_store::ledger::{Ledger, Recovery, recover};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir};
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::vocabulary::Vocabulary;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::sync::Notify;

const IMAGE: &[u8] = include_bytes!("../../../tests/fixtures/images/img_30x20.png");
/// Different images: workers have some to fetch in later steps, too.
const IMAGES: u64 = 16;
/// What a transaction waits for the disk.
const DISK: Duration = Duration::from_millis(40);

/// Writes the training and test data of a scenario into `dir`.
pub fn write_data(scenario: &Scenario, dir: &Path) -> anyhow::Result<()> {
    for (name, rows, labelled) in [("train.parquet", 4 * scenario.prompts, false), ("test.parquet", 2, true)] {
        let record = |row| Record {
            row,
            question: format!("<image>What is {row} of {name}?"),
            images: vec![ImageBytes::new([IMAGE, &[(row % IMAGES) as u8]].concat(), None)],
            answer: labelled.then(|| "1".into()),
            ..Record::default()
        };
        quorum_data::writer::write_parquet(&dir.join(name), &(0..rows.into()).map(record).collect::<Vec<_>>())?;
    }
    Ok(())
}

fn run_inputs(scenario: &Scenario, dir: &Path) -> anyhow::Result<RunInputs> {
    let mut config = config::load(None, &scenario.settings)?;
    config.run.dir = dir.join("run").display().to_string();
    let vocabulary = Some(Vocabulary { size: VOCABULARY, ..Vocabulary::default() });
    let model = Model { weights_bytes: 4 * WEIGHTS as u64, vocabulary, ..Model::default() };
    let data = |name: &str| Dataset::open(&dir.join(name), &OpenOptions::default());
    let toml = config::to_toml(&config)?;
    Ok(RunInputs::new(config, toml, data("train.parquet")?, Some(data("test.parquet")?), model))
}

pub async fn run(scenario: &Scenario, dir: &Path) -> anyhow::Result<()> {
    let inputs = Arc::new(run_inputs(scenario, dir)?);
    let path = Path::new(&inputs.config.run.dir);
    let dir = if path.join(LEDGER).exists() { RunDir::open(path) } else { RunDir::create(path) }?;
    dir.write(CONFIG, &inputs.config_toml)?;
    let (ledger, recovery) = resume(&dir).await?;
    let run_id = "simulated".to_owned();
    let epoch = recovery.recovered.epoch;
    let weights = WeightStore::new(inputs.config.rollout.max_lag);
    let run = start(Parts {
        inputs: inputs.clone(),
        ledger,
        dir,
        weights: weights.clone(),
        recovery,
        observer: Arc::new(()),
        run_id: run_id.clone(),
        epoch,
        children: Default::default(),
    });
    let shared = Shared { run, inputs, reader: None, reward_program: None, weights, run_id, epoch };
    let listen = |port| bind((Host::Coordinator.address(), port).into());
    let sockets = Sockets { grpc: listen(GRPC).await?, http: listen(GRPC + 1).await? };
    let page = PrometheusBuilder::new().build_recorder().handle();
    let _server = serve(sockets, &shared.inputs.config.cluster, &shared, page)?;
    match shared.run.ended().await {
        RunEnd::Complete => world(|w| w.history.complete = !w.dead.contains(&Host::Coordinator.address())),
        end => bail!("the run ends as {end:?}"),
    }
    Ok(())
}

/// Opens the ledger and puts the directory in order.
/// On a full disk a start fails, and is tried again as a supervisor would.
async fn resume(dir: &RunDir) -> anyhow::Result<(Ledger, Recovery)> {
    let (ledger, history, writer) = loop {
        match Ledger::open_with_writer(&dir.ledger()) {
            Err(error) if error.is_full() => tokio::time::sleep(Duration::from_secs(1)).await,
            opened => break opened?,
        }
    };
    tokio::spawn(behind_a_disk(writer));
    world(|w| w.history.recovered(&history))?;
    let recovery = recover(&history, None)?;
    dir.rewrite_metrics(&history.steps)?;
    dir.remove_unnamed_checkpoints(&recovery.checkpoints);
    let uncommitted = dir.checkpoint(&quorum_learner::checkpoint::name_of(history.steps.len() as u64 + 1));
    ensure!(!uncommitted.exists(), "INV-10: the checkpoint of an uncommitted step is still there");
    Ok((ledger, recovery))
}

/// Delays each write after it is requested. Meanwhile the coordinator keeps running, and may crash.
async fn behind_a_disk(writer: impl Future<Output = ()>) {
    struct WriteRequested(Notify);
    impl Wake for WriteRequested {
        fn wake(self: Arc<Self>) {
            self.0.notify_one();
        }
    }
    let requested = Arc::new(WriteRequested(Notify::new()));
    let waker = Waker::from(requested.clone());
    let mut writer = std::pin::pin!(writer);
    while writer.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        requested.0.notified().await;
        work(Host::Coordinator, DISK).await;
    }
}
