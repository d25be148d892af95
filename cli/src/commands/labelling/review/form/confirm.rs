//! Reads a form that a person has confirmed. All of its decisions are saved, or none.

use crate::commands::labelling::review::conflicts::Intent;
use crate::commands::labelling::review::state::ReviewState;
use anyhow::ensure;
use quorum_data::Record;
use quorum_data::schema::{FieldQuestion, Item, ItemSchema};
use quorum_votes::known::{KnownLabel, Origin, read_item_cell};
use quorum_votes::lists::{StatedId, inherit_ids};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Both are by the item of a field's cell.
pub(in crate::commands::labelling::review) struct Form {
    pub answers: HashMap<String, FormAnswer>,
    pub row_ids: HashMap<String, Vec<Option<String>>>,
}

/// What the form has for a field.
#[derive(Deserialize)]
#[serde(untagged)]
pub(in crate::commands::labelling::review) enum FormAnswer {
    Cell(FormCell),
    Rows(Vec<Vec<FormCell>>),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::commands::labelling::review) enum FormCell {
    /// One that the form offered, which is not read again.
    Label(String),
    Typed(String),
}

/// The cell that keeps a form from being saved.
#[derive(Default, Serialize)]
pub(in crate::commands::labelling::review) struct FormRefusal {
    item: String,
    row: usize,
    column: usize,
    reason: String,
}

impl FormCell {
    fn read(&self, question: &FieldQuestion) -> Result<String, String> {
        let (Self::Label(text) | Self::Typed(text)) = self;
        let offered = question.take_as_written(text).filter(|_| matches!(self, Self::Label(_)));
        offered.map_or_else(|| read_item_cell(question, text), Ok)
    }
}

impl FormAnswer {
    fn read(&self, question: &FieldQuestion) -> Result<String, FormRefusal> {
        let refuse = |reason: String| FormRefusal { reason, ..FormRefusal::default() };
        match (self, question.field.items()) {
            (Self::Cell(cell), _) => cell.read(question).map_err(refuse),
            (Self::Rows(rows), Some(schema)) if rows.iter().all(|row| row.len() == schema.columns().len()) => {
                read_rows(schema, rows)
            }
            _ => Err(refuse(format!("these rows do not fit `{}`; reload the page", question.name()))),
        }
    }
}

fn read_rows(schema: &ItemSchema, rows: &[Vec<FormCell>]) -> Result<String, FormRefusal> {
    let mut items = Vec::new();
    for (row, cells) in rows.iter().enumerate() {
        let mut item = Item::new();
        for (column, cell) in schema.columns().iter().zip(cells) {
            let refuse = |reason| FormRefusal { row, column: column.index, reason, ..FormRefusal::default() };
            item.push(cell.read(column).map_err(refuse)?);
        }
        if !schema.is_blank(&item) {
            items.push(item);
        }
    }
    Ok(schema.write_label(&items))
}

impl ReviewState {
    /// Saves the `form` of the document that was opened at the cell `item`. Its other fields are
    /// skipped, unless the person picked it. The form showed the labels up to the time `seen`.
    pub(in crate::commands::labelling::review) fn confirm_document(
        &mut self,
        item: &str,
        form: &Form,
        is_picked: bool,
        seen: u64,
    ) -> anyhow::Result<Option<FormRefusal>> {
        let decisions = match self.rewind(seen, |shown| shown.read_form(item, form, is_picked))? {
            Ok(decisions) => decisions,
            Err(refusal) => return Ok(Some(refusal)),
        };
        let cells = self.inputs.train().cells_in(self.require_record(item)?.input_row());
        let left_open = cells.iter().filter(|cell| !form.answers.contains_key(&cell.content()));
        let conflicts = left_open.map(|cell| cell.row).filter(|&row| self.review.find_conflict(row).is_some());
        self.postponed.extend(Vec::from_iter(conflicts));
        self.save_batch(self.merge_with_unseen(decisions, seen, Intent::Form))?;
        Ok(None)
    }

    /// The decisions that differ from what stands.
    fn read_form(
        &self,
        item: &str,
        form: &Form,
        is_picked: bool,
    ) -> anyhow::Result<Result<Vec<KnownLabel>, FormRefusal>> {
        let answers = &form.answers;
        let opened = self.require_record(item)?;
        // A form that is no longer due comes from a second tab or a repeated request. Its work must not be lost.
        let due = self.find_due(true).filter(|(record, _)| !is_picked && record.row == opened.row);
        let find_origin = |cell: &Record| match due {
            Some((record, origin)) if record.row == cell.row => origin,
            Some(_) => Origin::Alongside,
            None => Origin::Picked,
        };
        let cells = self.inputs.train().cells_in(opened.input_row());
        let answered = cells.iter().filter(|cell| answers.contains_key(&cell.content())).count();
        ensure!(answered == answers.len(), "this document has other fields now; reload the page");

        let mut decisions = Vec::new();
        for cell in cells {
            let Some(question) = &cell.field else { continue };
            let answer = match answers.get(&cell.content()).map(|answer| answer.read(question)).transpose() {
                Ok(answer) => answer,
                Err(refusal) => return Ok(Err(FormRefusal { item: cell.content(), ..refusal })),
            };
            let shown = self.current_answer(cell);
            let is_decided = self.review.guess(cell.row).is_some_and(|guess| guess.by_person);
            let is_new = match answer {
                Some(_) => !is_decided || answer != shown || self.review.find_conflict(cell.row).is_some(),
                // Skipping a conflict only postpones it.
                None => !is_decided && due.is_some_and(|(_, origin)| origin != Origin::Picked),
            };
            if is_new {
                let skipped = answer.is_none();
                let item_ids = self.name_rows(cell, form, answer.as_deref());
                decisions.push(KnownLabel {
                    shown,
                    skipped,
                    item_ids,
                    ..KnownLabel::new(cell, answer, find_origin(cell))
                });
            }
        }
        Ok(Ok(decisions))
    }

    /// The ids of the items in a list's `answer`.
    fn name_rows(&self, cell: &Record, form: &Form, answer: Option<&str>) -> Vec<String> {
        let Some(schema) = cell.field.as_ref().and_then(|question| question.field.items()) else { return Vec::new() };
        let mut shown = self.find_version(&cell.content(), self.current_answer(cell)).list_items(schema);
        for (rival, _) in self.list_versions(cell.row) {
            let others = Vec::from_iter(
                rival.list_items(schema).into_iter().filter(|other| shown.iter().all(|item| item.id != other.id)),
            );
            shown.extend(others);
        }
        let items = schema.read_label(answer.unwrap_or_default());
        let to_stated = |id: &Option<String>| match id.as_deref() {
            None => StatedId::Unknown,
            Some("") => StatedId::New,
            Some(id) => StatedId::Id(id.to_owned()),
        };
        // A blank row is no item, and the ids then no longer line up.
        let stated = form.row_ids.get(&cell.content()).filter(|ids| ids.len() == items.len());
        inherit_ids(schema, &shown, &items, &Vec::from_iter(stated.into_iter().flatten().map(to_stated)))
    }
}
