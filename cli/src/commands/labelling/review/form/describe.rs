//! A document as the form shows it. A field and a cell of a list are described alike.

use crate::commands::labelling::review::state::{ReviewState, name_row};
use quorum_data::schema::{ABSENT, FieldQuestion, ItemSchema, is_disputed};
use quorum_data::{Limits, Record};
use quorum_votes::known::{Guess, Version};
use quorum_votes::lists::{CastList, ListedItem, VotedItem, VotedList, interleave_ids};
use serde_json::{Value, json};

const A4: (u32, u32) = (210, 297);
const MAX_READINGS: usize = 6;
/// A reading with less of the vote is not offered.
const NEGLIGIBLE: f32 = 0.005;

impl ReviewState {
    /// The document that has this cell.
    pub(in crate::commands::labelling::review) fn describe_document(&self, record: &Record) -> Value {
        let limits = Limits::from(&self.inputs.config.data);
        let describe_page = |image: &quorum_data::ImageBytes| {
            let number = image.locate_page().filter(|_| image.is_page()).map(|(_, number)| number);
            // The page corrects the size once it has the image.
            let size = if image.is_rendered_on_demand() { A4 } else { image.dimensions(&limits).unwrap_or((1, 1)) };
            json!({"size": size, "number": number})
        };
        let cells = self.inputs.train().cells_in(record.input_row());
        json!({
            "item": record.content(),
            "name": name_row(record),
            "seen": self.find_newest_time(),
            "conflicts": self.describe_conflicts(cells),
            "pages": Vec::from_iter(record.images.iter().map(describe_page)),
            "fields": Vec::from_iter(cells.iter().filter_map(|cell| self.describe_field(cell))),
        })
    }

    fn describe_field(&self, record: &Record) -> Option<Value> {
        let question = record.field.as_ref()?;
        let guess = self.review.guess(record.row)?;
        let mut field = describe_column(question);
        field["item"] = record.content().into();
        field["by_person"] = guess.by_person.into();
        match question.field.items() {
            Some(schema) => field["list"] = self.describe_list(record, schema, &guess),
            None => {
                let readings = self.review.likeliest(record.row);
                let answered = readings.iter().map(|(_, share)| share).sum();
                let winner = guess.answer.map(|label| (label, guess.confidence));
                field["cell"] = describe_cell(question, winner, readings, answered);
                let versions = self.list_versions(record.row);
                let label_of = |version: &Version| version.answer.clone().unwrap_or(question.absent_label().into());
                offer_versions(&mut field["cell"], versions.iter().map(|(version, place)| (label_of(version), *place)));
            }
        }
        Some(field)
    }

    /// Its rows, and the lists that a person can take in their place.
    fn describe_list(&self, record: &Record, schema: &ItemSchema, guess: &Guess) -> Value {
        let lists = self.review.find_lists(guess.row);
        let shown = self.find_version(&record.content(), guess.answer.map(str::to_owned)).list_items(schema);
        let name_rows = |mut rows: Vec<Value>| {
            let kept = Vec::from_iter(rows.iter_mut().filter(|row| row["is_kept"] == true));
            if kept.len() == shown.len() {
                kept.into_iter().zip(&shown).for_each(|(row, item)| row["id"] = item.id.as_str().into());
            }
            rows
        };
        let voted = describe_vote(schema, lists).map(|rows| if guess.by_person { rows } else { name_rows(rows) });
        let mut others = vec![json!({"name": "the vote", "rows": voted})];
        for (voter, name) in self.voters.iter().enumerate() {
            let own = lists.iter().find(|list| list.voter == voter);
            others.push(json!({"name": name, "rows": own.and_then(|list| describe_alone(schema, list.items.clone()))}));
        }
        let versions = self.list_versions(guess.row);
        let rows = match guess.answer.filter(|_| guess.by_person) {
            _ if !versions.is_empty() => Some(describe_versions(schema, &versions)),
            Some(label) => describe_alone(schema, CastList::from_label(schema, label, 1.0).items).map(name_rows),
            None => voted,
        };
        let columns = Vec::from_iter(schema.columns().iter().map(|column| describe_column(column)));
        json!({"columns": columns, "rows": rows, "has_conflict": !versions.is_empty(), "others": others, "confidence": guess.confidence})
    }
}

