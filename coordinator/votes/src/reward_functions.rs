//! `rollout.reward = "function"`: starts the Python program that calls the user's functions, and gives it a group's
//! row and ground truth. `reward_functions.py` knows the signatures of EasyR1, verl and TRL.
//!
//! With `rollout.ground_truth=majority`, the majority answer replaces the label in the row's columns, and takes its
//! form, such as a list or `#### 18`. In data without labels, it is plain text. A group without a majority is dropped.
//! By default, the ground truth is the row's label as the data has it. The run says which of them it uses.
//!
//! As in TRL, completions are lists of messages if the column `prompt` has a conversation. Without that column, they
//! are strings on which `completion[0]["content"]` works too. A class, as ms-swift has them, is instantiated without
//! arguments. In TRL's signature, a reward of `None` adds nothing, and a response that no function scores
//! gets the mean of the others. `rollout.reward_kwargs` holds further arguments, as a JSON object.

use crate::inputs::RunInputs;
use crate::program::start_guard;
use crate::program_client::{ProgramClient, Wording};
use crate::reward_code::RewardCode;
use quorum_cluster::logging::notify;
use quorum_cluster::process::{ask, python};
use quorum_core::Group;
use quorum_core::answer::Label;
use quorum_core::config::{CompletionForm, GroundTruth, RunConfig};
use quorum_core::reward::RewardFunction;
use quorum_data::dataset::SourceRow;
use quorum_data::{Dataset, Record};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

const PROGRAM: &str = include_str!("reward_functions.py");
/// Runs before the program in a run, and changes how Python imports.
const KEEPER: &str = include_str!("reward_code.py");
/// Where the functions' output and tracebacks go, in RUN_DIR/logs.
const LOG: &str = "reward.log";
const WITHOUT_VALIDATION: &str = "or measure accuracy alone, with eval.rewards = false";
const OPEN_FORM: &str = "note: the data has no column `prompt`, so reward functions get each completion as a string, of \
                         which [0][\"content\"] works too; for lists of messages, set rollout.completion_form=messages";
/// A run with a trial checks its functions twice.
static NOTE_OF_FORM: Once = Once::new();
/// The columns in which functions look for the ground truth, beside `data.answer_column`.
const LABEL_COLUMNS: &str = "answer answers solution solutions ground_truth label labels target gt gt_answer \
                             gt_answers gold_answer correct_answer final_answer multiple_choice_answer answer_key \
                             correct_option";
/// Where a row may have those columns, as JSON pointers.
const LABEL_PLACES: [&str; 3] = ["", "/extra_info", "/reward_model"];

/// The settings go into the environment, where other users cannot read them as they can a command line.
fn make_command(settings: &Value) -> Command {
    let mut command = python();
    command.args(["-c", PROGRAM]).env("QUORUM_REWARD", settings.to_string());
    command
}

fn make_settings(config: &RunConfig) -> Value {
    let kwargs = serde_json::from_str(&config.rollout.reward_kwargs).unwrap_or_else(|_| json!({}));
    let adds_vote = RewardFunction::find_majority_weight(config).is_some();
    json!({
        "functions": RewardFunction::list(config),
        "kwargs": kwargs,
        "steps": config.run.steps,
        "adds_vote": adds_vote,
        "form": config.rollout.completion_form,
    })
}

fn describe_keeper(code: &RewardCode) -> Value {
    json!({"source": KEEPER, "folder": code.open().to_string_lossy()})
}

/// Starts a copy at once, so that the run keeps the functions as they are now.
pub(super) fn connect(config: &RunConfig, code: &RewardCode, logs: &Path) -> ProgramClient {
    let mut settings = make_settings(config);
    settings["keeper"] = describe_keeper(code);
    let remedy = format!("logs/{LOG} has its output; fix it and resume");
    let wording = Wording { name: "the reward function".to_owned(), remedy };
    let launch = Box::new(move || Ok(make_command(&settings)));
    // A function may wait for each response in turn, as TRL's `accuracy_reward` does. One more share is for its start.
    let responses = config.rollout.group_size.max(config.eval.samples);
    let seconds = config.rollout.reward_seconds * f64::from(responses + 1);
    let client = ProgramClient::from_launch(launch, wording, seconds, logs, LOG);
    client.start_early();
    client
}

/// Imports the functions, and checks that the data has what they ask for. Does nothing in a run without any.
///
/// # Errors
/// What is wrong, and the fix.
pub fn check(inputs: &RunInputs) -> Result<(), String> {
    check_rows(&ScoredRows::for_training(inputs))?;
    ScoredRows::for_validation(inputs).map_or(Ok(()), |rows| check_rows(&rows))
}

