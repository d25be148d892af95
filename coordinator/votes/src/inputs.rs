//! A run's inputs: questions, images, labels and the model's side files.
//! Maps tasks to rows as a pure function of configuration and data.

use crate::drift::DriftAnchors;
use crate::known::{AnswersInUse, EarlierRow, KnownLabel, ListedNames};
use crate::prompt_order::{OrderCache, count_refill_prompts, list_teacher_questions};
use crate::replay::Replay;
use crate::sample_only::SampleOnly;
use crate::scoring::Scoring;
use crate::teacher::Votes;
use crate::vocabulary::Vocabulary;
use quorum_core::Task;
use quorum_core::config::RunConfig;
use quorum_core::task::TaskKind;
use quorum_data::dataset::{AcceptedRows, SourceRow};
use quorum_data::schema::Schema;
use quorum_data::{DataError, Dataset, ImageBytes, Limits, Record, SkippedRow};
use quorum_model::{FrozenSource, Processor};
use quorum_proto::v1;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// The parts of the model that the coordinator needs.
#[derive(Default)]
pub struct Model {
    /// Everything but the weights.
    pub side_files: BTreeMap<String, Vec<u8>>,
    /// Size of a published version (the trainable parameters) in bytes.
    pub weights_bytes: u64,
    /// The frozen weights, streamed from the model's files.
    pub frozen: Option<Frozen>,
    /// Needed by SFT alone.
    pub processor: Option<Processor>,
    /// Used to validate responses. `None` if no responses are submitted.
    pub vocabulary: Option<Vocabulary>,
    /// The files of the weights and their index, for a learner that lacks them. Empty if the run has no learner.
    pub weight_files: Vec<v1::SideFile>,
}

/// The frozen weights of a run.
#[derive(Clone)]
pub struct Frozen {
    pub source: Arc<FrozenSource>,
    /// SHA-256 of their stream.
    pub digest: String,
    /// The stamp that their files had when they were hashed, if workers may read those files themselves.
    pub stamp: Option<String>,
}

/// The rows that a run has stored of each split.
#[derive(Default)]
pub struct AcceptedInputs {
    pub train: Option<AcceptedRows>,
    pub test: Option<AcceptedRows>,
}

impl AcceptedInputs {
    /// Searches all test rows, but only those training rows that have been shown, because there may be very many.
    fn find_image(&self, hash: &str) -> Option<&ImageBytes> {
        let shown = self.train.as_ref().and_then(|rows| rows.find_seen_image(hash));
        shown.or_else(|| self.test.as_ref()?.search_image(hash))
    }
}

/// The configuration, data and model files that workers and the learner request.
pub struct RunInputs {
    pub config: RunConfig,
    pub config_toml: String,
    pub config_digest: String,
    /// None in a run that trains.
    pub sample_only: Option<SampleOnly>,
    /// For a voter's run that precedes another run: the enclosing run's directory, where members find the coordinator's
    /// address.
    pub within: Option<PathBuf>,
    /// Whether the model is a voter's, and not the start model of the command that asks it.
    pub is_other_model: bool,
    /// Whether `data.max_pixels` or `data.max_tiles` was derived for this model, and not set.
    pub has_derived_pixels: bool,
    train: Dataset,
    test: Option<Dataset>,
    /// The rows on which SFT measures its loss.
    held_out: Option<Dataset>,
    /// The rows of a run that is only looked at. `train` is then empty.
    pub accepted: AcceptedInputs,
    schema: Option<Schema>,
    model: Model,
    model_files: Vec<v1::SideFile>,
    /// Images and side files by BLAKE3.
    pub(super) blobs: HashMap<String, ImageBytes>,
    orders: OrderCache,
    /// Training-data indices of the questions that the teacher answers, by teacher version.
    questions_by_teacher: BTreeMap<u64, Vec<usize>>,
    /// The teacher's votes so far.
    pub teacher: Votes,
    /// A person's labels, oldest first.
    pub known_labels: Vec<KnownLabel>,
    /// Rows of the runs that gave known labels, as far as the data lacks them.
    pub earlier_rows: Vec<EarlierRow>,
    /// The labels of `data.train_labels` by row, in a run that does not train on them.
    pub audit_labels: HashMap<u64, String>,
    /// The training rows with all their columns, in a run with reward functions.
    pub source_rows: HashMap<u64, SourceRow>,
    /// The same for the held-out rows, if the functions score them.
    pub test_source_rows: HashMap<u64, SourceRow>,
    pub drift: DriftAnchors,
    /// Grey images and drawn pages, which are added when a prompt first has them.
    later_blobs: Mutex<HashMap<String, ImageBytes>>,
    pub(super) scoring: Scoring,
    /// `data.choices` as people write them, built on first use.
    pub(super) listed_names: OnceLock<ListedNames>,
    pub(super) answers_in_use: OnceLock<AnswersInUse>,
    pub(super) trained_test_rows: OnceLock<u64>,
    pub(super) replay: Replay,
}

