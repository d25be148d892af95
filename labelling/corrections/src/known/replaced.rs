//! Carries a person's labels over to a file that has replaced another of the same name, as after decrypting a PDF.
//!
//! They stay labels if the pages look the same, or if the earlier file could not be read. Otherwise the file may show
//! something else, so the voters decide, and the review asks about each label that differs from theirs.

use crate::stored_run::{RowIndex, RowKey, StoredRun, json_write};
use quorum_core::text::count;
use quorum_data::{ImageBytes, Limits, Record};
use quorum_store::ledger::Write;
use quorum_store::opening::PrepareError;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{KnownLabel, Origin, Place, Version, find_standing};
use std::collections::{BTreeMap, HashMap};

/// The ledger's key for the look of each row's documents, by the row's `image_hash`.
const LOOKS: &str = "looks";
/// The look of a document that cannot be opened.
const UNREADABLE: &str = "unreadable";

/// `None` if the row has an image that is known only by its bytes.
fn find_look(inputs: &RunInputs, record: &Record) -> Option<String> {
    let max_pixels = Limits::from(&inputs.config.data).max_pixels;
    let describe = |image: &ImageBytes| match image.locate_page() {
        Some((_, number)) if image.is_page() => {
            Some(format!("{}#{number}", quorum_pages::read_look(image, max_pixels)?))
        }
        _ => None,
    };
    let Some(pages) = record.images.iter().map(describe).collect::<Option<Vec<String>>>() else {
        let is_unreadable = |image: &ImageBytes| is_pdf(image) && image.ensure_rendered().is_err();
        return record.images.iter().any(is_unreadable).then(|| UNREADABLE.to_owned());
    };
    (!pages.is_empty()).then(|| format!("{:.32}", blake3::hash(pages.concat().as_bytes()).to_hex()))
}

/// Other documents have no look, and are not rendered just to find that out.
fn is_pdf(image: &ImageBytes) -> bool {
    image.locate_page().is_some_and(|(document, _)| document.load().is_ok_and(|bytes| bytes.starts_with(b"%PDF")))
}

/// Stores the looks with a new run, since a file is gone once it has been replaced.
pub(super) fn record_looks(inputs: &RunInputs) -> Result<Option<Write>, PrepareError> {
    let mut looks = BTreeMap::new();
    for record in inputs.train().input_rows().records() {
        if let Some(look) = find_look(inputs, record) {
            looks.extend(record.image_hash().map(|hash| (hash, look)));
        }
    }
    (!looks.is_empty()).then(|| json_write(LOOKS, &looks)).transpose()
}

/// The labels that went to files with new contents.
#[derive(Default)]
pub(super) struct Carried {
    pub labels: Vec<KnownLabel>,
    kept: u64,
}

impl Carried {
    /// Adds the labels of the files that the `run` had under the names of present rows. A row that has a label
    /// already, or that the run knew under another name, is left alone.
    pub fn add(&mut self, inputs: &RunInputs, run: &StoredRun, known: &super::Gathered) -> Result<(), PrepareError> {
        let mut lost = Vec::from_iter(find_standing(&known.absent).into_values());
        if lost.is_empty() {
            return Ok(());
        }
        lost.sort_by_key(|label| (label.decided, label.row));
        let looks: HashMap<String, String> = run.json(LOOKS)?.unwrap_or_default();
        let present = find_standing(&known.present);
        let by_name = index_by_name(&known.rows);
        for label in lost {
            let Some(then) = run.rows.by_item(&label.item) else { continue };
            let namesakes = then.image.as_ref().and_then(|name| by_name.get(name)).into_iter().flatten();
            let is_new_file = |now: &&&RowKey| now.image_hash != then.image_hash && run.rows.find(now).is_none();
            for now in namesakes.filter(is_new_file).filter(|now| !present.contains_key(now.item.as_str())) {
                let Some(record) = inputs.training_record(now.row) else { continue };
                let is_same_cell = match record.field.as_ref().zip(label.field.as_ref()) {
                    Some((question, name)) => question.name() == *name,
                    None => now.question == then.question && now.choices == then.choices,
                };
                if is_same_cell {
                    let look = then.image_hash.as_ref().and_then(|hash| looks.get(hash));
                    let holds =
                        look.is_some_and(|look| look == UNREADABLE || find_look(inputs, record).as_ref() == Some(look));
                    self.kept += u64::from(holds && !label.skipped);
                    self.labels.push(move_label(label, record, holds));
                }
            }
        }
        Ok(())
    }

    pub fn describe(&self) -> Option<String> {
        let labels = count(self.kept, "label");
        (self.kept > 0)
            .then(|| format!("kept {labels} of a person's for files that were saved again under their names"))
    }
}

fn index_by_name(rows: &RowIndex) -> HashMap<&String, Vec<&RowKey>> {
    let mut by_name = HashMap::<_, Vec<_>>::new();
    for key in rows.keys() {
        if let Some(name) = &key.image {
            by_name.entry(name).or_default().push(key);
        }
    }
    by_name
}

/// Unless the label still `holds`, it becomes a rival of the voters' label.
fn move_label(label: &KnownLabel, record: &Record, holds: bool) -> KnownLabel {
    let moved = KnownLabel {
        item: record.content(),
        row: record.row,
        id: record.id.clone(),
        image_hash: record.image_hash(),
        source: None,
        ..label.clone()
    };
    if label.skipped {
        return moved;
    }
    if holds {
        // The new file has another place in the random draw.
        return KnownLabel { origin: Origin::Picked, ..moved };
    }
    let mut rivals = vec![Version { place: Place::ReplacedFile, ..label.to_version() }];
    rivals.extend(label.rivals.iter().cloned());
    KnownLabel {
        answer: None,
        as_text: None,
        item_ids: Vec::new(),
        skipped: true,
        origin: Origin::Alongside,
        rivals,
        ..moved
    }
}
