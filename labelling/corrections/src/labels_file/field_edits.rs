//! Tells which cells of a field's column a person has changed. A cell that still means what Quorum wrote is none of
//! them, whichever program saved it.

use super::rewritten::{
    Rounding, find_rounding, is_best_fit, is_cast_to_single, is_rounded_by_program, is_timestamp, may_become, narrow,
};
use crate::labels_table::Table;
use crate::labels_table::by_field::BLANK_LABEL;
use crate::labels_table::cells::Cells;
use quorum_data::schema::{ColumnFormat, FieldQuestion, Reading, WrittenCell, shorten_date_like, strip_mark};
use quorum_votes::known::{has_stray_letter, refuse_as_ambiguous, strip_new_marker};
use std::collections::{HashMap, HashSet};

/// Excel keeps an earlier date as text, so that stays intact whatever happens to the others.
const FIRST_SPREADSHEET_YEAR: u32 = 1900;
/// Ends the warning about cells that are [`CellChange::Rewritten`].
pub(super) const REWRITTEN: &str = "that a spreadsheet seems to have rewritten; if you mean it, write `new: ANSWER`";

/// A cell of the file, beside the label that was written into it.
pub(super) struct ComparedCell<'a> {
    pub written: Option<&'a str>,
    /// Empty for a blank.
    pub text: String,
    /// The label that a blank stands for in this line, if any.
    pub blank_label: Option<String>,
}

impl<'a> ComparedCell<'a> {
    pub fn new(table: &Table, line: usize, written: &'a Cells) -> Self {
        let text = table.get(line, "label").unwrap_or_default().trim().to_owned();
        Self { written: written.label.as_deref(), text, blank_label: table.get(line, BLANK_LABEL) }
    }

    /// Whether a person may have typed this cell although it looks rewritten.
    pub fn may_be_typed(&self) -> bool {
        !is_rounded_by_program(self.written.unwrap_or_default(), &self.text)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum CellChange {
    None,
    /// A program seems to have made another value of it.
    Rewritten,
    /// A person wrote this, which is a label if the column shows how to read it.
    Typed(String),
    /// A person wrote something whose value is unclear, for this reason.
    Unclear(String),
}

impl CellChange {
    /// In a file that may lack letters, their replacement by similar ones is no correction.
    pub fn discount_lost_letters(&mut self, written: Option<&str>) {
        if matches!(self, Self::Typed(text) if written.is_some_and(|written| is_best_fit(written, text))) {
            *self = Self::Rewritten;
        }
    }

    /// Refuses a change whose value is unclear.
    pub fn check(&self, question: &FieldQuestion) -> Result<(), String> {
        match self {
            Self::Unclear(why) => Err(why.clone()),
            Self::Typed(text) if question.field.is_free_text() => refuse_formula(text),
            _ => Ok(()),
        }
    }
}

/// A cell with the text format keeps `=E2` or `=TODAY()` as it was typed.
pub(super) fn refuse_formula(text: &str) -> Result<(), String> {
    let rest = text.strip_prefix('=').unwrap_or_default();
    if rest.contains(|c: char| c.is_ascii_alphabetic()) && rest.contains(|c: char| c.is_ascii_digit() || c == '(') {
        return Err(format!("`{text}` is a formula that was not computed; write its value, or `new: {text}`"));
    }
    Ok(())
}

/// The changes in one column. A file that `has_types` keeps numbers as numbers.
pub(super) fn find_changes(question: &FieldQuestion, cells: &[ComparedCell], has_types: bool) -> Vec<CellChange> {
    // The program that saved the file need not have the locale of the images.
    let neutral = question.without_locale();
    let mut years = Vec::from_iter(cells.iter().filter_map(|cell| find_year(cell.written?)));
    years.sort_unstable();
    let usual_year = years.get(years.len() / 2).copied();
    let changes = Vec::from_iter(cells.iter().map(|cell| ChangedCell::find(&neutral, cell, usual_year)));
    let unchanged = cells.iter().zip(&changes).filter(|(_, change)| change.is_none());
    let intact = IntactCells::new(unchanged.map(|(cell, _)| cell.text.as_str()));
    // A program writes all dates with one separator, so those with another say nothing about them.
    let mut by_separator: HashMap<_, Vec<_>> = HashMap::new();
    for cell in changes.iter().flatten() {
        by_separator.entry(cell.date_separator).or_default().push(cell);
    }
    let mut columns = HashMap::new();
    for (separator, changed) in by_separator {
        columns.insert(separator, ComparedColumn::new(question, &changed, &intact, has_types));
    }
    let compare = |cell: &ChangedCell| columns[&cell.date_separator].compare(cell);
    changes.iter().map(|cell| cell.as_ref().map_or(CellChange::None, compare)).collect()
}

/// Whether a cell may be that which was written with this label, judged by the cell alone.
pub(super) fn may_be_unchanged(question: &FieldQuestion, cell: &ComparedCell) -> bool {
    let old_text = write_cell(question, cell);
    is_intact(cell, &old_text)
        || question.field.may_mean(&cell.text, &label_as_read(cell))
        || may_become(&old_text, &cell.text)
}

/// The text that Quorum put into the cell.
fn write_cell(question: &FieldQuestion, cell: &ComparedCell) -> String {
    let label = cell.written.unwrap_or_default();
    if question.tag.is_some() {
        return label.to_owned();
    }
    match question.field.to_json(&[cell.written]) {
        Some(serde_json::Value::String(text)) => text,
        Some(serde_json::Value::Null) | None => String::new(),
        Some(value) => value.to_string(),
    }
}

fn is_intact(cell: &ComparedCell, old_text: &str) -> bool {
    cell.text == old_text.trim()
        || is_timestamp(old_text, &cell.text)
        || cell.written == Some(strip_mark(&cell.text))
        || cell.text.is_empty() && cell.blank_label.as_deref() == cell.written
}

/// The written label as the cell would be read, if a program had only shortened its date.
fn label_as_read(cell: &ComparedCell) -> String {
    shorten_date_like(cell.written.unwrap_or_default(), &cell.text)
}

/// A text with 0 for each digit.
fn to_shape(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit(), "0")
}

fn has_dates(question: &FieldQuestion) -> bool {
    question.field.has_formats() && !question.field.is_number()
}

/// The character after a text's first digits.
fn find_separator(text: &str) -> Option<char> {
    text.chars().skip_while(|c| !c.is_numeric()).find(|c| !c.is_numeric())
}

/// The year of a date in ISO form.
fn find_year(label: &str) -> Option<u32> {
    to_shape(label).starts_with("0000-00-00").then(|| label[..4].parse().ok())?
}

fn count_decimals(number: &str) -> usize {
    number.rsplit_once(['.', ',']).map_or(0, |(_, decimals)| decimals.len())
}

fn is_value(reading: &Reading) -> bool {
    matches!(reading, Reading::Value(_))
}

fn are_other_values(one: &Reading, other: &Reading) -> bool {
    matches!((one, other), (Reading::Value(one), Reading::Value(other)) if one != other)
}

/// A cell whose text is no longer the one that was written.
struct ChangedCell<'a> {
    compared: &'a ComparedCell<'a>,
    text: &'a str,
    old_text: String,
    /// As [`label_as_read`] gives it.
    old_label: String,
    /// What the text says without its column or a locale.
    alone: Reading,
    /// `None` in a column of anything but dates.
    date_separator: Option<char>,
    /// The year that was written, or else the column's median.
    expected_year: Option<u32>,
}

