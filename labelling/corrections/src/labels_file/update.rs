//! Writes new labels into a labels' file. Its order, its other columns and the lines that a person added stay.

use super::{Cells, Edits, LabelsFile, NO_ANSWER_FITS, TracedLine, note_conflicts, show_runner_up};
use crate::decisions::last_decisions;
use crate::stored_run::{RowIndex, RowKey};
use quorum_core::shell;
use quorum_data::schema::{ItemProvenance, ItemShares};
use quorum_store::opening::PrepareError;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use quorum_votes::pool::Labelled;
use std::collections::{HashMap, HashSet};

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
            let cells = match (answer, known.get(line.key.item.as_str())) {
                (Some(answer), _) => Cells::new(answer, list),
                (None, Some(label)) => Cells::decided(label.answer.as_deref(), list),
                (None, None) => self.last_by_models(&line),
            };
            let renamed = now.filter(|now| has_line.insert(now.row));
            let names = renamed.unwrap_or(line.key);
            changes.push(Change {
                index: line.index,
                key: RowKey { id: names.id.clone(), image: names.image.clone(), ..line.key.clone() },
                is_renamed: renamed.is_some(),
                runner_up: answer.and_then(|answer| answer.runner_up()).map(str::to_owned),
                item_shares: answer.and_then(|answer| answer.find_standing_shares().cloned()),
                stays_cleared: edits.cleared.contains(&line.index)
                    && (!cells.by_person || cells == line.history.written),
                cells,
            });
        }
        let credit = labelled.fusion.as_ref().map(|fusion| fusion.credit()).unwrap_or_default();
        changes.iter().for_each(|change| self.apply(change, &credit));
        self.note_conflicts(&changes);
        self.revisions.push(credit, changes.into_iter().map(|change| (change.key, change.cells)).collect());
        let failed = |error| PrepareError::Unfit(format!("cannot write {}: {error}", shell::path(&self.path)));
        self.revisions.publish(&self.dir, || self.table.save().map_err(failed))
    }

    /// The models' last label for a line.
    pub(super) fn last_by_models(&self, line: &TracedLine) -> Cells {
        let histories = self.revisions.all.iter().filter_map(|revision| revision.cells.get(&line.descent.row));
        histories.map(|history| &history.written).rfind(|cells| !cells.by_person).cloned().unwrap_or_default()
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

    fn apply(&mut self, change: &Change, credit: &str) {
        let line = change.index;
        let cells = &change.cells;
        if change.is_renamed {
            self.table.set(line, "id", change.key.id.clone());
            self.table.set(line, "image", change.key.image.clone());
        }
        if !change.stays_cleared {
            self.table.set(line, "label", cells.label.clone());
            let provenance = ItemProvenance {
                source: cells.source(credit),
                confidence: cells.confidence,
                shares: change.item_shares.as_ref(),
            };
            self.table.set_items(line, cells.label.as_deref(), provenance);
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
