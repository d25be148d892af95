//! Measures what the chosen prompt gains without any training: the start model answers the test's bare questions.

use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use crate::runs::subrun::{Subruns, run_visibly};
use crate::runs::work_dir::remove_work;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::answer::ExtractRule;
use quorum_preflight::prepare::decisions::{self, Decision, read_key};
use quorum_store::ledger::{Ledger, recover};
use quorum_store::rundir::{LEDGER, prompt_effect};
use quorum_votes::evaluate::{Evaluation, PromptEffect};
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;

/// The work directory inside the run directory.
const WORK: &str = "prompt.work";
/// A bare question may get a longer response than the run's limit allows for.
const SENTENCE_TOKENS: u32 = 64;

/// Whether Quorum chose the run's prompt, and has not measured it yet.
pub(crate) fn is_due(run_dir: &Path, decisions: &[Decision]) -> bool {
    let has_chosen = decisions::list_settings(decisions).iter().any(|setting| read_key(setting) == "data.suffix");
    has_chosen && prompt_effect::find(run_dir).is_none()
}

pub(crate) fn measure(run_dir: &Path, run: &RunConfig, options: &RunOptions) -> anyhow::Result<()> {
    let prompted = read_start_evaluation(run_dir)?;
    let work = std::path::absolute(run_dir.join(WORK))?;
    let bare = if run.data.suffix.is_empty() {
        prompted.clone()
    } else {
        notify("the start model answers the bare questions, to show what the prompt alone gains");
        let dir = work.join("run");
        let config = make_bare_config(run, &dir);
        run_visibly(&mut Subruns::new(options, None).sample(&config, SampleOnly::Evaluation)?)?;
        read_start_evaluation(&dir)?
    };
    prompt_effect::save(run_dir, PromptEffect::measure(&bare, &prompted).context("no row was answered")?)?;
    if work.exists() {
        remove_work(&work);
    }
    Ok(())
}

fn make_bare_config(run: &RunConfig, dir: &Path) -> RunConfig {
    let mut config = make_eval_config(run, dir);
    config.data.suffix.clear();
    config.model.int8 = false;
    config.view.rotate_options = false;
    config.eval.samples = 1;
    config.eval.max_new_tokens = run.eval_tokens().max(SENTENCE_TOKENS);
    if !config.vote.extract.whole {
        // Nothing asks for a box now.
        config.vote.extract = ExtractRule { phrase: true, last_number: true, whole: true };
    }
    config
}

fn read_start_evaluation(dir: &Path) -> anyhow::Result<Evaluation> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    recover(&history, None)?.evaluations.remove(&0).context("the start model has not been evaluated")
}