impl<'a> ChangedCell<'a> {
    fn find(neutral: &FieldQuestion, cell: &'a ComparedCell<'a>, usual_year: Option<u32>) -> Option<Self> {
        let old_text = write_cell(neutral, cell);
        if is_intact(cell, &old_text) {
            return None;
        }
        let alone = neutral.interpret(&cell.text, ColumnFormat::default());
        let date_separator = find_separator(&cell.text).filter(|_| has_dates(neutral));
        Some(Self {
            compared: cell,
            text: &cell.text,
            old_text,
            old_label: label_as_read(cell),
            alone,
            date_separator,
            expected_year: cell.written.and_then(find_year).or(usual_year),
        })
    }

    /// Whether the text leaves out the century, and another one is closer to the expected year than that of `label`.
    fn may_change_century(&self, label: &str) -> bool {
        let years = self.expected_year.zip(find_year(label));
        let has_century = self.text.split(|c: char| !c.is_numeric()).any(|digits| digits.chars().count() >= 4);
        !has_century && years.is_some_and(|(expected, new)| expected.abs_diff(new) > 50)
    }

    fn is_old_value(&self, reading: &Reading) -> bool {
        matches!(reading, Reading::Value(label) if *label == self.old_label)
    }
}

/// The cells that are still as they were written. A program rewrites all cells of a kind, or none.
struct IntactCells<'a> {
    texts: HashSet<&'a str>,
    shapes: HashSet<String>,
    fit_32_bits: bool,
}

impl<'a> IntactCells<'a> {
    fn new(texts: impl Iterator<Item = &'a str>) -> Self {
        let may_change = |text: &&str| find_year(text).is_none_or(|year| year >= FIRST_SPREADSHEET_YEAR);
        let texts = HashSet::from_iter(texts.filter(|text| !text.is_empty()).filter(may_change));
        let fit_32_bits = texts.iter().all(|text| narrow(text).is_none());
        Self { shapes: texts.iter().map(|text| to_shape(text)).collect(), texts, fit_32_bits }
    }
}

