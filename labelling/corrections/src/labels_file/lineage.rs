//! Traces each line of a labels' file to the row and the revision that it was written for. It needs no images.

use super::revisions::{Revisions, make_row_id};
use super::rewritten::may_become;
use crate::labels_table::Table;
use crate::stored_run::RowKey;
use quorum_cluster::foreign::printable;
use quorum_data::schema::{ID_COLUMN, REVISION_COLUMN};
use quorum_data::without_images;
use std::collections::HashMap;

/// Where a line comes from.
#[derive(Clone, Copy)]
pub(super) struct Descent {
    pub revision: usize,
    /// An index in [`Revisions::rows`].
    pub row: usize,
    /// Whether the line names that revision. Otherwise it is held against the newest one that has its row.
    pub is_named: bool,
    /// Whether any revision has another label for the row.
    pub has_varied: bool,
}

/// The descent of each line that is about a row of the run.
///
/// # Errors
/// The file is not one that the run wrote, or its columns no longer belong together.
pub(super) fn trace(table: &Table, revisions: &Revisions) -> Result<Vec<Option<Descent>>, String> {
    let has_schema = table.question(0).is_some();
    let make_id = |key: &RowKey| make_row_id(&key.item, key.image_hash.as_deref(), has_schema);
    let ids = Vec::from_iter(revisions.rows.iter().map(make_id));
    let finder = RowFinder::new(&revisions.rows, &ids);
    let mut descents = Vec::new();
    for line in 0..table.len() {
        let mut rows = finder.find(table, line)?;
        // A row has another index in each revision in which it had another number.
        rows.extend(finder.find_renumbered(&rows));
        descents.push(trace_line(table, line, &rows, revisions)?);
    }
    if descents.iter().all(Option::is_none) {
        return Err("none of its lines names an image of its run".into());
    }
    Ok(descents)
}

fn trace_line(table: &Table, line: usize, rows: &[usize], revisions: &Revisions) -> Result<Option<Descent>, String> {
    let find_row =
        |revision: usize| Some((revision, *rows.iter().find(|row| revisions.all[revision].cells.contains_key(row))?));
    let written = Vec::from_iter((0..revisions.all.len()).filter_map(find_row));
    let current = written.iter().rfind(|(revision, _)| *revision <= revisions.published).or(written.last());
    let Some(current) = current else { return Ok(None) };

    let number = table.line_number(line);
    let name = table.find_revision(line);
    let has_name = |revision: usize| name.as_ref() == Some(&revisions.all[revision].name);
    // The older copy of a list's file may name a revision from before this row was added.
    if let Some(name) = name.as_ref().filter(|_| !(0..revisions.all.len()).any(has_name)) {
        let name = printable(name, 40);
        return Err(format!("line {number} was written by another run: this one has no {REVISION_COLUMN} `{name}`"));
    }
    if name.is_none() && table.get(line, "source").is_some_and(|source| is_foreign(&source, revisions)) {
        return Err(format!("line {number} was written by another run"));
    }
    let named = written.iter().rfind(|(revision, _)| has_name(*revision));
    let &(revision, row) = named.unwrap_or(current);
    let read_label = |&(revision, row): &(usize, usize)| &revisions.all[revision].cells[&row].label;
    let has_varied = written.iter().any(|other| read_label(other) != read_label(&(revision, row)));
    Ok(Some(Descent { revision, row, is_named: named.is_some(), has_varied }))
}

fn is_foreign(source: &str, revisions: &Revisions) -> bool {
    source.starts_with("model-labelled by")
        && !revisions.all.iter().any(|revision| may_become(&revision.credit, source))
}

/// Finds the written rows that a line may be about. A row that was renamed or renumbered is there several times.
struct RowFinder<'a> {
    rows: &'a [RowKey],
    ids: &'a [Option<String>],
    by_number: HashMap<u64, Vec<usize>>,
    /// For each of [`NAMING`].
    by_name: [HashMap<&'a str, Vec<usize>>; 4],
}

/// The columns that name a row, the strongest first.
const NAMING: [&str; 4] = [ID_COLUMN, "image_hash", "image", "id"];

impl<'a> RowFinder<'a> {
    fn list_names(&self, row: usize) -> [Option<&'a str>; 4] {
        let key = &self.rows[row];
        [&self.ids[row], &key.image_hash, &key.image, &key.id].map(Option::as_deref)
    }

    fn new(rows: &'a [RowKey], ids: &'a [Option<String>]) -> Self {
        let mut finder = Self { rows, ids, by_number: HashMap::new(), by_name: Default::default() };
        for (index, key) in rows.iter().enumerate() {
            finder.by_number.entry(key.row).or_default().push(index);
            let names = finder.list_names(index);
            for (rows, name) in finder.by_name.iter_mut().zip(names) {
                if let Some(name) = name {
                    rows.entry(name).or_default().push(index);
                }
            }
        }
        finder
    }

    /// The other rows with the content of the first of these.
    fn find_renumbered(&self, rows: &[usize]) -> Vec<usize> {
        let Some(&first) = rows.first() else { return Vec::new() };
        let named = self.ids[first].as_deref().and_then(|id| self.by_name[0].get(id)).into_iter().flatten().copied();
        named.filter(|row| self.rows[*row].item == self.rows[first].item && !rows.contains(row)).collect()
    }

    fn find(&self, table: &Table, line: usize) -> Result<Vec<usize>, String> {
        let cells = NAMING.map(|column| table.get(line, column));
        let question = table.get(line, "question").map(|question| without_images(&question));
        let has_names = |row: &usize| {
            let mut pairs = self.list_names(*row).into_iter().zip(&cells);
            pairs.all(|(name, cell)| cell.as_ref().is_none_or(|cell| may_become(name.unwrap_or_default(), cell)))
        };
        let has_question =
            |row: &usize| question.as_ref().is_none_or(|cell| may_become(&self.rows[*row].question, cell));
        let numbered = table.row_number(line).and_then(|row| self.by_number.get(&row));
        let intact = Vec::from_iter(numbered.into_iter().flatten().copied().filter(has_names).filter(has_question));
        if !intact.is_empty() {
            return Ok(intact);
        }
        let mut named = self.by_name.iter().zip(&cells).filter_map(|(rows, cell)| Some(rows.get(cell.as_deref()?)));
        let mut rows = named.next().flatten().cloned().unwrap_or_default();
        for weaker in named.flatten() {
            let is_known = !rows.is_empty();
            rows.retain(|row| weaker.binary_search(row).is_ok());
            if is_known && rows.is_empty() {
                let line = table.line_number(line);
                return Err(format!("line {line} names two different images, as if only some columns were sorted"));
            }
        }
        if rows.iter().any(has_question) {
            rows.retain(has_question);
        }
        let is_one_row = rows.iter().all(|row| self.rows[*row].item == self.rows[rows[0]].item);
        Ok(if is_one_row { rows } else { Vec::new() })
    }
}
