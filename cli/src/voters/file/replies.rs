//! A voter's file of replies that another program has stored: as text, as an API's whole response, or as the output of
//! OpenAI's Batch API. They are read as an endpoint's replies are.

use super::strays::describe_strays;
use super::table::{ANSWER, has_confidences};
use crate::voters::endpoint::object;
use anyhow::{bail, ensure};
use quorum_chat::read_stored_completion;
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::Record;
use quorum_data::dataset::{find_line_error, fold_column_name, is_cut_off, read_values, unwrap_typed_cell};
use quorum_data::schema::{Schema, SchemaField};
use quorum_preflight::prepare::matching::{FoundKeys, find_keys, match_lines};
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use serde_json::Value;
use std::path::Path;

/// The usual names of a column of replies, the likeliest first.
const REPLY: [&str; 6] = ["response", "reply", "completion", "output", "result", "content"];
/// With a schema, these may hold the whole object too.
const OBJECT: [&str; 4] = ["fields", "prediction", "answer", "json"];
/// The columns that may say that a line has failed.
const OUTCOME: [&str; 6] = ["error", "error_message", "refusal", "status", "success", "finish_reason"];

pub(super) struct StoredReplies<'a> {
    path: &'a Path,
    column: String,
    /// Each line's text, or why it has none.
    replies: Vec<Result<String, String>>,
    /// Each line's number in the file.
    lines: Vec<usize>,
    /// Whether its cells are a tool's objects, whose keys need not be the schema's.
    has_objects: bool,
}

/// The column that may hold replies, in a file with these `columns`.
fn choose_column<'a>(columns: &[String], schema: Option<&Schema>) -> anyhow::Result<Option<&'a str>> {
    let has_column = |name: &&str| columns.iter().any(|column| fold_column_name(column) == fold_column_name(name));
    if has_column(&"custom_id") && has_column(&"response") {
        return Ok(Some("response"));
    }
    if let Some(schema) = schema {
        let own_columns = schema.fields.iter().filter(|field| has_column(&field.name.as_str())).count();
        let mut names = ["response"].into_iter().chain(OBJECT).chain(REPLY).filter(|name| !schema.has_field(name));
        return Ok(names.find(has_column).filter(|_| 2 * own_columns < schema.fields.len()));
    }
    if ANSWER.iter().any(|name| *name != "response" && has_column(name)) {
        return Ok(None);
    }
    match Vec::from_iter(REPLY.into_iter().filter(has_column))[..] {
        [first, second, ..] if first != "response" => {
            bail!("its columns `{first}` and `{second}` may both hold the answers; name one as FILE#COLUMN")
        }
        ref found => Ok(found.first().copied()),
    }
}

impl<'a> StoredReplies<'a> {
    /// `None` if the file is a table of answers or of fields instead.
    pub fn read(path: &'a Path, named_column: Option<&str>, inputs: &RunInputs) -> anyhow::Result<Option<Self>> {
        let schema = inputs.train().schema();
        let columns = read_values(path, &[])?.columns;
        let column = if named_column.is_some() { named_column } else { choose_column(&columns, schema)? };
        let Some(column) = column else { return Ok(None) };

        let mut table = read_values(path, &[&[column][..], &OUTCOME].concat())?;
        let has_api_responses = table.rows.iter().any(|row| read_api_response(&row[0]).is_some());
        let is_batch = column == "response" && columns.iter().any(|name| name == "custom_id");
        for row in table.rows.iter_mut().filter(|_| schema.is_some() && !has_api_responses) {
            unwrap_typed_cell(&mut row[0]);
        }
        let has_objects = !has_api_responses && table.rows.iter().any(|row| row[0].is_object());
        let replies = Vec::from_iter(table.rows.iter().map(|row| read_line(&row[0], &row[1..])));
        let has_replies = match schema {
            Some(schema) => {
                let has_fields = |text: &String| schema.read_reply(text).is_some_and(|reply| !reply.values.is_empty());
                replies.iter().flatten().any(has_fields)
            }
            // A table of answers reads its column `response` alike, and knows confidences and scores.
            None => {
                let has_texts = table.rows.iter().all(|row| !row[0].is_object() && !row[0].is_array());
                has_texts && column != "response" && REPLY.contains(&column) && !has_confidences(&columns)
            }
        };
        let stored = Self { path, column: column.to_owned(), replies, lines: table.lines, has_objects };
        Ok((is_batch || has_api_responses || has_replies).then_some(stored))
    }

    /// Whether a tool has no key for this field in any line. Its lines then do not say that the field is absent.
    fn lacks_field(&self, field: &SchemaField) -> bool {
        let fold = |text: &str| text.to_lowercase().replace([' ', '_', '-', '.'], "");
        let key = format!("{}\":", fold(field.name.rsplit('.').next().unwrap_or_default()));
        self.has_objects && !self.replies.iter().flatten().any(|reply| fold(reply).contains(&key))
    }

