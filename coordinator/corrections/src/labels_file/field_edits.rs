//! Tells which cells of a field's column a person has changed. A cell that still means what Quorum wrote is none of
//! them, whichever program saved it.

use super::rewritten::{has_lost_digits, is_rounded_to_float, may_become};
use crate::labels_table::Table;
use crate::labels_table::by_field::BLANK_LABEL;
use crate::labels_table::cells::Cells;
use quorum_data::schema::{ColumnFormat, FieldQuestion, Reading, WrittenCell, shorten_date_like};
use quorum_labels::known::strip_new_marker;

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
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum CellChange {
    None,
    /// A program seems to have made another value of it.
    Rewritten,
    /// A person wrote this, which is a label if the column shows how to read it.
    Typed(String),
    /// A person wrote a number that the file's own notation and the stated locale read differently.
    Unclear(String),
}

/// The changes in one column. A file that `has_types` keeps numbers as numbers.
pub(super) fn find_changes(question: &FieldQuestion, cells: &[ComparedCell], has_types: bool) -> Vec<CellChange> {
    // The program that saved the file need not have the locale of the images.
    let neutral = question.without_locale();
    let (intact, changed): (Vec<_>, Vec<_>) = cells.iter().partition(|cell| is_intact(question, cell));
    let labels = Vec::from_iter(changed.iter().map(|cell| label_as_read(cell)));
    let texts = changed.iter().map(|cell| Some(WrittenCell { text: &cell.text, is_typed: false }));
    let written = labels.iter().map(|text| Some(WrittenCell { text, is_typed: true }));
    let column = ComparedColumn {
        question,
        format: ColumnFormat::infer_each(&neutral.field, &[texts.collect(), written.collect()])[0],
        typed_format: ColumnFormat::infer(&question.field, changed.iter().map(|cell| cell.text.as_str())),
        is_restated: changed.iter().any(|cell| restates_label(&neutral, cell)),
        neutral,
        intact: intact.iter().map(|cell| cell.text.as_str()).filter(|text| !text.is_empty()).collect(),
        has_types,
    };
    cells.iter().map(|cell| column.compare(cell)).collect()
}

/// Whether a cell may be that which was written with this label, judged by the cell alone.
pub(super) fn may_be_unchanged(question: &FieldQuestion, cell: &ComparedCell) -> bool {
    is_intact(question, cell)
        || question.field.may_mean(&cell.text, &label_as_read(cell))
        || may_become(&write_cell(question, cell), &cell.text)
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

fn is_intact(question: &FieldQuestion, cell: &ComparedCell) -> bool {
    let text = write_cell(question, cell);
    cell.text == text.trim()
        || cell.written == Some(&cell.text)
        || cell.text.is_empty() && cell.blank_label.as_deref() == cell.written
}

/// The written label as the cell would be read, if a program had only shortened its date.
fn label_as_read(cell: &ComparedCell) -> String {
    shorten_date_like(cell.written.unwrap_or_default(), &cell.text)
}

/// Whether a cell's one meaning is the label that was written into it.
fn restates_label(question: &FieldQuestion, cell: &ComparedCell) -> bool {
    question.interpret(&cell.text, ColumnFormat::default()) == Reading::Value(label_as_read(cell))
}

struct ComparedColumn<'a> {
    question: &'a FieldQuestion,
    /// The question without the stated locale.
    neutral: FieldQuestion,
    /// What the changed cells show, by themselves and beside their labels.
    format: ColumnFormat,
    /// What they show if a person typed them all, in the stated locale.
    typed_format: ColumnFormat,
    /// Whether any changed cell plainly has its old value in another form, which shows a program's work.
    is_restated: bool,
    /// The cells that are still as they were written. A program rewrites all cells of a kind, or none.
    intact: Vec<&'a str>,
    has_types: bool,
}

