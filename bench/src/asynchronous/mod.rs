//! `async`: what `rollout.max_lag = 1`, continuous batching and partial rollouts gain where response lengths have a
//! long tail. The coordinator is a real process and the workers are the real ones, with their leases, credit and
//! submissions; engines and learner only let the time pass that a GPU is assumed to take. With `--cpu` the real engine
//! decodes such lengths instead.

mod cpu;
mod engine;

use crate::scale::lengths::lognormal;
use crate::swarm::process::Coordinator;
use crate::swarm::{self, learner};
use clap::Parser;
use futures::future::try_join_all;
use quorum_cluster::member::Session;
use quorum_core::seed::Stream;
use quorum_proto::v1::Role;
use quorum_rollout_worker::Options;
use quorum_rollout_worker::engine_actor::Batching;
use quorum_rollout_worker::worker::{Stop, run_on};
use serde_json::json;
use std::time::{Duration, Instant};

/// Tokens of a response: mean and 99th percentile of a lognormal distribution, and where it is cut off.
const MEAN: f64 = 300.0;
const P99: f64 = 2000.0;
const LONGEST: usize = 4000;
/// Responses of a prompt, and `cluster.prompts_per_lease`.
const SAMPLES: u32 = 8;
const LEASE: u32 = 16;
/// Steps that are not counted: workers' speeds are not known yet, and nothing was sampled ahead.
const WARM_UP: u64 = 2;

/// Arguments of `async`.
#[derive(clap::Args)]
pub struct AsyncArgs {
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..))]
    workers: u32,
    /// Prompts of a step.
    #[arg(long, default_value_t = 128)]
    prompts: u32,
    /// Steps that are counted.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    steps: u64,
    /// Sampled tokens a second that the learner trains on.
    #[arg(
        long,
        value_delimiter = ',',
        default_values = ["2000", "3500", "6000", "12000"],
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    train_rate: Vec<u32>,
    /// Simulated seconds a second. Calls and the ledger are real, so they weigh this much more.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    haste: u32,
    /// Decode with the real engine instead, on one thread, at the shapes of this folder of bench/configs, e.g. L.
    #[arg(long, value_name = "CONFIG")]
    cpu: Option<String>,
}

/// Tokens of the responses to a prompt: the same in every run.
fn lengths(step: u64, prompt_index: u32) -> Vec<usize> {
    let mut random = Stream::named("async", &[step, prompt_index.into()]);
    let draw = |i: u64| lognormal(MEAN, P99, [random.uniform(2 * i), random.uniform(2 * i + 1)]);
    (0..SAMPLES.into()).map(draw).map(|tokens| (tokens.round() as usize).clamp(1, LONGEST)).collect()
}

/// Prints a JSON line a run. They run side by side, as they mostly sleep.
pub fn run(args: &AsyncArgs) -> anyhow::Result<()> {
    if let Some(config) = &args.cpu {
        return cpu::run(config);
    }
    let modes = [
        (Batching::Whole, 0),
        (Batching::Whole, 1),
        (Batching::Continuous, 0),
        (Batching::Continuous, 1),
        (Batching::Partial, 1),
    ];
    let of_rate = |&rate| try_join_all(modes.map(|(batching, lag)| step_seconds(args, rate, batching, lag)));
    let all = tokio::runtime::Runtime::new()?.block_on(try_join_all(args.train_rate.iter().map(of_rate)))?;
    for (rate, seconds) in args.train_rate.iter().zip(all) {
        for ((batching, lag), own) in modes.iter().zip(&seconds) {
            let line = json!({
                "bench": "async",
                "train_rate": rate,
                "continuous": *batching != Batching::Whole,
                "partial": *batching == Batching::Partial,
                "max_lag": lag,
                "step_seconds": own,
                "samples_per_second": f64::from(args.prompts * SAMPLES) / own,
                "ratio": seconds[0] / own,
            });
            println!("{line}");
        }
    }
    Ok(())
}

/// Simulated seconds of a step of one run.
async fn step_seconds(args: &AsyncArgs, train_rate: u32, batching: Batching, lag: u32) -> anyhow::Result<f64> {
    // One more is sampled, so that the last step that counts has one ahead of it, too.
    let scratch = tempfile::tempdir()?;
    let steps = WARM_UP + args.steps + 1;
    let dir = scratch.path().join("run");
    let mut sets = swarm::made_up_run(&dir, steps, args.prompts, SAMPLES, LEASE);
    sets.extend([format!("rollout.max_lag={lag}"), "cluster.heartbeat_seconds=0.25".into()]);
    let mut coordinator = Coordinator::start(None, &dir, &sets)?;
    let url = coordinator.url().await?;
    let bytes = learner::weight_bytes()?;
    let session = Session::join(&swarm::options(&url, Role::Learner, "learner-0".into())).await?;
    learner::publish(&session, 0, bytes).await?;
    let mut workers = tokio::task::JoinSet::new();
    for n in 0..args.workers {
        let line = format!("rollout-worker --coordinator {url} --id worker-{n} --relay off");
        let engine = engine::Timed { batching, haste: args.haste, trainable: bytes / size_of::<f32>() };
        workers.spawn(run_on(engine, Options::try_parse_from(line.split(' '))?, String::new(), Stop::default()));
    }
    let mut batches = Vec::new();
    let train = |step, prompt_indices: &[u32]| {
        batches.push(Instant::now());
        let tokens: usize = prompt_indices.iter().flat_map(|&prompt_index| lengths(step, prompt_index)).sum();
        Duration::from_secs(tokens as u64) / train_rate / args.haste
    };
    tokio::select! {
        learned = learner::run(session, steps, bytes, train) => learned?,
        Some(Ok(Err(error))) = workers.join_next() => return Err(error.into()),
    }
    let counted = &batches[WARM_UP as usize - 1..];
    Ok(((counted[args.steps as usize] - counted[0]) * args.haste).as_secs_f64() / args.steps as f64)
}
