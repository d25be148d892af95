//! What is compared: the start model and a checkpoint on held-out rows, or the start model and the pseudo-labels on
//! training rows.

use super::answers::{self, AskedQuestions};
use super::candidate::Candidate;
use super::cells::{ValidObjects, fill_in_objects};
use super::options::CompareOptions;
use super::pairs::Comparison;
use crate::answers::files::write_questions;
use crate::answers::generate::generate_answers;
use crate::answers::rows::{Row, list_input_rows};
use crate::general::forgetting;
use crate::models::checkpoint;
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::digest::digest_json;
use crate::runs::runtime::run_interruptibly;
use crate::runs::scratch::make_eval_config;
use crate::runs::stored;
use crate::runs::subrun::Subruns;
use crate::runs::trained_rows::warn_of_overlap;
use crate::show::stages::{self, Stage};
use crate::trial::prompt_effect;
use crate::voters::start_model;
use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::EvalSection;
use quorum_data::{Dataset, Record};
use quorum_output::Inputs;
use quorum_preflight::prepare::general::open_own_check;
use quorum_preflight::prepare::unusual::describe_data;
use quorum_preflight::prepare::{check_skipped, unlabelled_data};
use quorum_store::ledger::History;
use quorum_store::rundir::compared::COMPARE;
use quorum_store::rundir::compared_answers::ComparedAnswers;
use quorum_store::settings::choose_digest;
use quorum_votes::inputs::{Model, RunInputs};
use serde_json::json;
use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

/// The start model's answers, which all candidates share. The file lies beside their directories.
const START_ANSWERS: &str = "start.jsonl";
/// The same, with the objects that it could not write put together from its answers to single fields.
const START_ANSWERS_BY_FIELD: &str = "start-by-field.jsonl";

/// The file of `--start-answers`, and its rows.
struct GivenAnswers {
    file: PathBuf,
    rows: Vec<Row>,
}

/// The two sides of a comparison, validated as far as possible before any model answers.
pub(super) struct Sides {
    run_dir: PathBuf,
    history: History,
    queried: QueriedModel,
    options: RunOptions,
    /// The run's settings, with the compared data as `data.train`.
    config: RunConfig,
    data: Dataset,
    /// With a schema, the cells of `data` that are compared.
    cells: Option<Dataset>,
    /// The rows of `data` that are compared.
    records: Vec<Record>,
    trained_on: HashSet<u64>,
    candidate: Candidate,
    given: Option<GivenAnswers>,
    /// Whether a model's run has printed the notes on the data.
    has_described_data: Cell<bool>,
}

impl Sides {
    pub fn open(run: &RunOptions, options: &CompareOptions) -> anyhow::Result<Self> {
        let run_dir = &options.run_dir;
        let (history, trained) = stored::read_run(run_dir)?;
        let run_path = quorum_core::shell::path(run_dir);
        ensure!(
            !trained.model.path.is_empty(),
            "run {run_path} has no start model to compare with; check its labels with `quorum review {run_path}`"
        );
        let candidate = Candidate::choose(options, &history, trained.pools())?;
        ensure!(
            trained.data.schema.is_empty() || candidate.checkpoint().is_some(),
            "with a schema, only a checkpoint can be compared; check the labels with `quorum review {run_path}`"
        );

        let step = candidate.checkpoint().map(|weights| weights.step);
        let mut run = run.clone();
        if let Some(data) = run.data.take_if(|_| step.is_none()) {
            let is_training_data = std::path::absolute(data)? == Path::new(&trained.data.train);
            ensure!(is_training_data, "pseudo-labels are compared on the data that the run trained on; remove --data");
            notify("note: --data is not read, because pseudo-labels are compared on the training data");
        }
        let queried = QueriedModel::new(&run, Some(run_dir), step)?;
        let config = make_config(&run, &queried, &trained, &candidate)?;

        let data = candidate.open_data(&config, &history, options.by_labels)?;
        if options.judge_url.is_some() {
            data.check_images_may_be_sent().map_err(anyhow::Error::msg)?;
        }
        check_skipped("data.train", &config, &data)?;
        let cells = select_cells(&data, &config, options.by_labels)?;
        let data = data.into_input_rows();
        let mut records = data.records().to_vec();
        let mut trained_on = HashSet::new();
        match &candidate {
            Candidate::PseudoLabels(labels) => records.retain(|record| labels.contains_key(&record.row)),
            Candidate::Checkpoint(_) => trained_on = warn_of_overlap(run_dir, &records),
        }

        let mut given = None;
        if let Some(file) = &options.start_answers {
            let rows = answers::load_given(file, &records, data.path(), &config.vote).context("--start-answers")?;
            given = Some(GivenAnswers { file: file.clone(), rows });
        }
        let run_dir = run_dir.clone();
        let options = RunOptions { workers: options.workers.unwrap_or(run.workers).max(1), ..run };
        Ok(Self {
            run_dir,
            history,
            queried,
            options,
            config,
            data,
            cells,
            records,
            trained_on,
            candidate,
            given,
            has_described_data: false.into(),
        })
    }

