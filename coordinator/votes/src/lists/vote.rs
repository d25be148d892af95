//! The vote on one document's list: first on whether each item is there, and then on each of its cells.

use super::align::{ItemKeys, MAX_CHARS, Slot, compare_cells, fill_slots};
use quorum_data::schema::{FieldQuestion, Item, ItemSchema, ItemShares};
use std::collections::HashMap;

/// Shares are rounded to this many parts, so that three thirds are 1 and equal votes tie.
const PARTS: f32 = 10_000.0;

/// A list that a voter gave. A model that is sampled gives several.
#[derive(Debug, Clone, PartialEq)]
pub struct CastList {
    pub voter: usize,
    /// A label for each cell, or why it has none.
    pub items: Vec<Vec<Result<String, String>>>,
    /// Its part of all voters' weight.
    pub weight: f32,
    /// How sure its voter is. Each tool has its own scale, so this lowers the confidence but decides nothing.
    pub certainty: f32,
}

#[derive(Debug, Clone, PartialEq)]
pub struct VotedItem {
    /// Whether at least half of the voters with a list have it.
    pub is_kept: bool,
    /// The share of all voters that have it.
    pub share: f32,
    /// For each column, the readings with their shares of all voters, the winner first.
    pub readings: Vec<Vec<(String, f32)>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct VotedList<'a> {
    schema: &'a ItemSchema,
    /// In the document's order, with those that lost.
    pub items: Vec<VotedItem>,
    /// The share of all voters that gave a list.
    pub answered: f32,
    /// False if all items lost although most voters have some. That is no reason to believe that there are none.
    pub has_winner: bool,
}

fn round(share: f32) -> f32 {
    (share * PARTS).round() / PARTS
}

impl CastList {
    /// A list that is a label already, and so has no gaps.
    pub fn from_label(schema: &ItemSchema, label: &str, weight: f32) -> Self {
        let items = schema.read_label(label).into_iter().map(|item| item.into_iter().map(Ok).collect());
        Self { voter: 0, items: items.collect(), weight, certainty: 1.0 }
    }

    /// Its label, in which a cell without a value is absent.
    pub fn write_label(&self, schema: &ItemSchema) -> String {
        let to_item = |cells: &Vec<Result<String, String>>| {
            let columns = schema.columns().iter().zip(cells);
            columns.map(|(column, cell)| cell.as_deref().unwrap_or(column.absent_label()).to_owned()).collect()
        };
        schema.write_label(&Vec::from_iter(self.items.iter().map(to_item)))
    }

    fn list_keys(&self, schema: &ItemSchema) -> Vec<ItemKeys> {
        let to_key = |column: &FieldQuestion, cell: &Result<String, String>| column.key_if_filled(cell.as_ref().ok()?);
        let to_keys = |cells| schema.columns().iter().zip(cells).map(|(column, cell)| to_key(column, cell)).collect();
        self.items.iter().map(to_keys).collect()
    }

    fn share(&self) -> f32 {
        self.weight * self.certainty
    }
}

impl VotedItem {
    /// A cell's label and its share. `None` if no voter could read it, or if it can be read in two ways.
    pub fn find_winner(&self, column: &FieldQuestion) -> Option<&(String, f32)> {
        self.readings[column.index].first().filter(|(label, _)| column.field.allows(label))
    }
}

impl<'a> VotedList<'a> {
    /// `None` if no list has any weight.
    pub fn new(schema: &'a ItemSchema, lists: &[CastList]) -> Option<Self> {
        let lists = Vec::from_iter(lists.iter().filter(|list| list.weight > 0.0));
        let weights = Vec::from_iter(lists.iter().map(|list| list.weight));
        let total = weights.iter().copied().reduce(|sum, weight| sum + weight)?;
        let keys = Vec::from_iter(lists.iter().map(|list| list.list_keys(schema)));
        let vote_on_item = |slot: &Slot| VotedItem {
            is_kept: round(slot.iter().map(|holder| weights[holder.list]).sum::<f32>() / total) >= 0.5,
            share: round(slot.iter().map(|holder| lists[holder.list].share()).sum()),
            readings: schema.columns().iter().map(|column| vote_on_cell(column, slot, &lists)).collect(),
        };
        let items = Vec::from_iter(fill_slots(schema, &keys, &weights).iter().map(vote_on_item));
        let empty: f32 = lists.iter().filter(|list| list.items.is_empty()).map(|list| list.weight).sum();
        let has_winner = items.iter().any(|item| item.is_kept) || round(empty / total) >= 0.5;
        Some(Self { schema, items, has_winner, answered: round(lists.iter().map(|list| list.share()).sum()) })
    }

