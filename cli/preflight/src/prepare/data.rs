//! Loads training and test data with the columns that a run needs, and skips rows that the model cannot take.

use super::PrepareError;
use super::fit::fit_positions;
use super::lengths::{Followed, Ruler};
use super::{responses, schema};
use quorum_core::config::{DataSection, RunConfig};
use quorum_core::reward::RewardSource;
use quorum_data::dataset::{AcceptedSplit, NO_LABELLED_FIELD};
use quorum_data::{DataError, Dataset, Fault, ImageCheck};
use quorum_model::Checkpoint;
use quorum_store::opening::{AcceptedData, open_checked, open_with_responses, open_within_memory};
use quorum_votes::sample_only::SampleOnly;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

/// Skips rows that the model cannot take. Fails if none remain.
pub(super) fn usable(key: &str, ruler: &Ruler<'_>, data: &mut Dataset, followed: Followed) -> Result<(), PrepareError> {
    ruler.narrow(data, followed);
    any_left(key, data)
}

pub(super) fn any_left(key: &str, data: &Dataset) -> Result<(), PrepareError> {
    match data.skipped_rows().first() {
        Some(first) if data.is_empty() => Err(PrepareError::Unfit(format!("{key}: no row can be used; {first}"))),
        _ => Ok(()),
    }
}

/// Refuses the data of `key` if much of it cannot be used.
pub fn check_skipped(key: &str, config: &RunConfig, data: &Dataset) -> Result<(), PrepareError> {
    data.check_skipped(config.data.max_skipped).map_err(|why| PrepareError::Unfit(format!("{key}: {why}")))
}

/// The training data as a run of this configuration would take it.
pub fn usable_training_data(config: &RunConfig) -> Result<Dataset, PrepareError> {
    let processor = Checkpoint::open(Path::new(&config.model.path))?.configured(config)?.processor;
    let (config, _) = fit_positions(config.clone(), processor.max_positions());
    let mut train = training_data(&config)?;
    let ruler = Ruler::new(&config, &processor);
    train.edit_input_rows(|prompts| usable("data.train", &ruler, prompts, Followed::for_training(&config)))?;
    Ok(train)
}

/// The training questions, and those sampled outside of steps.
pub(super) struct RunData {
    pub train: Dataset,
    pub test: Option<Dataset>,
    /// Whether `train` is used at all.
    has_steps: bool,
    /// The name of `test` in error messages.
    test_key: &'static str,
}

impl RunData {
    pub fn open(config: &RunConfig, sample_only: Option<SampleOnly>, check: &ImageCheck) -> Result<Self, PrepareError> {
        if !config.data.schema.is_empty() && matches!(sample_only, Some(SampleOnly::Rollouts | SampleOnly::Probe)) {
            return Err(PrepareError::Unfit("this command does not work with data.schema; remove it".into()));
        }
        let ask_only = |test, test_key| Self {
            train: Dataset::absent(Path::new("")),
            test: Some(test),
            has_steps: false,
            test_key,
        };
        Ok(match sample_only {
            Some(SampleOnly::Evaluation) => ask_only(open_test_data(config, check)?, "data.test"),
            Some(SampleOnly::Greedy | SampleOnly::Vote) => {
                ask_only(unlabelled_data(config)?.into_input_rows(), QUESTIONS)
            }
            Some(SampleOnly::Ballots | SampleOnly::SampledBallots) => ask_only(voter_questions(config)?, QUESTIONS),
            Some(SampleOnly::Rollouts | SampleOnly::Probe | SampleOnly::Views) | None => {
                let (train, test) = datasets(config, check)?;
                Self { train, test, has_steps: true, test_key: "data.test" }
            }
        })
    }

    pub fn check_skipped(&self, config: &RunConfig) -> Result<(), PrepareError> {
        check_skipped("data.train", config, &self.train)?;
        self.test.iter().try_for_each(|test| check_skipped(self.test_key, config, test))
    }

    /// Skips the rows that the model cannot take, and measures none that is `accepted` already. Fails if a data set has
    /// no others.
    pub fn keep_usable(
        &mut self,
        config: &RunConfig,
        ruler: &Ruler<'_>,
        accepted: Option<&AcceptedData>,
    ) -> Result<(), PrepareError> {
        let narrow = |key: &str, data: &mut Dataset, followed, accepted: Option<&AcceptedSplit>| {
            ruler.narrow_unless(data, followed, |row| accepted.is_some_and(|rows| rows.has_row(row)));
            any_left(key, data)
        };
        if self.has_steps {
            let followed = Followed::for_training(config);
            let accepted = accepted.map(|data| &data.train);
            self.train.edit_input_rows(|prompts| narrow("data.train", prompts, followed, accepted))?;
        }
        match &mut self.test {
            Some(test) => {
                narrow(self.test_key, test, Followed::Evaluated, accepted.and_then(|data| data.test.as_ref()))
            }
            None => Ok(()),
        }
    }
}