/// The requested task does not exist, which is the caller's error.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct NoSuchTask(String);

impl NoSuchTask {
    pub fn new(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}

impl RunInputs {
    /// `train` must already have labels if the reward needs them.
    pub fn new(config: RunConfig, config_toml: String, train: Dataset, test: Option<Dataset>, model: Model) -> Self {
        let mut blobs = HashMap::new();
        for data in std::iter::once(&train).chain(&test) {
            for image in data.records().iter().flat_map(|r| &r.images) {
                blobs.insert(image.hash(), image.clone());
            }
        }
        let mut model_files = Vec::new();
        for (name, bytes) in &model.side_files {
            let hash = blake3::hash(bytes).to_hex().to_string();
            blobs.insert(hash.clone(), ImageBytes::new(bytes.as_slice(), None));
            model_files.push(v1::SideFile { name: name.clone(), hash, bytes: bytes.len() as u64 });
        }

        let train_len = train.input_rows().len();
        Self {
            config_digest: quorum_core::config::digest(&config),
            questions_by_teacher: list_teacher_questions(&config, &train),
            drift: DriftAnchors::new(&config, train_len),
            scoring: Scoring::new(&config, &train, test.as_ref(), model.processor.as_ref()),
            schema: Schema::from_section(&config.data),
            config,
            config_toml,
            train,
            test,
            held_out: None,
            model,
            model_files,
            blobs,
            accepted: AcceptedInputs::default(),
            sample_only: None,
            within: None,
            is_other_model: false,
            has_derived_pixels: false,
            orders: OrderCache::default(),
            teacher: Votes::default(),
            known_labels: Vec::new(),
            earlier_rows: Vec::new(),
            audit_labels: HashMap::new(),
            source_rows: HashMap::new(),
            test_source_rows: HashMap::new(),
            later_blobs: Mutex::default(),
            listed_names: OnceLock::new(),
            answers_in_use: OnceLock::new(),
            trained_test_rows: OnceLock::new(),
            replay: Replay::default(),
        }
    }

    pub fn set_held_out(&mut self, rows: Dataset) {
        let images = rows.records().iter().flat_map(|record| &record.images);
        self.blobs.extend(images.map(|image| (image.hash(), image.clone())));
        self.held_out = Some(rows);
    }

    pub fn held_out(&self) -> Option<&Dataset> {
        self.held_out.as_ref()
    }

    /// Whether the data or the model has a file with this hash.
    pub fn has_blob(&self, hash: &str) -> bool {
        self.blobs.contains_key(hash) || self.accepted.find_image(hash).is_some()
    }

    /// Whether reading this blob needs the disk.
    pub fn is_on_disk(&self, hash: &str) -> bool {
        self.blobs.get(hash).is_some_and(|blob| blob.stored.is_some())
    }

    /// Like [`RunInputs::read_blob`], but returns `None` for an error. It is logged unless the run is only looked at.
    pub fn blob(&self, hash: &str) -> Option<Arc<[u8]>> {
        let blob = self.read_blob(hash);
        if let (Err(error), None) = (&blob, &self.accepted.train) {
            tracing::warn!("{error}");
        }
        blob.ok()?
    }

    /// An image or side file by content hash. Blocks while an image is read from disk.
    ///
    /// # Errors
    /// The image's file has changed or vanished.
    pub fn read_blob(&self, hash: &str) -> Result<Option<Arc<[u8]>>, DataError> {
        let search_accepted =
            || self.accepted.find_image(hash).or_else(|| self.accepted.train.as_ref()?.search_image(hash));
        let blob = match self.blobs.get(hash).or_else(search_accepted) {
            Some(blob) => Some(blob.clone()),
            None => self.later_blobs.lock().unwrap_or_else(PoisonError::into_inner).get(hash).cloned(),
        };
        blob.map(|blob| blob.load()).transpose()
    }

    /// The name under which members fetch an image. They check it against the bytes, so a drawn page gets a second one.
    /// An unreadable page keeps its own hash, so its worker reports the error.
    pub(crate) fn name_blob(&self, image: &ImageBytes) -> String {
        let Some(Ok(bytes)) = image.is_drawn().then(|| image.load()) else { return image.hash() };
        let hash = ImageBytes::new(bytes, None).hash();
        self.later_blobs.lock().unwrap_or_else(PoisonError::into_inner).insert(hash.clone(), image.clone());
        hash
    }