    fn list_kept(&self) -> impl Iterator<Item = &VotedItem> {
        self.items.iter().filter(|item| item.is_kept)
    }

    /// A cell without a winner is null, and has the share 0.
    pub fn write_label(&self) -> String {
        let to_item = |item: &VotedItem| -> Item {
            let to_label = |column: &FieldQuestion| match item.find_winner(column) {
                Some((label, _)) => label.clone(),
                None => column.absent_label().to_owned(),
            };
            self.schema.columns().iter().map(|column| to_label(column)).collect()
        };
        self.schema.write_label(&Vec::from_iter(self.list_kept().map(to_item)))
    }

    /// The share of each cell of the label.
    pub fn list_shares(&self) -> ItemShares {
        let columns = self.schema.columns();
        let of_item = |item: &VotedItem| {
            columns.iter().map(|column| item.find_winner(column).map_or(0.0, |(_, share)| *share)).collect()
        };
        ItemShares { cells: self.list_kept().map(of_item).collect(), answered: self.answered }
    }

    /// A list is as sure as its most doubtful cell, or as the vote against an item that lost.
    pub fn measure_confidence(&self) -> f32 {
        let against = self.items.iter().filter(|item| !item.is_kept).map(|item| round(self.answered - item.share));
        self.list_shares().cells.into_iter().flatten().chain(against).fold(self.answered, f32::min)
    }
}

/// One reading of a cell.
struct CellTally<'a> {
    /// The commonest spelling, or in a tie that of the more central voters.
    label: &'a str,
    key: String,
    weight: f32,
    share: f32,
}

/// Absent is a value. A tie goes to the text that is closest to the others, and then to the more central voter.
fn vote_on_cell(column: &FieldQuestion, slot: &Slot, lists: &[&CastList]) -> Vec<(String, f32)> {
    let mut tallies: Vec<CellTally> = Vec::new();
    let mut spellings = HashMap::<&str, f32>::new();
    for holder in slot {
        let list = lists[holder.list];
        let Ok(label) = &list.items[holder.item][column.index] else { continue };
        let key = column.key(label);
        *spellings.entry(label).or_default() += list.weight;
        if let Some(tally) = tallies.iter_mut().find(|tally| tally.key == key) {
            tally.weight += list.weight;
            tally.share += list.share();
            let is_commoner = round(spellings[label.as_str()]) > round(spellings[tally.label]);
            if is_commoner {
                tally.label = label;
            }
        } else {
            tallies.push(CellTally { label, key, weight: list.weight, share: list.share() });
        }
    }

    // As in any field, a text with two meanings steps aside for one of them, without confirming it.
    let field = &column.field;
    let has_value = |text: &str| tallies.iter().any(|other| field.may_mean(text, other.label));
    let is_filled = |tally: &&CellTally| tally.label != column.absent_label();
    let rank = |tally: &CellTally| {
        let others = tallies.iter().filter(is_filled).filter(|other| is_filled(&tally) && other.key != tally.key);
        let closeness =
            others.map(|other| other.weight * compare_cells(column, &tally.key, &other.key, MAX_CHARS) as f32);
        [tally.weight, closeness.sum()].map(|share| -(share * PARTS).round() as i64)
    };
    let mut ranked =
        Vec::from_iter(tallies.iter().filter(|tally| field.allows(tally.label) || !has_value(tally.label)));
    ranked.sort_by_cached_key(|tally| rank(tally));
    ranked.iter().map(|tally| (tally.label.to_owned(), round(tally.share))).collect()
}