/// The name of the input of `ask` and `answer` in error messages.
pub(super) const QUESTIONS: &str = "input";

/// The file beside a voter's run that lists the rows to ask, as JSON.
pub fn rows_file(config: &RunConfig) -> PathBuf {
    Path::new(&config.run.dir).with_added_extension("rows")
}

fn voter_questions(config: &RunConfig) -> Result<Dataset, PrepareError> {
    // Its rows must be numbered as those of the command that asks it.
    let mut data = open_unlabelled(config, quorum_data::OpenOptions::default().cell_bytes)?;
    let file = rows_file(config);
    let rows = std::fs::read(&file).and_then(|json| Ok(serde_json::from_slice::<HashSet<u64>>(&json)?));
    let rows = rows.map_err(|e| PrepareError::Unfit(format!("cannot read {}: {e}", file.display())))?;
    data.retain(|record| rows.contains(&record.row));
    Ok(data)
}

pub fn unlabelled_data(config: &RunConfig) -> Result<Dataset, PrepareError> {
    let mut config = config.clone();
    config.data.render_on_demand = false;
    open_unlabelled(&config, quorum_data::OpenOptions::default().cell_bytes)
}

/// As [`unlabelled_data`], for a command that needs this many bytes for each cell of a schema. It follows
/// `data.render_on_demand`.
///
/// # Errors
/// The data cannot be read, or its cells would not fit into memory.
pub fn open_unlabelled(config: &RunConfig, cell_bytes: u64) -> Result<Dataset, PrepareError> {
    schema::check(config)?;
    let questions = DataSection { answer_column: "none".into(), response_column: "none".into(), ..config.data.clone() };
    open_within_memory(&config.data.train, &questions, cell_bytes).map_err(|e| PrepareError::data(QUESTIONS, e))
}

/// Loads the training data and, if evaluation is on, the test data. Reports errors in both together.
pub(super) fn datasets(config: &RunConfig, check: &ImageCheck) -> Result<(Dataset, Option<Dataset>), PrepareError> {
    let evaluated = config.eval.enabled && !config.data.test.is_empty();
    match (open_training_data(config, check), evaluated.then(|| open_validation_data(config, check)).transpose()) {
        (Ok(train), Ok(test)) => Ok((train, test)),
        (Err(train), Err(test)) => Err(PrepareError::Both(Box::new(train), Box::new(test))),
        (Err(e), _) | (_, Err(e)) => Err(e),
    }
}

pub fn training_data(config: &RunConfig) -> Result<Dataset, PrepareError> {
    open_training_data(config, &ImageCheck::Full)
}

fn open_training_data(config: &RunConfig, check: &ImageCheck) -> Result<Dataset, PrepareError> {
    let key = "data.train";
    schema::check(config)?;
    let mut questions = DataSection { answer_column: optional_answer_column(config), ..config.data.clone() };
    if !config.objective.kind.needs_responses() {
        questions.response_column = "none".to_owned();
    }
    let open = match config.rollout.reward {
        _ if config.learns_responses() => open_with_responses,
        RewardSource::Function => open_for_function,
        _ => open_checked,
    };
    let mut train = open(&config.data.train, &questions, check).map_err(|e| PrepareError::data(key, e))?;
    check_data_sources(config, &train)?;
    if config.rewards_by_labels() {
        attach_reward_labels(config, &mut train)?;
    }
    if config.objective.kind.needs_responses() && train.schema().is_some() {
        train.find_labels().map_err(|e| PrepareError::data(key, e))?;
        train.edit_input_rows(|images| skip_unlabelled(key, images))?;
    } else if config.learns_responses() {
        responses::complete(config, &mut train)?;
    }
    Ok(train)
}

/// A function's ground truth may be a structure that Quorum cannot read as a label. The rows then have none.
fn open_for_function(source: &str, section: &DataSection, check: &ImageCheck) -> Result<Dataset, DataError> {
    let labelled = open_checked(source, section, check);
    if labelled.as_ref().is_ok_and(|data| !data.skipped_by_kind().contains_key(Fault::BAD_VALUE)) {
        return labelled;
    }
    match open_checked(source, &DataSection { answer_column: "none".to_owned(), ..section.clone() }, check) {
        Ok(unlabelled) if labelled.as_ref().map_or(true, |data| data.len() < unlabelled.len()) => Ok(unlabelled),
        _ => labelled,
    }
}