impl ComparedColumn<'_> {
    fn compare(&self, cell: &ComparedCell) -> CellChange {
        if is_intact(self.question, cell) {
            return CellChange::None;
        }
        if strip_new_marker(&cell.text).is_some() {
            return CellChange::Typed(cell.text.clone());
        }
        let field = &self.neutral.field;
        let label = label_as_read(cell);
        let written = write_cell(self.question, cell);
        if field.read_own_number(&written).is_some() && is_rounded_to_float(&written, &cell.text) {
            return CellChange::None;
        }
        let alone = self.neutral.interpret(&cell.text, ColumnFormat::default());
        let is_open = matches!(alone, Reading::Doubtful(_));
        let is_own_number = field.read_own_number(&cell.text).is_some();
        let is_by_person = is_open && !self.is_restated && self.was_left_alone(&written, &cell.text);
        let reading = if is_by_person && !is_own_number {
            self.question.interpret(&cell.text, self.typed_format)
        } else {
            self.neutral.interpret(&cell.text, self.format)
        };
        let typed = match reading {
            Reading::Value(value) if value == label && !field.is_free_text() => {
                let is_plain = !is_open || self.is_restated || is_by_person;
                return if is_plain { CellChange::None } else { CellChange::Rewritten };
            }
            Reading::Doubtful(_) if is_own_number => self.read_own_number(&cell.text),
            Reading::Doubtful(_) if field.may_mean(&cell.text, &label) && !is_by_person => {
                return CellChange::Rewritten;
            }
            Reading::Value(value) => CellChange::Typed(value),
            Reading::Absent => CellChange::Typed(self.question.absent_label().to_owned()),
            Reading::Blank if field.is_nullable && !cell.text.is_empty() => {
                CellChange::Typed(self.question.absent_label().to_owned())
            }
            Reading::Blank => CellChange::Typed(cell.blank_label.clone().unwrap_or_default()),
            Reading::Doubtful(_) | Reading::Unknown | Reading::Failed(_) => CellChange::Typed(cell.text.clone()),
        };
        match typed {
            CellChange::Typed(text) if cell.written == Some(&text) => CellChange::None,
            _ if !is_by_person && self.may_be_rewritten(&written, &cell.text) => CellChange::Rewritten,
            typed => typed,
        }
    }

    /// Whether an intact cell shows that no program made `text` of `written`, as it would have changed that cell too.
    fn was_left_alone(&self, written: &str, text: &str) -> bool {
        let count_digits = |number: &str| number.matches(char::is_numeric).count();
        let is_padded = count_digits(text) > count_digits(written);
        self.has_intact_like(written) || is_padded && !self.intact.is_empty()
    }

    /// A number such as `1.625` is in the notation in which Quorum wrote the file.
    fn read_own_number(&self, text: &str) -> CellChange {
        let Reading::Value(own) = self.neutral.interpret(text, ColumnFormat::OWN) else {
            return CellChange::Typed(text.to_owned());
        };
        match self.question.interpret(text, ColumnFormat::default()) {
            Reading::Value(stated) if stated != own && !self.has_types => CellChange::Unclear(text.to_owned()),
            _ => CellChange::Typed(own),
        }
    }

    /// Whether a program may have turned what was written into another value, as one with decimal commas turns
    /// `1.859` into 1859, and pandas `NA` into a blank.
    fn may_be_rewritten(&self, written: &str, text: &str) -> bool {
        let field = &self.question.field;
        let is_number = field.read_own_number(written).is_some();
        // Dates are compared by their values, except for the numbers that spreadsheets keep them as.
        let is_date = field.has_formats() && !is_number;
        let is_percentage = text.ends_with('%');
        let is_other_value = is_number && self.has_types && !is_percentage || is_date && text.parse::<u32>().is_err();
        let is_refuted = self.intact.contains(&written) || is_number && self.has_intact_like(written);
        let is_refuted = is_refuted && !(is_percentage && self.has_types);
        has_lost_digits(written, text) || !is_other_value && !is_refuted && may_become(written, text)
    }

    /// Whether a cell with digits and marks in the same places is intact.
    fn has_intact_like(&self, written: &str) -> bool {
        let is_alike = |(a, b): (char, char)| a == b || a.is_ascii_digit() && b.is_ascii_digit();
        let has_shape = |text: &&str| text.len() == written.len() && text.chars().zip(written.chars()).all(is_alike);
        self.intact.iter().any(has_shape)
    }
}
