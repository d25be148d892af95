//! Reads the voters' lists of one field. A column of one voter has one format in all documents.

use super::CastList;
use crate::teacher_answer::Ballot;
use quorum_data::schema::{ColumnFormat, ColumnNote, ItemSchema, WrittenItem, is_ambiguous};

pub(crate) struct ListReader {
    pub schema: ItemSchema,
    /// The share that was set by hand, or else an equal part of the rest. Whole lists agree too seldom to show more.
    pub weights: Vec<f32>,
    /// By voter and column.
    formats: Vec<Vec<ColumnFormat>>,
    /// What was assumed, by column and voter.
    pub notes: Vec<Vec<Vec<ColumnNote>>>,
}

impl ListReader {
    /// `rows` has each document's ballots, and `fixed` each voter's weight if that was set by hand.
    pub fn new(schema: &ItemSchema, rows: &[&[Ballot]], fixed: &[Option<f32>]) -> Self {
        let mut formats = vec![Vec::new(); fixed.len()];
        let mut notes = vec![Vec::new(); schema.columns().len()];
        for (voter, formats) in formats.iter_mut().enumerate() {
            let lists = rows.iter().filter_map(|ballots| schema.split_items(ballots.get(voter)?.answer()?).ok());
            let items: Vec<WrittenItem> = lists.flatten().collect();
            for column in schema.columns() {
                let cells = items.iter().filter_map(|item| item[column.index].as_ref().ok());
                let texts = cells.filter(|cell| !cell.is_typed).map(|cell| cell.text.as_str());
                let format = ColumnFormat::infer(&column.field, texts.clone());
                notes[column.index].push(column.field.describe_assumptions(texts, format));
                formats.push(format);
            }
        }
        Self { schema: schema.clone(), weights: share_weights(fixed), formats, notes }
    }

    /// A voter's lists, the likeliest first.
    pub fn read(&self, voter: usize, ballot: &Ballot) -> Vec<CastList> {
        let Some(weight) = self.weights.get(voter) else { return Vec::new() };
        let total: f32 = ballot.answers.iter().map(|(_, probability)| probability).sum();
        let mut lists = Vec::new();
        for (text, probability) in ballot.answers.iter().filter(|(_, probability)| *probability > 0.0) {
            let Ok(written) = self.schema.split_items(text) else { continue };
            let items = written.into_iter().filter_map(|item| self.read_item(voter, item)).collect();
            lists.push(CastList { voter, items, weight: weight * probability / total, certainty: total.min(1.0) });
        }
        lists
    }

    /// `None` for a blank item.
    fn read_item(&self, voter: usize, written: WrittenItem) -> Option<Vec<Result<String, String>>> {
        let mut cells = Vec::new();
        let mut is_blank = self.schema.has_objects();
        for (column, cell) in self.schema.columns().iter().zip(written) {
            let label = cell.and_then(|cell| cell.read(column, self.formats[voter][column.index]));
            is_blank &= label.as_deref() == Ok(column.absent_label());
            cells.push(label);
        }
        (!is_blank).then_some(cells)
    }

    /// Says which is the first cell of a list that has no value.
    pub fn explain_gap(&self, list: &CastList) -> Option<String> {
        for (number, item) in (1..).zip(&list.items) {
            for (column, cell) in self.schema.columns().iter().zip(item) {
                if let Some(why) = cell.as_ref().map_or_else(Some, |label| is_ambiguous(label).then_some(label)) {
                    return Some(format!("`{}` of its item {number}: {why}", column.name()));
                }
            }
        }
        None
    }
}

fn share_weights(fixed: &[Option<f32>]) -> Vec<f32> {
    let taken: f32 = fixed.iter().flatten().sum();
    let free = fixed.iter().filter(|share| share.is_none()).count();
    let weights = fixed.iter().map(|share| share.unwrap_or((1.0 - taken).max(0.0) / free as f32));
    let total = weights.clone().sum::<f32>().max(f32::MIN_POSITIVE);
    weights.map(|weight| weight / total).collect()
}
