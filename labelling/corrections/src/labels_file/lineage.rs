//! Traces each line of a labels' file to the row and the revision that it was written for. It needs no images.

use super::base::{Base, Comparison};
use super::field_edits::{ComparedCell, may_be_unchanged};
use super::list_edits::ComparedList;
use super::revisions::Revisions;
use super::rewritten::may_become;
use crate::labels_table::Table;
use crate::labels_table::cells::Cells;
use crate::stored_run::RowKey;
use quorum_data::schema::ListTable;
use quorum_data::without_images;
use std::collections::HashMap;

/// Where a line comes from.
#[derive(Clone, Copy)]
pub(super) struct Descent {
    pub revision: usize,
    /// An index in [`Revisions::rows`].
    pub row: usize,
    /// Whether it is taken for a line of an older copy, although typing its label would give the same cells.
    pub may_be_typed: bool,
    /// An older revision that the line may just as well come from.
    pub tied_revision: Option<usize>,
    /// Whether it is a list whose file may be a copy from before its document was added.
    pub may_be_missing: bool,
}

/// The descent of each line that is about a row of the run.
///
/// # Errors
/// The file is not one that the run wrote, or its columns no longer belong together.
pub(super) fn trace(table: &Table, revisions: &Revisions) -> Result<Vec<Option<Descent>>, String> {
    let finder = RowFinder::new(&revisions.rows);
    let mut lines = Vec::new();
    for line in 0..table.len() {
        let mut rows = finder.find(table, line)?;
        if table.find_list_file(line).is_some() {
            // The list's file may be from a time when its document had another number.
            rows.extend(finder.find_renumbered(&rows));
        }
        lines.push(compare(table, line, &rows, revisions)?);
    }
    if lines.iter().all(Vec::is_empty) {
        return Err("none of its lines names an image of its run".into());
    }
    let mut by_file = HashMap::<_, Vec<&[Comparison]>>::new();
    for (line, comparisons) in lines.iter().enumerate().filter(|(_, comparisons)| !comparisons.is_empty()) {
        by_file.entry(table.find_list_file(line)).or_default().push(comparisons);
    }
    let bases: HashMap<_, _> = by_file.iter().map(|(file, lines)| (*file, Base::find(lines, revisions))).collect();
    let choose = |(line, comparisons): (usize, &Vec<Comparison>)| {
        bases.get(&table.find_list_file(line))?.trace_line(comparisons)
    };
    let strange = lines.iter().filter(|all| !all.is_empty() && all.iter().all(|c| !c.has_provenance)).count();
    let is_models = |line: &usize| table.get(*line, "source").is_some_and(|source| is_credit(&source));
    if 2 * strange > lines.len() && 2 * (0..table.len()).filter(is_models).count() > lines.len() {
        return Err("most of its confidences are not those that its run wrote".into());
    }
    Ok(lines.iter().enumerate().map(choose).collect())
}

fn is_credit(source: &str) -> bool {
    source.starts_with("model-labelled by")
}

/// Compares a line with each revision that has one of its `rows`.
fn compare(table: &Table, line: usize, rows: &[usize], revisions: &Revisions) -> Result<Vec<Comparison>, String> {
    let is_elsewhere = table.find_list_file(line).is_some();
    let source = if is_elsewhere { table.find_list_mark(line, "source") } else { table.get(line, "source") };
    let confidence = table.get(line, "confidence").filter(|_| !is_elsewhere);
    let is_foreign = |source: &str| is_credit(source) && !revisions.all.iter().any(|r| may_become(&r.credit, source));
    if !rows.is_empty() && source.as_deref().is_some_and(is_foreign) {
        return Err(format!("line {} was written by another run", table.line_number(line)));
    }
    let votes = table.list_votes(line);
    let lacks_items = is_elsewhere && table.list_items(line).is_some_and(|items| items.is_empty());
    let mut comparisons = Vec::new();
    for (revision, written) in revisions.all.iter().enumerate() {
        let Some((&row, history)) = rows.iter().find_map(|row| written.cells.get_key_value(row)) else { continue };
        let cells = &history.written;
        let own_source = cells.source(&written.credit).unwrap_or_default();
        comparisons.push(Comparison {
            revision,
            row,
            lacks_items,
            is_voted: cells.label.as_ref().is_some_and(|label| votes.contains(label)),
            has_provenance: source.as_ref().is_none_or(|source| may_become(own_source, source))
                && confidence.as_ref().is_none_or(|confidence| has_confidence(cells, confidence)),
            has_list_hash: has_list_hash(table, line, cells),
            has_label: has_label(table, line, cells),
            by_person: cells.by_person,
        });
    }
    // A hash that fits no revision has come with an item of another document.
    if comparisons.iter().any(|comparison| comparison.has_list_hash) {
        comparisons.iter_mut().for_each(|comparison| comparison.has_provenance &= comparison.has_list_hash);
    }
    Ok(comparisons)
}

