//! Reads known labels from a column of the data, a table or class folders.

use super::Found;
use super::folder_labels::FolderLabels;
use crate::labels_file::run_beside;
use crate::matching::{Matches, RowKeys, match_lines, read_keys};
use quorum_cluster::foreign::printable;
use quorum_core::answer::Label;
use quorum_core::config::DataSection;
use quorum_core::text::count;
use quorum_data::dataset::{Field, may_be_unsorted, read_fields};
use quorum_data::{Dataset, OpenOptions, Record};
use quorum_store::opening::open_within_memory;
use quorum_store::rundir::reviewed::JOURNAL;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{KnownLabel, Origin, Respellings, is_same_spelling, strip_new_marker};
use std::collections::{BTreeSet, HashMap};
use std::path::Path;

/// A hidden file in the class folders that Quorum has written. It is empty, or a JSON object with each folder's label.
pub const MODEL_LABELLED: &str = ".model-labelled";

/// What a person wrote about a row.
pub(super) struct Written {
    pub text: String,
    /// Where it stands, for messages.
    pub place: String,
    /// A folder is made on purpose, so its name is never taken for a typo.
    pub is_folder: bool,
}

pub(super) fn read_column(inputs: &RunInputs, column: &str) -> Result<Found, String> {
    let section =
        DataSection { answer_column: column.into(), response_column: "none".into(), ..inputs.config.data.clone() };
    let data = open(&section.train, &section)?;
    let mut cells = Vec::new();
    let mut several = 0;
    for row in data.records() {
        let Some(record) = inputs.training_record(row.row) else { continue };
        let Some(label) = &row.answer else { continue };
        let references = Label::references(label, inputs.config.vote.notation);
        several += u64::from(references.len() > 1);
        let place = data.describe_row(row.row, "").trim_end_matches([':', ' ']).to_owned();
        cells.extend(
            references
                .first()
                .map(|text| (record, Written { text: name_in(inputs, record, column, text), place, is_folder: false })),
        );
    }
    let note = (several > 0)
        .then(|| format!("warning: several labels stand in {}; only the first is used", count(several, "cell")));
    let mut found = read_labels(inputs, &cells)?;
    found.notes.extend(note);
    Ok(found)
}

fn name_in(inputs: &RunInputs, record: &Record, column: &str, text: &str) -> String {
    inputs.listed_name_in(column, text).filter(|_| inputs.uses_list(record)).unwrap_or(text).to_owned()
}

pub(super) fn read_file(inputs: &RunInputs, path: &Path, named: Option<&str>) -> Result<Found, String> {
    let answer = named.as_ref().map_or(&["answer", "label"][..], std::slice::from_ref);
    let table = read_fields(path, [answer]).map_err(|e| e.to_string())?;
    let [Some(column)] = &table.found else {
        let wanted = answer.join(" or ");
        let has = printable(&table.columns.join(", "), 200);
        return Err(format!("it has no column {wanted}, only {has}; name the one with the labels as FILE#COLUMN"));
    };
    let has = |name: &str| table.columns.iter().any(|column| column == name);
    if named.is_none() && (column == "label" && has("confidence") && has("source") || has("finish_reason")) {
        return Err(format!(
            "its column `{column}` was written by a model. Put your own labels in a new column `answer`, name \
             another as FILE#COLUMN, or give the run that you reviewed"
        ));
    }
    let texts = Vec::from_iter(table.rows.iter().map(|[field]| labels_in(inputs, field)));
    let unclear = Vec::from_iter(texts.iter().zip(&table.lines).filter(|(texts, _)| texts.len() > 1));
    let left_out = unclear.first().map(|(_, line)| {
        let cells = count(unclear.len() as u64, "cell");
        format!("left out {cells} with several labels, first on line {line}; a row has one label, so keep one")
    });
    if texts.iter().all(|texts| texts.len() != 1) {
        return left_out.map_or_else(|| Ok(Found::default()), Err);
    }
    // Lines without a label are matched too, since they show which folder the file is about.
    let keys = read_keys(path)?;
    let mut matches = match_lines(&keys, inputs.train(), Some(path)).require_any()?;
    matches.strays.retain(|stray| texts.get(stray.line).is_some_and(|texts| texts.len() == 1));
    let mut found = read_matches(inputs, matches, |record, at| {
        let [text] = texts.get(at)?[..] else { return None };
        let place = format!("line {} ({})", table.lines[at], printable(&keys[at].name(), 80));
        Some(Written { text: name_in(inputs, record, column, text), place, is_folder: false })
    })?;
    found.notes.extend(left_out.map(|note| format!("warning: {note}")));
    found.notes.extend(table.notes);
    Ok(found)
}

