//! The check for forgetting: the start model and a checkpoint answer other questions than the task's. The result is
//! stored in the run directory, where reports and cards find it. The rules are in [`quorum_votes::forgetting`].

use super::ask::{ask, make_general_config, make_short_answer_config};
use crate::models::checkpoint;
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::digest::digest_json;
use crate::runs::json::read_json;
use crate::runs::scratch::make_rendered_data_section;
use crate::runs::subrun::Subruns;
use crate::runs::work_dir::remove_work;
use crate::runs::{stored, work_dir};
use crate::show::stages::{self, Stage};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::ForgettingSection;
use quorum_core::text::count;
use quorum_core::vote::VoteRecord;
use quorum_data::{Dataset, Record, without_images};
use quorum_model::Checkpoint;
use quorum_preflight::prepare::general::{checks_forgetting, open_bundled_check, open_own_check};
use quorum_preflight::prepare::usable_training_data;
use quorum_store::ledger::{Browser, History};
use quorum_store::rundir::compared::Weights;
use quorum_store::rundir::forgetting::{Check, FORGETTING};
use quorum_store::rundir::{LEDGER, replace};
use quorum_votes::forgetting::{Forgetting, Question, TaskAnswers};
use quorum_votes::general::Reply;
use quorum_votes::inputs::{Model, RunInputs};
use std::path::{Path, PathBuf};

/// The task's answers are taken from the votes on at most this many of the last prompts.
const RECENT_PROMPTS: u64 = 20_000;

/// Whether a run with this configuration asks for the check, and its model suits it.
pub(crate) fn is_applicable(config: &RunConfig) -> bool {
    if !config.forgetting.check {
        return false;
    }
    let Ok(model) = Checkpoint::open(config.model.path.as_ref()) else { return false };
    checks_forgetting(config, model.layout.total() as u64, model.config.sees())
}

/// What to check, and on which workers.
pub(crate) struct CheckRequest {
    pub run_dir: PathBuf,
    /// `None` for the newest checkpoint.
    pub step: Option<u64>,
    pub settings: ForgettingSection,
    pub options: RunOptions,
    pub workers: Option<u32>,
}

impl CheckRequest {
    /// Checks the checkpoint, unless its result on the same questions is stored. A failure is only a warning, because
    /// the model and the command's own result stand without the check.
    pub fn check_or_warn(&self) {
        if let Err(error) = self.check() {
            notify(&format!("warning: the check for forgetting failed: {error:#}; `quorum compare` repeats it"));
        }
    }

    /// Whether the checkpoint has a stored result, on whatever questions.
    pub fn has_run_before(&self) -> bool {
        let Ok((history, _)) = stored::read_run(&self.run_dir) else { return false };
        let checkpoint = self.choose_checkpoint(&history);
        checkpoint.is_ok_and(|checkpoint| Check::find(&self.run_dir, &checkpoint.weights_sha256).is_some())
    }

    fn choose_checkpoint(&self, history: &History) -> anyhow::Result<Weights> {
        let (row, _) = checkpoint::choose(&self.run_dir, history, self.step)?;
        Ok(Weights::new(&row, checkpoint::recorded_digest(history, &row)))
    }

    fn check(&self) -> anyhow::Result<()> {
        let (history, mut run) = stored::read_run(&self.run_dir)?;
        run.forgetting = self.settings.clone();
        let checkpoint = self.choose_checkpoint(&history)?;

        let stored_check = Check::find(&self.run_dir, &checkpoint.weights_sha256);
        let train = match usable_training_data(&run) {
            Ok(train) => train,
            // A result without the training images would say less than the stored one.
            Err(_) if stored_check.is_some() && run.forgetting.questions.is_empty() => return Ok(()),
            Err(error) => {
                notify(&format!("warning: checking for forgetting without the training data: {error}"));
                Dataset::absent(Path::new(""))
            }
        };
        let asked = CheckQuestions::new(&run, &train, self.options.has_fixed_servers())?;
        if stored_check.is_some_and(|check| check.questions == asked.digest) {
            return Ok(());
        }

        let dir = std::path::absolute(self.run_dir.join(FORGETTING))?;
        let lock = work_dir::lock(&dir, "lock").with_context(|| format!("cannot write to {}", dir.display()))?;
        ensure!(lock.is_some(), "another command is checking this run");

        let start_replies = self.ask_start_model(&asked, &history, &dir)?;
        let questions = asked.list_questions(start_replies);
        let result = match Forgetting::find_unjudged(questions.iter().flatten()) {
            Some(unjudged) => unjudged,
            None => {
                let replies = self.ask_checkpoint(&asked, &checkpoint, &dir)?;
                let mut pairs = Vec::new();
                for (question, reply) in questions.into_iter().zip(replies) {
                    if let Some(question) = question
                        && let Some(reply) = reply
                    {
                        pairs.push((question, reply));
                    }
                }
                ensure!(!pairs.is_empty(), "no question was answered by both models");
                let task_answers = self.collect_task_answers(&run, &train, checkpoint.step)?;
                Forgetting::assess(&pairs, &task_answers, &run)
            }
        };
        Ok(Check { checkpoint, questions: asked.digest, result }.save(&self.run_dir)?)
    }

