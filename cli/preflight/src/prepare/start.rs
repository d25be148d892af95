//! Brings a new or resumed run to the point where it can start.

use super::PrepareError;
use super::identity::{make_first_writes, new_run_id};
use super::inputs::{OpenedInputs, is_about_training, open_inputs};
use super::model::Hashes;
use super::notes::collect_notes;
use super::pixels::REQUESTED_PIXELS;
use super::request::RunRequest;
use super::{decisions, known, prompts, resume, row_texts, teacher_run, user_files};
use quorum_core::config::RunConfig;
use quorum_store::ledger::{History, Ledger, Recovery, SAMPLE_ONLY, Write, mended, recover, supervised_per_step};
use quorum_store::opening::store_accepted_rows;
use quorum_store::record::{skipped, tensorboard};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir};
use quorum_store::settings::LOADER;
use quorum_store::upgrade;
use quorum_votes::evaluate::metrics_by_version;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;
use std::path::Path;
use std::sync::Arc;

/// The ledger's key for a model folder's relative path, as the user wrote it.
pub const MODEL_AS_GIVEN: &str = "model_as_given";

/// A run that can start.
pub struct Prepared {
    pub inputs: Arc<RunInputs>,
    pub ledger: Ledger,
    pub dir: RunDir,
    pub recovery: Recovery,
    pub history: History,
    pub run_id: String,
    pub epoch: u64,
    /// Notes on a new run's given and derived settings, one line each.
    pub notes: Vec<String>,
    /// Whether this command has taken the run over from another release.
    pub is_upgraded: bool,
}

impl Prepared {
    /// The same run in a new epoch, after something was written to its ledger.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub fn reopened(self) -> Result<Self, PrepareError> {
        let Self { inputs, ledger, dir, run_id, notes, is_upgraded, .. } = self;
        drop(ledger);
        let (ledger, history) = Ledger::open(&dir.ledger())?;
        let recovery = recover(&history, supervised_per_step(&inputs.config))?;
        Ok(Self { inputs, ledger, dir, recovery, epoch: history.epoch, history, run_id, notes, is_upgraded })
    }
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
    prepare_checked(sample_only, request, config, |_| Ok(())).await
}

/// As [`prepare_as`], but `check` may refuse the opened inputs before the run directory is made.
pub async fn prepare_checked(
    sample_only: Option<SampleOnly>,
    request: &RunRequest,
    mut config: RunConfig,
    check: impl FnOnce(&RunInputs) -> Result<(), PrepareError>,
) -> Result<Prepared, PrepareError> {
    let stored = match &request.resume {
        Some(dir) => Some(resume::stored_as(sample_only.is_some(), dir)?),
        None => None,
    };
    if let Some(stored) = &stored {
        resume::refuse_unusable_settings(stored, request, &config)?;
        config = resume::same_configuration(stored, config)?;
    }
    let is_resumed = stored.is_some();
    let trains = sample_only.is_none();
    if !is_resumed {
        refuse_other_results(Path::new(&config.run.dir))?;
    }
    user_files::check_reward_files(&config).map_err(PrepareError::Unfit)?;

    let requested_pixels = config.data.max_pixels;
    let requested_tiles = config.data.max_tiles;
    let OpenedInputs { mut inputs, hashes, has_accepted_rows, input_notes, unusual_settings } =
        open_inputs(config, stored.as_ref(), sample_only, request)?;
    inputs.has_derived_pixels = match &stored {
        Some(stored) => stored.has_meta(REQUESTED_PIXELS),
        None => inputs.config.data.max_pixels != requested_pixels || inputs.config.data.max_tiles != requested_tiles,
    };
    if trains && !is_resumed {
        prompts::check_template(request, &inputs.config, inputs.train()).map_err(PrepareError::Unfit)?;
    }
    check(&inputs)?;
    let mut notes = if is_resumed {
        Vec::new()
    } else if is_about_training(sample_only) {
        collect_notes(request, &inputs, input_notes, unusual_settings)
    } else {
        input_notes
    };
    let known_labels = if trains && !is_resumed { known::attach(&mut inputs)? } else { known::Attached::default() };
    notes.extend(known_labels.notes);
    if trains && !is_resumed {
        notes.extend(prompts::describe_first_prompt(&inputs));
    }

    let path = Path::new(&inputs.config.run.dir);
    let dir = if is_resumed { RunDir::open(path)? } else { RunDir::create(path)? };
    if let Some(stored) = &stored {
        resume::same_content(stored, &inputs, &hashes)?;
        notes.extend(resume::behind(stored)?);
    }
    let is_upgraded = trains && is_resumed && upgrade::adopt_unfinished_run(&dir, &inputs, &hashes, &mut notes).await?;
    dir.write(CONFIG, &inputs.config_toml)?;

    let run_id = match &stored {
        Some(stored) => stored.run_id.clone(),
        None => new_run_id(path),
    };
    if !has_accepted_rows && (is_upgraded || stored.as_ref().is_none_or(|stored| stored.has_digests(&hashes))) {
        store_accepted_rows(dir.path(), &run_id, &inputs)?;
    }
    if !is_resumed {
        let (teacher_writes, teacher_note) = teacher_run::import_answers(&inputs, &hashes)?;
        notes.extend(teacher_note);
        let mut writes = make_metadata(&run_id, request, &inputs, hashes)?;
        if inputs.has_derived_pixels {
            writes.push(Write::Meta { key: REQUESTED_PIXELS, value: requested_pixels.to_string() });
        }
        writes.extend(teacher_writes);
        writes.extend(known_labels.writes);
        Ledger::create(&dir.ledger(), &writes)?;
    }

    let (ledger, history) = Ledger::open(&dir.ledger())?;
    if !trains {
        ledger.commit(vec![Write::Meta { key: SAMPLE_ONLY, value: true.to_string() }]).await?;
    }
    notes.extend(mended(&history));
    if trains && is_resumed {
        notes.extend(user_files::describe_changes(&history, &inputs));
        notes.extend(known::resume(&mut inputs, dir.path(), &history)?);
    }

    let recovery = recover(&history, supervised_per_step(&inputs.config))?;
    align_files_with_ledger(&dir, &inputs, &history, &recovery)?;
    let epoch = history.epoch;
    Ok(Prepared { inputs: Arc::new(inputs), ledger, dir, recovery, history, run_id, epoch, notes, is_upgraded })
}

