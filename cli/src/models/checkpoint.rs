//! Finds a run's checkpoint and verifies it against the ledger.

use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::RunConfig;
use quorum_core::shell;
use quorum_model::{Checkpoint, Partition, StoredWeights};
use quorum_preflight::prepare::{decisions, hash_model};
use quorum_store::findings::Findings;
use quorum_store::ledger::{CheckpointRow, History, Recovery, recover, supervised_per_step};
use quorum_store::rundir::checkpoints::{ADAPTER, MODEL, SHARDS};
use quorum_store::rundir::list_saved_steps;
use quorum_store::settings::LOADER;
use quorum_votes::evaluate::BestStep;
use std::path::{Path, PathBuf};

/// The values of `--step best` and `--step last`. No run has so many steps.
const BEST: u64 = u64::MAX;
const LAST: u64 = u64::MAX - 1;

pub(crate) fn parse_step(text: &str) -> Result<u64, &'static str> {
    match text {
        "best" => Ok(BEST),
        "last" => Ok(LAST),
        number => number.parse().map_err(|_| "give the number of a step, `best` or `last`"),
    }
}

pub(super) fn is_chosen_by_test(step: Option<u64>) -> bool {
    step == Some(BEST)
}

/// The run's settings and state, as its ledger has them.
pub(crate) fn recover_run(history: &History) -> anyhow::Result<(RunConfig, Recovery)> {
    let config = LOADER.parse_resolved(history.meta.get("config").map_or("", String::as_str), "the ledger")?;
    let recovery = recover(history, supervised_per_step(&config))?;
    Ok((config, recovery))
}

pub(crate) fn load_findings(run: &Path, history: &History) -> anyhow::Result<Findings> {
    let (config, recovery) = recover_run(history)?;
    Ok(Findings::new(run, &config, history, &recovery))
}

/// The step with the best held-out accuracy, which must have a checkpoint and be no worse than the start model.
fn find_best(run: &Path, history: &History) -> anyhow::Result<u64> {
    let (_, Recovery { evaluations, .. }) = recover_run(history)?;
    let questions = history.meta.get("test_rows").and_then(|rows| rows.parse().ok()).unwrap_or(0);
    let name = run.display();
    let Some(best) = BestStep::find(&evaluations, questions, 1..=history.committed()) else {
        bail!("--step best: run {name} has evaluated no trained step; that needs --test and eval.every")
    };
    if let Some(start) = BestStep::find(&evaluations, questions, [0]).filter(|start| start.score() > best.score()) {
        bail!(
            "--step best: the start model of run {name} was the best, with {} against {} after step {}; keep \
             it, or name a step",
            start.describe_score(),
            best.describe_score(),
            best.step
        );
    }
    match BestStep::find(&evaluations, questions, list_saved_steps(run, &history.checkpoints())) {
        Some(saved) if saved.score() == best.score() => Ok(saved.step),
        _ => bail!("--step best: step {} of run {name} was the best, but has no checkpoint; name a step", best.step),
    }
}

/// Returns the checkpoint of `step`. By default, that is the last good one. If none is good, it is the newest, which
/// may be measured but must not be used: see [`refuse_ruined_run`].
pub(crate) fn choose(run: &Path, history: &History, step: Option<u64>) -> anyhow::Result<(CheckpointRow, PathBuf)> {
    if step == Some(0) {
        // The start model has no checkpoint.
        return Ok((CheckpointRow { name: String::new(), steps: 0, manifest: String::new() }, run.to_owned()));
    }
    let name = shell::path(run);
    let rows = history.checkpoints();
    let Some(newest) = rows.first().map(|row| row.steps) else {
        if let Some(why) = history.halted() {
            bail!("run {name} has no checkpoint, because {why}");
        }
        if decisions::find_refusal(&decisions::read(history)).is_some() {
            bail!("run {name} declined to train; --step 0 takes its start model with the chosen prompt");
        }
        bail!("run {name} has no checkpoint yet; resume it, and press Ctrl-C after a new step to save one")
    };
    let step = match step {
        Some(BEST) => find_best(run, history)?,
        Some(LAST) => newest,
        Some(step) => step,
        None => load_findings(run, history)?.find_good_step().filter(|&good| good > 0).unwrap_or(newest),
    };

    let saved_steps = list_saved_steps(run, &rows);
    if let Some(row) = rows.into_iter().find(|row| row.steps == step && saved_steps.contains(&step)) {
        let dir = run.join("checkpoints").join(&row.name);
        return Ok((row, dir));
    }
    let others = Vec::from_iter(saved_steps.iter().map(u64::to_string)).join(", ");
    let others = if others.is_empty() { "none".to_owned() } else { others };
    ensure!(
        step != newest,
        "the newest checkpoint of run {name}, that of step {step}, is missing; put it back, train those steps again \
         with `quorum resume {name}`, or choose an older one with --step; it has: {others}"
    );
    bail!("run {name} has no checkpoint of step {step}; it has: {others}")
}

/// For a command that was given no step: fails if no checkpoint is known to be from before the run harmed its model,
/// and otherwise says if the newest is passed over.
pub(crate) fn refuse_ruined_run(run: &Path, history: &History, findings: &Findings) -> anyhow::Result<()> {
    if let Some(step) = findings.find_unchecked_step() {
        let run = shell::path(run);
        bail!("step {step} of run {run} is not checked for drift; to take it all the same, give --step {step}");
    }
    let newest = history.checkpoints().first().map(|row| row.steps);
    let Some(good) = findings.find_good_step().filter(|&good| Some(good) != newest) else { return Ok(()) };
    let harm = findings.find_harm().map_or("the harm", |harm| harm.sign);
    ensure!(
        good > 0,
        "no checkpoint of run {} is known to be from before {harm}; keep the start model, or insist with --step last",
        shell::path(run)
    );
    notify(&format!("note: this takes step {good}, the last checkpoint from before {harm}; --step chooses another"));
    Ok(())
}

/// The digest that the ledger records for a checkpoint's weights.
pub(crate) fn recorded_digest<'a>(history: &'a History, row: &CheckpointRow) -> &'a str {
    let step = history.steps.iter().find(|step| step.version == row.steps);
    let start = history.meta.get("start_weights").filter(|_| row.steps == 0);
    step.map(|step| &step.digest).or(start).map_or("", String::as_str)
}

/// Opens the start model at `path`, and fails if it has changed since the run began. `verb` is for the error message.
pub(crate) fn open_start_model(run: &Path, history: &History, path: &str, verb: &str) -> anyhow::Result<Checkpoint> {
    ensure!(
        Path::new(path).exists(),
        "the start model of run {run} is no longer at {path}; put it back to {verb} the run, or record its new place \
         with `quorum resume {run} --model DIR`, adding --data PATH if the data has moved too",
        run = shell::path(run)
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
        quorum_core::digest::PolicyHash { precision: parts.precision, ..config.policy_hash() }.digest(&weights)
    };
    let recorded = recorded_digest(history, row);
    ensure!(
        digest == recorded,
        "{} is damaged: it holds weights {digest}, the ledger says {recorded}; {remedy}",
        path.display()
    );
    Ok(weights)
}