/// The different labels in a cell.
fn labels_in<'a>(inputs: &RunInputs, field: &'a Field) -> Vec<&'a str> {
    let text = field.text.as_deref().filter(|text| *text != "[]");
    let items = BTreeSet::from_iter(field.items.iter().map(|item| item.text.as_str()));
    match text {
        Some(text) if items.is_empty() => vec![text],
        // `[1, 2]` and `[other]` may be answers as they stand.
        Some(text) if !items.contains(text) && is_one_answer(inputs, text) => vec![text],
        // An object of another shape, such as one label for each attribute.
        None if items.is_empty() && field.entries.len() > 1 => {
            field.entries.iter().map(|(_, value)| value.as_str()).collect()
        }
        _ => items.into_iter().collect(),
    }
}

fn is_one_answer(inputs: &RunInputs, text: &str) -> bool {
    inputs.listed_name(text).is_some() || inputs.config.data.choices.is_empty() && !text.contains(['\'', '"'])
}

/// Images in class sub-folders label the rows that have the same image.
pub(super) fn read_folder(inputs: &RunInputs, dir: &str) -> Result<Found, String> {
    let folder = open_folder(inputs, dir)?;
    let has_list = !inputs.config.data.choices.is_empty();
    let labels = FolderLabels::read(&folder)?;
    let classes = if has_list {
        labels.sort_by_list(&folder, |name| inputs.listed_name(name).is_some())
    } else {
        labels.sort_without_list(&folder)
    };
    let mut sorted =
        Vec::from_iter(folder.records().iter().zip(&classes).filter_map(|(image, class)| Some((image, (*class)?))));
    // An image labels all of its copies, so reading each copy would take quadratic time.
    let mut seen = BTreeSet::new();
    sorted.retain(|(image, class)| seen.insert((image.image_hash(), *class)));
    if sorted.is_empty() {
        return Err("it has no image in a sub-folder that is named after an answer".into());
    }
    let keys = Vec::from_iter(
        sorted.iter().map(|(image, _)| RowKeys { image_hash: image.image_hash(), ..RowKeys::default() }),
    );
    let name = |at: usize| printable(sorted[at].0.id.as_deref().unwrap_or_default(), 200);
    let mut matches = match_lines(&keys, inputs.train(), None);
    for stray in &mut matches.strays {
        stray.name = name(stray.line);
        if stray.reason.is_some() {
            return Err(format!(
                "several questions are asked about {}; give a file with the columns `id` and `answer`",
                stray.name
            ));
        }
    }
    if matches.rows.is_empty() {
        return Err("none of its images is in the data; put the folder inside --data".into());
    }
    let mut found = read_matches(inputs, matches, |_, at| {
        let (_, class) = sorted[at];
        Some(Written { text: class.to_owned(), place: name(at), is_folder: true })
    })?;
    found.notes.extend(check_folders(&folder, &classes, has_list));
    if Path::new(dir).join(MODEL_LABELLED).exists() {
        let warning = "warning: models sorted these folders, and every image in them now counts as checked by a \
                       person; if you have not checked them all, give the run that you reviewed instead";
        found.notes.push(warning.into());
    }
    let run = run_beside(Path::new(dir));
    let is_given = inputs.config.teacher.known_labels.iter().any(|source| Path::new(source) == run);
    if run.join(JOURNAL).is_file() && !is_given {
        let run = quorum_core::shell::path(&run);
        found.notes.push(format!("warning: a review moves no images; to use its decisions, add --known-labels {run}"));
    }
    Ok(found)
}

