//! Reads the cells that a person changed in a labels' file as corrections.

use super::field_edits::{CellChange, ComparedCell, REWRITTEN, find_changes, refuse_formula};
use super::lineage::Descent;
use super::merge::{LineEdit, add_doubt};
use super::revisions::CellText;
use super::rewritten::may_become;
use super::{LabelsFile, TracedLine};
use crate::stored_run::{RowIndex, RowKey, saved_at};
use quorum_cluster::foreign::printable;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_data::schema::{FieldQuestion, strip_mark};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::reviewed;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{
    AnswersInUse, KnownLabel, NONE_OF_THESE, Origin, Place, Respellings, find_standing, strip_new_marker,
};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// What a person has changed since a review last read the file.
#[derive(Default)]
pub struct Edits {
    /// Each is merged with the label that stood.
    pub labels: Vec<KnownLabel>,
    /// The labels whose cell was cleared, so that the voters decide again.
    pub retracted: Vec<KnownLabel>,
    pub notes: Vec<String>,
    /// Each names a changed cell that cannot be read. The others have been read all the same.
    pub faults: Vec<String>,
    /// The changed cells with their texts. One without a text holds what was written again.
    cells: Vec<(Descent, Option<CellText>)>,
    /// The lines in which a model's label was cleared, or marked as open.
    pub(super) cleared: BTreeSet<usize>,
    /// For each line that is a list, the ids of its saved items.
    pub(super) saved_ids: HashMap<usize, Vec<String>>,
    /// The lines whose change is no correction, for the notes.
    rewritten: Vec<usize>,
    /// The answer that the file gives each row, which may have several lines.
    answers: HashMap<String, Option<String>>,
    respellings: Respellings,
}

impl Edits {
    /// # Errors
    /// A changed cell is no answer, or two lines label one image differently.
    pub fn check(&self) -> Result<(), PrepareError> {
        self.faults.first().map_or(Ok(()), |fault| Err(PrepareError::Unfit(fault.clone())))
    }

    /// Takes the retracted labels out of `labels`.
    pub fn remove_retracted(&self, labels: &mut Vec<KnownLabel>) {
        let items = HashSet::<_>::from_iter(self.retracted.iter().map(|label| &label.item));
        labels.retain(|label| !items.contains(&label.item));
    }
}

/// How a line differs from what was written into it.
#[derive(Default)]
pub(super) struct LineChange {
    pub typed: Option<CellText>,
    /// The number of its cells that a program seems to have changed, and what it says if a person changed them.
    pub rewritten: usize,
    pub as_saved: Option<CellText>,
    /// For a list.
    pub saved_ids: Option<Vec<String>>,
}

/// By line. One that is as it was written has no entry.
type LineChanges = HashMap<usize, Result<LineChange, String>>;

/// The label that a cell stands for, whatever a program has made of its text.
pub struct RestoredCell {
    pub key: RowKey,
    pub field: Option<Arc<FieldQuestion>>,
    /// `None` if a person has typed a value that needs no restoring.
    pub label: Option<String>,
    pub is_rewritten: bool,
}

/// What a line's text is read with.
struct EditReader<'a> {
    inputs: &'a RunInputs,
    rows: &'a RowIndex,
    vocabulary: Vocabulary<'a>,
    known: &'a [KnownLabel],
    standing: HashMap<&'a str, &'a KnownLabel>,
}

/// The answers that a changed cell is held against.
struct Vocabulary<'a> {
    /// Those of the list, and all that the file was written with.
    answers: HashSet<&'a str>,
    /// Those that still stand in a line as they were written, so that no spreadsheet has rewritten them.
    intact: HashSet<&'a str>,
    /// What tells a new answer from a typo.
    in_use: AnswersInUse,
}

