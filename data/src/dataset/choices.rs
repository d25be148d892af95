//! The options of a multiple-choice row, from its columns or from the text of its question.

use super::cells::Cell;
use super::implied::Implied;
use super::name::quoted;
use super::notes::Note;
use crate::template::Shown;
use quorum_core::answer::options::{after_letter, in_text, letter};

/// The options of a row. They are appended to a question that lacks them, unless a template decides what is shown.
pub(super) fn read_from_row(
    row: &Cell,
    implied: &Implied,
    question: &mut String,
    notes: &mut Vec<Note>,
) -> Vec<String> {
    let (listed, unparsed) = match implied.choices.as_slice() {
        [one] => (
            read_from_cell(&row.column(one).parsed()),
            Some(row.column(one)).filter(|c| !c.is_missing()).and_then(Cell::as_str),
        ),
        several => (texts(several.iter().map(|name| row.column(name))), None),
    };
    let written = in_text(question);
    let list = Shown::List(listed.clone());
    let lines = if listed.is_empty() { unparsed.unwrap_or_default().to_owned() } else { list.to_text() };
    // The model goes by the letters in the question, also if the column has another order.
    if !implied.shows_choices && !written.is_empty() && listed.iter().all(|option| question.contains(option)) {
        let extends = |(long, short): (&String, &String)| long.starts_with(short);
        return if written.len() == listed.len() && written.iter().zip(&listed).all(extends) {
            listed
        } else {
            written
        };
    }
    if implied.shows_choices || list.is_bare_letters() || question.contains(&lines) {
        return if listed.is_empty() { written } else { listed };
    }
    let (columns, template) = match implied.choices.as_slice() {
        [one] => (format!("column `{}`", quoted(one)), format!("\\n{{{one}}}")),
        several => {
            let lines = several.iter().enumerate().map(|(i, name)| format!("\\n({}) {{{name}}}", letter(i)));
            (format!("columns {}", several.join(", ")), lines.collect())
        }
    };
    if implied.extend_prompt {
        question.extend(["\n", &lines]);
        notes.push(Note::Added(format!("the choices in {columns}")));
    } else {
        notes.push(Note::HiddenChoices(columns, template));
    }
    listed
}

/// A list, `{"A": …}`, `{"label": […], "text": […]}`, or text with lettered options.
pub(super) fn read_from_cell(cell: &Cell) -> Vec<String> {
    match cell.get("text").unwrap_or(cell) {
        Cell::List(items) => texts(items.iter().map(|item| item.any(&["text", "value", "content"]).unwrap_or(item))),
        Cell::Map(fields) => {
            let mut sorted = Vec::from_iter(fields);
            sorted.sort_by_key(|(key, _)| (key.len(), key));
            // An object with other keys holds settings.
            let are_marks = fields.iter().all(|(key, _)| key.trim_matches(['(', ')']).len() <= 2);
            texts(sorted.into_iter().filter(|_| are_marks).map(|(_, cell)| cell))
        }
        other => {
            let text = other.as_str().unwrap_or_default();
            let parts = |mark: char| Vec::from_iter(text.split(mark).map(|part| part.trim().to_owned()));
            [in_text(text), parts('\n'), parts('|'), parts(';')]
                .into_iter()
                .find(|list| list.len() > 1)
                .unwrap_or_default()
        }
    }
}

/// Without empty options at the end, and without their letters if all have them.
fn texts<'a>(cells: impl Iterator<Item = &'a Cell>) -> Vec<String> {
    let mut texts = Vec::from_iter(cells.map(|cell| cell.as_str().unwrap_or_default().trim()));
    while texts.pop_if(|last| matches!(*last, "" | "nan")).is_some() {}
    let bare: Option<Vec<&str>> = texts.iter().enumerate().map(|(i, text)| after_letter(text, i)).collect();
    bare.unwrap_or(texts).into_iter().map(str::to_owned).collect()
}
