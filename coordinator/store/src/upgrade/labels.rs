//! Finds the rows that an earlier release labelled, where their data reads differently now.

use super::PastRun;
use super::release::may_be_same_question;
use crate::record::row_keys::{RowIndex, RowKey};
use quorum_core::RunConfig;
use quorum_data::schema::{CellNumber, Schema};
use quorum_data::{Dataset, IMAGE_PLACEHOLDER, ImageBytes, Record};
use quorum_votes::known::KnownLabel;
use std::collections::{BTreeMap, HashSet};

/// A row of a run, and the present row that is the same but has another content.
pub struct Alias {
    pub then: RowKey,
    pub now: RowKey,
}

/// What rows must share to be the same: their images, or else their id or their number.
fn identify(key: &RowKey) -> String {
    key.image_hash.clone().or_else(|| key.id.clone()).unwrap_or_else(|| key.row.to_string())
}

fn group_by_image<'a>(keys: impl Iterator<Item = &'a RowKey>) -> BTreeMap<String, Vec<&'a RowKey>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for key in keys {
        groups.entry(identify(key)).or_default().push(key);
    }
    groups
}

/// Matches the run's `rows` with those of `data` by their image and field, where no row has the same content. `config`
/// is what `data` was read with. If that asks other questions than the run's own settings, nothing is matched.
pub fn match_labelled_rows(run: &PastRun, rows: &RowIndex, config: &RunConfig, data: &Dataset) -> Vec<Alias> {
    let own = &run.config.data;
    let given = &config.data;
    let asks_the_same =
        own.template == given.template && own.question_column == given.question_column && own.schema == given.schema;
    let times = run.read_file_times();
    if !asks_the_same || !times.may_read_differently(&given.train) {
        return Vec::new();
    }

    let is_own_data = own.train == given.train && times.are_unchanged(&given.train);
    let has_same_questions = is_own_data || data.schema().is_some();
    let present = RowIndex::new(RowKey::list(data));
    let lost = group_by_image(rows.keys().filter(|key| present.by_item(&key.item).is_none()));
    let new = group_by_image(present.keys().filter(|key| rows.by_item(&key.item).is_none()));
    let mut aliases = Vec::new();
    for (image, lost) in &lost {
        let Some(new) = new.get(image) else { continue };
        for (place, then) in lost.iter().enumerate() {
            // The fields of an image, and the questions about it, keep their order.
            let in_place = new.get(place).filter(|_| new.len() == lost.len());
            let in_place =
                in_place.filter(|now| has_same_questions || may_be_same_question(&then.question, &now.question));
            let now = new.iter().find(|now| now.question == then.question).or(in_place);
            aliases.extend(now.map(|now| Alias { then: (*then).clone(), now: (*now).clone() }));
        }
    }
    aliases
}

/// Adds the run's `rows` whose image is still in its file, although Quorum no longer reads it as part of `data`.
pub fn add_unread_rows(run: &PastRun, rows: &RowIndex, data: &mut Dataset) {
    let times = run.read_file_times();
    let places = data.path().to_string_lossy();
    if !times.may_read_differently(&places) {
        return;
    }
    // The user may have deleted a row from a table, and left its image.
    let is_unedited = data.is_image_folder() || data.path().is_file() && times.are_unchanged(&places);
    let skipped = HashSet::<_>::from_iter(data.skipped().iter().map(|row| row.images.join("; ")));
    let is_still_there = |key: &&RowKey| key.image.as_ref().is_some_and(|name| is_unedited || skipped.contains(name));
    let schema_prompt = data.schema().map(Schema::prompt);
    let mut records = data.input_rows().records().to_vec();
    let mut present: HashSet<Option<String>> = records.iter().map(Record::image_hash).collect();
    let mut next_row = records.last().map_or(0, |record| record.row + 1);
    for key in rows.keys().filter(is_still_there) {
        if present.contains(&key.image_hash) {
            continue;
        }
        let question = schema_prompt.as_ref().unwrap_or(&key.question);
        let Some(record) = restore_record(key, question, data) else { continue };
        if schema_prompt.is_some() {
            present.insert(key.image_hash.clone());
        }
        records.push(Record { row: next_row, ..record });
        next_row += 1;
    }
    if records.len() > data.input_rows().len() {
        data.edit_input_rows(|rows| rows.replace_records(records));
    }
}

fn restore_record(key: &RowKey, question: &str, data: &Dataset) -> Option<Record> {
    let root = if data.path().is_dir() { data.path() } else { quorum_core::durable::parent(data.path()) };
    let read = |name: &str| {
        let file = Some(root.join(name)).filter(|file| file.is_file())?;
        Some(ImageBytes::new(std::fs::read(file).ok()?, Some(name.to_owned())))
    };
    let images: Vec<ImageBytes> = key.image.as_ref()?.split("; ").map(read).collect::<Option<_>>()?;
    let question = IMAGE_PLACEHOLDER.repeat(images.len()) + question;
    let record = Record { id: key.id.clone(), question, images, choices: key.choices.clone(), ..Record::default() };
    (record.image_hash() == key.image_hash).then_some(record)
}

/// Gives the labels of 0.2.0 the names of their fields, which it did not store.
pub fn name_fields(config: &RunConfig, rows: &RowIndex, mut labels: Vec<KnownLabel>) -> Vec<KnownLabel> {
    let Some(schema) = Schema::from_section(&config.data) else { return labels };
    for label in labels.iter_mut().filter(|label| label.field.is_none()) {
        if let Some(key) = rows.by_item(&label.item) {
            label.set_field(schema.question_in(CellNumber(key.row)));
        }
    }
    labels
}