fn check_rows(rows: &ScoredRows) -> Result<(), String> {
    let config = rows.config;
    let records = rows.data.records();
    let Some(first) = records.first().filter(|_| !RewardFunction::list(config).is_empty()) else { return Ok(()) };
    let mut settings = make_settings(config);
    // The names are enough, and a whole row could exceed the size of a variable.
    let columns = rows.read_columns(first.row);
    let names = columns.as_object().into_iter().flatten().map(|(name, _)| (name.clone(), Value::Null));
    settings["check"] = Value::Object(names.collect());
    // A run that goes on from another has its copies already.
    let code = RewardCode::from_config(config);
    if code.folder().is_dir() {
        settings["keeper"] = describe_keeper(&code);
    }

    let timeout = Duration::from_secs_f64(2.0 * config.rollout.reward_seconds);
    // An import may start processes, which end with the guard.
    let guard = start_guard(None).map_err(|error| format!("cannot start the reward function: {error}"))?;
    let mut command = make_command(&settings);
    command.process_group(guard.id().cast_signed());
    let reply = ask(&mut command, timeout).map_err(|why| match why {
        _ if why.contains("(os error 2)") => "--reward needs Python, and python3 is not on PATH".to_owned(),
        _ if why.contains("did not finish") => format!("importing the reward function: {why} (rollout.reward_seconds)"),
        _ if rows.is_test => format!("on data.test, the reward function {why}; {WITHOUT_VALIDATION}"),
        _ => format!("the reward function {why}"),
    })?;
    let takes: Value = serde_json::from_str(&reply).unwrap_or_default();
    let is_form_open = config.rollout.completion_form == CompletionForm::Auto && columns["prompt"].is_null();
    if takes["completions"] == true && is_form_open && !rows.is_test {
        NOTE_OF_FORM.call_once(|| notify(OPEN_FORM));
    }
    if takes["truth"] != true || rows.truth != GroundTruth::Label {
        return Ok(());
    }
    match records.iter().find(|record| rows.find_label(record.row, &rows.read_columns(record.row)).is_null()) {
        None => Ok(()),
        Some(record) if rows.is_test => Err(format!(
            "data.test {}, and the reward function takes a ground truth; name the labels with data.answer_column",
            rows.data.describe_row(record.row, "no label")
        )),
        Some(record) => Err(format!(
            "data.train {}, and the reward function takes a ground truth. To give it the group's majority, which needs \
             no labels, add --set rollout.ground_truth=majority; to give it none, --set rollout.ground_truth=none; or \
             name the labels with data.train_labels or data.answer_column, which may be a path such as \
             conversations[1].value",
            rows.data.describe_row(record.row, "no label")
        )),
    }
}

/// The rows whose responses the functions score.
pub(super) struct ScoredRows<'a> {
    config: &'a RunConfig,
    data: &'a Dataset,
    source_rows: &'a HashMap<u64, SourceRow>,
    truth: GroundTruth,
    is_test: bool,
}

impl<'a> ScoredRows<'a> {
    pub fn for_training(inputs: &'a RunInputs) -> Self {
        let config = &inputs.config;
        let truth = config.rollout.ground_truth;
        Self { config, data: inputs.train(), source_rows: &inputs.source_rows, truth, is_test: false }
    }

    /// `None` if the functions do not score held-out rows. These have labels, also if the run learns without any.
    pub fn for_validation(inputs: &'a RunInputs) -> Option<Self> {
        let config = &inputs.config;
        let data = inputs.test().filter(|_| config.validates_by_function() && inputs.sample_only.is_none())?;
        let truth = if config.gives_function(GroundTruth::None) { GroundTruth::None } else { GroundTruth::Label };
        Some(Self { config, data, source_rows: &inputs.test_source_rows, truth, is_test: true })
    }

