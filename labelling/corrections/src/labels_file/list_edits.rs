//! Tells which lists a person has changed. Each column of their items is compared as a field's column is.

use super::edits::LineChange;
use super::field_edits::{CellChange, ComparedCell, REWRITTEN, find_changes, may_be_unchanged};
use super::revisions::CellText;
use super::{LabelsFile, TracedLine};
use crate::labels_table::lists::SavedItem;
use quorum_cluster::foreign::printable;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::schema::{ColumnFormat, FieldQuestion, Item, ItemSchema, ListTable};
use quorum_votes::known::read_item_cell;
use quorum_votes::lists::{ListedItem, StatedId, inherit_ids};

/// One document's items in the file, beside those that were written.
struct ComparedList {
    written: Vec<ListedItem>,
    saved: Vec<SavedItem>,
    /// One for each of `saved`.
    ids: Vec<String>,
}

impl ComparedList {
    fn new(schema: &ItemSchema, written: Vec<ListedItem>, saved: Vec<SavedItem>) -> Self {
        let read = |item: &SavedItem| -> Item {
            // A line without an id may be one that a spreadsheet has only reformatted.
            let is_same = |old: &&ListedItem| {
                schema.columns().iter().all(|column| may_be_unchanged(column, &compare_cell(item, Some(old), column)))
            };
            if let Some(old) = written.iter().filter(|_| item.id == StatedId::Unknown).find(is_same) {
                return old.cells.clone();
            }
            let cells = schema.columns().iter().zip(&item.texts);
            cells.map(|(column, text)| column.read(text, ColumnFormat::OWN).unwrap_or_else(|| text.clone())).collect()
        };
        let stated = Vec::from_iter(saved.iter().map(|item| item.id.clone()));
        let ids = inherit_ids(schema, &written, &Vec::from_iter(saved.iter().map(read)), &stated);
        Self { written, saved, ids }
    }

    fn compare_cells<'a>(&'a self, column: &'a FieldQuestion) -> impl Iterator<Item = ComparedCell<'a>> {
        let find_written = |id: &String| self.written.iter().find(|old| old.id == *id);
        self.saved.iter().zip(&self.ids).map(move |(item, id)| compare_cell(item, find_written(id), column))
    }

    /// The list with these cells in its saved lines, unless that is the one that was written.
    fn to_text(&self, schema: &ItemSchema, items: &[Item]) -> Option<CellText> {
        let is_written = |id: &String, item: &Item| self.written.iter().any(|old| old.id == *id && old.cells == *item);
        let kept = self.ids.iter().zip(items).filter(|(id, item)| !schema.is_blank(item) || is_written(id, item));
        let (item_ids, items): (_, Vec<_>) = kept.map(|(id, item)| (id.clone(), item.clone())).unzip();
        let is_changed = !items.iter().eq(self.written.iter().map(|old| &old.cells));
        is_changed.then(|| CellText { text: schema.write_label(&items), item_ids })
    }
}

