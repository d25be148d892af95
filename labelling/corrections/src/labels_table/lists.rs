//! The sheet or the CSV file of one list, as a person saved it. An item keeps its line, and so any notes beside it.

use super::delimited::{Delimited, TableUpdate};
use super::{Column, Line, text};
use quorum_data::schema::{
    ABSENT, ColumnType, DocumentKey, ID_COLUMN, Item, ItemProvenance, ItemSchema, ListTable, REVISION_COLUMN,
    WrittenValue,
};
use quorum_votes::lists::StatedId;
use serde_json::Value;
use std::collections::{BTreeSet, HashSet};
use std::io;

/// Release 0.5 wrote this column in place of the ids.
const EARLIER_MARK: &str = "list_hash";

/// A line of a list's table.
pub(crate) struct SavedItem {
    /// As an editor shows it.
    pub line_number: usize,
    pub id: StatedId,
    /// One for each column. A blank is empty.
    pub texts: Vec<String>,
}

impl SavedItem {
    /// The items of a list that is JSON in one line. `None` if it lacks the schema's shape.
    pub fn from_json(schema: &ItemSchema, json: &str, line_number: usize) -> Option<Vec<Self>> {
        let to_text =
            |cell: WrittenValue| if cell.text == ABSENT { String::new() } else { cell.text.trim().to_owned() };
        let mut items = Vec::new();
        for cells in schema.split_items(json).ok()? {
            let texts = cells.into_iter().map(|cell| cell.ok().map(to_text)).collect::<Option<_>>()?;
            items.push(Self { line_number, id: StatedId::Unknown, texts });
        }
        Some(items)
    }
}

pub(super) struct SavedList {
    pub table: ListTable,
    pub file: Delimited,
    /// Those of the file, and then the new ones.
    lines: Vec<Line>,
    /// For each line of the documents' table, the indices of its items.
    groups: Vec<Vec<usize>>,
    /// All indices, with each new line beside the others of its document.
    order: Vec<usize>,
    cleared: HashSet<usize>,
    /// Those that any of its lines names.
    revisions: BTreeSet<String>,
}

fn find_cell<'a>(line: &'a Line, column: &str) -> &'a Value {
    line.get(column).unwrap_or(&Value::Null)
}

pub(super) fn read_key(line: &Line) -> DocumentKey {
    DocumentKey::from_cells(find_cell(line, "row"), find_cell(line, "image"))
}

impl SavedList {
    pub fn read(table: ListTable, csv: &[u8], documents: &[Line]) -> io::Result<Self> {
        let known = table.list_columns(true).into_iter().chain([(EARLIER_MARK, ColumnType::Text)]);
        let known = known.map(|(name, column_type)| Column { name: name.to_owned(), column_type }).collect();
        let explain = |why: String| io::Error::other(format!("in its list `{}`, {why}", table.name));
        let file = Delimited::read(csv, known, "item").map_err(|error| explain(error.to_string()))?;
        let lines = file.list_lines();
        // Without this check, the items would count as removed, or their cells as cleared.
        let is_missing = |name: &&str| file.columns().iter().all(|(column, _)| column.name != *name);
        if let Some(name) = table.headings.iter().map(String::as_str).chain(["image"]).find(is_missing) {
            return Err(explain(format!("there is no column `{name}`")));
        }

        let keys = lines.iter().map(|line| (read_key(line), ListTable::read_number(find_cell(line, "item"))));
        let groups = ListTable::group_lines(&Vec::from_iter(documents.iter().map(read_key)), &Vec::from_iter(keys));
        let order = (0..lines.len()).collect();
        let mut list = Self { order, table, file, lines, groups, cleared: HashSet::new(), revisions: BTreeSet::new() };
        list.revisions = list.list_revisions(0..list.lines.len());
        list.check_strays(documents)?;
        Ok(list)
    }

    /// A written item that has only lost its document's name must not count as removed.
    fn check_strays(&self, documents: &[Line]) -> io::Result<()> {
        let rows: HashSet<Option<u64>> = documents.iter().map(|line| read_key(line).row).collect();
        let has_lost_document = |&at: &usize| {
            let key = read_key(&self.lines[at]);
            let is_present = key == DocumentKey::default() || rows.contains(&key.row) || rows.contains(&None);
            is_present && ["item", "source"].iter().any(|column| !self.read_text(at, column).is_empty())
        };
        let Some(at) = self.list_strays().into_iter().find(has_lost_document) else { return Ok(()) };
        let line = self.read_item(at).line_number;
        Err(io::Error::other(format!("the `image` in line {line} of its list `{}` names no document", self.table.name)))
    }

