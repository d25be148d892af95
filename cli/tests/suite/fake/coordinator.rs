//! The coordinator under test, on its own runtime so that it can be crashed.

use super::{PARAM_BYTES, TEST, TRAIN, VOCABULARY};
use metrics_exporter_prometheus::PrometheusBuilder;
use quorum_coordinator::launcher::Roster;
use quorum_coordinator::run::{Handle, Parts, RunEnd, start};
use quorum_coordinator::service::{Server, Shared, bind, serve};
use quorum_coordinator::weights::WeightStore;
use quorum_core::config;
use quorum_data::record::{ImageBytes, Record};
use quorum_data::{Dataset, OpenOptions};
use quorum_store::ledger::{History, Ledger, recover};
use quorum_store::record::Observer;
use quorum_store::rundir::RunDir;
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::reader::Reader;
use quorum_votes::reward_program::RewardProgram;
use quorum_votes::vocabulary::Vocabulary;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

pub struct Coordinator {
    runtime: Option<Runtime>,
    pub handle: Handle,
    pub url: String,
    pub http: String,
    _server: Server,
}

fn records(n: usize, labelled: bool) -> Vec<Record> {
    let image = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/images/img_30x20.png")).unwrap();
    (0..n)
        .map(|i| Record {
            row: i as u64,
            question: format!("<image>What is {i}?"),
            images: vec![ImageBytes::new(image.clone(), None)],
            answer: labelled.then(|| (i % 3).to_string()),
            response: Some(format!("It is \\boxed{{{i}}}")),
            ..Record::default()
        })
        .collect()
}

fn data(dir: &Path, name: &str, n: usize, labelled: bool) -> Dataset {
    let path = dir.join(name);
    quorum_data::writer::write_parquet(&path, &records(n, labelled)).unwrap();
    Dataset::open(&path, &OpenOptions::default()).unwrap()
}

/// Run inputs with small steps and short deadlines; `set` overrides the settings.
pub fn inputs(dir: &Path, set: &[&str]) -> RunInputs {
    inputs_of(dir, set, PARAM_BYTES as u64)
}

/// The same, for a model with the given size of trainable parameters in bytes.
pub fn inputs_of(dir: &Path, set: &[&str], param_bytes: u64) -> RunInputs {
    let base = [
        "preset=digits-grpo",
        "run.steps=4",
        "run.seed=11",
        "rollout.prompts_per_step=4",
        "rollout.group_size=3",
        "rollout.max_new_tokens=6",
        "view.count=2",
        "eval.samples=3",
        "checkpoint.every=2",
        "cluster.listen=127.0.0.1:0",
        "cluster.http=127.0.0.1:0",
        "cluster.heartbeat_seconds=0.2",
        "cluster.prompts_per_lease=2",
    ];
    let run_dir = format!("run.dir={}", dir.join("run").display());
    let set: Vec<String> = [run_dir.as_str()].iter().chain(&base).chain(set).map(|s| (*s).to_owned()).collect();
    let config = config::load(None, &set).unwrap();
    let toml = config::to_toml(&config).unwrap();
    let model = Model {
        side_files: [("config.json".to_owned(), b"{}".to_vec())].into(),
        weights_bytes: param_bytes,
        frozen: None,
        processor: None,
        vocabulary: Some(Vocabulary { size: VOCABULARY, ..Vocabulary::default() }),
        weight_files: Vec::new(),
    };
    RunInputs::new(
        config,
        toml,
        data(dir, "train.parquet", TRAIN, false),
        Some(data(dir, "test.parquet", TEST, true)),
        model,
    )
}

impl Coordinator {
    /// Starts, or resumes if the directory holds a run.
    pub fn start(dir: &Path, set: &[&str]) -> Self {
        Self::observed(dir, set, Arc::new(()))
    }

    /// Like `start`, but reports all events to `observer`.
    pub fn observed(dir: &Path, set: &[&str], observer: Arc<dyn Observer>) -> Self {
        Self::with_inputs(dir, inputs(dir, set), observer)
    }

    pub fn with_inputs(dir: &Path, inputs: RunInputs, observer: Arc<dyn Observer>) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let guard = runtime.enter();
        let inputs = Arc::new(inputs);
        let path = dir.join("run");
        let resumed = path.join("ledger.db").exists();
        let run_dir = if resumed { RunDir::open(&path).unwrap() } else { RunDir::create(&path).unwrap() };
        run_dir.write("config.resolved.toml", &inputs.config_toml).unwrap();
        let (ledger, history) = Ledger::open(&run_dir.ledger()).unwrap();
        let recovery = recover(&history, None).unwrap();
        run_dir.rewrite_metrics(&history.steps).unwrap();
        run_dir.remove_unnamed_checkpoints(&recovery.checkpoints);
        let weights = WeightStore::new(inputs.config.rollout.max_lag);
        let run_id = "fake".to_owned();
        let epoch = history.epoch;
        let sockets = bind(&inputs.config.cluster).unwrap();
        let url = format!("http://{}", sockets.grpc.local_addr().unwrap());
        let http = sockets.http.local_addr().unwrap().to_string();
        let handle = start(Parts {
            inputs: inputs.clone(),
            ledger,
            dir: run_dir,
            weights: weights.clone(),
            recovery,
            observer,
            run_id: run_id.clone(),
            epoch,
            children: Roster::default(),
        });
        let config = &inputs.config;
        let logs = path.join("logs");
        let reader = Reader::from_config(config, &logs);
        let reward_program = RewardProgram::from_config(config, &logs);
        let shared =
            Shared { run: handle.clone(), inputs: inputs.clone(), reader, reward_program, weights, run_id, epoch };
        let page = PrometheusBuilder::new().build_recorder().handle();
        let server = serve(sockets, &inputs.config.cluster, &shared, page).unwrap();
        drop(guard);
        Self { runtime: Some(runtime), handle, url, http, _server: server }
    }

    /// Ends every task at once, like SIGKILL; only the files remain.
    pub async fn crash(mut self, dir: &Path) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        drop(self);
        // The run directory's lock is released when the last task is gone.
        for _ in 0..200 {
            if RunDir::open(&dir.join("run")).is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the crashed coordinator still holds its run directory");
    }

    /// Waits up to 30 seconds for a status that satisfies the predicate.
    pub async fn until(&self, predicate: impl Fn(&serde_json::Value) -> bool) -> serde_json::Value {
        for _ in 0..600 {
            let status = self.handle.status().await.expect("the run has ended");
            if predicate(&status) {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{:#}", self.handle.status().await.unwrap_or_default());
    }

    /// Waits up to 30 seconds for the run to end.
    pub async fn ended(&self) -> RunEnd {
        tokio::time::timeout(Duration::from_secs(30), self.handle.ended()).await.expect("the run does not end")
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A run's results.
#[derive(Debug, PartialEq)]
pub struct EndState {
    pub metrics: String,
    pub eval_before: String,
    pub eval_after: String,
    pub digest: String,
}

pub fn end_state(dir: &Path) -> EndState {
    let read = |name: &str| std::fs::read_to_string(dir.join("run").join(name)).unwrap();
    let digest = history(dir).steps.last().unwrap().digest.clone();
    EndState {
        metrics: read("metrics.jsonl"),
        eval_before: read("eval-before.jsonl"),
        eval_after: read("eval-after.jsonl"),
        digest,
    }
}

pub fn history(dir: &Path) -> History {
    Ledger::inspect(&dir.join("run/ledger.db")).unwrap()
}
