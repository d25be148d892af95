//! Reads the cells that a person changed in a labels' file as corrections.

use super::field_edits::{CellChange, ComparedCell, REWRITTEN, find_changes, refuse_formula};
use super::lineage::{Descent, has_list_hash};
use super::merge::LineEdit;
use super::rewritten::may_become;
use super::{LabelsFile, TracedLine};
use crate::history::CellReading;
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
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// What a person has changed since a review last read the file.
#[derive(Default)]
pub struct Edits {
    /// Each is merged with the label that stood.
    pub labels: Vec<KnownLabel>,
    pub notes: Vec<String>,
    /// The changed cells with their texts. One without a text holds what was written again.
    cells: Vec<(Descent, Option<String>)>,
    /// The lines whose label was cleared, or marked as open.
    pub(super) cleared: BTreeSet<usize>,
    /// The lines whose change is no correction, for the notes.
    rewritten: Vec<usize>,
    /// The corrections that an older copy of the file would show too.
    reverted: Vec<usize>,
    respellings: Respellings,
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
    ///
    /// # Errors
    /// A changed cell is no answer, or two lines label one image differently.
    pub fn edits(&self, inputs: &RunInputs, rows: &RowIndex, known: &[KnownLabel]) -> Result<Edits, PrepareError> {
        let vocabulary = self.vocabulary(inputs);
        let known = find_standing(known);
        let saved = Some(saved_at(&self.path));
        let mut edits = Edits::default();
        let mut answers = HashMap::new();
        let mut field_changes = self.find_field_changes(&mut edits.notes).map_err(PrepareError::Unfit)?;
        for line in self.lines() {
            let at = |why: String| {
                let number = self.table.line_number(line.index);
                PrepareError::Unfit(format!("{}, line {number}: {why}", shell::path(&self.path)))
            };
            let question = self.table.question(line.index);
            let mut change = match field_changes.remove(&line.index) {
                Some(change) => change,
                None => self.find_change(&line, inputs, &vocabulary).map_err(at)?,
            };
            if self.table.may_lack_letters(line.index) {
                change.discount_lost_letters(line.history.written.label.as_deref());
            }
            if let Some(question) = question {
                change.check(question).map_err(at)?;
            }
            if change == CellChange::Rewritten {
                edits.rewritten.push(line.index);
            }
            let text = if let CellChange::Typed(text) = change { Some(text) } else { None };
            let last_text = line.history.last_reading().map(|reading| &reading.cell);
            if text.as_ref() == last_text {
                continue;
            }

            let read = |text: &str, respellings: &mut Respellings| match question {
                Some(question) => read_field_label(&line, question, text, inputs, rows),
                None => read_label(&line, text, inputs, rows, &vocabulary, respellings),
            };
            let label = match &text {
                Some(text) => read(text, &mut edits.respellings).map_err(at)?,
                None => Some(restore_label(&line, question, rows)),
            };
            let Some(label) = label else {
                edits.cleared.insert(line.index);
                continue;
            };
            if *answers.entry(label.item.clone()).or_insert_with(|| label.answer.clone()) != label.answer {
                return Err(at("an earlier line gives the same image another label; give both the same".into()));
            }

            let standing = known.get(label.item.as_str()).copied();
            let last_read = last_text.and_then(|text| read(text, &mut Respellings::default()).ok().flatten());
            let edit = LineEdit { line: &line, label, last_read, is_taken_back: text.is_none() };
            if let Some(merged) = self.merge_edit(edit, standing) {
                if text.is_some() && self.may_be_old_copy(&line, &merged) {
                    edits.reverted.push(line.index);
                }
                // The time only ranks it among the labels of other runs.
                edits
                    .labels
                    .push(KnownLabel { decided: saved.max(standing.and_then(|label| label.decided)), ..merged });
            }
            edits.cells.push((line.descent, text));
        }
        edits.notes.extend(self.notes(&edits));
        edits.notes.extend(self.table.warn_of_unread_parts());
        Ok(edits)
    }