    pub fn find_record(&self, row: u64) -> Option<&'a Record> {
        self.data.by_row(row)
    }

    /// Adds the row's columns and the ground truth to a group's request.
    /// Returns false if the group is dropped, because it has no majority to serve as the ground truth.
    pub fn complete_request(&self, request: &mut Value, group: &Group) -> bool {
        let mut columns = self.read_columns(group.prompt);
        let majority = group.vote.winner().filter(|_| self.truth == GroundTruth::Majority);
        let truth = match (self.truth, majority) {
            (GroundTruth::Label, _) => self.find_label(group.prompt, &columns),
            (GroundTruth::Majority, Some(winner)) => {
                write_like(&self.find_label(group.prompt, &columns), &winner.example)
            }
            (GroundTruth::Majority, None) => return false,
            (GroundTruth::None, _) => Value::Null,
        };

        // A function may read its ground truth from a column, and must not find another one there.
        if self.truth != GroundTruth::Label || self.has_separate_labels() {
            let replace =
                |cell: &Value| majority.map_or_else(|| truth.clone(), |winner| write_like(cell, &winner.example));
            self.replace_labels(group.prompt, &mut columns, replace);
        }
        request["columns"] = columns;
        request["ground_truth"] = truth;
        request["system"] = json!(self.find_record(group.prompt).and_then(|record| record.system.as_deref()));
        request["token_ids"] = json!(Vec::from_iter(group.completions.iter().map(|response| &response.tokens)));
        true
    }

    /// The row's columns, with null in those that are known to hold its label.
    pub fn read_without_labels(&self, row: u64) -> Value {
        let mut columns = self.read_columns(row);
        self.replace_labels(row, &mut columns, |_| Value::Null);
        columns
    }

    fn replace_labels(&self, row: u64, columns: &mut Value, replace: impl Fn(&Value) -> Value) {
        let own_column = self.find_label_column(row).map(to_pointer);
        let in_place = |place| LABEL_COLUMNS.split_whitespace().map(move |name| format!("{place}/{name}"));
        for pointer in LABEL_PLACES.into_iter().flat_map(in_place).chain(own_column) {
            if let Some(cell) = columns.pointer_mut(&pointer) {
                *cell = replace(cell);
            }
        }
    }

    fn has_separate_labels(&self) -> bool {
        let data = &self.config.data;
        let has_file = !data.train_labels.is_empty() && data.train_labels != data.train;
        !self.is_test && self.truth == GroundTruth::Label && has_file
    }

    fn read_columns(&self, row: u64) -> Value {
        let columns = self.source_rows.get(&row).and_then(|row| serde_json::from_str(&row.columns).ok());
        columns.unwrap_or_else(|| json!({}))
    }

    fn find_label_column(&self, row: u64) -> Option<&'a str> {
        self.source_rows.get(&row)?.answer_column.as_deref()
    }

    /// The label as the data has it, markup included, since a function was written for that. Null if there is none.
    fn find_label(&self, row: u64, columns: &Value) -> Value {
        let column = self.find_label_column(row);
        let cell = column.and_then(|name| columns.get(name).or_else(|| columns.pointer(&to_pointer(name))));
        if let Some(cell) = cell.filter(|cell| !cell.is_null() && !self.has_separate_labels()) {
            return cell.clone();
        }
        let answers = self.find_record(row).and_then(|record| record.answer.as_deref()).map(Label::answers);
        match answers.as_deref() {
            Some([one]) => json!(one),
            several => json!(several),
        }
    }
}

/// The majority's `answer` in the form of the `label` that it replaces, since a function was written for that form.
/// Nothing of the label's content is kept.
fn write_like(label: &Value, answer: &str) -> Value {
    let parsed = || serde_json::from_str::<Value>(answer).ok();
    match label {
        Value::String(text) if text.contains("<answer>") => format!("<answer>{answer}</answer>").into(),
        Value::String(text) if text.contains("####") => format!("#### {answer}").into(),
        Value::String(text) if text.contains("\\boxed{") => format!("\\boxed{{{answer}}}").into(),
        Value::Array(items) if items.iter().all(Value::is_string) => json!([answer]),
        Value::Array(_) => parsed().filter(Value::is_array).unwrap_or_else(|| answer.into()),
        Value::Number(_) => parsed().filter(Value::is_number).unwrap_or_else(|| answer.into()),
        Value::Object(fields) if fields.len() == 1 => {
            Value::Object(fields.iter().map(|(key, inner)| (key.clone(), write_like(inner, answer))).collect())
        }
        _ => answer.into(),
    }
}

/// `a.b[0]` as the JSON pointer `/a/b/0`.
fn to_pointer(column: &str) -> String {
    format!("/{}", column.replace(['.', '['], "/").replace(']', ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_takes_the_form_of_a_label_and_none_of_its_content() {
        for (label, answer, expected) in [
            (json!("Nine and nine. #### 18"), "17", json!("#### 17")),
            (json!("<think>a</think><answer> 18 </answer>"), "17", json!("<answer>17</answer>")),
            (json!("So \\boxed{18}."), "17", json!("\\boxed{17}")),
            (json!({"target": ["18", "eighteen"]}), "17", json!({"target": ["17"]})),
            (json!([10, 20]), "[1, 2]", json!([1, 2])),
            (json!(18), "17", json!(17)),
            (json!(18), "many", json!("many")),
            (Value::Null, "17", json!("17")),
        ] {
            assert_eq!(write_like(&label, answer), expected);
        }
    }
}