struct ComparedColumn<'a> {
    question: &'a FieldQuestion,
    /// The question without the stated locale.
    neutral: FieldQuestion,
    /// What the changed cells show, by themselves and beside their labels.
    format: ColumnFormat,
    /// What they show if a person typed them all, in the stated locale.
    typed_format: ColumnFormat,
    /// What those show that plainly have their old value in another form, which is a program's work.
    restated_format: ColumnFormat,
    intact: &'a IntactCells<'a>,
    has_types: bool,
}

impl<'a> ComparedColumn<'a> {
    fn new(question: &'a FieldQuestion, changed: &[&ChangedCell], intact: &'a IntactCells, has_types: bool) -> Self {
        let neutral = question.without_locale();
        let texts = changed.iter().map(|cell| Some(WrittenCell { text: cell.text, is_typed: false }));
        let labels = changed.iter().map(|cell| Some(WrittenCell { text: &cell.old_label, is_typed: true }));
        let restated = changed.iter().filter(|cell| cell.is_old_value(&cell.alone));
        Self {
            question,
            format: ColumnFormat::infer_each(&neutral.field, &[texts.collect(), labels.collect()])[0],
            typed_format: ColumnFormat::infer(&question.field, changed.iter().map(|cell| cell.text)),
            restated_format: ColumnFormat::from_examples(&neutral.field, restated.map(|cell| cell.text)),
            neutral,
            intact,
            has_types,
        }
    }

    fn compare(&self, cell: &ChangedCell) -> CellChange {
        if strip_new_marker(cell.text).is_some() {
            return CellChange::Typed(cell.text.to_owned());
        }
        if self.question.field.items().is_some() {
            // A list in one cell is JSON, which no spreadsheet rewrites.
            let read = || self.to_label(self.question.interpret(cell.text, ColumnFormat::default()), cell);
            let label = self.question.take_as_written(cell.text).unwrap_or_else(read);
            return if cell.compared.written == Some(&label) { CellChange::None } else { CellChange::Typed(label) };
        }
        let field = &self.neutral.field;
        let was_number = field.read_own_number(&cell.old_text).is_some();
        if was_number && find_rounding(&cell.old_text, cell.text) == Some(Rounding::Float) {
            return if self.has_intact_like(&cell.old_text) { CellChange::Rewritten } else { CellChange::None };
        }
        if was_number && self.intact.fit_32_bits && is_cast_to_single(&cell.old_text, cell.text) {
            return CellChange::Rewritten;
        }
        let is_open = matches!(cell.alone, Reading::Doubtful(_));
        let is_own_number = field.read_own_number(cell.text).is_some();
        let as_restated = self.neutral.interpret(cell.text, self.restated_format);
        let is_restated = is_value(&as_restated);
        let is_by_person = is_open && !is_restated && self.was_left_alone(cell);
        let reading = if is_open && is_own_number && (is_by_person || self.has_types) {
            cell.alone.clone()
        } else if is_by_person {
            self.question.interpret(cell.text, self.typed_format)
        } else if !is_open || is_own_number {
            self.neutral.interpret(cell.text, self.format)
        } else if let Some(reading) = self.read_saved_cell(cell, as_restated) {
            reading
        } else {
            return self.refuse_as_ambiguous(cell.text);
        };
        let typed = match reading {
            _ if cell.is_old_value(&reading) && !field.is_free_text() => {
                let is_plain = !is_open || is_restated || is_by_person;
                // A person may mean the century or the seconds that the new text implies.
                let is_shortened = cell.compared.written != Some(&cell.old_label);
                let may_be_meant = is_shortened && (self.has_types || self.has_intact_like(&cell.old_text));
                return if is_plain && !may_be_meant { CellChange::None } else { CellChange::Rewritten };
            }
            Reading::Doubtful(_) if is_own_number => self.read_own_number(cell.text),
            Reading::Doubtful(_) if field.may_mean(cell.text, &cell.old_label) && !is_by_person => {
                return CellChange::Rewritten;
            }
            reading => CellChange::Typed(self.to_label(reading, cell)),
        };
        let text = cell.text;
        match typed {
            CellChange::Typed(label) if cell.compared.written == Some(&label) => CellChange::None,
            _ if !is_by_person && self.may_be_rewritten(&cell.old_text, cell.text) => CellChange::Rewritten,
            CellChange::Typed(label) if field.list_meanings(&label).iter().any(|new| cell.may_change_century(new)) => {
                CellChange::Unclear(format!(
                    "the century of `{text}` is unclear; write `new: ` and the date as YYYY-MM-DD"
                ))
            }
            _ if self.is_percentage_among_fractions(cell) => CellChange::Unclear(format!(
                "`{text}` stands among fractions; write `new: ` and the number without a percent sign"
            )),
            typed => typed,
        }
    }