    /// Registers a grey image of the same size and returns its hash.
    /// An unreadable image keeps its own hash, so its worker reports the error.
    fn register_grey(&self, image: &ImageBytes) -> String {
        let Ok(grey) = quorum_data::blank(image, &Limits::from(&self.config.data)) else { return image.hash() };
        let hash = grey.hash();
        self.later_blobs.lock().unwrap_or_else(PoisonError::into_inner).insert(hash.clone(), grey);
        hash
    }

    /// Names, hashes and sizes of the model's side files.
    pub fn model_files(&self) -> &[v1::SideFile] {
        &self.model_files
    }

    /// Names, hashes and sizes of the files in the model's directory that hold its weights.
    pub fn weight_files(&self) -> &[v1::SideFile] {
        &self.model.weight_files
    }

    /// The frozen weights.
    pub fn frozen(&self) -> Option<&Frozen> {
        self.model.frozen.as_ref()
    }

    /// Size of a published version in bytes.
    pub fn weights_bytes(&self) -> u64 {
        self.model.weights_bytes
    }

    /// The tokens that a response may contain, if known.
    pub fn vocabulary(&self) -> Option<&Vocabulary> {
        self.model.vocabulary.as_ref()
    }

    /// The model's context length, or `usize::MAX` if unknown.
    pub fn positions(&self) -> usize {
        self.model.processor.as_ref().map_or(usize::MAX, Processor::max_positions)
    }

    /// The model's tokenizer and templates. `None` if the run is opened only for viewing.
    pub fn processor(&self) -> Option<&Processor> {
        self.model.processor.as_ref()
    }

    /// The rows that are labelled. With a schema they are cells, and steps draw from their [`Dataset::input_rows`].
    pub fn train(&self) -> &Dataset {
        &self.train
    }

    pub fn schema(&self) -> Option<&Schema> {
        self.schema.as_ref()
    }

    /// Usable training prompts.
    pub fn train_len(&self) -> usize {
        self.accepted.train.as_ref().map_or(self.train.input_rows().len(), AcceptedRows::count_rows)
    }

    /// Digest of the training data that the model sees: [`Dataset::shown_digest`].
    pub fn shown_digest(&self) -> String {
        self.train.shown_digest()
    }

    /// The data sets, each with the name of its split.
    fn splits(&self) -> impl Iterator<Item = (&'static str, &Dataset)> {
        let test = self.test.as_ref().map(|test| ("test", test));
        std::iter::once(("train", &self.train)).chain(test)
    }

    /// The skipped rows, each with the name of its split.
    pub fn skipped_rows(&self) -> impl Iterator<Item = (&'static str, &SkippedRow)> {
        self.splits().flat_map(|(split, data)| data.skipped_rows().iter().map(move |row| (split, row)))
    }

    /// Counts of skipped rows, as (split, kind of reason, count).
    pub fn skipped_by_kind(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let mut counts = Vec::new();
        for (split, data) in self.splits() {
            for (&kind, &count) in data.skipped_by_kind() {
                counts.push((split, kind, count));
            }
        }
        counts.into_iter()
    }

    /// Numbers of skipped training and test rows.
    pub fn skipped_counts(&self) -> (u64, u64) {
        (self.train.skipped_count(), self.test.as_ref().map_or(0, Dataset::skipped_count))
    }

    /// The data file that a task kind draws its questions from.
    pub fn file_of(&self, kind: TaskKind) -> &Path {
        match &self.test {
            Some(test) if kind.grades() => test.path(),
            _ => self.train.path(),
        }
    }

    /// Number of questions that the teacher answers, by teacher version.
    pub fn questions_by_teacher(&self) -> BTreeMap<u64, u32> {
        self.questions_by_teacher
            .iter()
            .map(|(version, rows)| (*version, u32::try_from(rows.len()).unwrap_or(u32::MAX)))
            .collect()
    }

    /// The questions sampled outside of training steps.
    pub fn test(&self) -> Option<&Dataset> {
        self.test.as_ref()
    }

    /// Number of evaluation questions; 0 if there is no evaluation.
    pub fn questions(&self) -> u32 {
        if self.is_probe() {
            return self.config.rollout.prompts_per_step;
        }
        let limit = self.config.eval.questions;
        let all = self.test.as_ref().map_or(0, |t| u32::try_from(t.len()).unwrap_or(u32::MAX));
        if limit == 0 { all } else { all.min(limit) }
    }

