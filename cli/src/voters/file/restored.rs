//! An output of `label` that votes. Its run knows what was written into each cell, so a value that a spreadsheet has
//! rewritten since, such as `00123` to `123`, votes as it was written.

use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::schema::SchemaField;
use quorum_data::{Record, without_images};
use quorum_preflight::prepare::labels_file::{LabelsFile, RestoredCell, find_run};
use quorum_preflight::prepare::stored_run::StoredRun;
use quorum_votes::inputs::RunInputs;
use serde_json::Value;
use std::collections::HashMap;
use std::path::Path;

/// By the digest of a row's images, or by its question if it has none.
#[derive(Default)]
pub(super) struct RestoredCells(HashMap<String, Vec<RestoredCell>>);

impl RestoredCells {
    /// Empty unless the file is still the output of the run beside it.
    pub fn read(path: &Path, inputs: &RunInputs) -> Self {
        let run = find_run(path).and_then(|dir| StoredRun::open(&dir, inputs).ok());
        let file = run.and_then(|run| LabelsFile::open(&run).ok()?);
        let mut restored = Self::default();
        for cell in file.iter().flat_map(|file| file.restore_cells(inputs)) {
            let subject = cell.key.image_hash.as_ref().unwrap_or(&cell.key.question);
            restored.0.entry(subject.clone()).or_default().push(cell);
        }
        let rewritten = restored.0.values().flatten().filter(|cell| cell.is_rewritten).count();
        if rewritten > 0 {
            notify(&format!(
                "warning: {} has {} that a spreadsheet seems to have rewritten, so what Quorum wrote there votes; if \
                 you mean the new text, write `new: ANSWER`",
                shell::path(path),
                count(rewritten as u64, "label")
            ));
        }
        restored
    }

    fn list_cells(&self, record: &Record) -> &[RestoredCell] {
        let subject = record.image_hash().unwrap_or_else(|| without_images(&record.question));
        self.0.get(&subject).map_or(&[], Vec::as_slice)
    }

    /// The label of a row without a schema. Its question counts only if the file has several for its image.
    pub fn find_label(&self, record: &Record) -> Option<&str> {
        let cells = self.list_cells(record);
        let has_one_question = cells.iter().all(|cell| cell.key.item == cells[0].key.item);
        let item = record.content();
        let own = cells.iter().filter(|cell| cell.field.is_none() && (has_one_question || cell.key.item == item));
        find_common_label(own)?.label.as_deref()
    }

    /// The value of an image's field. Tags are JSON, which no program rewrites.
    pub fn find_value(&self, image: &Record, field: &SchemaField) -> Option<Value> {
        let is_own = |cell: &&RestoredCell| {
            cell.field.as_ref().is_some_and(|question| question.tag.is_none() && question.field.name == field.name)
        };
        let cell = find_common_label(self.list_cells(image).iter().filter(is_own))?;
        cell.field.as_ref()?.field.to_json(&[cell.label.as_deref()]).filter(|value| !value.is_null())
    }
}

/// The first of the `cells`, if all have its label. A row may have several lines.
fn find_common_label<'a>(mut cells: impl Iterator<Item = &'a RestoredCell>) -> Option<&'a RestoredCell> {
    let first = cells.next()?;
    cells.all(|cell| cell.label == first.label).then_some(first)
}