    /// The start model's responses, which are kept for the run's other checkpoints.
    fn ask_start_model(
        &self,
        asked: &CheckQuestions,
        history: &History,
        dir: &Path,
    ) -> anyhow::Result<Vec<Option<Reply>>> {
        let name = format!("start-{}.json", asked.digest);
        if let Ok(replies) = read_json(&dir.join(&name)) {
            return Ok(replies);
        }

        let path = &asked.config.model.path;
        checkpoint::open_start_model(&self.run_dir, history, path, "check")?;
        stages::begin(
            Stage::Forgetting,
            &format!(
                "checking for forgetting: the start model answers {} (to turn this off: --set forgetting.check=false)",
                count(asked.records.len() as u64, "other question")
            ),
        );
        let work = dir.join(&name).with_extension("work");
        let replies = ask(&self.subruns(), &asked.config, &asked.records, &work, None)?;
        replace(dir, &name, &serde_json::to_string(&replies)?)?;
        remove_work(&work);
        Ok(replies)
    }

    fn ask_checkpoint(
        &self,
        asked: &CheckQuestions,
        checkpoint: &Weights,
        dir: &Path,
    ) -> anyhow::Result<Vec<Option<Reply>>> {
        stages::begin(Stage::Forgetting, "checking for forgetting: the trained model answers");
        let options = RunOptions { model: None, config: None, ..self.options.clone() };
        let queried = QueriedModel::new(&options, Some(&self.run_dir), Some(checkpoint.step))?;
        let work = dir.join(format!("{:.16}-{}.work", checkpoint.weights_sha256, asked.digest));
        let (_, config) = queried.prepare_weights(asked.config.clone(), &work)?;
        let replies = ask(&self.subruns(), &config, &asked.records, &work, None);
        // It holds a whole model, so it is not kept for a second try.
        remove_work(&work);
        replies
    }

    fn subruns(&self) -> Subruns {
        Subruns::new(&self.options.with_eager_servers(), self.workers)
    }

    /// What the run taught in its first `steps` steps.
    fn collect_task_answers(&self, run: &RunConfig, train: &Dataset, steps: u64) -> anyhow::Result<TaskAnswers> {
        let mut answers = TaskAnswers::new(run);
        let recent_steps = RECENT_PROMPTS.div_ceil(run.rollout.prompts_per_step.max(1).into());
        let browser = Browser::new(&self.run_dir.join(LEDGER));
        for group in browser.groups(steps.saturating_sub(recent_steps), steps)? {
            answers.add_vote(&serde_json::from_str::<VoteRecord>(&group.vote)?);
        }

        // Supervised training stores no votes.
        let responses = train.records().iter().filter_map(|record| record.response.as_deref());
        for answer in responses.filter_map(|response| run.vote.answer(response)) {
            answers.add(&answer);
        }
        Ok(answers)
    }
}

/// The questions, and the settings under which both models are asked them.
struct CheckQuestions {
    records: Vec<Record>,
    config: RunConfig,
    digest: String,
}

impl CheckQuestions {
    fn new(run: &RunConfig, train: &Dataset, has_fixed_servers: bool) -> anyhow::Result<Self> {
        let mut records = open_own_check(run)?;
        let mut config = make_general_config(run);
        if records.is_empty() {
            records = open_bundled_check(run, train.input_rows().records())?;
            config = make_short_answer_config(run)?;
            // These questions need no detail, and tiles cost many times as much. A server's are fixed when it starts.
            if !has_fixed_servers {
                config.data.tiles = false;
                config.data.max_tiles = 0;
            }
        }
        if run.train.lora.rank > 0 {
            // Adapters are merged, and bf16 would round away what they learned.
            config.train.precision = quorum_core::config::Precision::F32;
        }
        // The check is part of the outcome, which is measured as the export will run.
        config.model.int8 = false;
        // Greedy responses depend on no seed.
        config.run.seed = RunConfig::default().run.seed;
        config.data = make_rendered_data_section(&config.data, Path::new(""), true);

        let contents = Vec::from_iter(records.iter().map(|record| (record.content(), &record.answer)));
        let digest = digest_json(&serde_json::json!([quorum_core::config::digest(&config), contents]));
        Ok(Self { records, config, digest })
    }

    /// Each question with the start model's response; `None` where it has none.
    fn list_questions(&self, start: Vec<Option<Reply>>) -> Vec<Option<Question>> {
        let no_data = Dataset::absent(Path::new(""));
        let inputs = RunInputs::new(self.config.clone(), String::new(), no_data, None, Model::default());
        let is_bundled = self.config.forgetting.questions.is_empty();
        let make_question = |(record, start): (&Record, Option<Reply>)| {
            // The id of a bundled question begins with its kind.
            let kind = match &record.id {
                Some(id) if is_bundled => id.split('-').next(),
                _ => None,
            };
            let image = record.images.first().and_then(|image| Path::new(image.path.as_ref()?).file_name());
            Some(Question {
                kind: kind.unwrap_or("own questions").to_owned(),
                image: image.map(|name| name.to_string_lossy().into_owned()),
                text: without_images(&record.question),
                label: record.answer.clone(),
                grader: inputs.grader(Some(record)),
                start: start?,
            })
        };
        self.records.iter().zip(start).map(make_question).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bundled_check_has_tiles_only_on_a_server() {
        let mut run = RunConfig::default();
        run.data.max_tiles = 4;
        let find_tiles = |has_fixed_servers| {
            let data =
                CheckQuestions::new(&run, &Dataset::absent(Path::new("")), has_fixed_servers).unwrap().config.data;
            data.tiles.then_some(data.max_tiles)
        };
        assert_eq!(find_tiles(false), None);
        assert_eq!(find_tiles(true), Some(4));
    }
}