    /// Compares only these rows of the data.
    pub fn keep_rows(&mut self, rows: &HashSet<u64>) {
        self.records.retain(|record| rows.contains(&record.row));
        if let Some(cells) = &mut self.cells {
            cells.retain(|cell| rows.contains(&cell.input_row().0));
        }
    }

    /// Asks the start model the bare questions, if the run's prompt has an instruction that no test has measured.
    pub fn measure_prompt_if_due(&self) -> anyhow::Result<()> {
        let (_, trained) = stored::read_run(&self.run_dir)?;
        let has_test = !self.history.evals.is_empty();
        let is_readable = !trained.rewards_by_program() || !trained.data.has_own_instruction();
        let is_open = !has_test && quorum_store::rundir::prompt_effect::find(&self.run_dir).is_none();
        let asks_models = self.candidate.checkpoint().is_some() && self.given.is_none();
        if is_open && is_readable && asks_models && trained.data.has_instruction() && self.options.can_ask_any_model() {
            prompt_effect::measure_on_rows(&self.run_dir, &self.config, &self.options)?;
        }
        Ok(())
    }

    pub fn inputs(&self) -> Inputs {
        self.queried.inputs(&self.config).files(self.given.iter().map(|given| &given.file))
    }

    /// Fails if a compared row has no label.
    pub fn check_labels(&self) -> anyhow::Result<()> {
        let compared = self.cells.as_ref().map_or(&self.records[..], Dataset::records);
        let Some(record) = compared.iter().find(|record| record.answer.is_none()) else { return Ok(()) };
        let fix = match self.candidate {
            Candidate::Checkpoint(_) => "name their column with --set data.answer_column=NAME",
            Candidate::PseudoLabels(_) => "name their file with --set data.train_labels=FILE",
        };
        bail!("--by-labels: {}; {fix}, or leave the option out", self.data.describe_row(record.row, "no label"))
    }

    /// The check for forgetting that goes with this comparison, if any.
    pub fn request_check(
        &self,
        run: &RunOptions,
        workers: Option<u32>,
    ) -> anyhow::Result<Option<forgetting::CheckRequest>> {
        let Candidate::Checkpoint(weights) = &self.candidate else { return Ok(None) };
        if !forgetting::is_applicable(&self.config) {
            return Ok(None);
        }
        open_own_check(&self.config)?;
        Ok(Some(forgetting::CheckRequest {
            run_dir: self.run_dir.clone(),
            step: Some(weights.step),
            settings: self.config.forgetting.clone(),
            options: run.clone(),
            workers,
        }))
    }

