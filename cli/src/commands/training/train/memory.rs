//! Refuses a run that cannot fit in this machine's memory, and warns of one that may not.

use crate::options::RunOptions;
use quorum_cluster::logging::notify;
use quorum_preflight::plan::shortage::find_shortage;
use quorum_preflight::plan::{Setting, machine};
use quorum_preflight::prepare::PrepareError;
use quorum_votes::inputs::RunInputs;

/// How many prompts are measured for the estimate.
const MEASURED_PROMPTS: usize = 256;

/// Checks a new run. A resumed one is not checked, because most remedies would make it another run.
pub(super) fn check(options: &RunOptions, inputs: &RunInputs) -> Result<(), PrepareError> {
    let config = &inputs.config;
    // Without local workers, the model runs elsewhere.
    if !config.cluster.check_memory || options.workers == 0 || options.answers_only {
        return Ok(());
    }
    let setting = Setting {
        workers: options.workers.into(),
        sample: MEASURED_PROMPTS,
        launched: true,
        devices: &options.devices(),
        room: None,
        served: !options.engine_url.is_empty(),
    };
    let Some(shortage) = find_shortage(inputs, setting, machine()) else { return Ok(()) };
    if !shortage.is_certain {
        notify(&format!("warning: {}", shortage.message));
        return Ok(());
    }

    let mut message = shortage.message;
    if config.train.lora.rank == 0 {
        message += ". For a small MM-UPT run, use `--recipe mm_upt_lora --short-answers --set data.tiles=false`";
    }
    Err(PrepareError::Unfit(format!("{message}. To start this run anyway, add --set cluster.check_memory=false")))
}
