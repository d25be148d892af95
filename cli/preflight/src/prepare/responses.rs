//! Checks the responses that SFT learns, and fits to them the way in which the trained model is asked and read.

use super::PrepareError;
use super::answering::{Answering, Reading, choose_reading, choose_token_limit};
use super::decisions::read_key;
use super::request::RunRequest;
use super::sample::some;
use quorum_core::answer::{ExtractRule, Label, Notation, equivalent, extract};
use quorum_core::config::{self, DataSection, RunConfig};
use quorum_data::{Dataset, Record};
use quorum_model::Processor;
use std::path::Path;

/// Rows that are looked at, evenly spaced over the data.
const SAMPLE: usize = 1000;
const SENTENCE_WORDS: usize = 4;
const UNREADABLE: &str = "warning: the test's labels are short, and the responses do not mark their answer, so the \
                          accuracy is not measured, and GRPO will find no answers; end each response with \\boxed{…} or \
                          \"The answer is …\"";

/// Takes the labels as the responses of data that has no others. Skips the rows that are left without one.
pub(super) fn complete(config: &RunConfig, train: &mut Dataset) -> Result<(), PrepareError> {
    if train.records().iter().all(|record| record.response.is_none()) {
        match config.data.train_labels.as_str() {
            "" if train.is_image_folder() => train.find_labels().map_err(|e| PrepareError::data("data.train", e))?,
            "" => {}
            file => drop(train.attach_labels(Path::new(file)).map_err(|e| PrepareError::data("data.train_labels", e))?),
        }
    }
    if !train.records().iter().any(is_worked) {
        answer_with_labels(train);
    }
    if train.records().iter().all(|record| record.response.is_none()) {
        return Err(PrepareError::Unfit(format!(
            "data.train has no responses (column {}). Name their column with data.response_column, or, to learn the \
             model's own correct responses, use --recipe rejection_sampling",
            config.data.response_column
        )));
    }
    train.skip_where(|record| record.response.is_none().then(|| "no response".to_owned()));
    Ok(())
}

/// Whether the row has a response that is more than its label.
pub(super) fn is_worked(record: &Record) -> bool {
    let is_label = |response: &String| list_labels(record).iter().any(|label| label.trim() == response.trim());
    record.response.as_ref().is_some_and(|response| !is_label(response))
}

/// Gives each row without a response its most frequent label.
pub(super) fn answer_with_labels(data: &mut Dataset) {
    let answer = |record: &Record| {
        let labels = list_labels(record);
        let label = labels.iter().rev().max_by_key(|&label| labels.iter().filter(|&other| other == label).count());
        Record { response: record.response.as_ref().or(label).cloned(), ..record.clone() }
    };
    data.replace_records(data.records().iter().map(answer).collect());
}

fn list_labels(record: &Record) -> Vec<String> {
    record.answer.as_deref().map(|label| Label::references(label, Notation::default())).unwrap_or_default()
}

/// The trained model will answer as the data does. So the data decides how it is asked, how its answers are read and
/// how long they may be, wherever the user has left that open. Drops a `test` whose labels cannot be found in such
/// responses. Returns a note.
pub fn fit_to_responses(
    request: &RunRequest,
    config: &mut RunConfig,
    train: &Dataset,
    test: &mut Option<Dataset>,
    processor: &mut Processor,
) -> Result<Option<String>, PrepareError> {
    if !config.learns_responses() || train.is_empty() {
        return Ok(None);
    }
    let given = config::list_given_keys(request.config.as_deref(), &request.set);
    let sample = Vec::from_iter(some(train, SAMPLE));
    let responses = Vec::from_iter(sample.iter().filter_map(|record| record.response.as_deref()));
    let answering = describe(&responses, processor);

    let limit = choose_token_limit(&answering, config.rollout.max_new_tokens);
    let mut settings = vec![format!("rollout.max_new_tokens={limit}")];
    if !answering.boxes() && config.data.suffix == DataSection::default().suffix {
        // That instruction asks for a box.
        settings.push("data.suffix=".to_owned());
    }
    let mut note = None;
    if !answering.boxes() && !given.iter().any(|key| key.starts_with("vote.extract")) {
        let found = find_reading(&sample);
        let is_unreadable = found.is_none() && test.as_ref().is_some_and(|test| has_short_labels(test, &answering));
        if let Some(reading) = found.or_else(|| choose_reading(&answering)) {
            settings.extend(reading.settings);
            note = Some(format!("the data's responses show how the trained model will answer: {}", reading.reason));
        }
        if is_unreadable {
            config.eval.enabled = false;
            *test = None;
            note = Some(UNREADABLE.to_owned());
        }
    }
    settings.retain(|setting| !given.contains(read_key(setting)));
    *config = config::apply_settings(config, &settings)?;

    if let Some(system) = find_shared_system(train).filter(|_| config.template.system.is_empty()) {
        system.clone_into(&mut config.template.system);
        *processor = processor.with_template_options((&config.template).into());
    }
    Ok(note)
}

