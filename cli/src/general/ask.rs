//! Asks a model general questions in a sample-only run.

use crate::answers::files::write_questions;
use crate::runs::scratch::make_eval_config;
use crate::runs::subrun::{Subruns, run_visibly};
use anyhow::Context;
use quorum_core::config::SHORT_ANSWERS;
use quorum_core::{RunConfig, TaskKind};
use quorum_data::Record;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use quorum_votes::evaluate::Graded;
use quorum_votes::general::Reply;
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;

/// The token limit of a response to a general question, which leaves room for a sentence.
const RESPONSE_TOKENS: u32 = 24;

/// The run's settings without its list of answers and its schema, which belong to its task.
pub(super) fn make_general_config(run: &RunConfig) -> RunConfig {
    let mut config = make_eval_config(run, Path::new(""));
    config.data.choices.clear();
    config.data.choice_ids.clear();
    config.data.schema.clear();
    config.data.locale.clear();
    config.eval.scores = false;
    config.eval.questions = 0;
    config.eval.samples = 1;
    config
}

/// Like [`make_general_config`], but questions are asked as they stand, and responses are read as `--short-answers`
/// reads them.
pub(super) fn make_short_answer_config(run: &RunConfig) -> anyhow::Result<RunConfig> {
    let mut settings = Vec::from(SHORT_ANSWERS.map(str::to_owned));
    settings.push("data.train=".to_owned());
    let short = quorum_core::config::load(None, &settings)?;
    let mut config = make_general_config(run);
    config.data.suffix.clear();
    config.vote = quorum_core::vote::VoteRule { open_thought: run.vote.open_thought, ..short.vote };
    config.rollout.max_new_tokens = RESPONSE_TOKENS;
    config.eval.max_new_tokens = 0;
    Ok(config)
}

/// A model's greedy response to each record, or `None` where it cannot take one. Its run stays in `work`, so that
/// asking again resumes. `within` is the run that remote workers move on to afterwards.
pub(super) fn ask(
    subruns: &Subruns,
    model: &RunConfig,
    records: &[Record],
    work: &Path,
    within: Option<&Path>,
) -> anyhow::Result<Vec<Option<Reply>>> {
    std::fs::create_dir_all(work).with_context(|| format!("cannot make {}", work.display()))?;
    let dir = work.join("run");
    let mut config = model.clone();
    config.run.dir = dir.display().to_string();
    config.data = write_questions(records, &model.data, work)?;

    let mut command = subruns.sample(&config, SampleOnly::Greedy)?;
    if let Some(within) = within {
        command.arg("--within").arg(within);
    }
    run_visibly(&mut command)?;
    read_replies(&dir, records.len())
}

/// Reads the greedy responses of the run in `dir`, by row.
fn read_replies(dir: &Path, rows: usize) -> anyhow::Result<Vec<Option<Reply>>> {
    let mut replies = vec![None; rows];
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    for answered in history.evals.iter().filter(|row| row.purpose == TaskKind::EvalGreedy.name()) {
        let graded: Graded = answered.read()?;
        let answer = graded.answers.into_iter().next().flatten();
        let reply = replies.get_mut(answered.row as usize).context("the model answered a row that was not asked")?;
        *reply = graded.tail.map(|text| Reply { text, answer, is_cut: graded.truncated > 0 });
    }
    Ok(replies)
}