impl LabelsFile {
    /// The corrections in the file. `known` has the run's labels so far, oldest first, placed by `rows`.
    pub fn edits(&self, inputs: &RunInputs, rows: &RowIndex, known: &[KnownLabel]) -> Edits {
        let reader =
            EditReader { inputs, rows, vocabulary: self.vocabulary(inputs), known, standing: find_standing(known) };
        let mut edits = Edits::default();
        let mut changes = self.find_changes(inputs, &reader.vocabulary, &mut edits.notes);
        // A program rewrites all cells of a kind, so a single one may well be a person's work.
        let is_lone = changes.values().flatten().map(|change| change.rewritten).sum::<usize>() == 1;
        // An unchanged copy of a changed line does not take the change back.
        let changed = self.lines().filter(|line| changes.contains_key(&line.index));
        let changed_rows = HashSet::<_>::from_iter(changed.map(|line| line.descent.row));
        for line in self.lines() {
            let unchanged = (!changed_rows.contains(&line.descent.row)).then(|| Ok(LineChange::default()));
            let Some(change) = changes.remove(&line.index).or(unchanged) else { continue };
            let read = change.and_then(|mut change| {
                let last_text = self.find_reading(&line).map(|cell| cell.text);
                change.as_saved.take_if(|cell| !is_lone && last_text.as_ref() != Some(&cell.text));
                self.read_change(&line, change, &reader, &mut edits).map_err(|why| self.locate_fault(&line, &why))
            });
            edits.faults.extend(read.err());
        }

        let saved = Some(saved_at(&self.path));
        for label in &mut edits.labels {
            label.is_from_file = true;
            // The time only ranks it among the labels of other runs.
            label.decided = saved.max(reader.standing.get(label.item.as_str()).and_then(|label| label.decided));
        }
        edits.notes.extend(self.notes(&edits));
        edits.notes.extend(self.table.warn_of_unread_parts());
        edits
    }

    /// All cells, for a reader that takes the file for a plain table.
    pub fn restore_cells(&self, inputs: &RunInputs) -> Vec<RestoredCell> {
        let mut changes = self.find_changes(inputs, &self.vocabulary(inputs), &mut Vec::new());
        let restore = |line: TracedLine| {
            let change = changes.remove(&line.index).unwrap_or_else(|| Ok(LineChange::default())).ok();
            let is_rewritten = change.as_ref().is_some_and(|change| change.rewritten > 0);
            let label = change.and_then(|change| match change.typed {
                None => line.written.label.clone(),
                Some(list) if change.saved_ids.is_some() => Some(list.text),
                Some(cell) => strip_new_marker(&cell.text).map(str::to_owned),
            });
            RestoredCell { key: line.key.clone(), field: self.table.question(line.index).cloned(), label, is_rewritten }
        };
        self.lines().map(restore).collect()
    }

    fn find_reading(&self, line: &TracedLine) -> Option<CellText> {
        self.revisions.all[line.descent.revision].find_reading(line.descent.row)
    }

    fn locate_fault(&self, line: &TracedLine, why: &str) -> String {
        format!("{}, line {}: {why}", shell::path(&self.path), self.table.line_number(line.index))
    }

