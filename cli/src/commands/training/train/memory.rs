//! Refuses a run that cannot fit in this machine's memory, and warns of one that may not.

use crate::options::RunOptions;
use quorum_cluster::logging::notify;
use quorum_preflight::plan::shortage::{Shortage, find_shortage};
use quorum_preflight::plan::{Setting, machine};
use quorum_preflight::prepare::PrepareError;
use quorum_votes::inputs::RunInputs;

/// How many prompts are measured for the estimate.
const MEASURED_PROMPTS: usize = 256;

/// Checks a new run. A resumed one is not checked, because most remedies would make it another run.
pub(super) fn check(options: &RunOptions, inputs: &RunInputs) -> Result<(), PrepareError> {
    if let Some(shortage) = refuse_certain_shortage(options, inputs)? {
        notify(&format!("warning: {}", shortage.message));
    }
    Ok(())
}

/// Returns a shortage that is only possible.
pub(super) fn refuse_certain_shortage(
    options: &RunOptions,
    inputs: &RunInputs,
) -> Result<Option<Shortage>, PrepareError> {
    let config = &inputs.config;
    // Without local workers, the model runs elsewhere.
    if !config.cluster.check_memory || options.workers == 0 || options.answers_only {
        return Ok(None);
    }
    let setting = Setting {
        workers: options.workers.into(),
        sample: MEASURED_PROMPTS,
        launched: true,
        devices: &options.devices(),
        room: None,
        served: !options.engine_url.is_empty(),
    };
    let mut message = match find_shortage(inputs, setting, machine()) {
        Some(shortage) if shortage.is_certain => shortage.message,
        possible => return Ok(possible),
    };
    if config.train.lora.rank == 0 {
        let how = if config.learns_responses() { "With --recipe sft" } else { "Without --recipe and --config" };
        message += &format!(". {how}, Quorum chooses settings that fit");
    }
    Err(PrepareError::Unfit(format!("{message}. To start this run anyway, add --set cluster.check_memory=false")))
}
