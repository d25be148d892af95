//! Opens a run's model and data, and fits its settings to them.

use super::PrepareError;
use super::choices;
use super::data::{self, RunData};
use super::fit::{fit, fit_positions};
use super::held_out;
use super::lengths::Ruler;
use super::model::{CheckedWeights, Hashes, check_weights};
use super::pixels::{PromptSet, fit_pixels};
use super::prompts::fit_suffix;
use super::request::RunRequest;
use super::responses::fit_to_responses;
use super::resume::Stored;
use super::thought::fit_thought;
use super::tiles::fit_tiles;
use super::unusual::{Known, describe_choices, describe_data, unusual};
use quorum_core::config::{self, RunConfig};
use quorum_core::reward::RewardSource;
use quorum_data::{Dataset, ImageCheck};
use quorum_model::Checkpoint;
use quorum_store::opening::AcceptedData;
use quorum_votes::choices::caption_tokens;
use quorum_votes::inputs::{Frozen, Model, RunInputs};
use quorum_votes::sample_only::SampleOnly;
use quorum_votes::vocabulary::Vocabulary;
use std::path::Path;

/// The model and data of a run, and what was learnt while opening them.
pub(super) struct OpenedInputs {
    pub inputs: RunInputs,
    pub hashes: Hashes,
    /// Whether the run has stored its rows already. The data has been held against them then, and not hashed.
    pub has_accepted_rows: bool,
    /// Notes on the data, and on the settings that were fitted to it and to the model.
    pub input_notes: Vec<String>,
    /// Warnings of settings that are probably unintended.
    pub unusual_settings: Vec<String>,
}

/// Opens the model and data. A resumed run keeps its configuration.
pub(super) fn open_inputs(
    mut config: RunConfig,
    stored: Option<&Stored>,
    sample_only: Option<SampleOnly>,
    request: &RunRequest,
) -> Result<OpenedInputs, PrepareError> {
    let is_resumed = stored.is_some();
    let trains = sample_only.is_none();
    let mut checkpoint = open_checkpoint(&config, sample_only)?;
    let early_weights = check_weights_early(&config, &checkpoint, trains)?;
    let mut input_notes = Vec::new();
    if !is_resumed {
        (config, input_notes) = fit_positions(config, checkpoint.processor.max_positions());
        if trains {
            input_notes.extend(held_out::fit_test(&mut config));
        }
    }

    let accepted = stored.and_then(|stored| stored.read_accepted_rows(&config));
    let image_check = accepted.as_ref().map_or(ImageCheck::Full, AcceptedData::to_image_check);
    let mut data = RunData::open(&config, sample_only, &image_check)?;
    let mut do_all_fit = false;
    if !is_resumed {
        input_notes.extend(fit_suffix(request, &mut config, &data.train));
        input_notes.extend(fit_to_responses(
            request,
            &mut config,
            &data.train,
            &mut data.test,
            &mut checkpoint.processor,
        )?);
        let sets = PromptSet::list(&config, Some(&data.train), data.test.as_ref());
        let fitted = fit_pixels(&mut config, &mut checkpoint.processor, &sets);
        input_notes.extend(fitted.note);
        do_all_fit = fitted.do_all_fit;
    }
    if !do_all_fit {
        data.keep_usable(&config, &Ruler::new(&config, &checkpoint.processor), accepted.as_ref())?;
    }
    // A voter may be unable to take some rows, which the others answer.
    if !is_resumed && !sample_only.is_some_and(SampleOnly::votes) {
        data.check_skipped(&config)?;
    }
    let RunData { mut train, mut test, .. } = data;
    let ruler = Ruler::new(&config, &checkpoint.processor);
    let held_out = if trains { held_out::take(&config, &mut train, &ruler)? } else { None };
    input_notes.extend(held_out.as_ref().map(|held_out| held_out.note.clone()));
    let held_out = held_out.and_then(|held_out| held_out.rows);
    if checkpoint.processor.is_contrastive()
        && let Some(questions) = &mut test
    {
        let tokens = caption_tokens(&config, questions, &checkpoint.processor)?;
        data::any_left(data::QUESTIONS, questions)?;
        checkpoint = checkpoint.pruned_to(tokens)?;
    }

    let CheckedWeights { trainable_bytes, frozen, mut hashes, files } = match early_weights {
        Some(weights) => weights,
        None => check_weights(&config, &checkpoint, trains)?,
    };
    hashes.extend(train.list_installed_fonts().map(|fonts| ("fonts", fonts)));
    hashes.extend(held_out.as_ref().map(|rows| ("held_out", rows.digest())));
    let has_accepted_rows = accepted.is_some();
    match stored.zip(accepted) {
        Some((stored, accepted)) => stored.verify_rows(&accepted, &train, test.as_ref())?,
        None => {
            hashes.push(("data_train", train.digest()));
            hashes.push(("data_test", test.as_ref().map(Dataset::digest).unwrap_or_default()));
        }
    }

    let processor = &checkpoint.processor;
    if !is_resumed {
        let (fitted, notes) = fit(config, train.input_rows().len() as u64);
        config = fitted;
        input_notes.extend(notes);
        let records = train.input_rows().records();
        input_notes.extend(super::general::fit_replay(&mut config, request, records, checkpoint.config.sees())?);
    }
    let questions = match &test {
        Some(test) if train.is_empty() => test,
        _ => &train,
    };
    input_notes.extend(fit_tiles(&mut config, processor, questions));
    if !is_resumed {
        input_notes.extend(fit_thought(&mut config, processor));
    }
    input_notes.extend(describe_questions(&config, &train, test.as_ref(), sample_only));

    let mut unusual_settings = Vec::new();
    if !is_resumed && is_about_training(sample_only) {
        let parameters = checkpoint.layout.total() as u64;
        let known = Known { parameters, processor, train: train.input_rows(), test: test.as_ref() };
        unusual_settings = unusual(&config, &known);
    }

    let model = Model { weight_files: files, ..build_model(checkpoint, trainable_bytes, frozen) };
    let toml = config::to_toml(&config)?;
    let mut inputs = RunInputs::new(config, toml, train, test, model);
    inputs.sample_only = sample_only;
    if let Some(rows) = held_out {
        inputs.set_held_out(rows);
    }
    if trains {
        input_notes.extend(attach_row_details(&mut inputs)?);
    }
    choices::check(&inputs)?;
    Ok(OpenedInputs { inputs, hashes, has_accepted_rows, input_notes, unusual_settings })
}

