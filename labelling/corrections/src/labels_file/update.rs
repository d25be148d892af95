//! Writes new labels into a labels' file. Its order, its other columns and the lines that a person added stay.

use super::{
    Cells, Edits, LabelsFile, NO_ANSWER_FITS, TracedLine, make_row_id, name_revision, note_conflicts, show_runner_up,
};
use crate::decisions::last_decisions;
use crate::stored_run::{RowIndex, RowKey};
use quorum_core::shell;
use quorum_data::schema::{ID_COLUMN, ItemProvenance, ItemShares, REVISION_COLUMN};
use quorum_store::opening::PrepareError;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use quorum_votes::pool::Labelled;
use std::collections::{HashMap, HashSet};

/// In the run directory: a copy of each file that an update has replaced.
const REPLACED: &str = "replaced";

/// What becomes of a line.
struct Change {
    index: usize,
    key: RowKey,
    is_renamed: bool,
    cells: Cells,
    runner_up: Option<String>,
    item_shares: Option<ItemShares>,
    stays_cleared: bool,
}

impl LabelsFile {
    /// Replaces the file by one with the labels of `labelled`, which follow the `known` labels and its own `edits`.
    ///
    /// # Errors
    /// It cannot be written, or has been saved again since it was opened.
    pub fn update(
        mut self,
        inputs: &RunInputs,
        rows: &RowIndex,
        labelled: &Labelled,
        known: &[KnownLabel],
        edits: &Edits,
    ) -> Result<(), PrepareError> {
        let list = &inputs.config.data;
        let answers: HashMap<_, _> = labelled.labels.iter().map(|(row, answer)| (*row, answer)).collect();
        let known = last_decisions(known);
        let unrenamed = self.lines().filter_map(|line| rows.find(line.key).filter(|now| now.has_names_of(line.key)));
        let mut has_line: HashSet<u64> = unrenamed.map(|now| now.row).collect();
        let mut changes = Vec::new();
        for line in self.lines() {
            let now = rows.find(line.key);
            let answer = now.and_then(|now| answers.get(&now.row));
            let mut cells = match (answer, known.get(line.key.item.as_str())) {
                (Some(answer), _) => Cells::new(answer, list),
                (None, Some(label)) => Cells::decided(label.answer.as_deref(), list),
                (None, None) => self.last_by_models(&line),
            };
            cells.name_items(known.get(now.unwrap_or(line.key).item.as_str()).copied());
            let renamed = now.filter(|now| has_line.insert(now.row));
            let names = renamed.unwrap_or(line.key);
            changes.push(Change {
                index: line.index,
                key: RowKey { id: names.id.clone(), image: names.image.clone(), ..line.key.clone() },
                is_renamed: renamed.is_some(),
                runner_up: answer.and_then(|answer| answer.runner_up()).map(str::to_owned),
                item_shares: answer.and_then(|answer| answer.find_standing_shares().cloned()),
                stays_cleared: edits.cleared.contains(&line.index) && !cells.by_person,
                cells,
            });
        }
        let credit = labelled.fusion.as_ref().map(|fusion| fusion.credit()).unwrap_or_default();
        let name = name_revision(changes.iter().map(|change| (change.key.row, &change.cells)));
        self.table.add_marks();
        for change in &changes {
            self.apply(change, &credit, &name, edits.saved_ids.get(&change.index).map_or(&[], Vec::as_slice));
        }
        self.note_conflicts(&changes);
        self.revisions.push(name, credit, changes.into_iter().map(|change| (change.key, change.cells)));
        let failed = |error| PrepareError::Unfit(format!("cannot write {}: {error}", shell::path(&self.path)));
        self.revisions.publish(&self.dir, || self.table.save(&self.dir.join(REPLACED)).map_err(failed))
    }

    /// The models' last label for a line.
    pub(super) fn last_by_models(&self, line: &TracedLine) -> Cells {
        let mut written = self.revisions.all.iter().filter_map(|revision| revision.cells.get(&line.descent.row));
        written.rfind(|cells| !cells.by_person).cloned().unwrap_or_default()
    }

    /// With a schema, the cells of a document share one `error`.
    fn note_conflicts(&mut self, changes: &[Change]) {
        let is_same_line = |a: &Change, b: &Change| self.table.line_number(a.index) == self.table.line_number(b.index);
        for line in Vec::from_iter(changes.chunk_by(is_same_line)) {
            let cells = line.iter().map(|change| &change.cells);
            let error = note_conflicts(self.table.get(line[0].index, "error").as_deref(), cells);
            for change in line {
                self.table.set(change.index, "error", error.clone());
            }
        }
    }

    fn apply(&mut self, change: &Change, credit: &str, revision: &str, saved_ids: &[String]) {
        let line = change.index;
        let cells = &change.cells;
        if change.is_renamed {
            self.table.set(line, "id", change.key.id.clone());
            self.table.set(line, "image", change.key.image.clone());
        }
        let question = self.table.question(line).cloned();
        self.table.set(
            line,
            ID_COLUMN,
            make_row_id(&change.key.item, change.key.image_hash.as_deref(), question.is_some()),
        );
        self.table.set(line, REVISION_COLUMN, revision);
        if !change.stays_cleared {
            self.table.set(line, "label", cells.label.clone());
            let provenance = ItemProvenance {
                source: cells.source(credit),
                confidence: cells.confidence,
                shares: change.item_shares.as_ref(),
                ids: &question.as_ref().map(|question| cells.list_item_ids(&question.field)).unwrap_or_default(),
                revision,
            };
            self.table.set_items(line, cells.label.as_deref(), saved_ids, provenance);
        }
        if self.has_ids {
            self.table.set(line, "label_id", cells.label_id.clone());
        }
        if self.revisions.has_runner_up {
            let field = self.table.question(line).map(|question| &question.field);
            let show = |label: &String| field.map_or_else(|| label.clone(), |field| show_runner_up(field, label));
            self.table.set(line, "runner_up", change.runner_up.as_ref().map(show));
        }
        self.table.set(line, "confidence", cells.confidence);
        self.table.set(line, "source", cells.source(credit));
        let error = self.table.get(line, "error").unwrap_or_default();
        let others = error.split("; ").filter(|part| !part.is_empty() && *part != NO_ANSWER_FITS);
        let parts = Vec::from_iter(cells.fits_nothing.then_some(NO_ANSWER_FITS).into_iter().chain(others));
        self.table.set(line, "error", (!parts.is_empty()).then(|| parts.join("; ")));
    }
}
