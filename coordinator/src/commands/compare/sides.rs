//! What is compared: the start model and a checkpoint on held-out rows, or the start model and the pseudo-labels on
//! training rows.

use super::answers::{self, Asked};
use super::files::key;
use super::options::CompareOptions;
use super::overlap;
use super::pairs::Comparison;
use crate::answers::generate::generate_answers;
use crate::answers::rows::{Row, list_input_rows};
use crate::general::forgetting;
use crate::models::checkpoint;
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::scratch::{make_eval_config, make_rendered_data_section};
use crate::runs::stored;
use crate::runs::subrun::Subruns;
use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::EvalSection;
use quorum_core::text::count;
use quorum_data::{Dataset, Record};
use quorum_labels::inputs::{Model, RunInputs};
use quorum_model::Checkpoint;
use quorum_output::Inputs;
use quorum_preflight::prepare::general::open_own_check;
use quorum_preflight::prepare::training_data;
use quorum_preflight::prepare::unusual::describe_data;
use quorum_store::ledger::History;
use quorum_store::rundir::compared::{COMPARE, Weights};
use serde_json::json;
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

enum Candidate {
    Checkpoint(Weights),
    /// By row.
    PseudoLabels(BTreeMap<u64, String>),
}

/// The two sides of a comparison, validated as far as possible before any model answers.
pub(super) struct Sides {
    run_dir: PathBuf,
    history: History,
    queried: QueriedModel,
    subruns: Subruns,
    /// The run's settings, with the compared data as `data.train`.
    config: RunConfig,
    data: Dataset,
    /// With a schema, the cells of `data` that are compared.
    cells: Option<Dataset>,
    /// The rows of `data` that are compared.
    records: Vec<Record>,
    trained_on: HashSet<u64>,
    candidate: Candidate,
    /// The file of `--start-answers`, and its rows.
    given: Option<(PathBuf, Vec<Row>)>,
    /// Whether a model's run has printed the notes on the data.
    announced: Cell<bool>,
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
        let candidate = candidate(options, &history, trained.pools())?;
        ensure!(
            trained.data.schema.is_empty() || matches!(candidate, Candidate::Checkpoint(_)),
            "with a schema, only a checkpoint can be compared; check the labels with `quorum review {run_path}`"
        );
        let step = if let Candidate::Checkpoint(weights) = &candidate { Some(weights.step) } else { None };
        if step.is_none() && run.data.is_some() {
            notify("note: --data is not read, because pseudo-labels are compared on the training data");
        }
        let run = RunOptions { data: run.data.clone().filter(|_| step.is_some()), choices: None, ..run.clone() };
        let queried = QueriedModel::new(&run, Some(run_dir), step)?;
        let mut config = queried.configuration(&[])?;
        // Greedy answers do not depend on these, so neither does their cache.
        let EvalSection { max_new_tokens, scores, .. } = config.eval;
        config.eval = EvalSection { max_new_tokens, scores, ..trained.eval.clone() };
        let test = std::mem::take(&mut config.data.test);
        if step.is_some() && run.data.is_none() {
            ensure!(!test.is_empty(), "give questions that the run did not train on: --data FILE, or --data FOLDER");
            config.data.train = test;
        }
        let config = run.fetch_inputs(config, false)?;
        let data = questions(&config, &history, &candidate, options.by_labels)?;
        let mut cells = data.schema().map(|_| data.clone());
        if let Some(cells) = cells.as_mut().filter(|_| options.by_labels) {
            cells.retain(|cell| cell.answer.is_some());
            ensure!(!cells.is_empty(), "--by-labels: no field of {} has a label", config.data.train);
        }
        let data = data.into_input_rows();
        let mut records = data.records().to_vec();
        let mut trained_on = HashSet::new();
        match &candidate {
            Candidate::PseudoLabels(labels) => records.retain(|record| labels.contains_key(&record.row)),
            Candidate::Checkpoint(_) => trained_on = warn_of_overlap(&trained, &records),
        }
        let read =
            |file: &PathBuf| answers::given(file, &records, data.path(), &config.vote).map(|rows| (file.clone(), rows));
        let given = options.start_answers.as_ref().map(read).transpose().context("--start-answers")?;
        let run_dir = run_dir.clone();
        let subruns = Subruns::new(&run, options.workers);
        Ok(Self {
            run_dir,
            history,
            queried,
            subruns,
            config,
            data,
            cells,
            records,
            trained_on,
            candidate,
            given,
            announced: false.into(),
        })
    }

    pub fn inputs(&self) -> Inputs {
        self.queried.inputs(&self.config).files(self.given.iter().map(|(file, _)| file))
    }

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
    pub fn answered(mut self) -> anyhow::Result<Comparison> {
        let eval_config = make_eval_config(&self.config, Path::new(""));
        let rows = Vec::from_iter(self.records.iter().map(|record| record.row));
        let start_model = self.history.meta.get("model_files");
        let settings = quorum_core::config::digest(&eval_config);
        let questions = key(&json!([start_model, settings, self.data.shown_digest(), rows]));
        let asked = Asked::new(key(&json!([start_model, settings])), &self.records);
        let (name, file) = match &self.candidate {
            Candidate::Checkpoint(w) => (format!("step-{:06}-{:.16}", w.step, w.weights_sha256), "trained.jsonl"),
            Candidate::PseudoLabels(labels) => {
                (format!("pseudo-labels-{}", key(&json!(labels))), "pseudo-labels.jsonl")
            }
        };
        let root = std::path::absolute(self.run_dir.join(COMPARE))?;
        let folder = format!("{questions}/{name}");
        let dir = root.join(&folder);
        let start_file =
            if self.given.is_some() { dir.join("start-given.jsonl") } else { dir.with_file_name("start.jsonl") };
        asked.save(&root.join(&questions))?;
        let known = |file: &Path| asked.answered_before(&root, file);
        let start = match self.given.take() {
            Some((_, rows)) => answers::write(&start_file, &rows).map(|()| rows)?,
            None => answers::cached(&start_file, |work| self.start_answers(known("start.jsonl".as_ref()), work))?,
        };
        let candidate = |work: &Path| self.candidate_answers(known(&Path::new(&name).join(file)), work);
        let candidate = answers::cached(&dir.join(file), candidate)?;
        if !self.announced.get() {
            describe_data(Some(&self.data), None).iter().for_each(|note| notify(note));
        }
        let comparison = Comparison {
            data: self.config.data.train,
            files: [start_file, dir.join(file)],
            checkpoint: if let Candidate::Checkpoint(weights) = self.candidate { Some(weights) } else { None },
            dir,
            folder,
            ..Comparison::default()
        };
        let inputs = RunInputs::new(eval_config, String::new(), self.data, None, Model::default());
        match self.cells.as_ref().and_then(|cells| Some((cells, cells.schema()?))) {
            Some((cells, schema)) => {
                comparison.pair_cells(&inputs, schema, cells, [&start, &candidate], &self.trained_on)
            }
            None => comparison.paired(&inputs, self.records, [&start, &candidate], &self.trained_on),
        }
    }

    fn start_answers(&self, known: HashMap<u64, Row>, work: &Path) -> anyhow::Result<Vec<Row>> {
        self.answers(known, work, || {
            let path = &self.config.model.path;
            let model = Checkpoint::open(path.as_ref()).context("model.path of the run")?;
            checkpoint::check_start_model(&self.run_dir, &self.history, path, &model, "compare")?;
            notify("the start model answers");
            Ok(self.config.clone())
        })
    }

    /// Adds the answers that are not `known`.
    /// `model` gives the configuration that answers, and is called only if one is missing.
    fn answers(
        &self,
        mut known: HashMap<u64, Row>,
        work: &Path,
        model: impl FnOnce() -> anyhow::Result<RunConfig>,
    ) -> anyhow::Result<Vec<Row>> {
        let open = Vec::from_iter(self.records.iter().filter(|record| !known.contains_key(&record.row)).cloned());
        if open.len() == self.data.len() {
            self.announced.set(true);
            return generate_answers(&self.subruns, &model()?, 0, work);
        }
        if !open.is_empty() {
            let file = work.join("questions.parquet");
            let mut config = model()?;
            quorum_data::writer::write_parquet(&file, &open)?;
            config.data =
                make_rendered_data_section(&config.data, &file, open.iter().any(|record| !record.images.is_empty()));
            let renumbered = |answered: Row| Some((open.get(usize::try_from(answered.row).ok()?)?.row, answered));
            known.extend(generate_answers(&self.subruns, &config, 0, work)?.into_iter().filter_map(renumbered));
        }
        let is_whole = matches!(self.candidate, Candidate::Checkpoint(_));
        let row = |input: Row| match known.remove(&input.row) {
            Some(answered) => {
                Some(Row { row: input.row, id: input.id, image: input.image, question: input.question, ..answered })
            }
            None => is_whole.then_some(input),
        };
        Ok(list_input_rows(&self.data).into_values().filter_map(row).collect())
    }

    fn candidate_answers(&self, known: HashMap<u64, Row>, work: &Path) -> anyhow::Result<Vec<Row>> {
        let Candidate::PseudoLabels(labels) = &self.candidate else {
            return self.answers(known, work, || {
                notify("the trained model answers");
                Ok(self.queried.prepare_weights(self.config.clone(), work)?.1)
            });
        };
        let row = |record: &Record| {
            let label = labels.get(&record.row).cloned();
            Row { response: label.clone(), answer: label, ..answers::unanswered(record, self.data.path()) }
        };
        Ok(self.records.iter().map(row).collect())
    }
}

