//! With a schema, an endpoint is asked once an image, and replies with an object of all fields.

use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::Schema;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use quorum_votes::reply::{find_fields, strip_markup};
use serde_json::Value;

/// A ballot on the whole image, whose answer is the object without any keys that the schema lacks. Its error
/// says why a field is missing from it.
pub(in crate::voters) fn read_reply(inputs: &RunInputs, schema: &Schema, image: &Record, reply: &str) -> Ballot {
    let fields = match find_fields(schema, reply) {
        Ok(fields) => fields,
        Err(why) => return Ballot::abstention(why),
    };
    let faults = Vec::from_iter(fields.faults.iter().map(|fault| printable(fault, 300)));
    let fault = (!faults.is_empty()).then(|| faults.join("; "));
    let answers = vec![(Value::Object(fields.values).to_string(), 1.0)];
    let whole = Ballot { answers, error: fault, ..Ballot::default() };
    let by_field = split_by_field(inputs, schema, image, &whole);
    if by_field.values().all(|ballot| ballot.answer().is_none()) {
        let excerpt = printable(&strip_markup(reply), 80);
        let mut lists = schema.questions.iter().filter(|question| question.field.items().is_some());
        let of_list = lists.find_map(|list| by_field.get(&list.cell_in(image.input_row()).0)?.error.clone());
        let why = whole.error.or(of_list).unwrap_or_else(|| format!("`{excerpt}` has no field of the schema's types"));
        return Ballot::abstention(why);
    }
    whole
}

/// The ballots on an image's cells, from that on the whole image.
pub(in crate::voters) fn split_by_field(
    inputs: &RunInputs,
    schema: &Schema,
    image: &Record,
    whole: &Ballot,
) -> Ballots {
    let object: Value = whole.answer().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    let mut ballots = Ballots::new();
    for (field, cells) in schema.by_field(inputs.train().cells_in(image.input_row())) {
        let field_ballots = match object.get(&field.name) {
            Some(value) => Ballot::from_value(inputs, field, cells, value, 1.0),
            None => {
                let reason = whole.error.as_deref().unwrap_or("it left the field out");
                vec![Ballot::abstention(select_fault(reason, &field.name)); cells.len()]
            }
        };
        ballots.extend(cells.iter().map(|cell| cell.row).zip(field_ballots));
    }
    ballots
}

/// The fault that names this field, or else all of them.
fn select_fault<'a>(faults: &'a str, field: &str) -> &'a str {
    let is_about_field = |fault: &&str| fault.starts_with("it") && fault.contains(&format!("`{field}`"));
    faults.split("; ").find(is_about_field).unwrap_or(faults)
}
