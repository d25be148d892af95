//! Writes a run's checkpoint as a model directory with a model card.

use super::card_facts::{collect_facts, find_applied_pool_steps};
use super::checkpoint::{choose, load_weights, open_start_model};
use super::export_options::ExportOptions;
use super::tensor_names::rename_tensors;
use crate::show::card::fields::schema_files;
use crate::show::card::{ENOUGH_RETAINED, Facts, card, describe_rounding_loss};
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::config::RunConfig;
use quorum_core::text::count;
use quorum_labels::forgetting::ForgettingLevel;
use quorum_model::rounding::retained_in_bf16;
use quorum_model::{Partition, SaveDtype, SaveOptions};
use quorum_preflight::prepare::MODEL_AS_GIVEN;
use std::path::{Path, PathBuf};

/// Parameters of a model that takes seconds to write.
const SLOW_TO_WRITE: usize = 50_000_000;

/// The consumer of an exported model directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// The files have the run's image, prompt and generation settings.
    User,
    /// Like `User`, but the tensors have the names that llama.cpp's converter looks for.
    Converter,
    /// The files have the base model's settings, so that `--set` can still change them.
    Server { may_round: bool },
    /// Like `Server`, but the vision tower is left unchanged, so that its feature cache stays valid.
    OwnEngine,
}

/// Writes the model directory and returns a one-line summary.
pub(crate) fn export_and_summarize(options: &ExportOptions, audience: Audience) -> anyhow::Result<String> {
    let ExportedModel { facts, from, .. } = export_checkpoint(options, audience)?;
    Ok(format!(
        "exported {} from {} to {} (weights_sha256 {}); README.md there is its model card",
        count(facts.steps, "step"),
        from.display(),
        options.to.display(),
        facts.weights_sha256
    ))
}

/// What an export holds, and the checkpoint that it is from.
pub(crate) struct ExportedModel {
    pub facts: Facts,
    pub config: RunConfig,
    pub from: PathBuf,
}

/// Writes the model directory, and warns of what is known against the model.
pub(crate) fn export_checkpoint(options: &ExportOptions, audience: Audience) -> anyhow::Result<ExportedModel> {
    let run = &options.run_dir;
    let is_for_user = matches!(audience, Audience::User | Audience::Converter);
    let (history, config) = crate::runs::stored::read_run(run)?;
    let (row, dir) = choose(run, &history, options.step)?;
    let to = quorum_output::directory(&options.to).context("--to")?;

    // Frozen weights come from the base model, so a changed base would give a different model from the one evaluated.
    let mut checkpoint = open_start_model(run, &history, &config.model.path, "export")?;
    if checkpoint.layout.total() > SLOW_TO_WRITE && !options.adapter && audience != Audience::OwnEngine {
        notify(&format!("writing the model of step {} …", row.steps));
    }
    let parts = Partition::from_config(&checkpoint.config, &checkpoint.layout, &config.train)?;
    let weights = load_weights(&history, &config, &row, &dir, &parts)?;

    let dtype: SaveDtype = if options.adapter { SaveDtype::F32 } else { options.dtype.into() };
    let mut facts = collect_facts(run, &history, &row, &config, &checkpoint, dtype)?;
    facts.adapter = options.adapter;
    if is_for_user {
        // This reads every pseudo-label, and only a user reads the card.
        facts.pool_steps = if config.pools() { find_applied_pool_steps(&history) } else { None };
        checkpoint = checkpoint.configured(&config)?.with_greedy_decoding(config.eval_tokens())?;
    }

    if options.adapter {
        let files = checkpoint.configured_files()?;
        // With a config.json, the directory would pass for a whole model.
        let processor = files.iter().filter(|(name, _)| *name != "config.json");
        let texts = processor.map(|(name, bytes)| (name.as_str(), String::from_utf8_lossy(bytes).into_owned()));
        let mut extra: Vec<_> = texts.collect();
        extra.extend(make_documents(&config, &facts));
        let base = quorum_hub::named(&config.model.path).or_else(|| history.meta.get(MODEL_AS_GIVEN).cloned());
        let base = base.as_ref().unwrap_or(&config.model.path);
        quorum_model::save_adapter(&to, &checkpoint, &parts, &weights, base, &extra)?;
    } else {
        let (mut checkpoint, merged_weights) = match audience {
            Audience::OwnEngine => quorum_model::adapter::merged_but_projector(checkpoint, &parts, &weights)?,
            _ => {
                let merged = quorum_model::merged(&checkpoint, &parts, &weights)?;
                (checkpoint, merged)
            }
        };
        if dtype == SaveDtype::Bf16 {
            facts.update_kept = Some(retained_in_bf16(&checkpoint, &merged_weights)?);
        }
        if audience == (Audience::Server { may_round: true }) {
            warn_of_rounding_on_server(retained_in_bf16(&checkpoint, &merged_weights)?);
        }
        if audience == Audience::Converter {
            checkpoint.layout = rename_tensors(&checkpoint).into();
        }
        let extra = make_documents(&config, &facts);
        let save_options = SaveOptions { dtype, shard_bytes: options.max_shard_size, extra };
        checkpoint.save_with(&to, &merged_weights, &save_options)?;
    }

    warn_of_drift(run, &facts);
    if is_for_user {
        warn_of_regressions(&facts);
    }
    if let Some(loss) = describe_rounding_loss(&config, &facts) {
        notify(&format!("warning: {loss}"));
    }
    Ok(ExportedModel { facts, config, from: dir })
}

fn warn_of_rounding_on_server(retained: f64) {
    if retained < ENOUGH_RETAINED {
        notify(&format!(
            "warning: only {:.0} % of the update survives if the server rounds the weights to bf16; to measure all of \
             it, start the server with --dtype float32",
            100.0 * retained
        ));
    }
}

/// The names and texts of the model card and, if the run has a schema, of its files.
fn make_documents(config: &RunConfig, facts: &Facts) -> Vec<(&'static str, String)> {
    let mut documents = vec![("README.md", card(config, facts))];
    documents.extend(schema_files(config));
    documents
}

fn warn_of_drift(run: &Path, facts: &Facts) {
    if let Some(drift) = &facts.drift
        && let Some(check) = drift.find_drift_near(facts.steps)
    {
        let has = if check.step == facts.steps { "has" } else { "may have" };
        notify(&format!("warning: this model {has} drifted: {}; {}", check.describe(), drift.advise_with_command(run)));
    }
}

/// Warns if the model learned nothing, or was measured as worse than the start model on any questions.
fn warn_of_regressions(facts: &Facts) {
    let outcome = facts.outcome();
    if outcome.nothing_learned {
        notify(&format!("warning: {outcome}"));
    }
    if let Some(worse) = facts.find_worse_outcome() {
        notify(&format!("warning: this model was measured as worse: {}", worse.in_brief()));
    }
    if let Some(result) = &facts.forgetting
        && result.level == ForgettingLevel::Warning
    {
        notify(&format!("other questions: {}", result.line));
    }
}
