//! What a run is about: questions, images, labels and the model's side files. Which row stands in a slot is decided here, as a pure function of configuration and data.

use crate::choices::Scoring;
use crate::sample_only::SampleOnly;
use crate::teacher::Votes;
use crate::vocabulary::Vocabulary;
use quorum_core::Task;
use quorum_core::anchor::Anchors;
use quorum_core::config::RunConfig;
use quorum_core::purpose::Purpose;
use quorum_data::{DataError, Dataset, ImageBytes, Limits, Record, SetAside};
use quorum_model::{FrozenSource, Processor};
use quorum_proto::v1;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// Steps whose order is kept, so that a lease does not shuffle the data set again.
const ORDERS_KEPT: usize = 4;

/// The model as far as the coordinator handles it.
#[derive(Default)]
pub struct Model {
    /// Everything but the weights.
    pub side_files: BTreeMap<String, Vec<u8>>,
    /// Bytes of a published version: the trainable slab.
    pub slab_bytes: u64,
    /// What does not learn, streamed from the model's files.
    pub frozen: Option<Frozen>,
    /// Needed by SFT alone.
    pub processor: Option<Processor>,
    /// What responses are held to; none where nobody submits any.
    pub vocabulary: Option<Vocabulary>,
}

/// The frozen weights of a run.
#[derive(Clone)]
pub struct Frozen {
    pub source: Arc<FrozenSource>,
    /// SHA-256 of their stream.
    pub digest: String,
}

/// Everything workers and learner ask for.
pub struct Material {
    pub config: RunConfig,
    pub config_toml: String,
    pub config_digest: String,
    /// None in a run that trains.
    pub sample_only: Option<SampleOnly>,
    /// Of a voter's run that another run follows: the directory of the whole, where members look for the coordinator's address.
    pub within: Option<PathBuf>,
    train: Dataset,
    test: Option<Dataset>,
    model: Model,
    model_files: Vec<v1::SideFile>,
    /// Images and side files by BLAKE3.
    blobs: HashMap<String, ImageBytes>,
    orders: Mutex<Vec<(u64, Arc<[usize]>)>>,
    /// Indices into the training data of the questions of each lesson, by the version that is the teacher.
    lessons: BTreeMap<u64, Vec<usize>>,
    /// What it voted so far.
    pub teacher: Votes,
    pub anchors: Anchors,
    /// Their indices into the training data.
    anchor_indices: Vec<usize>,
    /// Grey images that were given out, by BLAKE3: one a size.
    greys: Mutex<HashMap<String, ImageBytes>>,
    pub(super) scoring: Scoring,
}

/// The further prompts of a step are found in so many steps after it: they are a step of prompts at most, and as many can be passed over because they are the
/// step's own, or because they came already.
const AHEAD: u64 = 3;

/// Further prompts that a step can have in place of groups that pay nobody.
fn refill(config: &RunConfig, train: usize) -> usize {
    let (rollout, sampled) = (&config.rollout, config.objective.kind.samples());
    let per_step = rollout.prompts_per_step as usize;
    if sampled { (rollout.refill as usize).min(per_step).min(train.saturating_sub(per_step)) } else { 0 }
}

/// Indices into the training data of the further prompts of `step`.
fn further(config: &RunConfig, train: usize, step: u64) -> Vec<usize> {
    let (rollout, count) = (&config.rollout, refill(config, train));
    if count == 0 {
        return Vec::new();
    }
    let per_step = rollout.prompts_per_step as usize;
    quorum_data::prompts_after_step(config.run.seed, step, per_step, train, rollout.repeats, count)
}

/// The questions of each lesson: those of its steps, each once, in the order in which they are trained; those that may come in their place last.
fn lessons(config: &RunConfig, train: usize) -> BTreeMap<u64, Vec<usize>> {
    let rollout = &config.rollout;
    let of = |steps: Range<u64>| {
        let (version, per_step) = (steps.start, rollout.prompts_per_step as usize);
        let mut rows = quorum_data::prompts_of_steps(config.run.seed, steps.clone(), per_step, train, rollout.repeats);
        let last = steps.end.saturating_sub(AHEAD).max(steps.start)..steps.end;
        rows.extend(last.flat_map(|step| further(config, train, step)));
        let mut seen = HashSet::new();
        rows.retain(|row| seen.insert(*row));
        (version, rows)
    };
    config.lessons().into_iter().map(of).collect()
}

/// A question that is asked for but is not there: a mistake of the caller.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct NoSuchTask(String);

