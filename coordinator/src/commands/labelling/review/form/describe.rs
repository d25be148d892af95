//! A document as the form shows it. A field and a cell of a list are described alike.

use crate::commands::labelling::review::state::{ReviewState, name_row};
use quorum_data::schema::{ABSENT, FieldQuestion, ItemSchema, is_disputed};
use quorum_data::{Limits, Record};
use quorum_labels::known::Guess;
use quorum_labels::lists::{CastList, VotedItem, VotedList};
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
            Some(schema) => field["list"] = self.describe_list(schema, &guess),
            None => {
                let readings = self.review.likeliest(record.row);
                let answered = readings.iter().map(|(_, share)| share).sum();
                let winner = guess.answer.map(|label| (label, guess.confidence));
                field["cell"] = describe_cell(question, winner, readings, answered);
            }
        }
        Some(field)
    }

    /// Its rows, and the lists that a person can take in their place.
    fn describe_list(&self, schema: &ItemSchema, guess: &Guess) -> Value {
        let lists = self.review.find_lists(guess.row);
        let voted = describe_vote(schema, lists);
        let mut others = vec![json!({"name": "the vote", "rows": voted})];
        for (voter, name) in self.voters.iter().enumerate() {
            let own = lists.iter().find(|list| list.voter == voter);
            others.push(json!({"name": name, "rows": own.and_then(|list| describe_alone(schema, list.items.clone()))}));
        }
        let rows = match guess.answer.filter(|_| guess.by_person) {
            Some(label) => describe_alone(schema, CastList::from_label(schema, label, 1.0).items),
            None => voted,
        };
        let columns = Vec::from_iter(schema.columns().iter().map(|column| describe_column(column)));
        json!({"columns": columns, "rows": rows, "others": others, "confidence": guess.confidence})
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