fn describe_column(question: &FieldQuestion) -> Value {
    json!({
        "name": question.name(),
        "question": question.field.question,
        "choices": question.choices(),
        "absent": question.absent_label(),
        "is_number": question.field.is_number(),
        "is_text": question.field.is_free_text(),
    })
}

/// A text with two meanings is no label, but both of them are offered.
fn describe_cell(
    question: &FieldQuestion,
    winner: Option<(&str, f32)>,
    readings: Vec<(&str, f32)>,
    answered: f32,
) -> Value {
    let has_value = |label: &&str| *label == ABSENT || question.field.allows(label);
    let label = winner.map(|(label, _)| label).filter(has_value);
    let confidence = winner.map_or(0.0, |(_, share)| share);
    let mut offered = Vec::new();
    for (reading, share) in readings.into_iter().filter(|(_, share)| *share > NEGLIGIBLE).take(MAX_READINGS) {
        let meanings = if has_value(&reading) { vec![reading.into()] } else { question.field.list_meanings(reading) };
        offered.extend(meanings.iter().map(|label| json!({"label": label, "share": share / meanings.len() as f32})));
    }
    let is_disputed = label.is_none() || is_disputed(confidence, answered);
    json!({"label": label, "confidence": confidence, "is_disputed": is_disputed, "readings": offered})
}

/// Puts the values of a conflict first among a cell's readings, each with the words for where it comes from.
fn offer_versions(cell: &mut Value, versions: impl Iterator<Item = (String, &'static str)>) {
    let mut readings = Vec::<Value>::new();
    for (label, place) in versions {
        if readings.iter().all(|reading| reading["label"] != label) {
            readings.push(json!({"label": label, "place": place}));
        }
    }
    if readings.len() < 2 && !(readings.len() == 1 && cell["label"].is_null()) {
        return;
    }
    let is_other = |voted: &&Value| readings.iter().all(|reading| reading["label"] != voted["label"]);
    let others = Vec::from_iter(cell["readings"].as_array().into_iter().flatten().filter(is_other).cloned());
    cell["readings"] = [readings, others].concat().into();
    cell["is_disputed"] = true.into();
}

/// The rows of all versions of a list. The first version is the one that stands.
fn describe_versions(schema: &ItemSchema, versions: &[(Version, &'static str)]) -> Vec<Value> {
    let lists = Vec::from_iter(versions.iter().map(|(version, place)| (version.list_items(schema), *place)));
    let Some(((standing, _), rivals)) = lists.split_first() else { return Vec::new() };
    let describe_row = |id: &str| {
        let find = |(items, place): &(Vec<ListedItem>, &'static str)| {
            Some((items.iter().find(|item| item.id == id)?.cells.clone(), *place))
        };
        let found = Vec::from_iter(lists.iter().filter_map(find));
        let (first, first_place) = found.first()?;
        let mut cells = Vec::new();
        for column in schema.columns() {
            let mut cell = describe_cell(column, Some((&first[column.index], 1.0)), Vec::new(), 1.0);
            offer_versions(&mut cell, found.iter().map(|(item, place)| (item[column.index].clone(), *place)));
            cells.push(cell);
        }
        let is_kept = standing.iter().any(|item| item.id == id);
        let only = (found.len() < lists.len()).then_some(first_place);
        Some(json!({"id": id, "is_kept": is_kept, "share": 1.0, "only": only, "cells": cells}))
    };
    interleave_ids(standing, rivals.iter().flat_map(|(items, _)| items)).into_iter().filter_map(describe_row).collect()
}

fn describe_alone(schema: &ItemSchema, items: Vec<Vec<Result<String, String>>>) -> Option<Vec<Value>> {
    describe_vote(schema, &[CastList { voter: 0, items, weight: 1.0, certainty: 1.0 }])
}

/// `None` if there is no list.
fn describe_vote(schema: &ItemSchema, lists: &[CastList]) -> Option<Vec<Value>> {
    let voted = VotedList::new(schema, lists)?;
    let describe_row = |item: &VotedItem| {
        let mut cells = Vec::new();
        for (column, readings) in schema.columns().iter().zip(&item.readings) {
            let winner = item.find_winner(column).map(|(label, share)| (label.as_str(), *share));
            let readings = readings.iter().map(|(label, share)| (label.as_str(), *share)).collect();
            cells.push(describe_cell(column, winner, readings, voted.answered));
        }
        json!({"is_kept": item.is_kept, "share": item.share, "cells": cells})
    };
    Some(voted.items.iter().map(describe_row).collect())
}