/// Refuses a `data_source` for which verl has a reward that Quorum lacks.
fn check_data_sources(config: &RunConfig, train: &Dataset) -> Result<(), PrepareError> {
    let mut sources = train.records().iter().filter_map(|record| record.data_source.as_deref());
    match sources.find(|source| !config.rollout.label_reward.can_score(source)) {
        Some(source) if config.rollout.reward == RewardSource::GroundTruth => Err(PrepareError::Unfit(format!(
            "data.train: Quorum lacks verl's reward for the data_source `{source}`; give it as --reward FILE.py:FUNCTION"
        ))),
        _ => Ok(()),
    }
}

/// `data.answer_column` for training data, which may have no answers.
pub(super) fn optional_answer_column(config: &RunConfig) -> String {
    let column = &config.data.answer_column;
    if column.ends_with("none") { column.clone() } else { format!("{column}|none") }
}

/// Adds the labels of `data.train_labels` to the data's own. Fails if the reward needs one that is missing.
fn attach_reward_labels(config: &RunConfig, train: &mut Dataset) -> Result<(), PrepareError> {
    let file = &config.data.train_labels;
    if !file.is_empty() {
        train.attach_labels(Path::new(file)).map_err(|e| PrepareError::data("data.train_labels", e))?;
    }
    let labelled = train.records().iter().filter(|record| record.answer.is_some()).count();
    let rule = config.rollout.reward.rule();
    if labelled == train.len() || !rule.needs_labels {
        return Ok(());
    }
    let share = format!("{labelled} of {} rows have a label; reward {:?} needs all", train.len(), rule.name);
    Err(PrepareError::Unfit(if file.is_empty() {
        format!(
            "data.train: {share}, and looks for them in the column `{}`. Name their column with data.answer_column, or \
             their file with data.train_labels; for GRPO without labels, add --reward majority",
            config.data.answer_column
        )
    } else {
        format!("data.train_labels {file}: {share}")
    }))
}

/// The labels of `data.train_labels` by row, for a run that only reports its accuracy on them. They stay out of the
/// records, so that nothing that is trained on can depend on them.
pub(super) fn read_audit_labels(config: &RunConfig, train: &Dataset) -> Result<HashMap<u64, String>, DataError> {
    let data = &config.data;
    if data.train_labels.is_empty() || config.rewards_by_labels() {
        return Ok(HashMap::new());
    }
    let mut labelled = train.clone();
    labelled.attach_labels(Path::new(&data.train_labels))?;
    Ok(labelled.records().iter().filter_map(|record| Some((record.row, record.answer.clone()?))).collect())
}

/// With a schema, skips the images that have a label for none of its fields. Fails if none remain.
fn skip_unlabelled(key: &str, images: &mut Dataset) -> Result<(), PrepareError> {
    images.skip_where(|record| record.answer.is_none().then(|| NO_LABELLED_FIELD.to_owned()));
    any_left(key, images)
}

/// With a schema, its rows are images, not cells.
pub fn test_data(config: &RunConfig) -> Result<Dataset, PrepareError> {
    open_validation_data(config, &ImageCheck::Full)
}

/// The test data of a run that trains. It needs no labels if reward functions judge the responses.
fn open_validation_data(config: &RunConfig, check: &ImageCheck) -> Result<Dataset, PrepareError> {
    if !config.is_judged_by_function() {
        return open_test_data(config, check);
    }
    let answer_column = optional_answer_column(config);
    let questions = DataSection { answer_column, response_column: "none".to_owned(), ..config.data.clone() };
    let mut test =
        open_for_function(&config.data.test, &questions, check).map_err(|e| PrepareError::data("data.test", e))?;
    if test.is_image_folder() {
        test.find_labels().map_err(|e| PrepareError::data("data.test", e))?;
    }
    Ok(test)
}

fn open_test_data(config: &RunConfig, check: &ImageCheck) -> Result<Dataset, PrepareError> {
    let key = "data.test";
    schema::check(config)?;
    // Held-out questions need no reference responses.
    let questions = DataSection { response_column: "none".to_owned(), ..config.data.clone() };
    let mut test = open_checked(&config.data.test, &questions, check).map_err(|e| PrepareError::data(key, e))?;
    test.find_labels().map_err(|e| PrepareError::data(key, e))?;
    if test.schema().is_some() {
        test = test.into_input_rows();
        skip_unlabelled(key, &mut test)?;
    }
    match test.records().iter().find(|r| r.answer.is_none()) {
        Some(r) => Err(PrepareError::Unfit(format!(
            "data.test {}; name the column that has them with data.answer_column, or set eval.enabled=false",
            test.describe_row(r.row, &format!("no answer (column {})", config.data.answer_column))
        ))),
        None => Ok(test),
    }
}