pub(super) fn has_list_hash(table: &Table, line: usize, written: &Cells) -> bool {
    let Some(schema) = table.question(line).and_then(|question| question.field.items()) else { return false };
    let Some(saved) = table.find_list_mark(line, ListTable::HASH) else { return false };
    saved == ListTable::hash_items(&schema.read_label(written.label.as_deref().unwrap_or_default()))
}

fn has_label(table: &Table, line: usize, written: &Cells) -> bool {
    let Some(question) = table.question(line) else {
        return may_become(written.label.as_deref().unwrap_or_default(), &table.get(line, "label").unwrap_or_default());
    };
    match question.field.items().zip(table.list_items(line)) {
        Some((schema, saved)) => ComparedList::new(schema, written.label.as_deref(), saved).may_be_unchanged(schema),
        None => may_be_unchanged(question, &ComparedCell::new(table, line, written)),
    }
}

/// Whether a cell may be the written confidence, rounded. One that is no share says nothing.
fn has_confidence(cells: &Cells, cell: &str) -> bool {
    let cell = cell.trim().replace(',', ".");
    let Some(read) = cell.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share)) else { return true };
    let digits = cell.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count());
    cells.confidence.is_some_and(|written| (written - read).abs() <= 0.1f64.powi(digits.min(6) as i32))
}

/// Finds the written rows that a line may be about. A row that was renamed or renumbered is there several times.
struct RowFinder<'a> {
    rows: &'a [RowKey],
    by_number: HashMap<u64, Vec<usize>>,
    /// For each of [`NAMING`].
    by_name: [HashMap<&'a str, Vec<usize>>; 3],
}

/// The columns that name a row, the strongest first.
const NAMING: [&str; 3] = ["image_hash", "image", "id"];

fn names(key: &RowKey) -> [Option<&str>; 3] {
    [key.image_hash.as_deref(), key.image.as_deref(), key.id.as_deref()]
}

impl<'a> RowFinder<'a> {
    fn new(rows: &'a [RowKey]) -> Self {
        let mut finder = Self { rows, by_number: HashMap::new(), by_name: Default::default() };
        for (index, key) in rows.iter().enumerate() {
            finder.by_number.entry(key.row).or_default().push(index);
            for (rows, name) in finder.by_name.iter_mut().zip(names(key)) {
                if let Some(name) = name {
                    rows.entry(name).or_default().push(index);
                }
            }
        }
        finder
    }

    /// The other rows with the image and content of the first of these.
    fn find_renumbered(&self, rows: &[usize]) -> Vec<usize> {
        let Some(key) = rows.first().map(|&row| &self.rows[row]) else { return Vec::new() };
        let [_, by_image, _] = &self.by_name;
        let named = key.image.as_deref().and_then(|image| by_image.get(image)).into_iter().flatten().copied();
        named.filter(|row| self.rows[*row].item == key.item && !rows.contains(row)).collect()
    }

    fn find(&self, table: &Table, line: usize) -> Result<Vec<usize>, String> {
        let cells = NAMING.map(|column| table.get(line, column));
        let question = table.get(line, "question").map(|question| without_images(&question));
        let has_names = |row: &usize| {
            let mut pairs = names(&self.rows[*row]).into_iter().zip(&cells);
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
