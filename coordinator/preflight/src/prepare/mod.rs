//! Opens and validates a run's configuration, model, data, directory and ledger before anything starts.

mod choices;
mod data;
mod error;
pub mod field_table;
pub mod fit;
pub mod general;
pub mod known;
pub mod labelled_run;
pub mod labels_file;
pub mod lengths;
pub mod matching;
mod model;
pub mod resume;
mod sample;
pub mod schema;
pub mod stored_run;
mod teacher_run;
mod thought;
pub(crate) mod tiles;
pub mod unusual;

pub use data::{rows_file, test_data, training_data, unlabelled_data, usable_training_data};
pub use error::PrepareError;
pub use model::Hashes;
pub use model::hash_model;

use crate::prepare::data::usable_datasets;
use crate::prepare::fit::{fit, fit_positions, unevaluated};
use crate::prepare::lengths::Ruler;
use crate::prepare::model::weights;
use crate::prepare::stored_run::{RowKey, json_write};
use crate::prepare::unusual::{Known, describe_data, unusual};
use quorum_core::config::{self, DataSection, ReplaySection, RunConfig};
use quorum_core::fusion::voter::endpoint;
use quorum_data::{Dataset, ImageCheck, OpenOptions};
use quorum_hub::{self as hub, bundled};
use quorum_labels::choices::caption_tokens;
use quorum_labels::evaluate::metrics_by_version;
use quorum_labels::inputs::{Model, RunInputs};
use quorum_labels::sample_only::SampleOnly;
use quorum_labels::vocabulary::Vocabulary;
use quorum_model::Checkpoint;
use quorum_store::ledger::{
    EARLIER_ROWS, History, KNOWN_LABELS, Ledger, ROW_KEYS, Recovery, SAMPLE_ONLY, Write, mended, recover,
    supervised_per_step,
};
use quorum_store::record::skipped;
use quorum_store::rundir::{CONFIG, RunDir};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// Whether sampling is truncated, so that log-probs come from a different distribution than the samples.
pub fn is_biased(c: &RunConfig) -> bool {
    c.objective.kind.samples() && (c.rollout.top_p < 1.0 || c.rollout.top_k > 0)
}

/// The warning printed if `is_biased` is true.
pub const BIASED: &str = "rollout.top_p or rollout.top_k cuts the sampling distribution, but log-probs are those of \
                          the whole one: the policy gradient is biased";

/// What the user asked for.
#[derive(Debug, Clone, Default)]
pub struct RunRequest {
    pub config: Option<PathBuf>,
    /// `key=value` overrides. Later ones win.
    pub set: Vec<String>,
    pub resume: Option<PathBuf>,
    pub insecure: bool,
}

/// A run that can start.
pub struct Prepared {
    pub material: Arc<RunInputs>,
    pub ledger: Ledger,
    pub dir: RunDir,
    pub recovery: Recovery,
    pub history: History,
    pub run_id: String,
    pub epoch: u64,
    /// Notes on a new run's given and derived settings, one line each.
    pub notes: Vec<String>,
}

impl Prepared {
    /// The same run in a new epoch, after something was written to its ledger.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub fn reopened(self) -> Result<Self, PrepareError> {
        let Self { material: inputs, ledger, dir, run_id, notes, .. } = self;
        drop(ledger);
        let (ledger, history) = Ledger::open(&dir.ledger())?;
        let recovery = recover(&history, supervised_per_step(&inputs.config))?;
        Ok(Self { material: inputs, ledger, dir, recovery, epoch: history.epoch, history, run_id, notes })
    }
}

/// Loads the resumed run's configuration, or the defaults and the file, then applies `--set`.
///
/// # Errors
/// The configuration is invalid.
pub fn configuration(request: &RunRequest) -> Result<RunConfig, PrepareError> {
    let stored = request.resume.as_ref().map(|dir| dir.join(CONFIG));
    if let (Some(dir), Some(file)) = (&request.resume, &stored) {
        RunDir::check(dir)?;
        // A power cut can leave an empty file.
        if !std::fs::metadata(file).is_ok_and(|m| m.is_file() && m.len() > 0) {
            resume::restore_configuration(dir)?;
        }
    }
    let mut config = match (&request.config, &stored) {
        (None, Some(stored)) => config::load_resolved(stored, &request.set)?,
        (file, _) => config::load(file.as_deref(), &request.set)?,
    };
    if let Some(stored) = &stored
        && hub::needs_fetching(&mut config)
    {
        hub::keep(&mut config, config::load_resolved(stored, &[])?);
    }
    Ok(with_resolved_paths(config, request))
}