impl NoSuchTask {
    pub fn new(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}

impl Material {
    /// Puts the parts together; `train` has labels already if the rewards need them.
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
        let config_digest = quorum_core::config::digest(&config);
        let lessons = lessons(&config, train.len());
        let anchors = Anchors::of(&config, train.len());
        // Those that are trained last, if ever.
        let anchor_indices = match anchors.all as usize {
            0 => Vec::new(),
            all => quorum_data::order(config.run.seed, 0, train.len()).into_iter().rev().take(all).collect(),
        };
        let (orders, teacher, greys) = Default::default();
        Self {
            scoring: Scoring::new(&config, &train, test.as_ref(), model.processor.as_ref()),
            config,
            config_toml,
            config_digest,
            sample_only: None,
            within: None,
            train,
            test,
            model,
            model_files,
            blobs,
            orders,
            lessons,
            teacher,
            anchors,
            anchor_indices,
            greys,
        }
    }

    /// Whether reading this blob needs the disk.
    pub fn is_on_disk(&self, hash: &str) -> bool {
        self.blobs.get(hash).is_some_and(|blob| blob.stored.is_some())
    }

    /// As [`Material::read_blob`], for what can do without the image: an error is logged.
    pub fn blob(&self, hash: &str) -> Option<Arc<[u8]>> {
        self.read_blob(hash).inspect_err(|error| tracing::warn!("{error}")).ok()?
    }

    /// An image or side file by content hash. Blocks while an image is read from disk.
    ///
    /// # Errors
    /// The image's file has changed or vanished.
    pub fn read_blob(&self, hash: &str) -> Result<Option<Arc<[u8]>>, DataError> {
        let greys = || self.greys.lock().unwrap_or_else(PoisonError::into_inner).get(hash).cloned();
        self.blobs.get(hash).cloned().or_else(greys).map(|blob| blob.load()).transpose()
    }

    /// The hash of a grey image of the same size, to be fetched as any other. One that cannot be read stands for itself: its worker says so.
    fn grey(&self, image: &ImageBytes) -> String {
        let Ok(grey) = quorum_data::blank(image, &Limits::from(&self.config.data)) else { return image.hash() };
        let hash = grey.hash();
        self.greys.lock().unwrap_or_else(PoisonError::into_inner).insert(hash.clone(), grey);
        hash
    }

    /// Names, hashes and sizes of the model's side files.
    pub fn model_files(&self) -> &[v1::SideFile] {
        &self.model_files
    }

    /// The weights that do not learn.
    pub fn frozen(&self) -> Option<&Frozen> {
        self.model.frozen.as_ref()
    }

    /// Bytes of a published version.
    pub fn slab_bytes(&self) -> u64 {
        self.model.slab_bytes
    }

    /// What a response can consist of, if it is known.
    pub fn vocabulary(&self) -> Option<&Vocabulary> {
        self.model.vocabulary.as_ref()
    }

    /// Positions of the model; as many as there can be where it is not known.
    pub fn positions(&self) -> usize {
        self.model.processor.as_ref().map_or(usize::MAX, Processor::max_positions)
    }

    /// The model's tokenizer and templates; none where a run is only looked at.
    pub fn processor(&self) -> Option<&Processor> {
        self.model.processor.as_ref()
    }

    pub fn train(&self) -> &Dataset {
        &self.train
    }

    /// Usable training questions.
    pub fn train_len(&self) -> usize {
        self.train.len()
    }

    /// The digest of what is shown of the training data: [`Dataset::shown_digest`].
    pub fn shown_digest(&self) -> String {
        self.train.shown_digest()
    }

    /// Records of the data that are not used, with the name of their set.
    pub fn set_aside(&self) -> impl Iterator<Item = (&'static str, &SetAside)> {
        let train = self.train.set_aside().iter().map(|s| ("train", s));
        train.chain(self.test.iter().flat_map(|t| t.set_aside()).map(|s| ("test", s)))
    }

    /// Set, sort of reason and number of the records that are not used.
    pub fn set_aside_by_kind(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let of = |set, data: &Dataset| data.set_aside_by_kind().iter().map(move |(&kind, &n)| (set, kind, n)).collect();
        let train: Vec<_> = of("train", &self.train);
        train.into_iter().chain(self.test.iter().flat_map(move |test| of("test", test)))
    }

    /// How many of the training and of the test data are not used.
    pub fn set_aside_counts(&self) -> (u64, u64) {
        (self.train.set_aside_count(), self.test.as_ref().map_or(0, Dataset::set_aside_count))
    }

