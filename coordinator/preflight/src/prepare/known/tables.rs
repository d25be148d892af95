//! Reads known labels from a column of the data, a table or class folders.

use super::Found;
use crate::prepare::data::open;
use crate::prepare::matching::{KEYS, matched};
use quorum_cluster::foreign::printable;
use quorum_core::answer::Label;
use quorum_core::config::DataSection;
use quorum_data::dataset::read_fields;
use quorum_data::{ImageBytes, Record};
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::{KnownLabel, Origin};
use std::collections::{HashMap, HashSet};
use std::path::Path;

pub(super) fn of_column(inputs: &RunInputs, column: &str) -> Result<Found, String> {
    let section =
        DataSection { answer_column: column.into(), response_column: "none".into(), ..inputs.config.data.clone() };
    let data = open(&section.train, &section).map_err(|e| e.to_string())?;
    let first = |label: &String| Label::references(label, inputs.config.vote.notation).into_iter().next();
    let cell = |record: &'_ Record| Some((inputs.training_record(record.row)?, first(record.answer.as_ref()?)?));
    Ok(Found { labels: given(inputs, data.records().iter().filter_map(cell))?, ..Found::default() })
}

pub(super) fn of_file(inputs: &RunInputs, path: &Path, named: Option<&str>) -> Result<Found, String> {
    let answer = named.as_ref().map_or(&["answer", "label"][..], std::slice::from_ref);
    let table = read_fields(path, [KEYS[0], KEYS[1], KEYS[2], KEYS[3], answer]).map_err(|e| e.to_string())?;
    let [.., Some(column)] = &table.found else {
        let (wanted, has) = (answer.join(" or "), printable(&table.columns.join(", "), 200));
        return Err(format!("it has no column {wanted}, only {has}; name the one with the labels as FILE#COLUMN"));
    };
    let has = |name: &str| table.columns.iter().any(|column| column == name);
    if named.is_none() && (column == "label" && has("confidence") && has("source") || has("finish_reason")) {
        return Err(format!(
            "its column `{column}` was written by a model. Put your own labels in a new column and name it as FILE#COLUMN, or give the \
             run that you reviewed"
        ));
    }
    let lines = Vec::from_iter(table.rows.into_iter().filter(|[.., answer]| answer.text.is_some()));
    if lines.is_empty() {
        return Ok(Found::default());
    }
    let (_, matches) = matched(&lines, inputs.train())?;
    let keys = |line: &[quorum_data::dataset::Field; 5]| {
        Vec::from_iter(line[..KEYS.len()].iter().filter_map(|key| key.text.clone()))
    };
    let used = HashSet::<_>::from_iter(matches.iter().map(|(_, line)| keys(line)));
    let strays = lines
        .iter()
        .map(keys)
        .filter(|keys| !used.contains(keys))
        .map(|keys| keys.into_iter().next().unwrap_or_default());
    let labels =
        given(inputs, matches.iter().filter_map(|(record, [.., answer])| Some((*record, answer.text.clone()?))))?;
    Ok(Found { labels, strays: strays.collect(), ..Found::default() })
}

/// Images in class sub-folders label the rows that have the same image.
pub(super) fn of_folder(inputs: &RunInputs, dir: &str) -> Result<Found, String> {
    let DataSection { choices, choice_ids, max_image_pixels, max_image_bytes, .. } = inputs.config.data.clone();
    let section = DataSection {
        template: "?".into(),
        choices,
        choice_ids,
        max_image_pixels,
        max_image_bytes,
        ..DataSection::default()
    };
    let folder = open(dir, &section).map_err(|e| e.to_string())?;
    let images = |record: &Record| Vec::from_iter(record.images.iter().map(ImageBytes::hash));
    let mut by_image = HashMap::<_, Vec<&Record>>::new();
    inputs.train().records().iter().for_each(|record| by_image.entry(images(record)).or_default().push(record));
    let (mut cells, mut strays) = (Vec::new(), Vec::new());
    for (sorted, class) in folder.records().iter().zip(folder.sorted_into()).filter_map(|(r, class)| Some((r, class?)))
    {
        let name = sorted.id.clone().unwrap_or_default();
        match by_image.get(&images(sorted)) {
            None => strays.push(name),
            Some(rows) if rows.iter().any(|row| row.question != rows[0].question) => {
                return Err(format!(
                    "several questions are asked about {name}; give a file with the columns `id` and `answer`"
                ));
            }
            Some(rows) => cells.push((rows[0], class.to_owned())),
        }
    }
    match (cells.is_empty(), strays.is_empty()) {
        (false, _) => Ok(Found { labels: given(inputs, cells)?, strays, ..Found::default() }),
        (true, false) => Err("none of its images is in the data; put the folder inside --data".into()),
        (true, true) => Err("it has no image in a sub-folder that is named after an answer".into()),
    }
}

fn given<'a>(
    inputs: &RunInputs,
    cells: impl IntoIterator<Item = (&'a Record, String)>,
) -> Result<Vec<KnownLabel>, String> {
    let (mut labels, mut seen) = (Vec::new(), HashMap::new());
    for (record, text) in cells {
        let at = |why: &str| inputs.train().describe_row(record.row, why);
        let Some(label) = inputs.known_label(record, &text, Origin::Given).map_err(|why| at(&why))? else { continue };
        let earlier = seen.entry(label.item.clone()).or_insert_with(|| text.clone());
        if *earlier != text && !inputs.grader(Some(record)).same(earlier, &text) {
            let [a, b] = [&*earlier, &text].map(|text| printable(text, 60));
            return Err(at(&format!("the same image and question is labelled both `{a}` and `{b}`; remove one")));
        }
        labels.push(label);
    }
    Ok(labels)
}