fn candidate(options: &CompareOptions, history: &History, pools: bool) -> anyhow::Result<Candidate> {
    let checkpoints = history.checkpoints();
    let run = options.run_dir.display();
    if options.step.is_some() || !(options.pseudo_labels || checkpoints.is_empty()) {
        let (row, _) = checkpoint::choose(&options.run_dir, &checkpoints, options.step)?;
        return Ok(Candidate::Checkpoint(Weights::new(&row, checkpoint::recorded_digest(history, &row))));
    }
    let labels = answers::pseudo_labels(history, pools)?;
    let lacks = if checkpoints.is_empty() { "no checkpoint yet, and " } else { "" };
    ensure!(
        !labels.is_empty(),
        "run {run} has {lacks}no pseudo-labels; only a teacher (--recipe adapt, --choices or teacher.samples) makes \
         them before training, once it has answered everything"
    );
    Ok(Candidate::PseudoLabels(labels))
}

/// The compared data, with its labels if it has any.
fn questions(config: &RunConfig, history: &History, candidate: &Candidate, by_labels: bool) -> anyhow::Result<Dataset> {
    let opened = training_data(&make_eval_config(config, Path::new("")));
    if let Candidate::Checkpoint(_) = candidate {
        let mut data = opened.context("the held-out questions (--data)")?;
        if by_labels {
            data.find_labels().context("--by-labels")?;
        }
        return Ok(data);
    }
    let moved = "if the training data has moved, give --set data.train=PATH";
    let mut data = opened.context(moved)?;
    let same = stored::data_digest(history).is_none_or(|seen| seen == data.shown_digest());
    ensure!(same, "{} holds other questions or images than the run had; {moved}", config.data.train);
    if by_labels && !config.data.train_labels.is_empty() {
        data.attach_labels(config.data.train_labels.as_ref()).context("data.train_labels")?;
    } else if by_labels {
        data.label_by_folders().context("--by-labels")?;
    }
    Ok(data)
}

fn warn_of_overlap(run: &RunConfig, records: &[Record]) -> HashSet<u64> {
    let unknown = |error: &_| notify(&format!("warning: cannot check whether these rows were trained on: {error}"));
    let rows = overlap::trained_on(run, records).inspect_err(unknown).unwrap_or_default();
    if let Some(first) = rows.iter().min() {
        notify(&format!(
            "warning: the training data holds {} of {}, first row {first}; a gain on them need not carry over to new \
             data",
            rows.len(),
            count(records.len() as u64, "held-out row")
        ));
    }
    rows
}
