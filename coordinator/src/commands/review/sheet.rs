//! Reviewing in a spreadsheet: the next rows are written to a CSV file, filled in and read back.

use super::desk::Desk;
use crate::commands::output::{Inputs, Output};
use crate::commands::sheet::{self, ITEM, LETTERS, plain};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_data::without_images;
use quorum_labels::known::{KnownLabel, NONE_OF_THESE, Origin};
use quorum_store::rundir::reviewed::REVIEW;
use std::path::Path;

const COLUMNS: [&str; 7] = [ITEM, "image", "question", "pseudo_label", "alternatives", "answer", "chosen"];
/// Confirms the row's pseudo-label.
const OK: &str = "ok";
const AT_RANDOM: &str = "at random";
const ALTERNATIVES: usize = 3;

/// Writes the next `rows` to a new file, or imports the answers of a filled-in one.
pub(super) fn exchange(desk: &mut Desk, path: &Path, inputs: &Inputs, rows: usize) -> anyhow::Result<()> {
    match sheet::File::open(path, inputs)? {
        sheet::File::New(output) => write(desk, &output, path, rows),
        sheet::File::Filled(bytes) => take(desk, &bytes, path).with_context(|| format!("--csv {}", path.display())),
    }
}

fn write(desk: &mut Desk, output: &Output, path: &Path, most: usize) -> anyhow::Result<()> {
    let (mut rows, mut supposed) = (Vec::new(), Vec::new());
    let images = std::path::absolute(desk.dir.join(REVIEW).join("images"))?;
    while let Some((record, origin)) = desk.due().filter(|_| rows.len() < most) {
        let label = KnownLabel::new(record, desk.answer(record), origin);
        let item =
            String::from_iter(label.item.chars().filter_map(|c| Some(char::from(LETTERS[c.to_digit(16)? as usize]))));
        let others = desk
            .review
            .likeliest(record.row)
            .into_iter()
            .filter(|(answer, _)| Some(*answer) != label.answer.as_deref());
        let others = Vec::from_iter(others.take(ALTERNATIVES).map(|(answer, _)| desk.spelled_out(record, answer)));
        let (image, question) = (sheet::images(record, &item, &images)?, without_images(&record.question));
        let shown = label.answer.as_deref().map_or(NONE_OF_THESE.into(), |answer| desk.spelled_out(record, answer));
        let chosen = if origin == Origin::Random { AT_RANDOM } else { "as doubtful" };
        rows.push(vec![item, image, question, shown, others.join("; "), String::new(), chosen.into()]);
        // Supposing that it is right keeps its look-alikes off the sheet.
        supposed.push(label);
        desk.suppose(&supposed);
    }
    desk.suppose(&[]);
    ensure!(!rows.is_empty(), "every row has been reviewed, so {} is not written", path.display());
    let number = count(rows.len() as u64, "row");
    sheet::write(output, &COLUMNS, rows)?;
    notify(&format!(
        "wrote {number} to {}; in the column `answer`, write {OK}, the right answer or `{NONE_OF_THESE}`, then repeat the command",
        path.display()
    ));
    Ok(())
}

/// Saves all of the file's answers, or none.
fn take(desk: &mut Desk, bytes: &[u8], path: &Path) -> anyhow::Result<()> {
    let (mut labels, mut blank) = (Vec::<(usize, KnownLabel)>::new(), Vec::new());
    for (line, [item, shown, answer, chosen]) in
        sheet::read(bytes, [&[ITEM], &["pseudo_label", "pseudo label", "pseudo-label"], &["answer"], &["chosen"]])?
    {
        let origin = if plain(&chosen) == AT_RANDOM { Origin::Random } else { Origin::Doubtful };
        match decision(desk, &plain(&item), [&shown, &answer], origin).with_context(|| format!("line {line}"))? {
            Some(label) => {
                let other = labels.iter().find(|(_, other)| other.item == label.item && other.answer != label.answer);
                ensure!(
                    other.is_none(),
                    "lines {} and {line} label the same item differently; remove one",
                    other.map_or(0, |o| o.0)
                );
                labels.push((line, label));
            }
            None => blank.extend((!item.trim().is_empty()).then_some(line)),
        }
    }
    let is_new = |label: &KnownLabel| {
        desk.review.guess(label.row).is_none_or(|guess| !guess.by_person || guess.answer != label.answer.as_deref())
    };
    let new = Vec::from_iter(labels.into_iter().map(|(_, label)| label).filter(is_new));
    notify(&format!("read {} from {}", count(new.len() as u64, "new label"), path.display()));
    if let Some(first) = blank.first() {
        notify(&format!("it has {} without an answer, first on line {first}", count(blank.len() as u64, "row")));
    }
    desk.record(new)
}

/// `None` if the answer is blank.
fn decision(desk: &Desk, item: &str, [shown, answer]: [&str; 2], origin: Origin) -> anyhow::Result<Option<KnownLabel>> {
    if answer.trim().is_empty() {
        return Ok(None);
    }
    let digit = |letter: u8| char::from_digit(LETTERS.iter().position(|own| *own == letter)? as u32, 16);
    let record = item.bytes().map(digit).collect::<Option<String>>().and_then(|content| desk.record_of(&content));
    let record = record.with_context(|| {
        format!("item {item:?} is not of this run; restore the cell, or give the run that the file was written for")
    })?;
    let confirms = plain(answer) == OK && desk.inputs.grader(Some(record)).choice(OK).is_none();
    let text = if confirms { shown } else { answer };
    ensure!(!text.contains(char::REPLACEMENT_CHARACTER), "its letters cannot be read; save the file as CSV UTF-8");
    // An apostrophe keeps a spreadsheet from computing a cell.
    let read = |text: &str| desk.inputs.known_label(record, text.trim().trim_start_matches('\''), origin);
    let shown = read(shown).ok().flatten().and_then(|label| label.answer);
    Ok(read(text).map_err(anyhow::Error::msg)?.map(|label| KnownLabel { shown, ..label }))
}