    /// Generates both sides' answers unless they are cached, and pairs them.
    pub fn answer_and_pair(self) -> anyhow::Result<Comparison> {
        let eval_config = make_eval_config(&self.config, Path::new(""));
        let rows = Vec::from_iter(self.records.iter().map(|record| record.row));
        let start_model = self.history.meta.get("model_files");
        let root = std::path::absolute(self.run_dir.join(COMPARE))?;
        let name_questions =
            |settings: &str| digest_json(&json!([start_model, settings, self.data.shown_digest(), rows]));
        let settings = choose_digest(&eval_config, |settings| root.join(name_questions(settings)).exists());
        let questions = name_questions(&settings);
        let asked = AskedQuestions::new(digest_json(&json!([start_model, settings])), &self.records);
        asked.save(&root.join(&questions))?;

        let dir_name = self.candidate.dir_name();
        let folder = format!("{questions}/{dir_name}");
        let dir = root.join(&folder);
        let start_file =
            if self.given.is_some() { dir.join("start-given.jsonl") } else { dir.with_file_name(START_ANSWERS) };
        let mut start = match &self.given {
            Some(given) => {
                answers::write(&start_file, &given.rows)?;
                given.rows.clone()
            }
            None => answers::load_or_generate(&start_file, |work| {
                let known = asked.find_earlier_answers(&root, Path::new(START_ANSWERS));
                self.complete_answers(known, work, || self.prepare_start_model("answers"))
            })?,
        };

        let file_name = self.candidate.file_name();
        let candidate_file = dir.join(file_name);
        let candidate = answers::load_or_generate(&candidate_file, |work| {
            let known = asked.find_earlier_answers(&root, &Path::new(&dir_name).join(file_name));
            self.ask_candidate(known, work)
        })?;
        if !self.has_described_data.get() {
            for note in describe_data(Some(&self.data), None) {
                notify(&note);
            }
        }

        let mut comparison = Comparison {
            data: self.config.data.train.clone(),
            start_file,
            candidate_file,
            checkpoint: self.candidate.checkpoint().cloned(),
            dir,
            folder,
            ..Comparison::default()
        };
        start = self.check_format(&mut comparison, start, &candidate)?;
        let inputs = RunInputs::new(eval_config, String::new(), self.data, None, Model::default());
        let mut comparison = match self.cells.as_ref().and_then(|cells| Some((cells, cells.schema()?))) {
            Some((cells, schema)) => {
                comparison.pair_cells(&inputs, schema, cells, &start, &candidate, &self.trained_on)?
            }
            None => comparison.pair_rows(&inputs, self.records, &start, &candidate, &self.trained_on)?,
        };
        let [start, trained] = std::mem::take(&mut comparison.answers);
        if let Some(weights) = &comparison.checkpoint {
            let answers = ComparedAnswers { data: comparison.data.clone(), rows_digest: questions, start, trained };
            answers.save(&self.run_dir, weights, inputs.train())?;
        }
        Ok(comparison)
    }

    /// With a schema, counts the valid objects. If a gain would lie in those, the `start` model is asked field by
    /// field. Returns its answers.
    fn check_format(
        &self,
        comparison: &mut Comparison,
        start: Vec<Row>,
        candidate: &[Row],
    ) -> anyhow::Result<Vec<Row>> {
        let Some(schema) = self.cells.as_ref().and_then(Dataset::schema) else { return Ok(start) };
        let valid = comparison.valid.insert(ValidObjects::count(schema, &start, candidate));
        if !valid.start_asked_by_field {
            return Ok(start);
        }
        comparison.start_file.set_file_name(START_ANSWERS_BY_FIELD);
        if self.given.is_some() {
            // The user may give another file next time.
            comparison.start_file.set_file_name(format!("{}-{START_ANSWERS_BY_FIELD}", digest_json(&json!(start))));
        }
        answers::load_or_generate(&comparison.start_file, |work| {
            let config = self.prepare_start_model("answers field by field, because it often writes no valid JSON")?;
            // All judges share the file, so the cells without a label are asked too.
            let mut cells = unlabelled_data(&make_eval_config(&config, work))?;
            let images: HashSet<u64> = self.records.iter().map(|record| record.row).collect();
            cells.retain(|cell| images.contains(&cell.input_row().0));
            let options = self.options.clone();
            let work = work.to_owned();
            let labels = run_interruptibly(move || start_model::read_cells(&config, cells, &options, &work))?;
            Ok(fill_in_objects(schema, start, &labels))
        })
    }