/// Fills in the run directory and makes paths absolute. Hub names are unchanged.
pub fn with_resolved_paths(config: RunConfig, request: &RunRequest) -> RunConfig {
    let is_given = |path: &str| request.config.is_some() || request.set.iter().any(|set| set.contains(path));
    bundled::warn_of_substitutes(&config, is_given);
    let mut config = bundled::located(config);
    if let Some(dir) = &request.resume {
        config.run.dir = dir.display().to_string();
    }
    if config.run.dir.is_empty() {
        config.run.dir = format!("runs/{}-{}", stamp(SystemTime::now()), config.run.seed);
    }
    config.cluster.insecure |= request.insecure;
    // A run can be resumed from another working directory.
    let data = &mut config.data;
    let paths = [&mut data.train, &mut data.train_labels, &mut data.test, &mut data.image_root];
    let model = Some(&mut config.model.path).filter(|path| !hub::is_model_name(path));
    let is_here = |voter: &&mut String| endpoint(voter).is_none() && !hub::is_model_name(file_of(voter));
    let voters = config.teacher.voters.iter_mut().filter(is_here);
    // The others name columns.
    let is_path =
        |source: &&mut String| Path::new(file_of(source)).exists() || known::find_reviewed_run(source).is_some();
    let known = config.teacher.known_labels.iter_mut().filter(is_path);
    let replayed = config.replay.sources.iter_mut().filter(|source| ReplaySection::is_path(source));
    let others = [&mut config.teacher.run, &mut config.forgetting.questions];
    for path in paths.into_iter().chain(model).chain(others).chain(voters).chain(known).chain(replayed) {
        if !path.is_empty() && !hub::is_name(path) {
            *path = std::path::absolute(&*path).map_or_else(|_| path.clone(), |p| p.display().to_string());
        }
    }
    config
}

/// A voter without the `#COLUMN` that may follow a file's name.
pub fn file_of(voter: &str) -> &str {
    voter.rsplit_once('#').filter(|_| !Path::new(voter).exists()).map_or(voter, |(file, _)| file)
}

/// Opens model, data, run directory and ledger.
///
/// # Errors
/// The first problem found.
pub async fn prepare(request: &RunRequest, config: RunConfig) -> Result<Prepared, PrepareError> {
    prepare_as(None, request, config).await
}

