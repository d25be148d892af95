//! The options of a multiple-choice row, from its columns or from the text of its question.

use super::cells::Cell;
use super::implied::Implied;
use super::name::quoted;
use super::notes::Note;
use crate::template::{Shown, letter};

/// What stands before and after an option's letter.
const MARKS: [(&str, &str); 8] =
    [("(", ")"), ("", "."), ("", ")"), ("", ":"), ("（", "）"), ("", "、"), ("", "．"), ("", "：")];

/// The options of a row. They are appended to a question that lacks them, unless a template decides what is shown.
pub(super) fn of_row(row: &Cell, implied: &Implied, question: &mut String, notes: &mut Vec<Note>) -> Vec<String> {
    let (listed, unparsed) = match implied.choices.as_slice() {
        [one] => (
            of_cell(&row.column(one).parsed()),
            Some(row.column(one)).filter(|c| !c.is_missing()).and_then(Cell::as_str),
        ),
        several => (texts(several.iter().map(|name| row.column(name))), None),
    };
    let (written, list) = (in_text(question), Shown::List(listed.clone()));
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
pub(super) fn of_cell(cell: &Cell) -> Vec<String> {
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

/// What follows `B.` or `(B)`, if the text begins with the letter of option `index`.
pub(super) fn after_letter(text: &str, index: usize) -> Option<&str> {
    let letter = letter(index);
    MARKS
        .iter()
        .find_map(|(open, close)| text.strip_prefix(open)?.strip_prefix(&letter)?.strip_prefix(close))
        .map(str::trim)
}

/// Options lettered from A on, each on a line of its own, or all on one line after the end of a sentence.
pub(super) fn in_text(text: &str) -> Vec<String> {
    let of_style = |(open, close): &(&str, &str)| {
        let mark = |i: usize| format!("{open}{}{close}", letter(i));
        let begins = |at: &usize| {
            let before = text[..*at].trim_end_matches([' ', '\t']);
            before.is_empty()
                || before.ends_with(['\n', '?', ':', '？', '：', '。', '>'])
                || text[..*at].ends_with(". ")
        };
        let rest = &text[text.rmatch_indices(&mark(0)).map(|(at, _)| at).find(begins)?..];
        let lines = rest.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut options = Vec::from_iter(lines.zip(0..26).map_while(|(line, i)| line.strip_prefix(&mark(i))));
        if let [line] = options[..] {
            options = split_line(line, mark);
        }
        let options =
            Vec::from_iter(options.iter().map(|option| option.trim().trim_end_matches([',', ';', '；']).to_owned()));
        // Not the parts of a question, nor `A. Smith and B. Jones`.
        let is_option =
            |o: &String| !o.is_empty() && !o.ends_with('?') && !matches!(o.rsplit(' ').next(), Some("and" | "or"));
        (options.len() > 1 && options.iter().all(is_option)).then_some(options)
    };
    MARKS.iter().find_map(of_style).unwrap_or_default()
}

fn split_line(mut rest: &str, mark: impl Fn(usize) -> String) -> Vec<&str> {
    let mut options = Vec::new();
    for next in (1..26).map(mark) {
        let is_apart = |at: &usize| !next.is_ascii() || rest[..*at].ends_with([' ', '\t', ',', ';', '；']);
        let Some(at) = rest.match_indices(&next).map(|(at, _)| at).find(is_apart) else { break };
        options.push(&rest[..at]);
        rest = &rest[at + next.len()..];
    }
    options.push(rest);
    options
}
