//! Carries a person's labels over to a schema that has changed. A label stays with the field of its name, if it fits.

use crate::decisions::last_decisions;
use crate::stored_run::RowIndex;
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::schema::{ABSENT, CellNumber, ColumnFormat, FieldQuestion, Reading};
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use std::collections::{BTreeMap, HashMap, HashSet};

/// A journal keeps the name that a field had at the time. This moves its decisions to where their `copies` in the
/// ledger are, which have followed each change of the schema.
pub(super) fn follow_copies(mut decisions: Vec<KnownLabel>, copies: &[KnownLabel]) -> Vec<KnownLabel> {
    let identify = |label: &KnownLabel| Some((label.decided?, label.image_hash.clone()?, label.answer.clone()));
    let mut unclaimed = HashMap::<_, Vec<&KnownLabel>>::new();
    for copy in copies.iter().filter(|copy| copy.field.is_some()) {
        if let Some(identity) = identify(copy) {
            unclaimed.entry(identity).or_default().push(copy);
        }
    }
    // Several fields of an image may have got one answer at one time.
    let mut renamed = Vec::new();
    for decision in decisions.iter_mut().filter(|decision| decision.field.is_some()) {
        let Some(alike) = identify(decision).and_then(|identity| unclaimed.get_mut(&identity)) else { continue };
        match alike.iter().position(|copy| copy.field == decision.field) {
            Some(at) => decision.item.clone_from(&alike.remove(at).item),
            None => renamed.push(decision),
        }
    }
    for decision in renamed {
        if let Some(copy) = identify(decision).and_then(|identity| unclaimed.get_mut(&identity)?.pop()) {
            decision.item.clone_from(&copy.item);
            decision.field.clone_from(&copy.field);
        }
    }
    decisions
}

/// Moves the labels of a field whose question has changed to the cell with the same image and name. Returns the names
/// of those fields.
pub(super) fn follow_names(inputs: &RunInputs, rows: &RowIndex, labels: &mut [KnownLabel]) -> Vec<String> {
    let Some(schema) = inputs.train().schema() else { return Vec::new() };
    let mut lost = Vec::from_iter(labels.iter_mut().filter(|label| rows.by_item(&label.item).is_none()));
    if lost.is_empty() {
        return Vec::new();
    }
    let questions: HashMap<_, _> = schema.questions.iter().map(|question| (question.name(), question)).collect();
    let images: HashMap<_, _> = rows.keys().filter_map(|key| Some((key.image_hash.as_ref()?, key.row))).collect();
    let mut moved = Vec::new();
    for label in &mut lost {
        let Some(question) = label.field.as_ref().and_then(|name| questions.get(name)) else { continue };
        let Some(&any_cell) = label.image_hash.as_ref().and_then(|hash| images.get(hash)) else { continue };
        let CellNumber(cell) = question.cell_in(schema.row_with(CellNumber(any_cell)));
        if let Some(key) = rows.by_row(cell) {
            label.item.clone_from(&key.item);
            moved.push(question.field.name.clone());
        }
    }
    moved.sort();
    moved.dedup();
    moved
}

/// Warns of the labels of present images that are about no field of the schema.
pub(super) fn warn_of_lost_fields(labels: &[KnownLabel], rows: &RowIndex) -> Option<String> {
    let images: HashSet<_> = rows.keys().filter_map(|key| key.image_hash.as_ref()).collect();
    let mut lost = BTreeMap::<&str, u64>::new();
    for label in last_decisions(labels).into_values().filter(|label| rows.by_item(&label.item).is_none()) {
        if label.image_hash.as_ref().is_some_and(|hash| images.contains(hash)) {
            *lost.entry(label.field.as_deref().unwrap_or("another question")).or_default() += 1;
        }
    }
    let parts = Vec::from_iter(lost.iter().map(|(name, labels)| format!("{} of `{name}`", count(*labels, "label"))));
    (!parts.is_empty()).then(|| {
        format!(
            "warning: left out {}, as the schema has no such field; a field keeps its labels if its name or its \
             description stays",
            printable(&parts.join(", "), 300)
        )
    })
}

/// The labels that no longer fit their fields, and a warning of them.
#[derive(Default)]
pub struct Misfits {
    pub labels: Vec<KnownLabel>,
    pub warning: Option<String>,
}

/// Writes each label as its field now has it, and takes out those that are no value of the field. Earlier decisions on
/// such a cell go too, since the person has replaced them.
pub fn take_misfits(inputs: &RunInputs, rows: &RowIndex, labels: &mut Vec<KnownLabel>) -> Misfits {
    let Some(schema) = inputs.train().schema() else { return Misfits::default() };
    let mut reasons = HashMap::new();
    for label in labels.iter_mut().filter(|label| !label.skipped) {
        let Some((key, answer)) = rows.by_item(&label.item).zip(label.answer.as_ref()) else { continue };
        let question = schema.question_in(CellNumber(key.row));
        label.field = Some(question.name());
        let as_text = label.as_text.as_ref().filter(|_| question.field.is_free_text());
        match convert(question, as_text.unwrap_or(answer)) {
            Ok(answer) => {
                label.answer = Some(answer);
                reasons.remove(&label.item);
            }
            Err(why) => {
                reasons
                    .insert(label.item.clone(), (key.row, format!("`{}` of {}: {why}", question.name(), key.name())));
            }
        }
    }
    let warning = reasons.values().min().map(|(_, first)| {
        let number = count(reasons.len() as u64, "label");
        format!(
            "warning: left out {number} of a person's that the schema no longer allows, such as {first}; the run \
             keeps them for a schema that does"
        )
    });
    Misfits { labels: labels.extract_if(.., |label| reasons.contains_key(&label.item)).collect(), warning }
}

fn convert(question: &FieldQuestion, label: &str) -> Result<String, String> {
    if label == ABSENT {
        return Ok(question.absent_label().to_owned());
    }
    if let Some(label) = question.take_as_written(label) {
        return Ok(label);
    }
    if let Some(column) = question.field.items().and_then(|items| items.find_new_column(label)) {
        return Err(format!("its items have no `{column}`"));
    }
    let why = match question.interpret(label, ColumnFormat::default()) {
        Reading::Value(label) => return Ok(label),
        Reading::Failed(why) => why,
        _ => format!("is not {}", question.field.describe_type()),
    };
    Err(format!("`{}` {}", printable(label, 80), printable(&why, 300)))
}