/// As [`prepare`], for a run that trains or one that only samples.
pub async fn prepare_as(
    sample_only: Option<SampleOnly>,
    request: &RunRequest,
    config: RunConfig,
) -> Result<Prepared, PrepareError> {
    let stored = request.resume.as_deref().map(|dir| resume::stored_as(sample_only.is_some(), dir)).transpose()?;
    let (config, begun) = match &stored {
        Some(stored) => (resume::same_configuration(stored, config)?, true),
        None => (config, false),
    };
    let Opened { open_inputs: mut inputs, hashes, fitted, unusual, row_system } =
        open_inputs(config, begun, sample_only)?;
    let mut notes = match sample_only {
        _ if begun => Vec::new(),
        None | Some(SampleOnly::Probe) => notes(request, &inputs.config, fitted, unusual),
        Some(_) => fitted,
    };
    let known = if begun || sample_only.is_some() { Default::default() } else { known::attach(&mut inputs)? };
    notes.extend(known.notes);
    let path = Path::new(&inputs.config.run.dir);
    let dir = match request.resume {
        None => RunDir::create(path)?,
        Some(_) => RunDir::open(path)?,
    };
    if let Some(stored) = &stored {
        resume::same_content(stored, &hashes)?;
        notes.extend(resume::behind(stored)?);
    }
    dir.write(CONFIG, &inputs.config_toml)?;
    let run_id = match &stored {
        Some(stored) => stored.run_id.clone(),
        None => {
            let id = new_run_id(path);
            let (teacher_writes, teacher_note) = teacher_run::taken_over(&inputs, &hashes)?;
            notes.extend(teacher_note);
            let system = row_system.map(|value| Write::Meta { key: "row_system", value });
            let model = model_as_given(request, &inputs.config).map(|value| Write::Meta { key: MODEL_AS_GIVEN, value });
            let rows = first_rows(&id, &inputs, hashes)?.into_iter().chain(system).chain(model).chain(teacher_writes);
            Ledger::create(&dir.ledger(), &Vec::from_iter(rows.chain(known.writes)))?;
            id
        }
    };
    let (ledger, history) = Ledger::open(&dir.ledger())?;
    if sample_only.is_some() {
        ledger.commit(vec![Write::Meta { key: SAMPLE_ONLY, value: true.to_string() }]).await?;
    }
    notes.extend(mended(&history));
    if begun && sample_only.is_none() {
        notes.extend(known::resume(&mut inputs, dir.path(), &history)?);
    }
    let per_step = supervised_per_step(&inputs.config);
    let recovery = recover(&history, per_step)?;
    dir.rewrite_metrics(&history.steps)?;
    let evaluations = metrics_by_version(&recovery.evaluations, inputs.questions());
    if let Err(e) = quorum_store::record::tensorboard::begin(dir.path(), &history.steps, &evaluations) {
        tracing::warn!("the TensorBoard file cannot be written: {e}");
    }
    dir.write(skipped::FILE, &skipped::lines(&skipped::all(&inputs, &history.quarantine)))?;
    dir.remove_unnamed_checkpoints(&recovery.checkpoints);
    let epoch = history.epoch;
    Ok(Prepared { material: Arc::new(inputs), ledger, dir, recovery, history, run_id, epoch, notes })
}

/// The ledger's key for a model folder's relative path, as the user wrote it.
pub const MODEL_AS_GIVEN: &str = "model_as_given";

fn model_as_given(request: &RunRequest, config: &RunConfig) -> Option<String> {
    let given =
        config::load(request.config.as_deref(), &request.set).ok().filter(|_| config.train.lora.rank > 0)?.model.path;
    let is_it = std::path::absolute(&given).is_ok_and(|path| path == Path::new(&config.model.path));
    (is_it && given != config.model.path).then_some(given)
}

/// The metadata rows that identify a run and begin its ledger.
fn first_rows(run_id: &str, inputs: &RunInputs, hashes: Hashes) -> Result<Vec<Write>, PrepareError> {
    let (skipped_train, skipped_test) = inputs.skipped_counts();
    let own = [
        ("run_id", run_id.to_owned()),
        ("config_digest", inputs.config_digest.clone()),
        ("config", inputs.config_toml.clone()),
        ("train_rows", inputs.train_len().to_string()),
        ("test_rows", inputs.questions().to_string()),
        ("positions", inputs.positions().to_string()),
        ("set_aside", (skipped_train + skipped_test).to_string()),
        ("data_shown", inputs.shown_digest()),
        ("quorum_version", env!("CARGO_PKG_VERSION").to_owned()),
    ];
    let mut writes = Vec::from_iter(own.into_iter().chain(hashes).map(|(key, value)| Write::Meta { key, value }));
    if !inputs.known_labels.is_empty() {
        writes.push(json_write(KNOWN_LABELS, &inputs.known_labels)?);
    }
    if !inputs.earlier_rows.is_empty() {
        writes.push(json_write(EARLIER_ROWS, &inputs.earlier_rows)?);
    }
    let of_voter = inputs.test().filter(|_| inputs.sample_only.is_some_and(SampleOnly::votes));
    if let Some(voted_on) = of_voter.or(inputs.config.teacher.votes().then(|| inputs.train())) {
        writes.push(json_write(ROW_KEYS, &RowKey::list(voted_on))?);
    }
    Ok(writes)
}