    /// Checks that the start model's files are unchanged, and says what it `does`.
    fn prepare_start_model(&self, does: &str) -> anyhow::Result<RunConfig> {
        let path = &self.config.model.path;
        checkpoint::open_start_model(&self.run_dir, &self.history, path, "compare")?;
        stages::begin(Stage::StartAnswers, &format!("the start model {does}"));
        Ok(self.config.clone())
    }

    /// Adds the answers that are not `known`.
    /// `prepare_model` gives the configuration that answers, and is called only if one is missing.
    fn complete_answers(
        &self,
        mut known: HashMap<u64, Row>,
        work: &Path,
        prepare_model: impl FnOnce() -> anyhow::Result<RunConfig>,
    ) -> anyhow::Result<Vec<Row>> {
        let subruns = Subruns::new(&self.options, None);
        let open = Vec::from_iter(self.records.iter().filter(|record| !known.contains_key(&record.row)).cloned());
        if open.len() == self.data.len() {
            self.has_described_data.set(true);
            return generate_answers(&subruns, &prepare_model()?, 0, work);
        }
        if !open.is_empty() {
            let mut config = prepare_model()?;
            config.data = write_questions(&open, &config.data, work)?;
            for answered in generate_answers(&subruns, &config, 0, work)? {
                // These answers are numbered by their position among the open questions.
                if let Ok(position) = usize::try_from(answered.row)
                    && let Some(record) = open.get(position)
                {
                    known.insert(record.row, answered);
                }
            }
        }

        let mut rows = Vec::new();
        for input in list_input_rows(&self.data).into_values() {
            if let Some(answered) = known.remove(&input.row) {
                let Row { row, id, image, question, .. } = input;
                rows.push(Row { row, id, image, question, ..answered });
            } else if self.candidate.checkpoint().is_some() && self.records.len() == self.data.len() {
                // If all of the data is compared, the files also list the rows that cannot be asked.
                rows.push(input);
            }
        }
        Ok(rows)
    }

    fn ask_candidate(&self, known: HashMap<u64, Row>, work: &Path) -> anyhow::Result<Vec<Row>> {
        let Candidate::PseudoLabels(labels) = &self.candidate else {
            return self.complete_answers(known, work, || {
                stages::begin(Stage::TrainedAnswers, "the trained model answers");
                let (_, config) = self.queried.prepare_weights(self.config.clone(), work)?;
                Ok(config)
            });
        };
        let make_row = |record: &Record| {
            let label = labels.get(&record.row).cloned();
            Row { response: label.clone(), answer: label, ..answers::make_input_row(record, self.data.path()) }
        };
        Ok(self.records.iter().map(make_row).collect())
    }
}

/// The settings under which both sides answer, with the compared data as `data.train`.
fn make_config(
    run: &RunOptions,
    queried: &QueriedModel,
    trained: &RunConfig,
    candidate: &Candidate,
) -> anyhow::Result<RunConfig> {
    let mut config = queried.configuration(&[])?;
    // Greedy answers depend on no other `eval` setting, so neither does their cache.
    let EvalSection { max_new_tokens, scores, .. } = config.eval;
    config.eval = EvalSection { max_new_tokens, scores, ..trained.eval.clone() };

    let test = std::mem::take(&mut config.data.test);
    if candidate.checkpoint().is_some() && run.data.is_none() {
        ensure!(!test.is_empty(), "give questions that the run did not train on: --data FILE, or --data FOLDER");
        config.data.train = test;
    }
    run.fetch_inputs(config, false)
}

/// The cells to compare, if the data has a schema.
fn select_cells(data: &Dataset, config: &RunConfig, by_labels: bool) -> anyhow::Result<Option<Dataset>> {
    if data.schema().is_none() {
        return Ok(None);
    }
    let mut cells = data.clone();
    if by_labels {
        cells.retain(|cell| cell.answer.is_some());
        ensure!(!cells.is_empty(), "--by-labels: no field of {} has a label", config.data.train);
    }
    Ok(Some(cells))
}