fn compare_cell<'a>(item: &SavedItem, written: Option<&'a ListedItem>, column: &FieldQuestion) -> ComparedCell<'a> {
    ComparedCell {
        written: written.map(|old| old.cells[column.index].as_str()),
        text: item.texts[column.index].clone(),
        blank_label: Some(column.absent_label().to_owned()),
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
    ) -> Vec<Result<LineChange, String>> {
        let name = format!("the list `{}` of {}", question.name(), shell::path(&self.path));
        let has_types = self.table.has_types();
        let lists = Vec::from_iter(lines.iter().map(|line| self.read_list(schema, line)));
        let may_lack_letters = lines.first().is_some_and(|line| self.table.may_lack_letters(line.index));
        let read = read_items(schema, &Vec::from_iter(lists.iter().flatten()), has_types, may_lack_letters);
        let rewritten = Vec::from_iter(read.iter().flat_map(|item| &item.rewritten));
        if let Some(first) = rewritten.first() {
            let cells = count(rewritten.len() as u64, "cell");
            notes.push(format!("warning: {name} has {cells}, first on {first}, {REWRITTEN}"));
        }

        let mut rest = &read[..];
        let mut changes = Vec::new();
        let mut missing = Vec::new();
        for (line, list) in lines.iter().zip(&lists) {
            let cell = ComparedCell::new(&self.table, line.index, line.written);
            let Some(list) = list else {
                changes.push(self.judge_cell(line, find_changes(question, &[cell], has_types).remove(0)));
                continue;
            };
            let items = rest.split_off(..list.saved.len()).unwrap_or_default();
            if let Some(fault) = items.iter().find_map(|item| item.fault.as_ref()) {
                changes.push(Err(format!("{name}, {fault}")));
                continue;
            }
            let to_text = |select: fn(&ReadItem) -> &Item| {
                list.to_text(schema, &Vec::from_iter(items.iter().map(select).cloned()))
            };
            let mut typed = to_text(|item| &item.cells);
            let says_empty = ["0", question.absent_label()].contains(&cell.text.as_str());
            if typed.is_none() && cell.written.is_none() && says_empty {
                typed = Some(CellText { text: question.absent_label().to_owned(), ..CellText::default() });
            } else if !line.descent.is_named && list.saved.is_empty() && !says_empty {
                missing.extend(typed.take().map(|_| line.key.name()));
            }
            if let Some(doubt) = self.find_doubt(line, list, typed.is_some()) {
                notes.push(format!("warning: {name}, line {}: {doubt}", self.table.line_number(line.index)));
            }
            let rewritten = items.iter().map(|item| item.rewritten.len()).sum();
            let as_saved = if rewritten > 0 { to_text(|item| &item.as_saved) } else { None };
            changes.push(Ok(LineChange { typed, rewritten, as_saved, saved_ids: Some(list.ids.clone()) }));
        }
        if let Some(first) = missing.first() {
            notes.push(format!(
                "warning: {name} is an older copy that lacks the items of {}, such as `{}`, so they are kept; to \
                 remove them, also write 0 in the document's cell `{}`",
                count(missing.len() as u64, "document"),
                printable(first, 80),
                question.name()
            ));
        }
        changes
    }

    /// `None` if the line has something else in place of its list.
    fn read_list(&self, schema: &ItemSchema, line: &TracedLine) -> Option<ComparedList> {
        let from_json =
            || SavedItem::from_json(schema, &self.table.get(line.index, "label")?, self.table.line_number(line.index));
        let saved = self.table.list_items(line.index).or_else(from_json)?;
        Some(ComparedList::new(schema, line.written.to_version().list_items(schema), saved))
    }

    /// What the person may not have meant.
    fn find_doubt(&self, line: &TracedLine, list: &ComparedList, is_changed: bool) -> Option<&'static str> {
        if is_changed && line.written.confidence == Some(0.0) {
            return Some("it had a cell that no voter could read; if you left that blank, it now counts as absent");
        }
        let cell = self.table.list_items(line.index).and(self.table.get(line.index, "label"))?;
        let stated = ListTable::read_number(&cell.into());
        let is_count = [list.written.len(), list.saved.len()].iter().any(|&items| stated == Some(items as f64));
        let is_current = line.descent.revision >= self.revisions.published;
        (!is_count && is_current).then_some("this cell only counts the items; change the list's own table instead")
    }
}

/// What a saved line of a list means.
#[derive(Clone, Default)]
struct ReadItem {
    cells: Item,
    /// The places of the cells that keep their label, because a program seems to have changed them.
    rewritten: Vec<String>,
    /// Its cells if a person has typed those after all.
    as_saved: Item,
    /// It begins with the place of a cell that has no value.
    fault: Option<String>,
}

/// All saved lines of the `lists`, in order.
fn read_items(schema: &ItemSchema, lists: &[&ComparedList], has_types: bool, may_lack_letters: bool) -> Vec<ReadItem> {
    let saved = Vec::from_iter(lists.iter().flat_map(|list| &list.saved));
    let mut items = vec![ReadItem::default(); saved.len()];
    for column in schema.columns() {
        let cells = Vec::from_iter(lists.iter().flat_map(|list| list.compare_cells(column)));
        for (at, mut change) in find_changes(column, &cells, has_types).into_iter().enumerate() {
            let place = || format!("line {} in `{}`", saved[at].line_number, printable(&column.name(), 80));
            let item = &mut items[at];
            if may_lack_letters {
                change.discount_lost_letters(cells[at].written);
            }
            let is_rewritten = change == CellChange::Rewritten;
            item.rewritten.extend(is_rewritten.then(place));
            let label = read_cell(column, &cells[at], change).unwrap_or_else(|why| {
                item.fault.get_or_insert(format!("{}: {why}", place()));
                String::new()
            });
            let may_be_typed = is_rewritten && cells[at].may_be_typed();
            let as_saved = may_be_typed.then(|| read_item_cell(column, &cells[at].text).ok()).flatten();
            item.as_saved.push(as_saved.unwrap_or_else(|| label.clone()));
            item.cells.push(label);
        }
    }
    items
}

fn read_cell(column: &FieldQuestion, cell: &ComparedCell, change: CellChange) -> Result<String, String> {
    change.check(column)?;
    match (change, cell.written) {
        (CellChange::Typed(text), _) => read_item_cell(column, &text),
        (_, Some(written)) => Ok(written.to_owned()),
        (_, None) => read_item_cell(column, &cell.text),
    }
}