/// Notes on settings of a new run that may surprise the user.
fn notes(request: &RunRequest, config: &RunConfig, fitted: Vec<String>, unusual: Vec<String>) -> Vec<String> {
    let preset = config::examine(request.config.as_deref(), &request.set).recipe;
    let misplaced = preset.and_then(|name| unusual::misplaced(name, config));
    // A preset's own settings are consistent, so only report overrides that have no effect.
    let unusual = if preset.is_some() && misplaced.is_none() { unusual::without_effect(config) } else { unusual };
    let preset_notes = preset.map(config::preset_message).into_iter().chain(misplaced).chain(implied(request, config));
    preset_notes.chain(fitted).chain(unevaluated(config)).chain(unusual).collect()
}

/// A note on the extra settings that the recipes for short answers imply, unless they were overridden.
fn implied(request: &RunRequest, config: &RunConfig) -> Option<String> {
    let short = config.vote.extract.whole && config.data.suffix.is_empty();
    let both = [
        (short, "expects answers of a few words"),
        (!config.data.tiles, "looks at each image as a whole (for small print, add --set data.tiles=true)"),
    ];
    let implied: Vec<&str> = both.into_iter().filter_map(|(stands, what)| stands.then_some(what)).collect();
    let method = config::examine(request.config.as_deref(), &request.set).method;
    let method =
        method.filter(|method| ["adapt", "ensemble", "ensemble_replay"].contains(method) && !implied.is_empty())?;
    Some(format!("the recipe {method} {}", implied.join(" and ")))
}

/// Model and data of a run.
struct Opened {
    open_inputs: RunInputs,
    hashes: Hashes,
    fitted: Vec<String>,
    unusual: Vec<String>,
    /// The first system message in the data, for the model card.
    row_system: Option<String>,
}

/// Opens the model and data. A run that has already begun keeps its configuration.
fn open_inputs(config: RunConfig, begun: bool, sample_only: Option<SampleOnly>) -> Result<Opened, PrepareError> {
    let mut checkpoint = Checkpoint::open(Path::new(&config.model.path))?.configured(&config)?;
    if checkpoint.processor.is_contrastive() && !sample_only.is_some_and(SampleOnly::votes) {
        return Err(PrepareError::Unfit(format!("model.path: {}", hub::ONLY_VOTES)));
    }
    // Bad weights are reported before the data is read, which can take minutes.
    // A contrastive model must wait to be pruned to the data's captions.
    let early = match checkpoint.processor.is_contrastive() {
        true => checkpoint.stored().map(|_| None)?,
        false => Some(weights(&config, &checkpoint, sample_only.is_none())?),
    };
    let positions = checkpoint.processor.max_positions();
    let (config, mut fitted) = if begun { (config, Vec::new()) } else { fit_positions(config, positions) };
    let (train, mut test) = usable_datasets(&config, &Ruler::new(&config, &checkpoint.processor), sample_only)?;
    if let Some(questions) = test.as_mut().filter(|_| checkpoint.processor.is_contrastive()) {
        let tokens = caption_tokens(&config, questions, &checkpoint.processor)?;
        data::any_left(data::QUESTIONS, questions)?;
        checkpoint = checkpoint.pruned_to(tokens)?;
    }
    let (trainable_bytes, frozen, mut hashes) =
        early.map_or_else(|| weights(&config, &checkpoint, sample_only.is_none()), Ok)?;
    hashes.push(("data_train", train.digest()));
    hashes.push(("data_test", test.as_ref().map(Dataset::digest).unwrap_or_default()));
    let (mut config, by_data) = if begun { (config, Vec::new()) } else { fit(config, train.input_rows().len() as u64) };
    fitted.extend(by_data);
    let questions = test.as_ref().filter(|_| train.is_empty()).unwrap_or(&train);
    fitted.extend(tiles::fit_tiles(&mut config, &checkpoint.processor, questions));
    if !begun {
        fitted.extend(thought::fit_thought(&mut config, &checkpoint.processor));
    }
    let about_training = matches!(sample_only, None | Some(SampleOnly::Probe));
    fitted.extend(match sample_only {
        None | Some(SampleOnly::Evaluation) => describe_data(Some(&train), test.as_ref()),
        Some(SampleOnly::Greedy | SampleOnly::Vote) => describe_data(test.as_ref(), None),
        // These read a file that their command wrote, and it has printed the notes on the user's data.
        Some(SampleOnly::Probe | SampleOnly::Rollouts | SampleOnly::Ballots | SampleOnly::SampledBallots) => Vec::new(),
    });
    if sample_only.is_none_or(|kind| config.eval.scores && !kind.votes()) {
        fitted.extend(unusual::describe_choices(&config.data));
    }
    let row_system = test.iter().chain([&train]).flat_map(Dataset::records).find_map(|record| record.system.clone());
    let parameters = checkpoint.layout.total() as u64;
    let processor = &checkpoint.processor;
    let known = Known { parameters, processor, train: train.input_rows(), test: test.as_ref() };
    let unusual = if begun || !about_training { Vec::new() } else { unusual(&config, &known) };
    let vocabulary = Vocabulary {
        size: checkpoint.config.text.vocab_size,
        forbidden: checkpoint.processor.forbidden_tokens(),
        stop: checkpoint.processor.stop_tokens().to_vec(),
    };
    let model = Model {
        side_files: checkpoint.side_files().clone(),
        slab_bytes: trainable_bytes,
        frozen,
        processor: Some(checkpoint.processor),
        vocabulary: Some(vocabulary),
    };
    let toml = config::to_toml(&config)?;
    let mut inputs = RunInputs::new(config, toml, train, test, model);
    inputs.sample_only = sample_only;
    choices::check(&inputs)?;
    Ok(Opened { open_inputs: inputs, hashes, fitted, unusual, row_system })
}

