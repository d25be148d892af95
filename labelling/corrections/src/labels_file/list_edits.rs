//! Tells which lists a person has changed. Each column of their items is compared as a field's column is.

use super::field_edits::{CellChange, ComparedCell, REWRITTEN, find_changes, may_be_unchanged};
use super::{LabelsFile, TracedLine};
use crate::labels_table::lists::SavedItem;
use quorum_cluster::foreign::printable;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::schema::{FieldQuestion, Item, ItemSchema, ListTable};
use quorum_votes::known::read_item_cell;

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
        self.saved.iter().map(|item| self.compare_cell(item, item.index, column))
    }

    /// A cell beside that of the written item with this `index`.
    fn compare_cell(&self, item: &SavedItem, index: Option<usize>, column: &FieldQuestion) -> ComparedCell<'_> {
        ComparedCell {
            written: index.and_then(|index| self.written.get(index)).map(|old| old[column.index].as_str()),
            text: item.texts[column.index].clone(),
            blank_label: Some(column.absent_label().to_owned()),
        }
    }

    /// The index of the written item that this one was. Its own may be another's, if the items were numbered again.
    fn trace_item(&self, schema: &ItemSchema, item: &SavedItem) -> Option<usize> {
        let columns = schema.columns();
        let mut nearest_first = Vec::from_iter(0..self.written.len());
        nearest_first.sort_by_key(|index| index.abs_diff(item.index.unwrap_or_default()));
        let mut best = item.index;
        let mut most = columns.len() / 2;
        for index in nearest_first {
            let is_same =
                |column: &FieldQuestion| may_be_unchanged(column, &self.compare_cell(item, Some(index), column));
            let same = columns.iter().filter(|column| is_same(column)).count();
            if same == columns.len() {
                return Some(index);
            }
            if same > most && item.index.is_some() {
                most = same;
                best = Some(index);
            }
        }
        best
    }

    pub fn may_be_unchanged(&self, schema: &ItemSchema) -> bool {
        let is_same = |column: &FieldQuestion| self.compare_cells(column).all(|cell| may_be_unchanged(column, &cell));
        self.saved.len() == self.written.len() && schema.columns().iter().all(|column| is_same(column))
    }
}

impl LabelsFile {
    /// The changes in the lines of a list, whether it has a table of its own or is JSON.
    pub(super) fn find_list_changes(
        &self,
        question: &FieldQuestion,
        schema: &ItemSchema,
        lines: &[TracedLine],
        notes: &mut Vec<String>,
    ) -> Result<Vec<CellChange>, String> {
        let name = format!("the list `{}` of {}", question.name(), shell::path(&self.path));
        let has_types = self.table.has_types();
        let lists = Vec::from_iter(lines.iter().map(|line| self.read_list(schema, line)));
        let may_lack_letters = lines.first().is_some_and(|line| self.table.may_lack_letters(line.index));
        let found = compare_lists(schema, &Vec::from_iter(lists.iter().flatten()), has_types, may_lack_letters)
            .map_err(|why| format!("{name}, {why}"))?;
        if let Some(first) = found.rewritten.first() {
            let cells = count(found.rewritten.len() as u64, "cell");
            notes.push(format!("warning: {name} has {cells}, first on {first}, {REWRITTEN}"));
        }

        let mut found = found.changes.into_iter();
        let mut changes = Vec::new();
        let mut missing = Vec::new();
        for (line, list) in lines.iter().zip(&lists) {
            let cell = ComparedCell::new(&self.table, line.index, &line.history.written);
            let says_empty = ["0", question.absent_label()].contains(&cell.text.as_str());
            let change = match list.as_ref().and_then(|_| found.next()) {
                Some(CellChange::None) if cell.written.is_none() && says_empty => {
                    CellChange::Typed(question.absent_label().to_owned())
                }
                Some(CellChange::Typed(_)) if line.descent.may_be_missing && !says_empty => {
                    missing.push(line.key.name());
                    CellChange::None
                }
                Some(change) => change,
                None => find_changes(question, &[cell], has_types).remove(0),
            };
            if let Some(doubt) = list.as_ref().and_then(|list| self.find_doubt(line, list, &change)) {
                notes.push(format!("warning: {name}, line {}: {doubt}", self.table.line_number(line.index)));
            }
            changes.push(change);
        }
        if let Some(first) = missing.first() {
            notes.push(format!(
                "warning: {name} lacks the items of {}, such as `{}`, as an older copy would, so they are kept; to \
                 remove them, also write 0 in the document's cell `{}`",
                count(missing.len() as u64, "document"),
                printable(first, 80),
                question.name()
            ));
        }
        Ok(changes)
    }

    /// `None` if the line has something else in place of its list.
    fn read_list(&self, schema: &ItemSchema, line: &TracedLine) -> Option<ComparedList> {
        let from_json =
            || SavedItem::from_json(schema, &self.table.get(line.index, "label")?, self.table.line_number(line.index));
        let saved = self.table.list_items(line.index).or_else(from_json)?;
        let mut list = ComparedList::new(schema, line.history.written.label.as_deref(), saved);
        for at in 0..list.saved.len() {
            list.saved[at].index = list.trace_item(schema, &list.saved[at]);
        }
        Some(list)
    }

    /// What the person may not have meant.
    fn find_doubt(&self, line: &TracedLine, list: &ComparedList, change: &CellChange) -> Option<&'static str> {
        if *change != CellChange::None && line.history.written.confidence == Some(0.0) {
            return Some("it had a cell that no voter could read; if you left that blank, it now counts as absent");
        }
        let cell = self.table.list_items(line.index).and(self.table.get(line.index, "label"))?;
        let stated = ListTable::read_number(&cell.into());
        let is_count = [list.written.len(), list.saved.len()].iter().any(|&items| stated == Some(items as f64));
        let is_current = line.descent.revision >= self.revisions.published;
        (!is_count && is_current).then_some("this cell only counts the items; change the list's own table instead")
    }
}

struct ListChanges {
    /// One for each list.
    changes: Vec<CellChange>,
    /// The places of the cells that keep their label, because a program seems to have changed them.
    rewritten: Vec<String>,
}

/// The error begins with the place of a cell that has no value.
fn compare_lists(
    schema: &ItemSchema,
    lists: &[&ComparedList],
    has_types: bool,
    may_lack_letters: bool,
) -> Result<ListChanges, String> {
    let saved = Vec::from_iter(lists.iter().flat_map(|list| &list.saved));
    let mut items = vec![Item::new(); saved.len()];
    let mut rewritten = Vec::new();
    for column in schema.columns() {
        let cells = Vec::from_iter(lists.iter().flat_map(|list| list.compare_cells(column)));
        for (at, mut change) in find_changes(column, &cells, has_types).into_iter().enumerate() {
            let place = || format!("line {} in `{}`", saved[at].line_number, printable(&column.name(), 80));
            if may_lack_letters {
                change.discount_lost_letters(cells[at].written);
            }
            if change == CellChange::Rewritten {
                rewritten.push(place());
            }
            items[at].push(read_cell(column, &cells[at], change).map_err(|why| format!("{}: {why}", place()))?);
        }
    }

    let mut items = items.into_iter();
    let compare = |list: &&ComparedList| {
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
