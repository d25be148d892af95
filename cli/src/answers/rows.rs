//! One result per input row. The sample-only run joins its data with the ledger and saves the rows in its directory for
//! the command to load.

use crate::runs::json::read_json;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::TaskKind;
use quorum_core::spelling::names::natural;
use quorum_core::vote::vote_with;
use quorum_data::schema::Schema;
use quorum_data::{Dataset, IMAGE_PLACEHOLDER};
use quorum_output::table::Column;
use quorum_store::ledger::History;
use quorum_store::record::images::{joined, relative};
use quorum_store::record::skipped;
use quorum_store::rundir::RunDir;
use quorum_votes::evaluate::Graded;
use quorum_votes::inputs::RunInputs;
use quorum_votes::scores::low_coverage;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

const FILE: &str = "answers.json";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    /// Zero-based index in the input.
    pub row: u64,
    pub id: Option<String>,
    /// Names of the images, separated by `; `.
    pub image: Option<String>,
    pub question: Option<String>,
    /// The greedy response, the answer extracted from it, and `stop` or `length`.
    pub response: Option<String>,
    pub answer: Option<String>,
    pub finish_reason: Option<String>,
    /// The answer's id in `data.choice_ids`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_id: Option<String>,
    /// The most frequent sampled answer, unless there is a tie, and its share of all samples.
    pub vote: Option<String>,
    pub agreement: Option<f64>,
    /// If choices were scored: the answer's probability, and the probabilities of the likeliest choices by name.
    pub probability: Option<f64>,
    pub probabilities: Option<serde_json::Value>,
    /// Why the response or the vote is missing.
    pub error: Option<String>,
}

/// The columns that identify a result's input row.
pub(crate) fn input_columns<R: AsRef<Row>>() -> Vec<(&'static str, Column<'static, R>)> {
    vec![
        ("row", Column::Whole(|r| r.as_ref().row)),
        ("id", Column::text(|r: &R| r.as_ref().id.clone())),
        ("image", Column::text(|r: &R| r.as_ref().image.clone())),
        ("question", Column::text(|r: &R| r.as_ref().question.clone())),
    ]
}

impl AsRef<Self> for Row {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// The columns of the file that `answer` writes.
pub(crate) fn answer_columns(rows: &[Row], with_votes: bool) -> Vec<(&'static str, Column<'static, Row>)> {
    let text = |get: fn(&Row) -> &Option<String>| Column::text(move |row| get(row).clone());
    let mut columns = input_columns();
    columns.extend([("response", text(|r| &r.response)), ("answer", text(|r| &r.answer))]);
    if rows.iter().any(|row| row.answer_id.is_some()) {
        columns.push(("answer_id", text(|r| &r.answer_id)));
    }
    if rows.iter().any(|row| row.probability.is_some()) {
        columns.push(("probability", Column::Real(|r| r.probability)));
        columns.push(("probabilities", Column::Json(|r| r.probabilities.clone())));
    }
    if with_votes {
        columns.extend([("vote", text(|r| &r.vote)), ("agreement", Column::Real(|r| r.agreement))]);
    }
    columns.extend([("finish_reason", text(|r| &r.finish_reason)), ("error", text(|r| &r.error))]);
    columns
}

/// The columns that `answer` writes with a schema: a typed column for each field instead of `question` and `answer`.
pub(crate) fn field_columns<'a>(schema: &'a Schema, with_votes: bool) -> Vec<(&'a str, Column<'a, Row>)> {
    let mut columns: Vec<(&str, Column<Row>)> = answer_columns(&[], with_votes);
    // A field replaces a column with its name.
    let is_field = |name: &str| {
        schema.fields.iter().any(|field| field.top_key() == name) || name == "id" && schema.has_field(name)
    };
    columns.retain(|(name, _)| !["question", "answer"].contains(name) && !is_field(name));

    let typed = schema.fields.iter().map(|field| {
        let value = |row: &Row| {
            let object: Option<Value> = row.answer.as_deref().and_then(|json| serde_json::from_str(json).ok());
            object.map(|object| object[&field.name].clone()).unwrap_or_default()
        };
        (field.name.as_str(), Column::Typed(field.column_type(), Box::new(value)))
    });
    let after_image = columns.iter().position(|(name, _)| *name == "image").map_or(0, |at| at + 1);
    columns.splice(after_image..after_image, typed);
    columns
}

/// Converts to `f64` via the decimal text, to avoid spurious digits.
fn widen(p: f32) -> Option<f64> {
    p.to_string().parse().ok()
}