/// Adds the labels that are only charted, and the columns that reward functions get.
/// Training does not depend on those labels, so a fault in them is only a warning.
fn attach_row_details(inputs: &mut RunInputs) -> Result<Option<String>, PrepareError> {
    if inputs.config.rollout.reward == RewardSource::Function {
        let labels = data::optional_answer_column(&inputs.config);
        let rows = inputs.train().read_source_rows(&labels);
        inputs.source_rows = rows.map_err(|error| PrepareError::data("data.train", error))?;
        if let Some(test) = inputs.test().filter(|_| inputs.config.validates_by_function()) {
            let rows = test.read_source_rows(&labels);
            inputs.test_source_rows = rows.map_err(|error| PrepareError::data("data.test", error))?;
        }
    }
    match data::read_audit_labels(&inputs.config, inputs.train()) {
        Ok(labels) => inputs.audit_labels = labels,
        Err(error) => return Ok(Some(format!("warning: data.train_labels is not charted: {error}"))),
    }
    Ok(None)
}

/// Whether the run trains, or tries out the settings of one that will.
pub(super) fn is_about_training(sample_only: Option<SampleOnly>) -> bool {
    matches!(sample_only, None | Some(SampleOnly::Probe))
}

fn open_checkpoint(config: &RunConfig, sample_only: Option<SampleOnly>) -> Result<Checkpoint, PrepareError> {
    let checkpoint = Checkpoint::open_cached(Path::new(&config.model.path), &config.cache)?.configured(config)?;
    if checkpoint.processor.is_contrastive() && !sample_only.is_some_and(SampleOnly::votes) {
        return Err(PrepareError::Unfit(format!("model.path: {}", quorum_hub::ONLY_VOTES)));
    }
    Ok(checkpoint)
}

/// Reports bad weights before the data is read, which can take minutes. A contrastive model must first be pruned to the
/// data's captions, so only the headers of its files are checked, and the result is `None`.
fn check_weights_early(
    config: &RunConfig,
    checkpoint: &Checkpoint,
    trains: bool,
) -> Result<Option<CheckedWeights>, PrepareError> {
    if checkpoint.processor.is_contrastive() {
        checkpoint.stored()?;
        return Ok(None);
    }
    check_weights(config, checkpoint, trains).map(Some)
}

/// Notes on how the data and the list of answers were read.
fn describe_questions(
    config: &RunConfig,
    train: &Dataset,
    test: Option<&Dataset>,
    sample_only: Option<SampleOnly>,
) -> Vec<String> {
    let mut notes = match sample_only {
        None | Some(SampleOnly::Evaluation) => describe_data(Some(train), test),
        Some(SampleOnly::Greedy | SampleOnly::Vote) => describe_data(test, None),
        // These read a file that their command wrote, and it has printed the notes on the user's data.
        Some(_) => Vec::new(),
    };
    if sample_only.is_none_or(|kind| config.eval.scores && !kind.votes()) {
        notes.extend(describe_choices(&config.data));
    }
    notes
}

fn build_model(checkpoint: Checkpoint, trainable_bytes: u64, frozen: Option<Frozen>) -> Model {
    let vocabulary = Vocabulary {
        size: checkpoint.config.text.vocab_size,
        forbidden: checkpoint.processor.forbidden_tokens(),
        stop: checkpoint.processor.stop_tokens().to_vec(),
    };
    Model {
        side_files: checkpoint.side_files().clone(),
        weights_bytes: trainable_bytes,
        frozen,
        processor: Some(checkpoint.processor),
        vocabulary: Some(vocabulary),
        weight_files: Vec::new(),
    }
}