    pub fn to_ballots(&self, inputs: &RunInputs) -> anyhow::Result<Ballots> {
        let data = inputs.train().input_rows();
        let FoundKeys { keys, note } =
            find_keys(self.path, data, std::slice::from_ref(&self.column)).map_err(anyhow::Error::msg)?;
        ensure!(keys.len() == self.replies.len(), "it changed while it was read; repeat the command");
        let matches = match_lines(&keys, data, Some(self.path)).require_any().map_err(anyhow::Error::msg)?;

        let mut ballots = Ballots::new();
        for (record, lines) in &matches.rows {
            let ballot = self.read_lines(inputs, record, lines)?;
            match inputs.train().schema() {
                Some(schema) => ballots.extend(object::split_by_field(inputs, schema, record, &ballot)),
                None => _ = ballots.insert(record.row, ballot),
            }
        }

        let mut notes = vec![format!("the replies in its column `{}` vote, {}", self.column, matches.describe_keys())];
        notes.extend(note);
        let fields = inputs.train().schema().map_or(&[][..], |schema| &schema.fields);
        for field in fields.iter().filter(|field| self.lacks_field(field)) {
            notes.push(format!("it has no key `{}`, so it does not vote on that field", field.name));
            let is_of_field = |cell: &&Record| cell.field.as_ref().is_some_and(|asked| asked.field.name == field.name);
            for cell in inputs.train().records().iter().filter(is_of_field) {
                ballots.remove(&cell.row);
            }
        }
        notes.extend(describe_strays(&matches));
        notes.extend(matches.warnings());
        for note in notes {
            notify(&format!("{}: {note}", shell::path(self.path)));
        }
        Ok(ballots)
    }

    /// A request that failed may have been repeated, so a row can have several lines.
    fn read_lines(&self, inputs: &RunInputs, record: &Record, lines: &[usize]) -> anyhow::Result<Ballot> {
        let read = |line: usize| match (&self.replies[line], inputs.train().schema()) {
            (Ok(text), Some(schema)) => object::read_reply(inputs, schema, record, text),
            (Ok(text), None) => read_answer(inputs, record, text),
            (Err(why), _) => Ballot::abstention(why),
        };
        let mut chosen_line = lines[0];
        let mut chosen = read(chosen_line);
        for &line in &lines[1..] {
            let ballot = read(line);
            if chosen.answer().is_none() {
                chosen_line = line;
                chosen = ballot;
            } else if ballot.answer().is_some() && ballot.answer() != chosen.answer() {
                bail!(
                    "lines {} and {} give one row different replies; keep one",
                    self.lines[chosen_line],
                    self.lines[line]
                );
            }
        }
        Ok(chosen)
    }
}

/// Reads a stored reply to a question without a schema. Scripts often store an exception's message in its place.
pub(super) fn read_answer(inputs: &RunInputs, record: &Record, text: &str) -> Ballot {
    let lower = text.to_lowercase();
    let is_error = text == "ERROR" || lower.starts_with("error:") || lower.starts_with("error code:");
    if is_error && inputs.listed_name(text).is_none() {
        return Ballot::abstention(format!("its line has the error `{}`", printable(text, 200)));
    }
    Ballot::from_reply(inputs, record, text)
}

/// The text of a line's reply, or why it has none. `outcome` has the cells of [`OUTCOME`].
fn read_line(reply: &Value, outcome: &[Value]) -> Result<String, String> {
    if let Some(text) = read_api_response(reply) {
        return text;
    }
    let to_text = |cell: &Value| cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
    let read_cell = |name: &str| {
        let cell = &outcome[OUTCOME.iter().position(|column| *column == name)?];
        Some(to_text(cell.get("message").unwrap_or(cell)))
    };
    if let Some(error) = find_line_error(read_cell) {
        return Err(format!("its line has the error `{}`", printable(&error, 200)));
    }
    if read_cell("finish_reason").is_some_and(|reason| is_cut_off(&reason)) {
        return Err("its reply was cut off".to_owned());
    }
    if reply.is_null() { Err("its line has no reply".to_owned()) } else { Ok(to_text(reply)) }
}

/// `None` if the cell holds no response of an API, but the reply itself.
fn read_api_response(cell: &Value) -> Option<Result<String, String>> {
    let parsed = cell.as_str().and_then(|text| serde_json::from_str::<Value>(text).ok());
    let response = parsed.as_ref().unwrap_or(cell);
    if let Some(status) = response["status_code"].as_u64().filter(|_| response.get("body").is_some()) {
        return Some(read_stored_completion(u16::try_from(status).unwrap_or(u16::MAX), &response["body"]));
    }
    let is_body = response["choices"][0]["message"].is_object() || response["object"] == "response";
    is_body.then(|| read_stored_completion(200, response))
}
