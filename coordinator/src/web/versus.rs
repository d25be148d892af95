//! Compares runs with the first of them: their settings, their outcomes and their stored answers. The dashboard and
//! `quorum compare A B` both show this.

use super::changes::{ChangeFilter, make_page};
use super::headline::{describe_method, name_model};
use super::source::{ApiError, Source};
use quorum_core::config::{self, RunConfig};
use quorum_core::reward::RewardFunction;
use quorum_store::findings::answers::{AnswerSet, AnsweredRows, ChangeSummary, LoadedAnswers, Origin, RowContent};
use quorum_store::record::shared::{share_settings, shorten_path};
use quorum_store::rundir::START_MODEL;
use quorum_votes::changes::{Changes, RowAnswer, measure_accuracy};
use quorum_votes::evaluate::{Gain, RewardGain};
use quorum_votes::outcome::{Level, Outcome};
use quorum_votes::reward_code::RewardCode;
use serde::Serialize;
use serde_json::Value;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// The settings that say where a run was, and not what it did.
const IGNORED_KEYS: [&str; 3] = ["run.dir", "cluster.", "cache."];

#[derive(Debug, Serialize)]
pub struct RunsCompared {
    pub runs: Vec<ComparedRun>,
    /// Those in which any two runs differ.
    pub settings: Vec<DifferingSetting>,
}

#[derive(Debug, Serialize)]
pub struct ComparedRun {
    pub run_dir: String,
    pub model: String,
    pub method: String,
    pub steps: u64,
    pub committed: usize,
    pub outcome: Outcome,
    /// The greedy accuracy on held-out rows, and the step that has it.
    pub accuracy: Option<f64>,
    pub measured_step: Option<u64>,
    /// `None` for the first run, and for one that has answered none of its held-out rows.
    pub against_first: Option<Difference>,
}

/// A run's model against the first run's, on the rows that both have answered.
#[derive(Debug, Serialize)]
pub struct Difference {
    pub first_step: u64,
    /// The accuracy of the first run on these rows.
    pub first_accuracy: Option<f64>,
    /// The paired difference in accuracy; `None` without labels.
    pub gain: Option<Gain>,
    /// The paired difference in reward, if the same functions judge both runs.
    pub reward: Option<RewardGain>,
    /// Whether the run is better than the first, by the reward if there is one and otherwise by accuracy.
    pub level: Level,
    pub changes: ChangeSummary,
}

#[derive(Debug, Serialize)]
pub struct DifferingSetting {
    pub key: String,
    /// One for each run, as in TOML.
    pub values: Vec<String>,
}

/// A run with the sets of answers that its trained models gave to held-out rows.
struct Side {
    source: Arc<Source>,
    outcome: Outcome,
    sets: Vec<AnswerSet>,
}

/// The answers of two runs to the same rows, numbered as in the second.
struct PairedRuns<'a> {
    first_step: u64,
    set: AnswerSet,
    changes: Changes,
    rows: AnsweredRows<'a>,
}

impl PairedRuns<'_> {
    fn measure_difference(&self) -> Difference {
        let gain = self.changes.measure_gain();
        let reward = self.changes.measure_reward_gain();
        let decisive = reward.map(|reward| reward.gain).or(gain);
        Difference {
            first_step: self.first_step,
            first_accuracy: measure_accuracy(self.changes.pairs.iter().map(|pair| &pair.before)),
            gain,
            reward,
            level: decisive.map_or(Level::NotMeasured, Level::from_gain),
            changes: self.rows.summarize(self.set, &self.changes),
        }
    }
}

impl Side {
    async fn open(source: &Arc<Source>) -> Result<Self, ApiError> {
        let status = source.status().await;
        let outcome = source.find_usable_outcome(&status).await?;
        let mut sets = source.list_answer_sets(&status, &outcome).await?;
        sets.retain(|set| set.origin != Origin::Drift && set.step > 0);
        // Only the step that stands for the run is compared.
        let step = sets.first().map(|set| set.step);
        sets.retain(|set| Some(set.step) == step);
        Ok(Self { source: source.clone(), outcome, sets })
    }

    /// Pairs the first sets that share any rows, and prefers those with labels.
    fn pair_with(&self, first: &Self) -> Result<Option<PairedRuns<'_>>, ApiError> {
        let mut unlabelled = None;
        for &set in &self.sets {
            for &first_set in &first.sets {
                let paired = self.pair_sets(set, first, first_set)?;
                if paired.changes.count().is_graded {
                    return Ok(Some(paired));
                }
                if unlabelled.is_none() && !paired.changes.pairs.is_empty() {
                    unlabelled = Some(paired);
                }
            }
        }
        Ok(unlabelled)
    }

    fn pair_sets(&self, set: AnswerSet, first: &Self, first_set: AnswerSet) -> Result<PairedRuns<'_>, ApiError> {
        let config = &self.source.inputs.config;
        let own = self.source.load_answers(set)?;
        let other = first.source.load_answers(first_set)?;
        let test_digest = self.source.ledger.meta("data_test")?;
        let are_tests = set.origin == Origin::Test && first_set.origin == Origin::Test;
        let mut before =
            if are_tests && test_digest.is_some() && test_digest == first.source.ledger.meta("data_test")? {
                other.trained
            } else {
                let first_data = &first.source.inputs.config.data;
                let has_same_file = are_tests && config.data.test == first_data.test;
                renumber(&other, &own, config.data.template != first_data.template, has_same_file)
            };
        if !have_same_functions(&self.source, &first.source) {
            // Each run's rewards are on a scale of their own.
            before.iter_mut().for_each(|answer| answer.reward = None);
        }
        let changes = Changes::new(&config.vote.grader(), before, own.trained);
        Ok(PairedRuns { first_step: first_set.step, set, changes, rows: own.rows })
    }

    fn describe(&self, first: Option<&Self>) -> Result<ComparedRun, ApiError> {
        let source = &self.source;
        let config = &source.inputs.config;
        let mut accuracy = None;
        for &set in &self.sets {
            if accuracy.is_none() {
                accuracy = measure_accuracy(&source.load_answers(set)?.trained);
            }
        }
        let paired = first.map(|first| self.pair_with(first)).transpose()?.flatten();
        Ok(ComparedRun {
            run_dir: source.run_dir.clone(),
            model: name_model(&config.model.path),
            method: describe_method(config),
            steps: config.run.steps,
            committed: source.columns()?.len(),
            outcome: self.outcome.clone(),
            accuracy,
            measured_step: self.sets.first().map(|set| set.step),
            against_first: paired.as_ref().map(PairedRuns::measure_difference),
        })
    }
}