    fn list_strays(&self) -> Vec<usize> {
        let used: HashSet<&usize> = self.groups.iter().flatten().collect();
        let is_filled = |at: usize| self.read_item(at).texts.iter().any(|text| !text.is_empty());
        (0..self.lines.len()).filter(|at| !used.contains(at) && is_filled(*at)).collect()
    }

    pub fn warn_of_strays(&self) -> Option<String> {
        Some(self.table.warn_of_stray(self.read_item(*self.list_strays().first()?).line_number))
    }

    fn read_text(&self, line: usize, column: &str) -> String {
        text(find_cell(&self.lines[line], column)).unwrap_or_default().trim().to_owned()
    }

    fn read_item(&self, line: usize) -> SavedItem {
        let id = match self.read_text(line, ID_COLUMN) {
            _ if !self.lines[line].contains_key(ID_COLUMN) => StatedId::Unknown,
            id if id.is_empty() => StatedId::New,
            id => StatedId::Id(id),
        };
        SavedItem {
            line_number: self.file.header + 2 + line,
            id,
            texts: self.table.headings.iter().map(|heading| self.read_text(line, heading)).collect(),
        }
    }

    pub fn list_items(&self, document: usize) -> Vec<SavedItem> {
        self.groups[document].iter().map(|&line| self.read_item(line)).collect()
    }

    fn list_revisions(&self, lines: impl Iterator<Item = usize>) -> BTreeSet<String> {
        lines.map(|line| self.read_text(line, REVISION_COLUMN)).filter(|name| !name.is_empty()).collect()
    }

    /// The one revision that a document's items name. Where they name none, a table that `shares_file` with the
    /// documents is of the `documents` revision, and another is of that which its other lines name.
    pub fn find_revision(&self, document: usize, documents: Option<String>, shares_file: bool) -> Option<String> {
        self.file.find_column(REVISION_COLUMN)?;
        let mut named = self.list_revisions(self.groups[document].iter().copied());
        if named.is_empty() && !shares_file && documents.as_ref().is_none_or(|own| !self.revisions.contains(own)) {
            named.clone_from(&self.revisions);
        }
        if named.len() > 1 { None } else { named.pop_first().or(documents) }
    }

    /// Each item takes the line of the saved one that is its origin, or else the free one at its place if that has no
    /// notes.
    pub fn set_items(
        &mut self,
        document: usize,
        key: &DocumentKey,
        items: &[Item],
        origins: &[Option<usize>],
        provenance: ItemProvenance,
    ) {
        let old = self.groups[document].clone();
        let mut places = Vec::from_iter(origins.iter().map(|&origin| old.get(origin?).copied()));
        for (at, &line) in old.iter().enumerate().take(items.len()) {
            if places[at].is_none() && !places.contains(&Some(line)) && !self.file.has_other_cells(line) {
                places[at] = Some(line);
            }
        }

        let mut group = Vec::new();
        for (cells, place) in self.table.make_lines(key, items, Some(provenance)).into_iter().zip(places) {
            let line = place.unwrap_or_else(|| self.add_line(group.last(), old.first()));
            for (column, value) in cells {
                // A cell that has this number may be a person's formula.
                let is_kept = value.is_number() && self.read_text(line, &column).parse().ok() == value.as_f64();
                if !is_kept {
                    self.lines[line].insert(column, value);
                }
            }
            group.push(line);
        }
        for &line in old.iter().filter(|line| !group.contains(line)) {
            self.lines[line].clear();
            self.cleared.insert(line);
        }
        // A document may have several lines, which then share their items.
        let twins = self.groups.iter_mut().filter(|twin| !old.is_empty() && **twin == old);
        twins.for_each(|twin| twin.clone_from(&group));
        self.groups[document] = group;
    }

    /// Adds a line after one line, or else before another, or else at the end.
    fn add_line(&mut self, after: Option<&usize>, before: Option<&usize>) -> usize {
        let locate = |line: Option<&usize>| self.order.iter().position(|other| Some(other) == line);
        let place = locate(after).map(|place| place + 1).or(locate(before)).unwrap_or(self.order.len());
        self.order.insert(place, self.lines.len());
        self.lines.push(Line::new());
        self.lines.len() - 1
    }

    /// Unless lines `may_move`, new ones come last and cleared ones stay.
    pub fn arrange(&self, may_move: bool) -> TableUpdate {
        let is_kept = |line: &usize| !self.cleared.contains(line) || self.file.has_other_cells(*line);
        let moved = self.order.iter().copied().filter(is_kept);
        self.file.update(&self.lines, if may_move { moved.collect() } else { (0..self.lines.len()).collect() })
    }
}