fn find_shared_system(train: &Dataset) -> Option<&str> {
    let first = train.records().first()?.system.as_deref()?;
    train.records().iter().all(|record| record.system.as_deref() == Some(first)).then_some(first)
}

/// The reading that finds most rows' labels in their responses, or a likely answer in rows without a label.
fn find_reading(sample: &[&Record]) -> Option<Reading> {
    let count_read = |rule: ExtractRule| {
        let is_read = |record: &Record| {
            let response = record.response.as_deref().unwrap_or_default();
            let labels = list_labels(record);
            let is_likely = labels.is_empty() && (rule.phrase || rule.last_number && ends_with_number(response));
            let is_right = |answer: &str| labels.iter().any(|label| equivalent(answer, label));
            extract(response, &rule).is_some_and(|answer| is_likely || is_right(&answer))
        };
        sample.iter().filter(|record| is_read(record)).count()
    };
    let boxed = ExtractRule::default();
    // Of those that read as many, the last wins.
    let readings = [
        (count_read(ExtractRule { last_number: true, ..boxed }), Reading::by_last_number()),
        (count_read(ExtractRule { whole: true, ..boxed }), Reading::as_whole()),
        (count_read(ExtractRule { phrase: true, ..boxed }), Reading::by_phrase()),
    ];
    let (rows, reading) = readings.into_iter().max_by_key(|(rows, _)| *rows)?;
    (2 * rows > sample.len()).then_some(reading)
}

/// Whether the response is a sentence that ends with a number, or with a number and its unit.
fn ends_with_number(response: &str) -> bool {
    let words = Vec::from_iter(response.split_whitespace());
    let is_number = |word: &&str| word.trim_start_matches(['$', '-', '*']).starts_with(|c: char| c.is_ascii_digit());
    words.len() >= SENTENCE_WORDS && words.iter().rev().take(2).any(is_number)
}

/// Whether the test's labels are too short to be whole responses of this kind.
fn has_short_labels(test: &Dataset, answering: &Answering) -> bool {
    let labels = Vec::from_iter(some(test, SAMPLE).flat_map(list_labels));
    let words: usize = labels.iter().map(|label| label.split_whitespace().count()).sum();
    answering.words >= (SENTENCE_WORDS * words) as f64 / labels.len().max(1) as f64
}

fn describe(responses: &[&str], processor: &Processor) -> Answering {
    let mean = |total: usize| total as f64 / responses.len().max(1) as f64;
    let lengths = Vec::from_iter(responses.iter().filter_map(|text| Some(processor.encode_text(text).ok()?.len())));
    Answering {
        boxed: mean(responses.iter().filter_map(|text| extract(text, &ExtractRule::default())).count()),
        words: mean(responses.iter().map(|text| text.split_whitespace().count()).sum()),
        tokens: mean(lengths.iter().sum()),
        most_tokens: lengths.into_iter().max().unwrap_or(0) as u64,
        ..Answering::default()
    }
}