    /// Whether a label is back at an earlier one, with no provenance that shows the line to be new.
    fn may_be_old_copy(&self, line: &TracedLine, label: &KnownLabel) -> bool {
        let written = &line.history.written;
        let source = written.source(&self.revisions.all[line.descent.revision].credit);
        let was_written = self.revisions.all[..line.descent.revision].iter().any(|revision| {
            let Some(history) = revision.cells.get(&line.descent.row) else { return false };
            let old = &history.written;
            let has_confidence = old.by_person || old.confidence == written.confidence;
            old.label == label.answer && old.source(&revision.credit) == source && has_confidence
        });
        was_written && !has_list_hash(&self.table, line.index, written)
    }

    /// Saves the corrections in the run's journal, and that their cells have been read.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn take_up(&mut self, edits: &Edits, initial: &[KnownLabel]) -> Result<(), PrepareError> {
        if edits.cells.is_empty() {
            return Ok(());
        }
        reviewed::append(&self.dir, initial, edits.labels.clone())?;
        for (descent, text) in &edits.cells {
            let Some(history) = self.revisions.all[descent.revision].cells.get_mut(&descent.row) else { continue };
            match text {
                Some(text) => history.record(CellReading::from_text(text.clone())),
                None => history.forget_readings(),
            }
        }
        self.revisions.save(&self.dir)
    }

    fn vocabulary<'a>(&'a self, inputs: &'a RunInputs) -> Vocabulary<'a> {
        let listed = inputs.config.data.choices.iter().filter_map(|names| Some(names.first()?.as_str()));
        let written = Vec::from_iter(self.lines().filter_map(|line| line.history.written.label.as_deref()));
        let mut in_use = AnswersInUse::count(written.iter().copied());
        for cell in self.lines().filter_map(|line| self.table.get(line.index, "label")) {
            if let Some(meant) = strip_new_marker(&cell) {
                in_use.allow(meant);
            }
        }
        let intact = self.lines().filter(|line| self.table.get(line.index, "label") == line.history.written.label);
        Vocabulary {
            in_use,
            answers: listed.chain(written).collect(),
            intact: intact.filter_map(|line| line.history.written.label.as_deref()).collect(),
        }
    }

    /// With a schema, the change in each line. A field's whole column shows how its cells are to be read.
    fn find_field_changes(&self, notes: &mut Vec<String>) -> Result<HashMap<usize, CellChange>, String> {
        let mut columns = HashMap::<usize, Vec<TracedLine>>::new();
        for line in self.lines() {
            if let Some(question) = self.table.question(line.index) {
                columns.entry(question.index).or_default().push(line);
            }
        }
        let mut changes = HashMap::new();
        for lines in columns.values() {
            let Some(question) = self.table.question(lines[0].index) else { continue };
            let cells = lines.iter().map(|line| ComparedCell::new(&self.table, line.index, &line.history.written));
            let found = match question.field.items() {
                Some(schema) => self.find_list_changes(question, schema, lines, notes)?,
                None => find_changes(question, &Vec::from_iter(cells), self.table.has_types()),
            };
            changes.extend(lines.iter().map(|line| line.index).zip(found));
        }
        Ok(changes)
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
        let is_intact = cell.as_deref().map(str::trim) == line.history.written.label.as_deref().map(str::trim);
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
        let written = line.history.written.label.as_deref().unwrap_or_default();
        let cell = strip_mark(&self.table.get(line.index, "label").unwrap_or_default()).trim().to_owned();
        let is_other_answer =
            cell != written && vocabulary.answers.contains(cell.as_str()) && vocabulary.intact.contains(written);
        if is_other_answer || !may_become(written, &cell) {
            return Ok(Some(cell));
        }
        let list = &inputs.config.data;
        let written_id = line.history.written.label_id.as_deref().unwrap_or_default();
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
        let older = Vec::from_iter(self.lines().filter(|line| line.descent.may_be_typed).map(|line| line.index));
        let corrections = count(edits.labels.len() as u64, "correction");
        let is_outdated = self.lines().any(|line| line.descent.revision < self.revisions.published);
        let notes = [
            is_outdated.then(|| format!("{file} is an older copy, so only the cells that were changed in it count")),
            (!edits.labels.is_empty()).then(|| format!("read {corrections} from {file}")),
            edits.respellings.describe(),
            about(&edits.rewritten, REWRITTEN),
            about(&older, "that an older copy had, which is no correction; if you mean it, write `new: ANSWER`"),
            about(&edits.reverted, "changed back to an earlier label; check that this is no older copy"),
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

/// The label that `text` gives the line's row, whose images need not be at hand. `None` for a blank.
fn read_label(
    line: &TracedLine,
    text: &str,
    inputs: &RunInputs,
    rows: &RowIndex,
    vocabulary: &Vocabulary,
    respellings: &mut Respellings,
) -> Result<Option<KnownLabel>, String> {
    let key = rows.find(line.key).unwrap_or(line.key);
    let record = make_record(key);
    if !vocabulary.answers.contains(text) {
        refuse_formula(text)?;
    }
    let has_options = !inputs.uses_list(&record) && !inputs.choices(&record).is_empty();
    let label = match vocabulary.answers.contains(text) && !has_options {
        true => Some(KnownLabel::new(&record, Some(text.to_owned()), Origin::Given)),
        false => inputs
            .known_label_among(&vocabulary.in_use, &record, restore_listed(text, inputs), Origin::Given)
            .map_err(|unclear| unclear.to_string())?,
    };
    if let Some(label) = &label {
        respellings.observe(inputs, &record, text, label);
    }
    Ok(label.map(|label| place_label(label, line, key)))
}

/// The same for a field. The file's schema says which field a column is, and the present one may allow more values.
fn read_field_label(
    line: &TracedLine,
    question: &Arc<FieldQuestion>,
    text: &str,
    inputs: &RunInputs,
    rows: &RowIndex,
) -> Result<Option<KnownLabel>, String> {
    let key = rows.find(line.key).unwrap_or(line.key);
    let read = |question: &Arc<FieldQuestion>| {
        let record = Record { field: Some(question.clone()), ..make_record(key) };
        let restored = question.choices().into_iter().filter(|name| !text.is_empty() && may_become(name, text));
        let restored = Vec::from_iter(restored);
        inputs.known_label(&record, if let [name] = &restored[..] { name } else { text }, Origin::Given)
    };
    let questions = inputs.train().schema().map_or(&[][..], |schema| &schema.questions);
    let present = questions.iter().find(|present| present.name() == question.name());
    let label = read(question).or_else(|why| present.and_then(|present| read(present).ok()).ok_or(why))?;
    Ok(label.map(|label| place_label(label, line, key)))
}

/// The label that the line was written with.
fn restore_label(line: &TracedLine, question: Option<&Arc<FieldQuestion>>, rows: &RowIndex) -> KnownLabel {
    let key = rows.find(line.key).unwrap_or(line.key);
    let record = Record { field: question.cloned(), ..make_record(key) };
    place_label(KnownLabel::new(&record, line.history.written.label.clone(), Origin::Picked), line, key)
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

fn place_label(label: KnownLabel, line: &TracedLine, key: &RowKey) -> KnownLabel {
    KnownLabel {
        item: key.item.clone(),
        image_hash: key.image_hash.clone(),
        origin: Origin::Picked,
        place: Place::Sheet,
        shown: line.history.written.label.clone(),
        ..label
    }
}

/// A spreadsheet also rewrites what a person types, such as the listed `8-12` to `12-Aug`.
fn restore_listed<'a>(text: &'a str, inputs: &'a RunInputs) -> &'a str {
    let names = inputs.config.data.choices.iter().filter_map(|names| names.first());
    match Vec::from_iter(names.filter(|name| !text.is_empty() && may_become(name, text)))[..] {
        [name] => name,
        _ => text,
    }
}
