//! Raises a student's response limit if its labels need more than its schema implies. With voters, the labels are known
//! only after the run has been created, so this rewrites the stored configuration before the first step.

use super::fit::fit_limit;
use super::lengths::{Followed, Ruler};
use super::{PrepareError, Prepared};
use quorum_core::config::{self, RunConfig};
use quorum_store::ledger::Write;
use quorum_votes::inputs::RunInputs;
use quorum_votes::pool::pooled_and_fused;

/// The ledger's key for the limit that the run was started with, if that was raised.
pub(super) const IMPLIED_LIMIT: &str = "implied_max_new_tokens";
/// Other documents may need more than the longest label.
const MARGIN_PERCENT: usize = 25;

/// Whether the limit follows from the schema, rather than from a setting of the user's.
fn may_raise_limit(inputs: &RunInputs) -> bool {
    let Some(implied) = inputs.schema().map(|schema| schema.max_object_tokens()) else { return false };
    let is_implied = inputs.config.rollout.max_new_tokens as usize == fit_limit(implied, inputs.positions());
    is_implied && inputs.supervised()
}

/// The tokens that the model's context leaves after the longest prompt.
fn measure_room(inputs: &RunInputs) -> usize {
    let Some(processor) = inputs.processor() else { return 0 };
    let ruler = Ruler::new(&inputs.config, processor);
    let records = inputs.test().into_iter().chain([inputs.train().input_rows()]).flat_map(|data| data.records());
    let prompts = records.filter_map(|record| ruler.length(record, Followed::Sampled).ok());
    inputs.positions().saturating_sub(prompts.map(|length| length.prompt.tokens).max().unwrap_or(0))
}

/// Whether [`raise_limit`] will make room for all of the data's own labels.
pub(super) fn can_fit_labels(inputs: &RunInputs) -> bool {
    may_raise_limit(inputs) && inputs.measure_overlong_objects().into_iter().max() <= Some(measure_room(inputs))
}

/// If the limit has to rise, stores and returns the configuration with which the run must be opened again.
///
/// # Errors
/// The ballots give no labels, or the ledger cannot be written.
pub async fn raise_limit(prepared: &Prepared) -> Result<Option<RunConfig>, PrepareError> {
    let inputs = &prepared.inputs;
    let has_begun = prepared.history.committed() > 0 || prepared.history.fusion().is_some();
    if has_begun || !may_raise_limit(inputs) {
        return Ok(None);
    }
    let Some(longest) = measure_longest_label(prepared)? else { return Ok(None) };
    let implied = inputs.config.rollout.max_new_tokens;
    let raised = (longest + longest * MARGIN_PERCENT / 100).min(measure_room(inputs)) as u32;
    if raised <= implied {
        return Ok(None);
    }

    let mut config = RunConfig::clone(&inputs.config);
    config.rollout.max_new_tokens = raised;
    let writes = vec![
        Write::Meta { key: IMPLIED_LIMIT, value: implied.to_string() },
        Write::Meta { key: "config", value: config::to_toml(&config)? },
        Write::Meta { key: "config_digest", value: config::digest(&config) },
    ];
    prepared.ledger.commit(writes).await?;
    Ok(Some(config))
}

/// `None` if all labels fit.
fn measure_longest_label(prepared: &Prepared) -> Result<Option<usize>, PrepareError> {
    let inputs = &prepared.inputs;
    if !inputs.config.imitates() {
        return Ok(inputs.measure_overlong_objects().into_iter().max());
    }
    let mut ballots = Vec::from_iter(prepared.recovery.taught.iter().map(|(_, row, answer)| (*row, answer)));
    ballots.sort_by_key(|(row, _)| *row);
    let labelled = pooled_and_fused(inputs, &inputs.config, &ballots);
    let labelled = labelled.map_err(|error| PrepareError::Unfit(error.to_string()))?;
    Ok(inputs.measure_overlong_labels(&labelled.labels).into_iter().max())
}
