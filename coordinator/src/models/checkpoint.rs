//! Finds a run's checkpoint and verifies it against the ledger.

use anyhow::{Context, bail, ensure};
use quorum_core::config::{self, RunConfig};
use quorum_labels::evaluate::BestStep;
use quorum_model::{Checkpoint, Partition, StoredWeights};
use quorum_preflight::prepare::hash_model;
use quorum_store::ledger::{CheckpointRow, History, recover, supervised_per_step};
use quorum_store::rundir::checkpoints::{ADAPTER, MODEL, SHARDS};
use quorum_store::rundir::list_saved_steps;
use std::path::{Path, PathBuf};

/// The value of `--step best`. No run has so many steps.
const BEST: u64 = u64::MAX;

pub(crate) fn parse_step(text: &str) -> Result<u64, &'static str> {
    if text == "best" { Ok(BEST) } else { text.parse().map_err(|_| "give the number of a step, or `best`") }
}

/// The step with the best held-out accuracy, which must have a checkpoint.
fn find_best(run: &Path, history: &History) -> anyhow::Result<u64> {
    let config = config::from_toml(history.meta.get("config").map_or("", String::as_str), "the ledger")?;
    let evaluations = recover(history, supervised_per_step(&config))?.evaluations;
    let questions = history.meta.get("test_rows").and_then(|rows| rows.parse().ok()).unwrap_or(0);
    let Some(best) = BestStep::find(&evaluations, questions, 1..=history.committed()) else {
        bail!("--step best: run {} has evaluated no trained step; that needs --test and eval.every", run.display())
    };
    match BestStep::find(&evaluations, questions, list_saved_steps(run, &history.checkpoints())) {
        Some(saved) if saved.greedy == best.greedy => Ok(saved.step),
        _ => bail!(
            "--step best: step {} of run {} was the best, but has no checkpoint; checkpoint.keep_best = true keeps it",
            best.step,
            run.display()
        ),
    }
}

/// Returns the checkpoint of `step`, or by default the newest one on disk.
pub(crate) fn choose(run: &Path, history: &History, step: Option<u64>) -> anyhow::Result<(CheckpointRow, PathBuf)> {
    let step = if step == Some(BEST) { Some(find_best(run, history)?) } else { step };
    let mut other_steps = Vec::new();
    for row in &history.checkpoints() {
        let dir = run.join("checkpoints").join(&row.name);
        if !dir.is_dir() {
            continue;
        }
        if step.is_none_or(|step| step == row.steps) {
            return Ok((row.clone(), dir));
        }
        other_steps.push(row.steps.to_string());
    }
    match step {
        Some(step) => {
            bail!("run {} has no checkpoint of step {step}; it has: {}", run.display(), other_steps.join(", "))
        }
        None => {
            let remedy = "resume it, and press Ctrl-C after a new step to save one";
            bail!("run {} has no checkpoint yet; {remedy}", run.display())
        }
    }
}

/// The digest that the ledger records for a checkpoint's weights.
pub(crate) fn recorded_digest<'a>(history: &'a History, row: &CheckpointRow) -> &'a str {
    let step = history.steps.iter().find(|step| step.version == row.steps);
    step.map_or("", |step| step.digest.as_str())
}

/// Opens the start model at `path`, and fails if it has changed since the run began. `verb` is for the error message.
pub(crate) fn open_start_model(run: &Path, history: &History, path: &str, verb: &str) -> anyhow::Result<Checkpoint> {
    ensure!(
        Path::new(path).exists(),
        "the start model of run {run} is no longer at {path}; put it back to {verb} the run, or record its new place \
         with `quorum resume {run} --model DIR`, adding --data PATH if the data has moved too",
        run = quorum_core::shell::path(run)
    );
    let checkpoint = Checkpoint::open(Path::new(path)).context("model.path of the run")?;
    let files = hash_model(Path::new(path), &checkpoint, &Default::default())?;
    ensure!(
        history.meta.get("model_files").is_none_or(|recorded| *recorded == files),
        "the content of model.path {path} changed since run {} began; put the old files back to {verb} it",
        run.display()
    );
    Ok(checkpoint)
}

/// Loads a checkpoint's trained weights. Only their digest is checked against the ledger, so damage to other files does
/// not matter.
pub(super) fn load_weights(
    history: &History,
    config: &RunConfig,
    row: &CheckpointRow,
    dir: &Path,
    parts: &Partition,
) -> anyhow::Result<Vec<f32>> {
    let remedy = "use another checkpoint with --step, or train those steps again with `quorum rewind --older` and \
                  `quorum resume`";
    let layout = &parts.trainable;
    let is_sharded = config.learner.uses_torch();
    let file_name = if parts.lora.is_some() { ADAPTER } else { MODEL };
    let path = if is_sharded { dir.to_owned() } else { dir.join(file_name) };
    let loaded = if is_sharded {
        StoredWeights::open_shards(dir, SHARDS, layout).and_then(|stored| stored.load(layout))
    } else {
        quorum_model::load_safetensors(&path, layout)
    };
    let weights = loaded.context(remedy)?;

    let digest = if is_sharded {
        quorum_model::weights::sharded_digest(layout, &weights, parts.precision)
    } else {
        quorum_core::digest::policy_digest(&weights, parts.precision)
    };
    let recorded = recorded_digest(history, row);
    ensure!(
        digest == recorded,
        "{} is damaged: it holds weights {digest}, the ledger says {recorded}; {remedy}",
        path.display()
    );
    Ok(weights)
}