fn open_folder(inputs: &RunInputs, dir: &str) -> Result<Dataset, String> {
    let DataSection { choices, choice_ids, max_image_pixels, max_image_bytes, .. } = inputs.config.data.clone();
    let section = DataSection {
        template: "?".into(),
        choices,
        choice_ids,
        max_image_pixels,
        max_image_bytes,
        render_on_demand: inputs.config.data.render_on_demand,
        ..DataSection::default()
    };
    open(dir, &section)
}

/// It has the same rows as the run's own data, also if that keeps the documents that cannot be rendered.
fn open(path: &str, section: &DataSection) -> Result<Dataset, String> {
    open_within_memory(path, section, OpenOptions::default().cell_bytes).map_err(|error| error.to_string())
}

/// Warns of folders that may wrongly count as classes, or wrongly not.
fn check_folders(folder: &Dataset, classes: &[Option<&str>], has_list: bool) -> Vec<String> {
    let doubtful = classes.iter().flatten().find(|class| may_be_unsorted(class)).map(|class| {
        let class = printable(class, 60);
        format!("warning: the folder `{class}` is taken for a class; if its images are not sorted, name it `unsorted`")
    });
    let plain_classes = folder.sorted_by(None::<fn(&str) -> bool>);
    let unlisted = plain_classes.iter().zip(classes).filter(|(_, class)| has_list && class.is_none());
    let unlisted = Vec::from_iter(unlisted.filter_map(|(name, _)| *name));
    let passed_over = unlisted.first().map(|first| {
        let images = count(unlisted.len() as u64, "image");
        format!(
            "warning: no label is taken for {images} in folders that --choices lacks, such as `{}`",
            printable(first, 60)
        )
    });
    doubtful.into_iter().chain(passed_over).collect()
}

/// `cell` gives what the line with an index says about a record.
fn read_matches(
    inputs: &RunInputs,
    matches: Matches,
    cell: impl Fn(&Record, usize) -> Option<Written>,
) -> Result<Found, String> {
    let mut cells = Vec::new();
    for (record, lines) in &matches.rows {
        cells.extend(lines.iter().filter_map(|&at| Some((*record, cell(record, at)?))));
    }
    let mut found = read_labels(inputs, &cells)?;
    found.notes.push(matches.describe_keys());
    found.notes.extend(matches.warnings());
    found.strays.extend(matches.strays.into_iter().map(|stray| stray.name));
    Ok(found)
}

/// One label for each record. A record's cells follow one another.
pub(super) fn read_labels(inputs: &RunInputs, cells: &[(&Record, Written)]) -> Result<Found, String> {
    let mut in_use = inputs.answers_in_use().clone();
    for answer in
        cells.iter().filter_map(|(_, cell)| strip_new_marker(&cell.text).or(cell.is_folder.then_some(&cell.text)))
    {
        in_use.allow(answer);
    }
    let mut labels = Vec::<KnownLabel>::new();
    let mut respellings = Respellings::default();
    let mut seen = HashMap::new();
    for (record, cell) in cells {
        let read = inputs.known_label_among(&in_use, record, &cell.text, Origin::Given);
        let Some(label) = read.map_err(|why| format!("{}: {why}", cell.place))? else { continue };
        respellings.observe(inputs, record, &cell.text, &label);
        let answer = label.answer.clone().unwrap_or_default();
        let (first, first_answer) = seen.entry(label.item.clone()).or_insert((cell, answer.clone()));
        if !is_same_spelling(first_answer, &answer) {
            let [a, b] = [*first, cell].map(|cell| format!("`{}` in {}", printable(&cell.text, 60), cell.place));
            return Err(format!(
                "a label is ambiguous: the same image and question is labelled both {a} and {b}; remove one"
            ));
        }
        if labels.last().is_none_or(|last| last.row != label.row) {
            labels.push(label);
        }
    }
    let has_new_marker = cells.iter().any(|(_, cell)| strip_new_marker(&cell.text).is_some());
    Ok(Found { labels, has_new_marker, notes: Vec::from_iter(respellings.describe()), ..Found::default() })
}