/// Opens a run's training questions for viewing, without the model or test data. If the data is missing or its digest
/// differs from `seen`, returns no questions and the reason.
pub fn looked_at(config: RunConfig, seen: Option<&str>) -> Result<(RunInputs, Option<String>), PrepareError> {
    let config = bundled::located(config);
    let toml = config::to_toml(&config)?;
    // Responses are not shown.
    let questions = DataSection { response_column: "none".to_owned(), ..config.data.clone() };
    let path = Path::new(&config.data.train);
    // The browser decodes what it shows.
    let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() };
    let (train, gone) = match Dataset::open(path, &options) {
        Ok(train) if seen.is_some_and(|seen| train.shown_digest() != seen) => {
            let why = format!("{} holds other questions or images than the run had", path.display());
            (Dataset::absent(path), Some(why))
        }
        Ok(mut train) => {
            // Missing labels should not prevent viewing.
            if !config.data.train_labels.is_empty() {
                let _ = train.attach_labels(Path::new(&config.data.train_labels));
            }
            (train, None)
        }
        Err(e) => (Dataset::absent(path), Some(e.to_string())),
    };
    Ok((RunInputs::new(config, toml, train, None, Model::default()), gone))
}

fn new_run_id(path: &Path) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos());
    let seed = format!("{} {now} {}", path.display(), std::process::id());
    blake3::hash(seed.as_bytes()).to_hex().chars().take(16).collect()
}

/// UTC as YYYYMMDD-HHMMSS.
fn stamp(time: SystemTime) -> String {
    let seconds = time.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs());
    let days = seconds / 86_400;
    let rest = seconds % 86_400;
    // Days to a civil date: H. Hinnant, "chrono-compatible low-level date algorithms".
    let z = days + 719_468;
    let era = z / 146_097;
    let doe = z % 146_097;
    let yoe = (doe - doe / 1460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let day = doy - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    let year = yoe + era * 400 + u64::from(month <= 2);
    format!("{year:04}{month:02}{day:02}-{:02}{:02}{:02}", rest / 3600, rest / 60 % 60, rest % 60)
}

#[cfg(test)]
mod cut_off;

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn stamps_are_civil_dates() {
        let at = |s| stamp(UNIX_EPOCH + Duration::from_secs(s));
        assert_eq!(at(0), "19700101-000000");
        assert_eq!(at(951_782_399), "20000228-235959");
        assert_eq!(at(951_782_400), "20000229-000000");
        assert_eq!(at(1_767_225_599), "20251231-235959");
    }
}