    /// Maximum number of extra prompts per step that replace groups without a reward signal.
    pub fn refill(&self) -> u32 {
        u32::try_from(count_refill_prompts(&self.config, self.train_len())).unwrap_or(u32::MAX)
    }

    /// How many of a step's first prompts are also sampled without their images.
    pub fn blind(&self) -> u32 {
        let rollout = &self.config.rollout;
        if self.supervised() || rollout.blind_share <= 0.0 {
            return 0;
        }
        if self.train.records().iter().all(|record| record.images.is_empty()) {
            return 0;
        }
        self.config.prompts_of_share(rollout.blind_share).min(rollout.prompts_per_step)
    }

    /// The record for a task.
    ///
    /// # Errors
    /// There is no such task.
    pub fn record(&self, task: Task) -> Result<&Record, NoSuchTask> {
        let Task { purpose, step, slot } = task;
        self.find_record(task)
            .ok_or_else(|| NoSuchTask(format!("there is no slot {slot} in step {step} for {purpose:?}")))
    }

    fn find_record(&self, task: Task) -> Option<&Record> {
        let slot = task.slot as usize;
        let prompts = self.train.input_rows();
        match task.purpose {
            TaskKind::Train | TaskKind::Blind => {
                let order = self.orders.get(&self.config, self.train_len(), task.step);
                prompts.get(*order.get(slot)?)
            }
            TaskKind::AnchorVote | TaskKind::AnchorGreedy => prompts.get(self.drift.find_index(task)?),
            TaskKind::Teach => {
                let questions = self.questions_by_teacher.get(&task.step)?;
                self.train.get(*questions.get(slot)?)
            }
            TaskKind::Spell => self.spelling_record(task.slot),
            TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => {
                if task.slot >= self.questions() {
                    return None;
                }
                if self.is_probe() {
                    return self.find_record(Task { purpose: TaskKind::Train, ..task });
                }
                self.test()?.get(slot)
            }
        }
    }

    /// One of the questions that show how the model spells its answers.
    pub(super) fn spelling_record(&self, slot: u32) -> Option<&Record> {
        self.scoring.spelling_rows.get(slot as usize)?.look_up(&self.train, self.test())
    }

    /// A training question by row number, as the ledger identifies it.
    pub fn training_record(&self, row: u64) -> Option<&Record> {
        self.train.by_row(row).or_else(|| self.accepted.train.as_ref()?.find_cell(row))
    }

    /// The prompt of a step's group by row number. It differs from [`Self::training_record`] only with a schema.
    pub fn prompt_record(&self, row: u64) -> Option<&Record> {
        self.train.input_rows().by_row(row).or_else(|| self.accepted.train.as_ref()?.find_row(row))
    }

    /// Whether this training row has images but no question text.
    pub fn asks_nothing(&self, row: u64) -> bool {
        self.prompt_record(row).is_some_and(Record::asks_nothing)
    }

    /// A task's prompt in wire format.
    ///
    /// # Errors
    /// There is no such task.
    pub fn prompt(&self, task: Task) -> Result<v1::PromptSpec, NoSuchTask> {
        Ok(self.make_prompt(task.purpose, self.record(task)?))
    }

    pub(super) fn make_prompt(&self, kind: TaskKind, record: &Record) -> v1::PromptSpec {
        let text = quorum_data::prompt(&record.question, &self.config.data.suffix);
        let images = if kind == TaskKind::Blind {
            record.images.iter().map(|image| self.register_grey(image)).collect()
        } else {
            record.images.iter().map(|image| self.name_blob(image)).collect()
        };
        v1::PromptSpec {
            row: record.row,
            text,
            system: record.system.clone(),
            images,
            prefill: record.prefill.clone(),
            rotated_texts: self.render_rotations(kind, record),
            response: record.response.clone().filter(|_| kind.trains() && self.config.learns_responses()),
            later_turns: record.later_turns.clone(),
        }
    }

    /// The configuration as shown to viewers of the run.
    pub fn published_toml(&self) -> String {
        let published = self.config.published();
        if published == self.config {
            return self.config_toml.clone();
        }
        quorum_core::config::to_toml(&published).unwrap_or_default()
    }

    /// Whether groups are sampled by older versions than the newest.
    pub fn samples_ahead(&self) -> bool {
        !self.supervised() && self.config.rollout.max_lag > 0
    }

    /// Whether batches need no rollouts: the responses are the data's or the teacher's.
    pub fn supervised(&self) -> bool {
        !self.config.objective.kind.samples()
    }
}