    /// Adds to `edits` what follows from a line, unless that has been read before.
    fn read_change(
        &self,
        line: &TracedLine,
        change: LineChange,
        reader: &EditReader,
        edits: &mut Edits,
    ) -> Result<(), String> {
        let LineChange { typed, rewritten, as_saved, saved_ids } = change;
        match saved_ids {
            Some(ids) => drop(edits.saved_ids.insert(line.index, ids)),
            None => edits.rewritten.extend((rewritten > 0).then_some(line.index)),
        }
        let text = as_saved.as_ref().or(typed.as_ref());
        let last_text = self.find_reading(line);
        let last_text = last_text.as_ref();
        if text.map(|cell| &cell.text) == last_text.map(|cell| &cell.text) {
            return Ok(());
        }

        let key = reader.rows.find(line.key).unwrap_or(line.key);
        let record = Record { field: self.table.question(line.index).cloned(), ..make_record(key) };
        let place = |label: KnownLabel, item_ids: &[String]| KnownLabel {
            item: key.item.clone(),
            image_hash: key.image_hash.clone(),
            origin: Origin::Picked,
            place: Place::Sheet,
            shown: line.written.label.clone(),
            item_ids: item_ids.to_vec(),
            ..label
        };
        let read = |cell: &CellText, respellings: &mut Respellings| {
            let label = match &record.field {
                Some(question) => read_field_label(&record, question, &cell.text, reader.inputs)?,
                None => read_label(&record, &cell.text, reader, respellings)?,
            };
            Ok::<_, String>(label.map(|label| place(label, &cell.item_ids)))
        };
        let try_read = |cell: &CellText| read(cell, &mut Respellings::default()).ok().flatten();
        let label = place(KnownLabel::new(&record, line.written.label.clone(), Origin::Picked), &line.written.item_ids);
        let standing = reader.standing.get(label.item.as_str()).copied();
        let last_read = last_text.and_then(try_read);
        let was_cleared = last_text.is_some() && last_read.is_none();
        let is_taken_back = typed.is_none() && !(was_cleared && line.written.by_person);
        let mut edit = LineEdit { line, label, last_read, is_taken_back };
        let shows_standing = standing.is_some_and(|label| !label.skipped && label.answer == edit.find_base().answer);
        if let Some(typed) = &typed {
            match read(typed, &mut edits.respellings)? {
                Some(label) => edit.label = label,
                None if shows_standing && line.descent.is_named => {
                    edits.retracted.extend(reader.known.iter().filter(|label| label.item == edit.label.item).cloned());
                    edits.cells.push((line.descent, Some(typed.clone())));
                    return Ok(());
                }
                None => {
                    edits.cleared.insert(line.index);
                    return Ok(());
                }
            }
        }
        let answer = &edit.label.answer;
        if edits.answers.entry(edit.label.item.clone()).or_insert_with(|| answer.clone()) != answer {
            return Err("an earlier line gives the same image another label; give both the same".into());
        }

        let is_edited = typed.is_some() || last_text.is_some();
        let merged = if is_edited { self.merge_edit(edit, standing) } else { None };
        let doubted =
            as_saved.as_ref().and_then(try_read).and_then(|label| add_doubt(merged.as_ref().or(standing), label));
        edits.labels.extend(doubted.or(merged));
        edits.cells.push((line.descent, text.cloned()));
        Ok(())
    }