    fn refuse_as_ambiguous(&self, text: &str) -> CellChange {
        CellChange::Unclear(refuse_as_ambiguous(self.question, text).to_string())
    }

    /// Whether a percentage stands where the column has only fractions, so that `19%` may mean 0.19.
    fn is_percentage_among_fractions(&self, cell: &ChangedCell) -> bool {
        let texts = self.intact.texts.iter().copied().chain([cell.old_text.as_str()]);
        let mut numbers = texts.filter_map(|text| text.parse::<f64>().ok());
        let is_percentage = self.question.field.is_number() && cell.text.ends_with('%');
        is_percentage
            && numbers.clone().all(|number| number.abs() <= 1.0)
            && numbers.any(|number| number.fract() != 0.0)
    }

    /// Reads a cell with two meanings that a program may have saved. `None` if the evidence is for both.
    ///
    /// The old labels alone do not show the program's notation, because a person may have swapped days and months.
    fn read_saved_cell(&self, cell: &ChangedCell, as_restated: Reading) -> Option<Reading> {
        let beside_labels = self.neutral.interpret(cell.text, self.format);
        let as_typed = self.question.interpret(cell.text, self.typed_format);
        let may_be_unchanged = self.neutral.field.may_mean(cell.text, &cell.old_label);
        let rival = match as_restated {
            Reading::Value(_) if as_restated == as_typed => return Some(as_typed),
            Reading::Value(_) if self.was_left_alone(cell) && are_other_values(&as_restated, &as_typed) => return None,
            Reading::Value(_) => as_restated,
            _ if cell.is_old_value(&beside_labels) => return Some(beside_labels),
            _ if cell.date_separator.is_some() && is_value(&beside_labels) && !is_value(&as_typed) => return None,
            _ if cell.date_separator.is_some() && !is_value(&beside_labels) && !may_be_unchanged => {
                return Some(as_typed);
            }
            _ => as_typed,
        };
        (!are_other_values(&beside_labels, &rival)).then_some(beside_labels)
    }

    /// The label of a reading, or else the cell's text, which is refused later.
    fn to_label(&self, reading: Reading, cell: &ChangedCell) -> String {
        let absent = self.question.absent_label();
        match reading {
            Reading::Value(_) if has_stray_letter(self.question, cell.text) => cell.text.to_owned(),
            Reading::Value(label) => label,
            Reading::Absent => absent.to_owned(),
            Reading::Blank if self.question.field.is_nullable && !cell.text.is_empty() => absent.to_owned(),
            Reading::Blank => cell.compared.blank_label.clone().unwrap_or_default(),
            Reading::Doubtful(_) | Reading::Unknown | Reading::Failed(_) => cell.text.to_owned(),
        }
    }

    /// Whether an intact cell shows that no program changed this one, as it would have changed that cell too.
    fn was_left_alone(&self, cell: &ChangedCell) -> bool {
        let count_digits = |number: &str| number.matches(char::is_numeric).count();
        let is_padded = count_digits(cell.text) > count_digits(&cell.old_text);
        let is_unpadded = |shape: &String| count_decimals(shape) != count_decimals(cell.text);
        self.has_intact_like(&cell.old_text) || is_padded && self.intact.shapes.iter().any(is_unpadded)
    }

    /// A number such as `1.625` is in the notation in which Quorum wrote the file.
    fn read_own_number(&self, text: &str) -> CellChange {
        let Reading::Value(own) = self.neutral.interpret(text, ColumnFormat::OWN) else {
            return CellChange::Typed(text.to_owned());
        };
        match self.question.interpret(text, ColumnFormat::default()) {
            Reading::Value(stated) if stated != own && !self.has_types => self.refuse_as_ambiguous(text),
            _ => CellChange::Typed(own),
        }
    }

    /// Whether a program may have turned what was written into another value, as one with decimal commas turns
    /// `1.859` into 1859, and pandas `NA` into a blank.
    fn may_be_rewritten(&self, written: &str, text: &str) -> bool {
        if is_rounded_by_program(written, text) {
            return true;
        }
        let field = &self.question.field;
        let is_number = field.read_own_number(written).is_some();
        // Dates are compared by their values, except for the numbers that spreadsheets keep them as.
        let is_date = field.has_formats() && !is_number;
        let is_percentage = text.ends_with('%');
        let is_other_value = is_number && self.has_types && !is_percentage || is_date && text.parse::<u32>().is_err();
        let is_refuted = self.intact.texts.contains(written) || is_number && self.has_intact_like(written);
        let is_refuted = is_refuted && !(is_percentage && self.has_types);
        !is_other_value && !is_refuted && may_become(written, text)
    }

    /// Whether a cell with digits and marks in the same places is intact.
    fn has_intact_like(&self, written: &str) -> bool {
        self.intact.shapes.contains(&to_shape(written))
    }
}

#[cfg(test)]
mod tests;