    /// Where the questions of a purpose come from.
    pub fn file_of(&self, purpose: Purpose) -> &Path {
        match &self.test {
            Some(test) if purpose.grades() => test.path(),
            _ => self.train.path(),
        }
    }

    /// How many questions the teacher answers, by the version that does.
    pub fn lessons(&self) -> BTreeMap<u64, u32> {
        self.lessons.iter().map(|(version, rows)| (*version, u32::try_from(rows.len()).unwrap_or(u32::MAX))).collect()
    }

    /// The questions that are asked outside of steps.
    pub fn test(&self) -> Option<&Dataset> {
        self.test.as_ref()
    }

    /// Questions of an evaluation; 0 = none.
    pub fn questions(&self) -> u32 {
        let limit = self.config.eval.questions;
        let all = self.test.as_ref().map_or(0, |t| u32::try_from(t.len()).unwrap_or(u32::MAX));
        if limit == 0 { all } else { all.min(limit) }
    }

    /// Further prompts that a step can have in place of groups that pay nobody.
    pub fn refill(&self) -> u32 {
        u32::try_from(refill(&self.config, self.train.len())).unwrap_or(u32::MAX)
    }

    /// The first prompts of a step that are also asked without their images.
    pub fn blind(&self) -> u32 {
        let rollout = &self.config.rollout;
        if self.supervised() || rollout.blind_share <= 0.0 || self.train.records().iter().all(|r| r.images.is_empty()) {
            return 0;
        }
        self.config.prompts_of_share(rollout.blind_share).min(rollout.prompts_per_step)
    }

    /// Indices into the training data of the prompts of `step`, slot by slot; behind its own those that may come in their place.
    fn order(&self, step: u64) -> Arc<[usize]> {
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, order)) = orders.iter().find(|(s, _)| *s == step) {
            return order.clone();
        }
        let (seed, rollout) = (self.config.run.seed, &self.config.rollout);
        let per_step = rollout.prompts_per_step as usize;
        let mut order = quorum_data::prompts_of_step(seed, step, per_step, self.train.len(), rollout.repeats);
        order.extend(further(&self.config, self.train.len(), step));
        let order: Arc<[usize]> = order.into();
        if orders.len() >= ORDERS_KEPT {
            orders.remove(0);
        }
        orders.push((step, order.clone()));
        order
    }

    /// The record in a slot.
    ///
    /// # Errors
    /// There is no such slot.
    pub fn record(&self, task: Task) -> Result<&Record, NoSuchTask> {
        let slot = task.slot as usize;
        let found = match task.purpose {
            Purpose::Train | Purpose::Blind => self.order(task.step).get(slot).and_then(|&i| self.train.get(i)),
            Purpose::Anchor => {
                let anchor = self.anchors.in_slot(task.step, task.slot);
                anchor.and_then(|anchor| self.train.get(*self.anchor_indices.get(anchor)?))
            }
            Purpose::Teach => self.lessons.get(&task.step).and_then(|l| l.get(slot)).and_then(|&i| self.train.get(i)),
            Purpose::Spell => self.spelled_record(slot),
            Purpose::EvalGreedy | Purpose::EvalSampled | Purpose::EvalCool => {
                self.test.as_ref().filter(|_| task.slot < self.questions()).and_then(|t| t.get(slot))
            }
        };
        found.ok_or_else(|| NoSuchTask(format!("there is no slot {slot} in step {} for {:?}", task.step, task.purpose)))
    }

    /// A training question by its row, which is how the ledger names it.
    pub fn training_record(&self, row: u64) -> Option<&Record> {
        self.train.by_row(row)
    }

    /// Whether the training question of this row is no more than its images.
    pub fn asks_nothing(&self, row: u64) -> bool {
        self.training_record(row).is_some_and(Record::asks_nothing)
    }

    /// The prompt in a slot as it goes over the wire.
    ///
    /// # Errors
    /// There is no such slot.
    pub fn prompt(&self, task: Task) -> Result<v1::PromptSpec, NoSuchTask> {
        let record = self.record(task)?;
        let text = quorum_data::prompt(&record.question, &self.config.data.suffix);
        let image = |image: &ImageBytes| if task.purpose == Purpose::Blind { self.grey(image) } else { image.hash() };
        Ok(v1::PromptSpec {
            row: record.row,
            text,
            system: record.system.clone(),
            images: record.images.iter().map(image).collect(),
        })
    }

    /// The configuration for those who look at the run.
    pub fn published_toml(&self) -> String {
        match self.config.published() {
            config if config == self.config => self.config_toml.clone(),
            config => quorum_core::config::to_toml(&config).unwrap_or_default(),
        }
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