/// Writes the rows of a complete run.
pub(crate) fn save(run_inputs: &RunInputs, history: &History, dir: &RunDir) -> anyhow::Result<()> {
    let mut rows = run_inputs.test().map(list_input_rows).unwrap_or_default();
    for failed in &history.quarantine {
        if let Some(row) = rows.get_mut(&failed.row) {
            row.error = Some(skipped::quarantined(run_inputs, failed).reason);
        }
    }

    let mut coverage = Vec::new();
    for answered in history.evals.iter().filter(|e| TaskKind::named(&e.purpose).is_some_and(TaskKind::grades)) {
        let row = rows.get_mut(&answered.row).with_context(|| format!("the data has no row {}", answered.row))?;
        let graded: Graded = answered.read()?;
        if graded.tokens == 0 {
            // Placeholder for a failed prompt.
            continue;
        }
        if answered.purpose == TaskKind::EvalGreedy.name() {
            if let Some(scores) = &graded.scores {
                coverage.push(scores.coverage);
            }
            fill_in_greedy_answer(run_inputs, row, graded);
        } else {
            fill_in_vote(run_inputs, row, graded);
        }
    }
    if let Some(warning) = low_coverage(coverage) {
        notify(&format!("warning: {warning}"));
    }

    let rows: Vec<Row> = rows.into_values().collect();
    Ok(dir.write(FILE, &serde_json::to_string(&rows)?)?)
}

fn fill_in_greedy_answer(run_inputs: &RunInputs, row: &mut Row, graded: Graded) {
    let finish_reason = if graded.truncated > 0 { "length" } else { "stop" };
    row.finish_reason = Some(finish_reason.into());
    row.response = graded.tail.map(|text| text.trim().to_owned());

    let choices = graded.scores.map(|scores| scores.answers);
    let likeliest = choices.as_ref().and_then(|choices| choices.first());
    row.probability = likeliest.and_then(|(_, probability)| widen(*probability));
    row.probabilities = choices.map(|choices| choices.into_iter().map(|(name, p)| (name, widen(p))).collect());

    row.answer = graded.answers.into_iter().next().flatten();
    name_as_listed(run_inputs, row);
    if let Some(schema) = run_inputs.schema()
        && graded.valid == Some(0)
    {
        row.error = Some(describe_gaps(schema, row.answer.as_deref()));
    }
}

fn fill_in_vote(run_inputs: &RunInputs, row: &mut Row, graded: Graded) {
    row.vote = graded.vote;
    if let Some(agreement) = run_inputs.agreement_on_fields(&graded.answers) {
        row.agreement = widen(agreement);
        return;
    }
    let record = run_inputs.test().and_then(|data| data.by_row(row.row));
    let grader = run_inputs.grader(record);
    let top_votes = vote_with(&graded.answers, &run_inputs.config.vote, &grader).votes(0);
    row.agreement = Some(f64::from(top_votes) / graded.answers.len() as f64);
}

/// Why a response is no valid object, so that a field without a value is not taken for an absent one.
fn describe_gaps(schema: &Schema, answer: Option<&str>) -> String {
    let Some(answer) = answer else { return "the response is no JSON object with the schema's fields".to_owned() };
    let values = schema.to_values(&schema.read_labels(answer));
    let missing = schema.fields.iter().zip(values).filter(|(_, value)| value.is_none());
    let names = Vec::from_iter(missing.map(|(field, _)| field.name.as_str()));
    format!("the response has no fitting value for {}", names.join(", "))
}

/// Gives a listed answer its id and, if the model says it in other words than `red_apple`, the user's name.
fn name_as_listed(run_inputs: &RunInputs, row: &mut Row) {
    let data = &run_inputs.config.data;
    let Some(record) = run_inputs.test().and_then(|test| test.by_row(row.row)) else { return };
    if !run_inputs.uses_list(record) {
        return;
    }
    let Some(answer) = &row.answer else { return };
    let Some(name) = run_inputs.grader(Some(record)).choice(answer) else { return };

    row.answer_id = data.choice_id(&name).cloned();
    if natural(&name) != name {
        row.answer = Some(name);
    }
}

/// What [`save`] wrote, in input order.
pub(crate) fn load(run_dir: &Path) -> anyhow::Result<Vec<Row>> {
    read_json(&run_dir.join(FILE))
}

/// All rows of the data, usable or not.
pub(crate) fn list_input_rows(data: &Dataset) -> BTreeMap<u64, Row> {
    let make_row = |row: u64, id: &Option<String>, images: &[String], question: Option<&str>| {
        let image = joined(images.iter().map(|name| relative(name, data.path())));
        let question = question.map(|text| text.trim_start_matches(IMAGE_PLACEHOLDER).trim().to_owned());
        Row { row, id: id.clone(), image, question, ..Row::default() }
    };

    let mut rows = BTreeMap::new();
    for record in data.records() {
        let images: Vec<String> = record.images.iter().filter_map(|image| image.path.clone()).collect();
        rows.insert(record.row, make_row(record.row, &record.id, &images, Some(&record.question)));
    }
    for skipped in data.skipped() {
        let mut row = make_row(skipped.row, &skipped.id, &skipped.images, skipped.question.as_deref());
        row.error = Some(skipped.reason.clone());
        rows.insert(skipped.row, row);
    }
    rows
}
