//! Asks the start model about a few rows. Each request is a sample-only run named by its digest, so asking again costs
//! nothing.

use crate::answers::files::write_questions;
use crate::runs::digest::digest_text;
use crate::runs::scratch::{make_eval_config, make_sampling_config};
use crate::runs::subrun::Subruns;
use anyhow::Context;
use quorum_core::TaskKind;
use quorum_core::config::{self, RunConfig};
use quorum_data::Record;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use quorum_votes::evaluate::Graded;
use quorum_votes::sample_only::SampleOnly;
use std::path::PathBuf;
use std::process::Command;

/// The responses of a vote.
const SAMPLES: u32 = 12;

/// What the model said to one row. It has no tokens if the model could not take the row.
#[derive(Debug, Clone, Default)]
pub(super) struct RowReplies {
    /// The greedy response, and what the run's rule reads in it.
    pub text: String,
    pub tokens: u64,
    pub is_cut: bool,
    pub greedy: Option<String>,
    pub samples: Vec<Option<String>>,
    pub vote: Option<String>,
    pub vote_across_views: Option<String>,
}

pub(crate) struct Asker {
    pub subruns: Subruns,
    pub work: PathBuf,
    /// Runs a child to its end.
    pub run_child: fn(&mut Command) -> anyhow::Result<()>,
}

impl Asker {
    /// `kind` is `Greedy`, `Vote` or `Views`.
    pub(super) fn ask(
        &self,
        given: &RunConfig,
        records: &[Record],
        kind: SampleOnly,
    ) -> anyhow::Result<Vec<RowReplies>> {
        let unlabelled = |record: &Record| Record { id: None, answer: None, response: None, ..record.clone() };
        let records = Vec::from_iter(records.iter().map(unlabelled));
        let mut config = make_config(given, records.len(), kind);
        let contents = Vec::from_iter(records.iter().map(Record::content));
        let request = format!("{kind:?} {} {} {contents:?}", config::digest(&config), config.model.path);
        let work = std::path::absolute(self.work.join(digest_text(&request)))?;
        std::fs::create_dir_all(&work).with_context(|| format!("cannot make {}", work.display()))?;

        let dir = work.join("run");
        config.run.dir = dir.display().to_string();
        config.data = write_questions(&records, &config.data, &work)?;
        (self.run_child)(&mut self.subruns.sample(&config, kind)?)?;

        let mut all = vec![RowReplies::default(); records.len()];
        for answered in &Ledger::inspect(&dir.join(LEDGER))?.evals {
            let Some(task) = TaskKind::named(&answered.purpose).filter(|task| task.grades()) else { continue };
            let replies = all.get_mut(answered.row as usize).context("the model answered a row that was not asked")?;
            replies.add(task, answered.read()?);
        }
        Ok(all)
    }
}

impl RowReplies {
    fn add(&mut self, task: TaskKind, graded: Graded) {
        match task {
            TaskKind::EvalGreedy => {
                self.text = graded.tail.unwrap_or_default();
                self.tokens = graded.tokens;
                self.is_cut = graded.truncated > 0;
                self.greedy = graded.answers.into_iter().next().flatten();
            }
            TaskKind::EvalSampled => {
                self.samples = graded.answers;
                self.vote = graded.vote;
            }
            _ => self.vote_across_views = graded.vote,
        }
    }
}

fn make_config(given: &RunConfig, rows: usize, kind: SampleOnly) -> RunConfig {
    let mut config = make_eval_config(given, "".as_ref());
    if kind == SampleOnly::Views {
        // Such a run evaluates the questions of its only step, whose groups are not needed.
        config = make_sampling_config(given, "".as_ref(), 1);
        config.rollout.prompts_per_step = rows as u32;
        config.rollout.group_size = 2;
        config.eval.enabled = false;
    }
    config.view.rotate_options = false;
    // The rows have passed the run's own check, and a longer prompt must not fail the trial.
    config.data.max_skipped = 1.0;
    config.eval.questions = 0;
    config.eval.scores = false;
    config.eval.max_new_tokens = 0;
    config.eval.samples = SAMPLES;
    config.eval.temperature = given.rollout.temperature;
    config.eval.cool_temperature = given.rollout.temperature;
    config
}
