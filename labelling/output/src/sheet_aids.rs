//! What helps a person to use a workbook: links to the images, lists to pick an answer from, and shortened texts.

use quorum_data::Dataset;
use quorum_store::record::images::{joined, names};
use rust_xlsxwriter::{DataValidation, Format, Url, Worksheet};
use std::cell::Cell;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Excel takes no more links on a sheet.
const MAX_LINKS: u32 = 65_530;
/// The longest text of a cell, in UTF-16 units.
const MAX_CELL_LENGTH: usize = 32_767;
/// Characters kept at each end of a longer text. One may take two units.
const KEPT_CHARACTERS: usize = 8_000;

#[derive(Default)]
pub struct SheetAids {
    /// By the text of the column `image`. They are relative to the workbook, so both can move together.
    files: HashMap<String, PathBuf>,
    /// By the name of their column.
    choices: HashMap<String, Vec<String>>,
    /// How many texts were too long for their cells. `None` in a workbook whose cells are read back as corrections,
    /// where such a text is an error.
    pub(crate) shortened: Option<Cell<u64>>,
}

impl SheetAids {
    /// For a workbook that is only read by people.
    pub(crate) fn for_reading() -> Self {
        Self { shortened: Some(Cell::new(0)), ..Self::default() }
    }

    /// Leaves out the middle of a text that is too long, and says so in its place. A response ends with its answer.
    pub(crate) fn fit_cell(&self, text: String) -> String {
        let is_too_long = text.len() > MAX_CELL_LENGTH && text.encode_utf16().count() > MAX_CELL_LENGTH;
        let Some(shortened) = self.shortened.as_ref().filter(|_| is_too_long) else { return text };
        shortened.update(|count| count + 1);
        let left_out = text.chars().count() - 2 * KEPT_CHARACTERS;
        let start = String::from_iter(text.chars().take(KEPT_CHARACTERS));
        let end = String::from_iter(text.chars().skip(KEPT_CHARACTERS + left_out));
        format!("{start}\n[… shortened: {left_out} characters do not fit this cell …]\n{end}")
    }

    /// `choices` are those of the column `label`.
    pub(crate) fn new(workbook: &Path, data: &Dataset, choices: Vec<String>) -> Self {
        let mut aids = Self::default();
        aids.choices.insert("label".to_owned(), choices);
        let questions = data.schema().into_iter().flat_map(|schema| &schema.questions);
        for question in questions.filter(|question| question.is_enumeration()) {
            let listed = quorum_votes::choices::field_list(question).into_iter();
            aids.choices.insert(question.name(), listed.filter_map(|names| names.into_iter().next()).collect());
        }
        let Ok(folder) = quorum_core::durable::parent(workbook).canonicalize() else { return aids };
        for record in data.input_rows().records().iter().take(MAX_LINKS as usize) {
            let name = joined(names(record, data.path()).into_iter().flatten());
            let file = record.images.first().and_then(|image| image.original().file());
            aids.files.extend(name.zip(file.and_then(|file| make_relative(file, &folder))));
        }
        aids
    }

    /// Makes a cell of the column `image` a link, unless Excel could not follow it.
    pub(crate) fn link_image(&self, sheet: &mut Worksheet, line: u32, column: u16, name: &str) {
        let path = self.files.get(name).and_then(|file| file.to_str());
        if let Some(path) = path.filter(|path| line <= MAX_LINKS && !path.contains(['#', '%'])) {
            let link = Url::new(format!("file:///{path}")).set_text(name);
            let _ = sheet.write_url_with_format(line, column, link, &Format::new().set_hyperlink().set_num_format("@"));
        }
    }

    /// The column's drop-down list, which allows other answers too. Excel takes 255 characters and no commas there.
    pub(crate) fn offer_choices(&self, column: &str) -> Option<DataValidation> {
        let choices = self.choices.get(column)?;
        if choices.is_empty() || choices.iter().any(|choice| choice.contains(|c: char| c == ',' || c.is_control())) {
            return None;
        }
        Some(DataValidation::new().allow_list_strings(choices).ok()?.show_error_message(false))
    }
}

fn make_relative(file: &Path, folder: &Path) -> Option<PathBuf> {
    let file = file.canonicalize().ok()?;
    let mut ancestors = folder.ancestors().enumerate();
    ancestors.find_map(|(up, shared)| Some(PathBuf::from("../".repeat(up)).join(file.strip_prefix(shared).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_shortened_only_if_its_units_exceed_a_cell() {
        let aids = SheetAids::for_reading();
        let fitting = "é".repeat(MAX_CELL_LENGTH);
        assert_eq!(aids.fit_cell(fitting.clone()), fitting);
        let long = format!("start{}end", "🍐".repeat(16_380));
        let cell = aids.fit_cell(long.clone());
        assert!(cell.starts_with("start") && cell.ends_with("end") && cell.contains("shortened: 388 characters"));
        assert!(cell.encode_utf16().count() <= MAX_CELL_LENGTH);
        assert_eq!(aids.shortened, Some(Cell::new(1)));
        assert_eq!(SheetAids::default().fit_cell(long.clone()), long);
    }
}
