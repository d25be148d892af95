//! Generates a model's answers to a data set in a sample-only run.

use super::rows::{self, Row};
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use quorum_core::RunConfig;
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;

/// Name of the run directory inside the work directory.
pub(crate) const RUN_SUBDIR: &str = "run";

/// Answers the questions of `data.train` in a run below `work`, with a vote of `samples` responses unless that is 0.
pub(crate) fn generate_answers(
    subruns: &Subruns,
    given: &RunConfig,
    samples: u32,
    work: &Path,
) -> anyhow::Result<Vec<Row>> {
    let dir = work.join(RUN_SUBDIR);
    let mut config = subruns.make_eval_config(given, &dir);
    config.eval.questions = 0;
    config.eval.samples = samples.max(1);
    let kind = if samples == 0 { SampleOnly::Greedy } else { SampleOnly::Vote };
    run_forwarding_signals(&mut subruns.sample(&config, kind)?)?;
    rows::load(&dir)
}
