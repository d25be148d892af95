//! Reviewing in a spreadsheet: the next rows are written to a CSV file, filled in and read back.

mod answers;
mod cells;
mod import;

use super::state::ReviewState;
use crate::forms::sheet::{self, ITEM};
use anyhow::{Context, ensure};
use cells::{AT_RANDOM, CONFIRMATIONS, format_label_cell, images_dir, is_answer};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_corrections::history::{LineHistory, SheetHistory};
use quorum_data::{Record, without_images};
use quorum_output::{Inputs, Output};
use quorum_preflight::prepare::matching::item_as_letters;
use quorum_store::record::images::{joined, names};
use quorum_votes::known::{KnownLabel, NONE_OF_THESE, Origin};
use std::path::Path;

const COLUMNS: [&str; 9] =
    [ITEM, "image", "question", "pseudo_label", "alternatives", "answer", "chosen", "sheet", "file_name"];
const ALTERNATIVES: usize = 3;

/// Writes the next `rows` to a new file, or imports the answers of a filled-in one.
pub(super) fn exchange(state: &mut ReviewState, path: &Path, inputs: &Inputs, rows: usize) -> anyhow::Result<()> {
    match sheet::SheetFile::open(path, inputs)? {
        sheet::SheetFile::New(output) => write_sheet(state, &output, path, rows),
        sheet::SheetFile::Filled(bytes) => {
            import::import(state, &bytes, path).with_context(|| format!("--csv {}", path.display()))
        }
    }
}

fn write_sheet(state: &mut ReviewState, output: &Output, path: &Path, max_rows: usize) -> anyhow::Result<()> {
    let mut history = SheetHistory::load(&state.dir)?;
    let id = generate_sheet_id();

    let mut rows = Vec::new();
    let mut pseudo_labels = Vec::new();
    while rows.len() < max_rows
        && let Some((record, origin)) = state.next_row()
    {
        let label = KnownLabel::new(record, state.current_answer(record), origin);
        rows.push(build_line(state, record, &label, &id)?);
        // Assuming that the pseudo-label is right keeps the row's look-alikes off the sheet.
        pseudo_labels.push(label);
        state.update_guesses(&pseudo_labels);
    }
    state.update_guesses(&[]);
    ensure!(!rows.is_empty(), "every row has been reviewed, so {} is not written", path.display());

    let records: Vec<_> = pseudo_labels.iter().filter_map(|label| state.find_record(&label.item)).collect();
    let word = choose_confirmation(state, &records);
    for (record, label) in records.iter().zip(pseudo_labels) {
        history.put(LineHistory::new(&id, record, label, word));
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

/// Chooses the first word of confirmation that is not also an answer to one of the rows.
fn choose_confirmation(state: &ReviewState, records: &[&Record]) -> &'static str {
    let is_taken = |word| records.iter().any(|record| is_answer(state, record, word));
    CONFIRMATIONS.into_iter().find(|&word| !is_taken(word)).unwrap_or(CONFIRMATIONS[0])
}

/// The id tells a sheet from all others, whatever its file is called.
fn generate_sheet_id() -> String {
    let moment = format!("{:?} {}", std::time::SystemTime::now(), std::process::id());
    item_as_letters(&blake3::hash(moment.as_bytes()).to_hex()[..8])
}

/// Copies a row's images, and returns its cells in the order of [`COLUMNS`].
fn build_line(state: &ReviewState, record: &Record, label: &KnownLabel, id: &str) -> anyhow::Result<Vec<String>> {
    let item = item_as_letters(&label.item);
    let image = sheet::copy_images(record, &item, &std::path::absolute(images_dir(state))?)?;

    let likeliest = state.review.likeliest(record.row).into_iter().map(|(answer, _)| answer);
    let alternatives = likeliest.filter(|answer| Some(*answer) != label.answer.as_deref()).take(ALTERNATIVES);
    let alternatives: Vec<_> = alternatives.map(|answer| state.display_answer(record, answer)).collect();

    let chosen = if label.origin == Origin::Random { AT_RANDOM } else { "as doubtful" };
    let file_name = joined(names(record, state.inputs.train().path()).into_iter().flatten());
    Ok(vec![
        item,
        image,
        without_images(&record.question),
        format_label_cell(state, record, label.answer.as_deref()),
        alternatives.join("; "),
        String::new(),
        chosen.into(),
        id.into(),
        file_name.or_else(|| record.id.clone()).unwrap_or_default(),
    ])
}