    /// Saves the corrections in the run's journal, and that their cells have been read.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn take_up(&mut self, edits: &Edits, initial: &[KnownLabel]) -> Result<(), PrepareError> {
        if edits.cells.is_empty() {
            return Ok(());
        }
        reviewed::retract(&self.dir, &edits.retracted)?;
        reviewed::append(&self.dir, initial, edits.labels.clone())?;
        for (descent, text) in &edits.cells {
            self.revisions.all[descent.revision].set_reading(descent.row, text.clone());
        }
        self.revisions.save(&self.dir)
    }

    fn vocabulary<'a>(&'a self, inputs: &'a RunInputs) -> Vocabulary<'a> {
        let listed = inputs.config.data.choices.iter().filter_map(|names| Some(names.first()?.as_str()));
        let written = Vec::from_iter(self.lines().filter_map(|line| line.written.label.as_deref()));
        let mut in_use = AnswersInUse::count(written.iter().copied());
        for cell in self.lines().filter_map(|line| self.table.get(line.index, "label")) {
            if let Some(meant) = strip_new_marker(&cell) {
                in_use.allow(meant);
            }
        }
        let intact = self.lines().filter(|line| self.table.get(line.index, "label") == line.written.label);
        Vocabulary {
            in_use,
            answers: listed.chain(written).collect(),
            intact: intact.filter_map(|line| line.written.label.as_deref()).collect(),
        }
    }

    /// The change in each line. With a schema, a field's whole column shows how its cells are to be read.
    fn find_changes(&self, inputs: &RunInputs, vocabulary: &Vocabulary, notes: &mut Vec<String>) -> LineChanges {
        let mut columns = BTreeMap::<_, Vec<TracedLine>>::new();
        for line in self.lines() {
            columns.entry(self.table.question(line.index).map(|question| question.index)).or_default().push(line);
        }
        let mut changes = HashMap::new();
        for lines in columns.values() {
            let cells = lines.iter().map(|line| ComparedCell::new(&self.table, line.index, line.written));
            let judge_plain = |line: &TracedLine| {
                let change = self.find_change(line, inputs, vocabulary);
                self.judge_cell(line, change.map_err(|why| self.locate_fault(line, &why))?)
            };
            let found = match self.table.question(lines[0].index).map(|question| (question, question.field.items())) {
                Some((question, Some(schema))) => self.find_list_changes(question, schema, lines, notes),
                Some((question, None)) => {
                    let found = find_changes(question, &Vec::from_iter(cells), self.table.has_types());
                    lines.iter().zip(found).map(|(line, change)| self.judge_cell(line, change)).collect()
                }
                None => lines.iter().map(judge_plain).collect(),
            };
            let is_changed =
                |change: &LineChange| change.typed.is_some() || change.rewritten > 0 || change.saved_ids.is_some();
            let found = lines.iter().map(|line| line.index).zip(found);
            changes.extend(found.filter(|(_, change)| change.as_ref().map_or(true, is_changed)));
        }
        changes
    }

    /// The change in a line that is one cell.
    pub(super) fn judge_cell(&self, line: &TracedLine, mut change: CellChange) -> Result<LineChange, String> {
        if self.table.may_lack_letters(line.index) {
            change.discount_lost_letters(line.written.label.as_deref());
        }
        if let Some(question) = self.table.question(line.index) {
            change.check(question).map_err(|why| self.locate_fault(line, &why))?;
        }
        let to_cell = |text: String| CellText { text, ..CellText::default() };
        Ok(match change {
            CellChange::Typed(text) => LineChange { typed: Some(to_cell(text)), ..LineChange::default() },
            CellChange::Rewritten => {
                let cell = ComparedCell::new(&self.table, line.index, line.written);
                let as_saved = (!cell.text.is_empty() && cell.may_be_typed()).then(|| to_cell(cell.text));
                LineChange { rewritten: 1, as_saved, ..LineChange::default() }
            }
            _ => LineChange::default(),
        })
    }

    /// Without a schema, the change in a line.
    fn find_change(
        &self,
        line: &TracedLine,
        inputs: &RunInputs,
        vocabulary: &Vocabulary,
    ) -> Result<CellChange, String> {
        if let Some(text) = self.changed_text(line, inputs, vocabulary)? {
            return Ok(CellChange::Typed(text));
        }
        let cell = self.table.get(line.index, "label");
        let is_intact = cell.as_deref().map(str::trim) == line.written.label.as_deref().map(str::trim);
        Ok(if is_intact { CellChange::None } else { CellChange::Rewritten })
    }

    /// What a person wrote in place of the line's label or its id.
    fn changed_text(
        &self,
        line: &TracedLine,
        inputs: &RunInputs,
        vocabulary: &Vocabulary,
    ) -> Result<Option<String>, String> {
        if self.table.is_nested(line.index, "label") {
            return Err("a row has one label; write it as text".into());
        }
        let written = line.written.label.as_deref().unwrap_or_default();
        let cell = strip_mark(&self.table.get(line.index, "label").unwrap_or_default()).trim().to_owned();
        let is_other_answer =
            cell != written && vocabulary.answers.contains(cell.as_str()) && vocabulary.intact.contains(written);
        if is_other_answer || !may_become(written, &cell) {
            return Ok(Some(cell));
        }
        let list = &inputs.config.data;
        let written_id = line.written.label_id.as_deref().unwrap_or_default();
        let id = self.table.get(line.index, "label_id").filter(|_| self.has_ids);
        let Some(id) = id.filter(|id| !may_become(written_id, id)) else { return Ok(None) };
        let position = list.choice_ids.iter().position(|listed| may_become(listed, &id));
        let name = position.and_then(|at| list.choices.get(at)?.first().cloned());
        name.map(Some).ok_or_else(|| format!("`{}` is no id of the list; change `label` instead", printable(&id, 60)))
    }

    fn notes(&self, edits: &Edits) -> Vec<String> {
        let file = shell::path(&self.path);
        let about = |lines: &[usize], what: &str| {
            let name = |line: usize| self.table.question(line).map(|question| &question.field.name);
            // All tags of a field are one cell of the file.
            let cells = BTreeSet::from_iter(lines.iter().map(|&line| (self.table.line_number(line), name(line))));
            let (first, field) = cells.first()?;
            let column = field.map(|name| format!(" in `{}`", printable(name, 80))).unwrap_or_default();
            let labels = count(cells.len() as u64, "label");
            Some(format!("warning: {file} has {labels}, first on line {first}{column}, {what}"))
        };
        let is_stray = |line: &usize| self.descents[*line].is_none() && self.table.get(*line, "label").is_some();
        let strays = Vec::from_iter((0..self.table.len()).filter(is_stray));
        let cleared = Vec::from_iter(edits.cleared.iter().copied());
        let decided = edits.labels.iter().filter(|label| !label.skipped).count();
        let corrections = decided + BTreeSet::from_iter(edits.retracted.iter().map(|label| &label.item)).len();
        let is_outdated = self.lines().any(|line| line.descent.revision < self.revisions.published);
        let notes = [
            is_outdated.then(|| format!("{file} is an older copy, so only the cells that were changed in it count")),
            (corrections > 0).then(|| format!("read {} from {file}", count(corrections as u64, "correction"))),
            edits.respellings.describe(),
            about(&edits.rewritten, REWRITTEN),
            about(&strays, "for no usable row of its run; no export or later output will have that"),
            about(
                &cleared,
                &format!(
                    "that somebody cleared or marked as unknown, which decides nothing; write an answer, \
                     `{NONE_OF_THESE}`, or `new: TEXT` for that very text"
                ),
            ),
        ];
        notes.into_iter().flatten().collect()
    }
}

