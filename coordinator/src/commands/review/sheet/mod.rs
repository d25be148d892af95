//! Reviewing in a spreadsheet: the next rows are written to a CSV file, filled in and read back.

mod answers;
mod cells;
mod history;
mod import;

use super::desk::Desk;
use crate::forms::sheet::{self, ITEM};
use anyhow::{Context, ensure};
use cells::{AT_RANDOM, CONFIRMATIONS, images_dir, is_answer, label_cell};
use history::{Entry, History};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_data::{Record, without_images};
use quorum_labels::known::{KnownLabel, NONE_OF_THESE, Origin};
use quorum_output::{Inputs, Output};
use quorum_preflight::prepare::matching::item_as_letters;
use quorum_store::record::images::{joined, names};
use std::path::Path;

const COLUMNS: [&str; 9] =
    [ITEM, "image", "question", "pseudo_label", "alternatives", "answer", "chosen", "sheet", "file_name"];
const ALTERNATIVES: usize = 3;

/// Writes the next `rows` to a new file, or imports the answers of a filled-in one.
pub(super) fn exchange(desk: &mut Desk, path: &Path, inputs: &Inputs, rows: usize) -> anyhow::Result<()> {
    match sheet::SheetFile::open(path, inputs)? {
        sheet::SheetFile::New(output) => write(desk, &output, path, rows),
        sheet::SheetFile::Filled(bytes) => {
            import::import(desk, &bytes, path).with_context(|| format!("--csv {}", path.display()))
        }
    }
}

fn write(desk: &mut Desk, output: &Output, path: &Path, most: usize) -> anyhow::Result<()> {
    let mut history = History::load(&desk.dir)?;
    let id = new_id();
    let mut rows = Vec::new();
    let mut supposed = Vec::new();
    while let Some((record, origin)) = desk.due().filter(|_| rows.len() < most) {
        let label = KnownLabel::new(record, desk.answer(record), origin);
        rows.push(cells(desk, record, &label, &id)?);
        // Supposing that it is right keeps its look-alikes off the sheet.
        supposed.push(label);
        desk.suppose(&supposed);
    }
    desk.suppose(&[]);
    ensure!(!rows.is_empty(), "every row has been reviewed, so {} is not written", path.display());
    let records = Vec::from_iter(supposed.iter().filter_map(|label| desk.record_of(&label.item)));
    let is_free = |word: &&str| !records.iter().any(|record| is_answer(desk, record, word));
    let word = CONFIRMATIONS.into_iter().find(is_free).unwrap_or(CONFIRMATIONS[0]);
    for (record, label) in records.iter().zip(supposed) {
        history.put(Entry::new(&id, record, label, word));
    }
    history.save()?;
    let number = count(rows.len() as u64, "row");
    sheet::write(output, &COLUMNS, rows)?;
    notify(&format!(
        "wrote {number} to {}; in the column `answer`, write {word}, the right answer or `{NONE_OF_THESE}`, then \
         repeat the command",
        path.display()
    ));
    if word != CONFIRMATIONS[0] {
        notify(&format!("`ok` is one of the answers here, so only `{word}` says that a pseudo-label is right"));
    }
    Ok(())
}

/// Tells a sheet from all others, whatever its file is called.
fn new_id() -> String {
    let moment = format!("{:?} {}", std::time::SystemTime::now(), std::process::id());
    item_as_letters(&blake3::hash(moment.as_bytes()).to_hex()[..8])
}

fn cells(desk: &Desk, record: &Record, label: &KnownLabel, id: &str) -> anyhow::Result<Vec<String>> {
    let item = item_as_letters(&label.item);
    let image = sheet::copy_images(record, &item, &std::path::absolute(images_dir(desk))?)?;
    let likeliest = desk.review.likeliest(record.row).into_iter().map(|(answer, _)| answer);
    let others = likeliest.filter(|answer| Some(*answer) != label.answer.as_deref()).take(ALTERNATIVES);
    let others = Vec::from_iter(others.map(|answer| desk.spelled_out(record, answer)));
    let chosen = if label.origin == Origin::Random { AT_RANDOM } else { "as doubtful" };
    let file_name = joined(names(record, desk.inputs.train().path()).into_iter().flatten());
    Ok(vec![
        item,
        image,
        without_images(&record.question),
        label_cell(desk, record, label.answer.as_deref()),
        others.join("; "),
        String::new(),
        chosen.into(),
        id.into(),
        file_name.or_else(|| record.id.clone()).unwrap_or_default(),
    ])
}