/// Opens and checks the model and data of a new run as [`prepare`] does, but writes nothing.
///
/// # Errors
/// The first problem found.
pub fn open_new_inputs(request: &RunRequest, config: RunConfig) -> Result<RunInputs, PrepareError> {
    refuse_other_results(Path::new(&config.run.dir))?;
    user_files::check_reward_files(&config).map_err(PrepareError::Unfit)?;
    let inputs = open_inputs(config, None, None, request)?.inputs;
    prompts::check_template(request, &inputs.config, inputs.train()).map_err(PrepareError::Unfit)?;
    Ok(inputs)
}

/// Refuses the directory of a new run if the run would replace or delete what another program has left there.
fn refuse_other_results(dir: &Path) -> Result<(), PrepareError> {
    // A run writes none of these before its ledger.
    const RESULTS: &str = "report.json metrics.jsonl timing.jsonl evaluations.jsonl eval-before.jsonl \
                           eval-after.jsonl set-aside.jsonl trace.json checkpoints";
    if dir.join(LEDGER).exists() || dir.join(CONFIG).exists() {
        return Ok(());
    }
    let has_content = |path: &Path| match std::fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => path.metadata().is_ok_and(|file| file.len() > 0),
    };
    match RESULTS.split_whitespace().find(|name| has_content(&dir.join(name))) {
        Some(name) => Err(PrepareError::Unfit(format!(
            "{} holds no run, and a new one would overwrite its `{name}`; choose another directory with --out",
            quorum_core::shell::path(dir)
        ))),
        None => Ok(()),
    }
}

/// The metadata of a new ledger: what identifies the run, and what an export of its model needs.
fn make_metadata(
    run_id: &str,
    request: &RunRequest,
    inputs: &RunInputs,
    hashes: Hashes,
) -> Result<Vec<Write>, PrepareError> {
    let mut writes = make_first_writes(run_id, inputs, hashes)?;
    let preset = LOADER.examine(request.config.as_deref(), &request.set).recipe.unwrap_or_default();
    writes.push(Write::Meta { key: resume::PRESET, value: preset.to_owned() });
    writes.extend(user_files::record(request, inputs));
    writes.extend(row_texts::record(inputs));
    writes.extend(decisions::record(&request.decisions));
    if let Some(value) = find_model_as_given(request, &inputs.config) {
        writes.push(Write::Meta { key: MODEL_AS_GIVEN, value });
    }
    Ok(writes)
}

/// The relative path that the user gave for the base model of a LoRA run.
fn find_model_as_given(request: &RunRequest, config: &RunConfig) -> Option<String> {
    if config.train.lora.rank == 0 {
        return None;
    }
    let given = LOADER.load(request.config.as_deref(), &request.set).ok()?.model.path;
    let is_same_folder = std::path::absolute(&given).is_ok_and(|path| path == Path::new(&config.model.path));
    (is_same_folder && given != config.model.path).then_some(given)
}

/// Rewrites the files that follow from the ledger, and removes the checkpoints that it does not name.
fn align_files_with_ledger(
    dir: &RunDir,
    inputs: &RunInputs,
    history: &History,
    recovery: &Recovery,
) -> Result<(), PrepareError> {
    dir.rewrite_metrics(&history.steps)?;
    let evaluations = metrics_by_version(&recovery.evaluations, inputs.questions());
    dir.rewrite_evaluation_metrics(&evaluations)?;
    if let Err(error) = tensorboard::begin(dir.path(), &history.steps, &evaluations) {
        tracing::warn!("the TensorBoard file cannot be written: {error}");
    }
    let skipped_rows = skipped::all(inputs, &history.quarantine);
    dir.write(skipped::FILE, &skipped::lines(&skipped_rows))?;
    dir.remove_unnamed_checkpoints(&recovery.checkpoints);
    Ok(())
}
