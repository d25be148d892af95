//! Tells which lists a person has changed in their own table. Each of its columns is compared as a field's column is.

use super::field_edits::{CellChange, ComparedCell, find_changes, may_be_unchanged};
use crate::labels_table::lists::SavedItem;
use quorum_cluster::foreign::printable;
use quorum_data::schema::{FieldQuestion, Item, ItemSchema};
use quorum_labels::known::read_item_cell;

/// One document's items in the file, beside those that were written.
pub(super) struct ComparedList {
    written: Vec<Item>,
    saved: Vec<SavedItem>,
}

impl ComparedList {
    pub fn new(schema: &ItemSchema, written: Option<&str>, saved: Vec<SavedItem>) -> Self {
        Self { written: schema.read_label(written.unwrap_or_default()), saved }
    }

    fn compare_cells<'a>(&'a self, column: &'a FieldQuestion) -> impl Iterator<Item = ComparedCell<'a>> {
        self.saved.iter().map(|item| ComparedCell {
            written: item.index.and_then(|index| self.written.get(index)).map(|old| old[column.index].as_str()),
            text: item.texts[column.index].clone(),
            blank_label: Some(column.absent_label().to_owned()),
        })
    }

    pub fn may_be_unchanged(&self, schema: &ItemSchema) -> bool {
        let is_same = |column: &FieldQuestion| self.compare_cells(column).all(|cell| may_be_unchanged(column, &cell));
        self.saved.len() == self.written.len() && schema.columns().iter().all(|column| is_same(column))
    }
}

pub(super) struct ListChanges {
    /// One for each list.
    pub changes: Vec<CellChange>,
    /// The places of the cells that keep their label, because a program seems to have changed them.
    pub rewritten: Vec<String>,
}

/// The error begins with the place of a cell that has no value.
pub(super) fn find_list_changes(
    schema: &ItemSchema,
    lists: &[ComparedList],
    has_types: bool,
) -> Result<ListChanges, String> {
    let saved = Vec::from_iter(lists.iter().flat_map(|list| &list.saved));
    let mut items = vec![Item::new(); saved.len()];
    let mut rewritten = Vec::new();
    for column in schema.columns() {
        let cells = Vec::from_iter(lists.iter().flat_map(|list| list.compare_cells(column)));
        for (at, change) in find_changes(column, &cells, has_types).into_iter().enumerate() {
            let place = || format!("line {} in `{}`", saved[at].line_number, printable(&column.name(), 80));
            if change == CellChange::Rewritten {
                rewritten.push(place());
            }
            items[at].push(read_cell(column, &cells[at], change).map_err(|why| format!("{}: {why}", place()))?);
        }
    }

    let mut items = items.into_iter();
    let compare = |list: &ComparedList| {
        let mut present = Vec::from_iter(items.by_ref().take(list.saved.len()));
        if present != list.written {
            present.retain(|item| !schema.is_blank(item));
        }
        if present == list.written { CellChange::None } else { CellChange::Typed(schema.write_label(&present)) }
    };
    Ok(ListChanges { changes: lists.iter().map(compare).collect(), rewritten })
}

fn read_cell(column: &FieldQuestion, cell: &ComparedCell, change: CellChange) -> Result<String, String> {
    change.check(column)?;
    match (change, cell.written) {
        (CellChange::Typed(text), _) => read_item_cell(column, &text),
        (_, Some(written)) => Ok(written.to_owned()),
        (_, None) => read_item_cell(column, &cell.text),
    }
}