/// The label that `text` gives a row, whose images need not be at hand. `None` for a blank.
fn read_label(
    record: &Record,
    text: &str,
    reader: &EditReader,
    respellings: &mut Respellings,
) -> Result<Option<KnownLabel>, String> {
    let EditReader { inputs, vocabulary, .. } = reader;
    if !vocabulary.answers.contains(text) {
        refuse_formula(text)?;
    }
    let has_options = !inputs.uses_list(record) && !inputs.choices(record).is_empty();
    let listed = inputs.config.data.choices.iter().filter_map(|names| names.first());
    let label = match vocabulary.answers.contains(text) && !has_options {
        true => Some(KnownLabel::new(record, Some(text.to_owned()), Origin::Given)),
        false => inputs
            .known_label_among(&vocabulary.in_use, record, restore_listed(text, listed), Origin::Given)
            .map_err(|unclear| unclear.to_string())?,
    };
    Ok(label.inspect(|label| respellings.observe(inputs, record, text, label)))
}

/// The same for a field. The file's schema says which field a column is, and the present one may allow more values.
fn read_field_label(
    record: &Record,
    question: &Arc<FieldQuestion>,
    text: &str,
    inputs: &RunInputs,
) -> Result<Option<KnownLabel>, String> {
    let read = |question: &Arc<FieldQuestion>| {
        let record = Record { field: Some(question.clone()), ..record.clone() };
        inputs.known_label(&record, restore_listed(text, question.choices().iter()), Origin::Given)
    };
    let questions = inputs.train().schema().map_or(&[][..], |schema| &schema.questions);
    let present = questions.iter().find(|present| present.name() == question.name());
    read(question).or_else(|why| present.and_then(|present| read(present).ok()).ok_or(why))
}

fn make_record(key: &RowKey) -> Record {
    Record {
        row: key.row,
        id: key.id.clone(),
        question: key.question.clone(),
        choices: key.choices.clone(),
        ..Record::default()
    }
}

/// A spreadsheet also rewrites what a person types, such as the listed `8-12` to `12-Aug`.
fn restore_listed<'a>(text: &'a str, names: impl Iterator<Item = &'a String>) -> &'a str {
    match Vec::from_iter(names.filter(|name| !text.is_empty() && may_become(name, text)))[..] {
        [name] => name,
        _ => text,
    }
}
