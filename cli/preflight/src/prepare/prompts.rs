//! Helps the user to see that the model gets the prompt that was meant.

use super::lengths::Followed;
use super::request::RunRequest;
use super::sample::some;
use quorum_core::answer::asks_for_format;
use quorum_core::config::{self, RunConfig};
use quorum_core::reward::RewardSource;
use quorum_core::{Task, TaskKind};
use quorum_data::template::Template;
use quorum_data::{Dataset, Record};
use quorum_votes::inputs::RunInputs;

/// Characters that are shown of each end of a long prompt.
const SHOWN: usize = 600;
/// Signs that a template was meant to go with the questions: other languages' placeholders, and requests for a format.
const SIGNS: [&str; 15] = [
    "{question",
    "{ question",
    "{content",
    "{problem",
    "{prompt",
    "{}",
    "{0}",
    "$question",
    "<question>",
    "%s",
    "\\boxed",
    "<answer>",
    "<think>",
    "####",
    "step by step",
];

/// Rows that are looked at, evenly spaced over the data.
const SAMPLE: usize = 200;
/// The suffix is dropped if one row in this many asks for a format. Fewer may just speak of one.
const ASKING_ROWS: usize = 10;

/// A reward function reads the format that its prompts ask for, so these do not get the default suffix. Returns a note
/// either way.
pub fn fit_suffix(request: &RunRequest, config: &mut RunConfig, train: &Dataset) -> Option<String> {
    let is_default = || !config::list_given_keys(request.config.as_deref(), &request.set).contains("data.suffix");
    let suffix = quorum_data::prompt("", &config.data.suffix);
    if config.rollout.reward != RewardSource::Function || suffix.is_empty() || train.is_empty() || !is_default() {
        return None;
    }
    let asks = |record: &&Record| {
        asks_for_format(&record.question) || asks_for_format(record.system.as_ref().unwrap_or(&config.template.system))
    };
    if ASKING_ROWS * some(train, SAMPLE).filter(asks).count() < train.len().min(SAMPLE) {
        let suffix = suffix.trim();
        return Some(format!("Quorum adds \"{suffix}\" to each prompt; to add nothing, set data.suffix = \"\""));
    }
    config.data.suffix.clear();
    Some("the prompts ask for a format of their own, so Quorum adds no instruction (data.suffix)".to_owned())
}

/// Refuses a template that replaces the data's questions, if it reads as an addition to them.
pub(crate) fn check_template(request: &RunRequest, config: &RunConfig, data: &Dataset) -> Result<(), String> {
    let Some(column) = data.replaced_column() else { return Ok(()) };
    if request.has_fixed_question {
        return Ok(());
    }
    let text = Template::fixed_text(&config.data.template).to_lowercase();
    if !SIGNS.iter().any(|sign| text.contains(sign)) {
        return Ok(());
    }
    Err(format!(
        "data.template lacks {{question}}, so the model would never see the questions in column `{column}`. Put \
         {{question}} into it, or give an instruction as data.suffix. If every row is meant to get this one question, \
         use --question, or set data.question_column = \"none\""
    ))
}

/// The first prompt of the first step as the model gets it, with one token for each image.
pub(super) fn describe_first_prompt(inputs: &RunInputs) -> Option<String> {
    let record = inputs.record(Task { purpose: TaskKind::Train, step: 0, slot: 0 }).ok()?;
    let text = quorum_data::prompt(&record.question, &inputs.config.data.suffix);
    let turns = Followed::for_training(&inputs.config).make_turns(record, &text);
    let prompt = inputs.processor()?.render_turns(turns, record.images.len()).ok()?;
    let mut characters = Vec::from_iter(prompt.chars());
    if characters.len() > 2 * SHOWN {
        characters.splice(SHOWN..characters.len() - SHOWN, " […] ".chars());
    }
    let lines = String::from_iter(String::from_iter(characters).lines().flat_map(|line| ["\n  | ", line]));
    Some(format!("the first prompt (row {}):{lines}", record.row))
}
