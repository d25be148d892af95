//! The accepted answers in a label's cell.
//!
//! Labels are read as follows.
//!
//! - An option's letter, text or position: The letter. If a number could be text or position, the other rows decide;
//!   `data.answer_form` = `letter` (text), `index` or `index_from_one` overrides them.
//! - `["eggplant", "aubergine"]`: Accepted answers, which remain separate in a vote.
//! - `[4, 8, 14, 18]`: One answer.
//! - `<answer>3</answer>`, `\boxed{3}`, `#### 3`: `3`.
//! - A `ClassLabel`: Its name; -1 is no label.
//! - `12,5` in a file with semicolons: `12.5`.

use super::cells::Cell;
use super::chat::{answered, is_turn};
use super::name::folded;
use super::notes::Note;
use crate::fault::Fault;
use quorum_core::answer::{ExtractRule, extract};
use quorum_core::config::AnswerForm;

/// A row's accepted answers, before those of a multiple-choice row become letters.
#[derive(Debug, Clone, Default)]
pub(super) struct Labels {
    pub texts: Vec<String>,
    /// The label is stored as a number, and the options as text.
    pub typed: bool,
}

/// The items of a list, in order and with repeats, or else the cell's one answer.
pub(super) fn accepted(column: &str, cell: &Cell) -> Result<Vec<String>, Fault> {
    let plain = simplified(column, cell);
    match plain.as_ref().unwrap_or(cell) {
        Cell::List(list) if list.len() > 1 && list.iter().all(Cell::is_scalar) => {
            list.iter().filter_map(|item| item.text(column).transpose()).collect()
        }
        one => Ok(answered(column, one)?.into_iter().collect()),
    }
}

/// The cell as one answer or a flat list of answers, if it is stored in another way.
fn simplified(column: &str, cell: &Cell) -> Option<Cell> {
    // As VQAv2 and SQuAD wrap them.
    fn inner(cell: &Cell) -> &Cell {
        cell.any(&["answer", "text"]).filter(|_| !is_turn(cell)).unwrap_or(cell)
    }
    let parsed = cell.parsed();
    let value = inner(&parsed);
    let text = cell.as_str();
    let items: Vec<Cell> = value.items().iter().map(inner).cloned().collect();
    let are_numbers = value.items().iter().all(|item| matches!(item, Cell::Number(_)));
    match value {
        Cell::List(_) if items.is_empty() => text.is_none().then_some(Cell::Null),
        Cell::List(_) if items.iter().all(is_turn) => None,
        Cell::List(_) if items.iter().all(Cell::is_scalar) && (!are_numbers || folded(column).ends_with("answers")) => {
            Some(Cell::List(items))
        }
        // A box, a point or an interval is one answer. numpy writes it without commas.
        Cell::List(_) if text.is_none_or(|text| !text.contains(',')) && !(are_numbers && items.len() == 1) => {
            Some(Cell::Text(written(value)))
        }
        _ => text.is_none().then(|| value.clone()),
    }
}

/// As JSON, with the spaces that models write.
fn written(cell: &Cell) -> String {
    let quote = |text: &str| serde_json::Value::from(text).to_string();
    match cell {
        Cell::Number(number) => number.clone(),
        Cell::Text(text) => quote(text),
        Cell::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(written)).join(", ")),
        Cell::Map(fields) => {
            format!(
                "{{{}}}",
                Vec::from_iter(fields.iter().map(|(key, v)| format!("{}: {}", quote(key), written(v)))).join(", ")
            )
        }
        _ => "null".into(),
    }
}

/// The answer in a label, by `form` or by markup that leaves no doubt.
pub(super) fn unwrapped(label: &str, form: AnswerForm, notes: &mut Vec<Note>) -> String {
    let (found, name) = match form {
        AnswerForm::Tagged | AnswerForm::Boxed | AnswerForm::AfterHashes => return formed(label, form),
        _ if label.contains("<answer>") && label.contains("</answer>") => (AnswerForm::Tagged, "tagged"),
        _ if label.matches("\\boxed{").count() == 1 => (AnswerForm::Boxed, "boxed"),
        _ if label.trim_end().lines().last().is_some_and(|line| line.contains("#### ")) => {
            (AnswerForm::AfterHashes, "after_hashes")
        }
        _ => return label.trim().to_owned(),
    };
    notes.push(Note::Unwrapped(name));
    formed(label, found)
}

/// `12,5` and `1.234,5 kg` with a decimal point, if the file is one that has decimal commas.
/// `1,234` may be either and stays.
pub(super) fn with_decimal_point(label: &str, decimal_comma: bool, notes: &mut Vec<Note>) -> Option<String> {
    let (whole, rest) = label.trim().split_once(',')?;
    let unit = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = whole.replace(['.', ' ', '\u{a0}', '\u{202f}'], "");
    let decimals = rest.len() - unit.len();
    let is_grouped = whole.split('.').skip(1).all(|group| group.len() == 3);
    let value: i64 = digits.parse().ok().filter(|_| is_grouped && decimals > 0 && !unit.contains([',', '.']))?;
    let may_be_thousands = decimals == 3 && (1..1000).contains(&value.unsigned_abs());
    if decimal_comma && !may_be_thousands {
        notes.push(Note::DecimalComma);
        return Some(format!("{digits}.{rest}"));
    }
    notes.extend((decimal_comma || !may_be_thousands).then_some(Note::UnclearComma));
    None
}

/// The answer in a cell; the cell itself if it has none of that form.
fn formed(cell: &str, form: AnswerForm) -> String {
    let tagged = || {
        let (_, from) = cell.rsplit_once("<answer>")?;
        Some(from.split("</answer>").next().unwrap_or(from).to_string())
    };
    let found = match form {
        AnswerForm::AsWritten | AnswerForm::Letter | AnswerForm::Index | AnswerForm::IndexFromOne => None,
        AnswerForm::Tagged => tagged(),
        AnswerForm::Boxed => extract(cell, &ExtractRule::default()),
        AnswerForm::AfterHashes => cell.rsplit_once("####").map(|(_, after)| after.to_string()),
    };
    found.map_or_else(|| cell.to_string(), |f| f.trim().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_taken_out_of_their_cells() {
        let cases = [
            (AnswerForm::AsWritten, " 7 ", " 7 "),
            (AnswerForm::Tagged, "<think>5</think><answer> 145° </answer>", "145°"),
            (AnswerForm::Tagged, "145°", "145°"),
            (AnswerForm::Boxed, "so \\boxed{\\frac{1}{2}}.", "\\frac{1}{2}"),
            (AnswerForm::AfterHashes, "3 + 4\n#### 7", "7"),
        ];
        for (form, cell, expected) in cases {
            assert_eq!(formed(cell, form), expected, "{form:?} {cell}");
        }
    }
}
