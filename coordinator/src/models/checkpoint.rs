//! Finds a run's checkpoint and verifies it against the ledger.

use anyhow::{Context, bail, ensure};
use quorum_core::config::RunConfig;
use quorum_model::{Checkpoint, Partition, StoredWeights};
use quorum_preflight::prepare::hash_model;
use quorum_store::ledger::{CheckpointRow, History};
use quorum_store::rundir::checkpoints::{ADAPTER, MODEL, SHARDS};
use std::path::{Path, PathBuf};

/// Returns the checkpoint of `step`, or by default the newest one on disk.
pub(crate) fn choose(
    run: &Path,
    named: &[CheckpointRow],
    step: Option<u64>,
) -> anyhow::Result<(CheckpointRow, PathBuf)> {
    let there: Vec<(&CheckpointRow, PathBuf)> =
        named.iter().map(|c| (c, run.join("checkpoints").join(&c.name))).filter(|(_, d)| d.is_dir()).collect();
    let found = match step {
        None => there.first(),
        Some(step) => there.iter().find(|(c, _)| c.steps == step),
    };
    if let Some((row, dir)) = found {
        return Ok(((*row).clone(), dir.clone()));
    }
    let have: Vec<String> = there.iter().map(|(c, _)| c.steps.to_string()).collect();
    match step {
        Some(step) => bail!("run {} has no checkpoint of step {step}; it has: {}", run.display(), have.join(", ")),
        None => bail!("run {} has no checkpoint yet", run.display()),
    }
}

/// The digest that the ledger records for a checkpoint's weights.
pub(crate) fn recorded_digest<'a>(history: &'a History, row: &CheckpointRow) -> &'a str {
    history.steps.iter().find(|s| s.version == row.steps).map(|s| s.digest.as_str()).unwrap_or_default()
}

/// Fails if the start model (`checkpoint`, at `path`) has changed since the run began. `verb` is for the error message.
pub(crate) fn check_start_model(
    run: &Path,
    history: &History,
    path: &str,
    checkpoint: &Checkpoint,
    verb: &str,
) -> anyhow::Result<()> {
    let files = hash_model(Path::new(path), checkpoint, &Default::default())?;
    ensure!(
        history.meta.get("model_files").is_none_or(|began| *began == files),
        "the content of model.path {path} changed since run {} began; put the old files back to {verb} it",
        run.display()
    );
    Ok(())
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
    let another = "use another checkpoint with --step";
    let layout = &parts.trainable;
    let sharded = config.learner.uses_torch();
    let path = if sharded { dir.to_owned() } else { dir.join(if parts.lora.is_some() { ADAPTER } else { MODEL }) };
    let weights = match sharded {
        true => StoredWeights::open_shards(dir, SHARDS, layout).and_then(|stored| stored.load(layout)),
        false => quorum_model::load_safetensors(&path, layout),
    };
    let weights = weights.with_context(|| another)?;
    let digest = match sharded {
        true => quorum_model::weights::sharded_digest(layout, &weights, parts.precision),
        false => quorum_core::digest::policy_digest(&weights, parts.precision),
    };
    ensure!(
        digest == recorded_digest(history, row),
        "{} is damaged: it holds weights {digest}, the ledger says {}; {another}",
        path.display(),
        recorded_digest(history, row)
    );
    Ok(weights)
}
