//! Measures what the prompt's instruction gains without training: the start model answers the test's bare questions.

use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use crate::runs::subrun::{Subruns, run_visibly};
use crate::runs::work_dir::remove_work;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::answer::ExtractRule;
use quorum_store::findings::Findings;
use quorum_store::ledger::{Ledger, recover};
use quorum_store::rundir::{LEDGER, prompt_effect};
use quorum_votes::evaluate::{Evaluation, PromptEffect};
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;

/// The work directory inside the run directory.
const WORK: &str = "prompt.work";
/// A bare question may get a longer response than the run's limit allows for.
const SENTENCE_TOKENS: u32 = 256;

/// Whether the run's prompt has an instruction that has not been measured yet.
pub(crate) fn is_due(run_dir: &Path, findings: &Findings) -> bool {
    findings.can_compare_with_bare() && prompt_effect::find(run_dir).is_none_or(|effect| effect.bare_scores.is_empty())
}

/// Measures it on the run's own test.
pub(crate) fn measure(run_dir: &Path, run: &RunConfig, options: &RunOptions) -> anyhow::Result<()> {
    compare_with_bare(run_dir, run, options, &read_start_evaluation(run_dir)?)
}

/// For a run without a test. `asked` holds its settings, with other labelled rows as `data.train`.
pub(crate) fn measure_on_rows(run_dir: &Path, asked: &RunConfig, options: &RunOptions) -> anyhow::Result<()> {
    let dir = std::path::absolute(run_dir.join(WORK))?.join("prompted");
    let mut config = make_eval_config(asked, &dir);
    config.data.test.clone_from(&asked.data.train);
    config.eval.questions = 0;
    config.eval.samples = 1;
    compare_with_bare(run_dir, &config, options, &evaluate(&config, options)?)
}

fn compare_with_bare(
    run_dir: &Path,
    run: &RunConfig,
    options: &RunOptions,
    prompted: &Evaluation,
) -> anyhow::Result<()> {
    let work = std::path::absolute(run_dir.join(WORK))?;
    notify("the start model answers the bare questions, to show what the prompt alone gains");
    let bare = evaluate(&make_bare_config(run, &work.join("run")), options)?;
    prompt_effect::save(run_dir, PromptEffect::measure(&bare, prompted).context("no row was answered")?)?;
    remove_work(&work);
    Ok(())
}

fn evaluate(config: &RunConfig, options: &RunOptions) -> anyhow::Result<Evaluation> {
    run_visibly(&mut Subruns::new(options, None).sample(config, SampleOnly::Evaluation)?)?;
    read_start_evaluation(config.run.dir.as_ref())
}

fn make_bare_config(run: &RunConfig, dir: &Path) -> RunConfig {
    let mut config = make_eval_config(run, dir);
    config.data.suffix.clear();
    if run.data.has_instruction_in_template() {
        config.data.template = "{question}".into();
    }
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