/// The trained answers of `from`, with the numbers that their rows have in `to`. Rows are recognised by what they show.
/// Another template rewords every question, so a row's number then stands for its question, if its images or its file
/// show that it is the same row.
fn renumber(from: &LoadedAnswers, to: &LoadedAnswers, is_reworded: bool, has_same_file: bool) -> Vec<RowAnswer> {
    let identify = |rows: &AnsweredRows, answer: &RowAnswer| {
        let mut content = rows.find_content(answer);
        let question = content.question.take()?;
        let is_known_by_number = is_reworded && (has_same_file || !content.images.is_empty());
        let question = if is_known_by_number { answer.row.to_string() } else { question };
        Some((answer.field.clone(), RowContent { question: Some(question), ..content }))
    };
    let mut numbers = HashMap::<_, VecDeque<u64>>::new();
    for answer in &to.trained {
        if let Some(identity) = identify(&to.rows, answer) {
            numbers.entry(identity).or_default().push_back(answer.row);
        }
    }
    let to_new_row = |answer: &RowAnswer| {
        let row = numbers.get_mut(&identify(&from.rows, answer)?)?.pop_front()?;
        Some(RowAnswer { row, ..answer.clone() })
    };
    from.trained.iter().filter_map(to_new_row).collect()
}

/// The run's settings, in which a reward function is named by its code and not by its folder.
fn make_comparable(source: &Source) -> RunConfig {
    let mut config = source.inputs.config.clone();
    let Some(digest) = RewardCode::identify(source.run_dir.as_ref()) else { return config };
    for spec in config.rollout.reward_functions.iter_mut().filter(|spec| spec.parse::<RewardFunction>().is_ok()) {
        *spec = format!("{} ({digest})", shorten_path(spec));
    }
    config
}

fn have_same_functions(one: &Source, other: &Source) -> bool {
    let [one, other] = [one, other].map(|source| make_comparable(source).rollout);
    one.reward_functions == other.reward_functions && one.reward_kwargs == other.reward_kwargs
}

fn list_differing_settings(sources: &[Arc<Source>]) -> Vec<DifferingSetting> {
    let comparable = Vec::from_iter(sources.iter().map(|source| make_comparable(source)));
    let configs = || comparable.iter();
    let whole = Vec::from_iter(configs().map(|config| config::to_table(&config.published()).unwrap_or_default()));
    let shortened = Vec::from_iter(configs().map(share_settings));
    let mut keys = Vec::new();
    if let Some(first) = whole.first() {
        config::flatten(first, "", &mut keys);
    }
    keys.retain(|key| !IGNORED_KEYS.iter().any(|ignored| key.starts_with(ignored)));

    let count_distinct = |values: &[String]| HashSet::<_>::from_iter(values).len();
    let mut settings = Vec::new();
    for key in keys {
        let read = |table| config::at(table, &key).map(ToString::to_string).unwrap_or_default();
        let values = Vec::from_iter(whole.iter().map(read));
        let without_folders = Vec::from_iter(shortened.iter().map(read));
        let distinct = count_distinct(&values);
        if distinct > 1 {
            let is_clear = without_folders.iter().all(|value| !value.contains(START_MODEL));
            let values =
                if is_clear && count_distinct(&without_folders) == distinct { without_folders } else { values };
            settings.push(DifferingSetting { key, values });
        }
    }
    settings
}

/// # Errors
/// A ledger cannot be read.
pub async fn compare_runs(sources: &[Arc<Source>]) -> Result<RunsCompared, ApiError> {
    let mut runs = Vec::new();
    let mut first: Option<Arc<Side>> = None;
    for source in sources {
        let side = Arc::new(Side::open(source).await?);
        let baseline = first.clone();
        first.get_or_insert_with(|| side.clone());
        runs.push(source.read(move |_| side.describe(baseline.as_deref())).await?);
    }
    Ok(RunsCompared { runs, settings: list_differing_settings(sources) })
}

/// A page of the changes from the model of the `first` run to that of the `other`.
pub(super) async fn list_changes(
    first: &Arc<Source>,
    other: &Arc<Source>,
    filter: ChangeFilter,
) -> Result<Value, ApiError> {
    let first = Side::open(first).await?;
    let side = Side::open(other).await?;
    let list = move |_: &Source| match side.pair_with(&first)? {
        Some(paired) => Ok(make_page(paired.set, &paired.changes, &paired.rows, &filter)),
        None => Err(ApiError::NotFound("these runs have answered no held-out row in common".into())),
    };
    other.read(list).await
}
