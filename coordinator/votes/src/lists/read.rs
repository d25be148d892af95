//! Reads the voters' lists of one field. A column of one voter has one format in all documents.

use super::CastList;
use crate::teacher_answer::Ballot;
use quorum_data::schema::{
    ABSENT, ColumnFormat, ColumnNote, FieldQuestion, ItemSchema, WrittenCell, WrittenItem, WrittenValue, is_ambiguous,
};

const NO_COLUMN: &str = "none of its items has this key, which is a vote for absent; for no vote, give it as `unknown`";

/// One voter's cells of a column. All voters' documents are padded to the same numbers of items.
type WrittenColumn<'a> = Vec<Option<&'a WrittenValue>>;

pub(crate) struct ListReader {
    pub schema: ItemSchema,
    /// The share that was set by hand, or else an equal part of the rest. Whole lists agree too seldom to show more.
    pub weights: Vec<f32>,
    /// By column and voter.
    formats: Vec<Vec<ColumnFormat>>,
    /// What was assumed, by column and voter.
    pub notes: Vec<Vec<Vec<ColumnNote>>>,
}

impl ListReader {
    /// `rows` has each document's ballots, and `fixed` each voter's weight if that was set by hand.
    pub fn new(schema: &ItemSchema, rows: &[&[Ballot]], fixed: &[Option<f32>]) -> Self {
        let items = split_lists(schema, rows, fixed.len());
        let mut formats = Vec::new();
        let mut notes = Vec::new();
        for column in schema.columns() {
            let cells = Vec::from_iter(items.iter().map(|own| select_column(own, column)));
            let inferred = infer_together(column, &cells);
            let describe = |(own, &format)| column.field.describe_assumptions(list_texts(own), format);
            let mut by_voter = Vec::from_iter(cells.iter().zip(&inferred).map(describe));
            for voter in find_voters_without(&cells) {
                by_voter[voter].push(ColumnNote::new_warning(NO_COLUMN));
            }
            notes.push(by_voter);
            formats.push(inferred);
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
            let label = cell.and_then(|cell| cell.read(column, self.formats[column.index][voter]));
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

/// Each voter's items of all documents. Empty items pad the shorter lists of a document.
fn split_lists(schema: &ItemSchema, rows: &[&[Ballot]], voters: usize) -> Vec<Vec<WrittenItem>> {
    let mut by_voter = vec![Vec::new(); voters];
    for ballots in rows {
        for (items, ballot) in by_voter.iter_mut().zip(*ballots) {
            items.extend(ballot.answer().and_then(|text| schema.split_items(text).ok()).unwrap_or_default());
        }
        let longest = by_voter.iter().map(Vec::len).max().unwrap_or_default();
        for items in &mut by_voter {
            items.resize(longest, WrittenItem::new());
        }
    }
    by_voter
}

fn select_column<'a>(items: &'a [WrittenItem], column: &FieldQuestion) -> WrittenColumn<'a> {
    items.iter().map(|item| item.get(column.index)?.as_ref().ok()).collect()
}

fn list_texts<'a>(cells: &'a WrittenColumn) -> impl Iterator<Item = &'a str> + Clone {
    cells.iter().flatten().filter(|cell| !cell.is_typed).map(|cell| cell.text.as_str())
}

/// Items are paired by their place. A wrong partner seldom has one of a cell's meanings, and then shows nothing.
fn infer_together(column: &FieldQuestion, cells: &[WrittenColumn]) -> Vec<ColumnFormat> {
    let mut sources = Vec::new();
    for own in cells {
        let written = own.iter().map(|cell| cell.map(|cell| WrittenCell { text: &cell.text, is_typed: cell.is_typed }));
        sources.push(written.collect());
    }
    ColumnFormat::infer_each(&column.field, &sources)
}

/// The voters that never have the column's key, although another voter mostly fills it.
fn find_voters_without(cells: &[WrittenColumn]) -> Vec<usize> {
    let mostly_fills = |own: &WrittenColumn| {
        let filled = own.iter().flatten().filter(|cell| cell.text != ABSENT).count();
        2 * filled > own.iter().flatten().count()
    };
    if !cells.iter().any(mostly_fills) {
        return Vec::new();
    }
    let lacks_key = |&voter: &usize| {
        let mut own = cells[voter].iter().flatten().peekable();
        own.peek().is_some() && own.all(|cell| cell.is_left_out)
    };
    (0..cells.len()).filter(lacks_key).collect()
}

fn share_weights(fixed: &[Option<f32>]) -> Vec<f32> {
    let taken: f32 = fixed.iter().flatten().sum();
    let free = fixed.iter().filter(|share| share.is_none()).count();
    let weights = fixed.iter().map(|share| share.unwrap_or((1.0 - taken).max(0.0) / free as f32));
    let total = weights.clone().sum::<f32>().max(f32::MIN_POSITIVE);
    weights.map(|weight| weight / total).collect()
}
