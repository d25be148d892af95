//! From one row's cells to a record, or the reason against it. The same for every kind of file.

use super::cells::{Cells, ImageCell};
use super::chat::{Conversation, is_conversation};
use super::columns::Chosen;
use super::images::{ImageRoots, load};
use super::object;
use super::{OpenOptions, Skipped};
use crate::fault::Fault;
use crate::prompt::{number_images, place_images};
use crate::record::Record;
use crate::template::{QUESTION, Shown, Template};
use quorum_core::answer::{ExtractRule, Label, extract};
use quorum_core::config::{AnswerForm, ImagePlacement};
use quorum_core::parallel::each;
use serde_json::Value;
use std::path::Path;

/// Every row of a file: its number, and its record or the reason against it.
pub(super) type Outcomes = Vec<(u64, Result<Record, Fault>)>;

/// What was read from one file.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub outcomes: Outcomes,
    /// Lines, counted from 1, on which the rows stand; none of a file without lines.
    pub lines: Vec<(u64, u64)>,
    /// The columns, if any were chosen.
    pub columns: Option<String>,
    /// Records of which only the first of several questions was read.
    pub cut: u64,
    /// What is worth knowing of the columns.
    pub note: Option<String>,
    /// Whether the file has an image column.
    pub has_images: bool,
    /// As [`Chosen::replaced`].
    pub replaced: Option<String>,
}

impl Reading {
    pub fn of(chosen: Option<&Chosen>) -> Self {
        let note = chosen.and_then(|c| c.unshown.clone());
        let has_images = chosen.is_some_and(|c| !c.images.is_empty());
        let replaced = chosen.and_then(|c| c.replaced.clone());
        Self { columns: chosen.map(Chosen::summary), note, has_images, replaced, ..Self::default() }
    }

    pub fn push(&mut self, row: u64, line: Option<u64>, outcome: Result<Record, Fault>) {
        // Only rows that are set aside are looked up by line, and those found unfit later.
        self.lines.extend(line.map(|line| (row, line)));
        self.outcomes.push((row, outcome));
    }

    pub fn counting(self, chosen: Option<&Chosen>) -> Self {
        Self { cut: chosen.map_or(0, |c| c.cut.get()), ..self }
    }
}

/// The record of a row (its number is filled in later).
pub(super) fn build(
    cells: &impl Cells,
    chosen: &Chosen,
    place: &ImageRoots,
    options: &OpenOptions,
) -> Result<Record, Fault> {
    record(cells, chosen, place, options).map_err(|fault| fault.about(identify(cells, chosen, options)))
}

/// What can be read of a row that makes no record.
fn identify(cells: &impl Cells, chosen: &Chosen, options: &OpenOptions) -> Skipped {
    let fits = |text: &String| text.len() as u64 <= options.max_record_bytes;
    let name = |cell| match cell {
        ImageCell::Bytes(_, name) => name,
        ImageCell::Path(name) => Some(name),
    };
    let question = match &chosen.question {
        Some(column) => question(cells, column).ok().map(|told| told.question),
        None => Some(chosen.template.render(|_| None)),
    };
    Skipped {
        id: chosen.id.as_ref().and_then(|column| cells.text(column).ok()?).filter(fits),
        images: images(cells, chosen, Vec::new()).into_iter().flatten().filter_map(name).filter(fits).collect(),
        question: question.filter(fits),
        ..Skipped::default()
    }
}

fn record(cells: &impl Cells, chosen: &Chosen, place: &ImageRoots, options: &OpenOptions) -> Result<Record, Fault> {
    let mut shown: Vec<(&str, Option<Shown>)> = Vec::new();
    let mut told = Conversation::default();
    if let Some(column) = &chosen.question {
        told = question(cells, column)?;
        chosen.cut.set(chosen.cut.get() + u64::from(told.more > 0));
        shown.push((QUESTION, Some(Shown::Text(std::mem::take(&mut told.question)))));
    }
    for (spec, column) in &chosen.shown {
        let cell = column.as_ref().map_or(Ok(None), |c| cells.shown(c))?;
        shown.push((spec, cell.filter(|s| !s.is_bare_letters())));
    }
    let question = chosen.template.render(|name| shown.iter().find(|(n, _)| *n == name).and_then(|(_, s)| s.clone()));
    let images = images(cells, chosen, std::mem::take(&mut told.images))?;
    if question.trim().is_empty() && images.is_empty() {
        return Err(Fault::new(Fault::MISSING_FIELD, "neither question nor image"));
    }
    let (question, images) = number_images(&question, images);
    let question = place_images(&question, images.len(), options.placement)?;
    let text = |column: &Option<String>| column.as_ref().map_or(Ok(None), |c| answered(cells, c));
    let answers = chosen.answer.as_ref().map_or(Ok(Vec::new()), |c| accepted(cells, c, options.answer_lists))?;
    let form = |a: &String| formed(a, options.answer_form, shown.iter().filter_map(|(_, s)| s.as_ref()));
    let answer = Label::join(&answers.iter().filter(|a| !a.trim().is_empty()).map(form).collect::<Vec<_>>());
    let response = text(&chosen.response)?.or(told.response).filter(|r| !r.trim().is_empty());
    let id = text(&chosen.id)?;
    let length: usize =
        [Some(&question), id.as_ref(), answer.as_ref(), response.as_ref()].iter().flatten().map(|t| t.len()).sum();
    if length as u64 > options.max_record_bytes {
        return Err(Fault::too_long(options.max_record_bytes));
    }
    let images = images.into_iter().map(|cell| load(cell, place, options)).collect::<Result<Vec<_>, _>>()?;
    Ok(Record { row: 0, id, question, images, answer, response, ..Record::default() })
}

/// The question of a cell: its text, or the user's turn of its conversation.
fn question(cells: &impl Cells, column: &str) -> Result<Conversation, Fault> {
    let told = match cells.list(column).filter(|list| is_conversation(list)) {
        Some(turns) => Conversation::read(column, &turns)?,
        None => Conversation { question: cells.text(column)?.unwrap_or_default(), ..Conversation::default() },
    };
    if told.question.trim().is_empty() {
        return Err(Fault::new(Fault::MISSING_FIELD, format!("no question in column `{column}`")));
    }
    Ok(told)
}

/// The text of a cell, or the assistant's turn of its conversation.
fn answered(cells: &impl Cells, column: &str) -> Result<Option<String>, Fault> {
    match cells.list(column).filter(|list| is_conversation(list)) {
        Some(turns) => Conversation::read(column, &turns).map(|c| c.response),
        None => cells.text(column),
    }
}

/// The accepted answers in a cell: the items of its list, or else its one answer.
pub(super) fn accepted(cells: &impl Cells, column: &str, lists: bool) -> Result<Vec<String>, Fault> {
    let is_scalar = |item: &Value| !item.is_array() && !item.is_object();
    match cells.list(column).filter(|list| list.len() > 1 && list.iter().all(is_scalar)) {
        Some(list) if lists => list.iter().filter_map(|item| object::text(column, item).transpose()).collect(),
        Some(_) => {
            let reason =
                format!("column `{column}` holds a list; set data.answer_lists = true to accept any of its items");
            Err(Fault::new(Fault::BAD_VALUE, reason))
        }
        None => Ok(answered(cells, column)?.into_iter().collect()),
    }
}

/// Images of the chosen columns, else those of the conversation.
fn images(cells: &impl Cells, chosen: &Chosen, told: Vec<Value>) -> Result<Vec<ImageCell>, Fault> {
    let mut found = None;
    for column in &chosen.images {
        if let Some(cells) = cells.images(column)? {
            found.get_or_insert_with(Vec::new).extend(cells);
        }
    }
    if found.as_ref().is_none_or(Vec::is_empty) && !told.is_empty() {
        let column = chosen.question.as_deref().unwrap_or_default();
        return Ok(object::images(column, &Value::Array(told))?.unwrap_or_default());
    }
    match (found, chosen.images.as_slice()) {
        (Some(found), _) => Ok(found),
        (None, []) => Ok(Vec::new()),
        (None, [column, ..]) => Err(Fault::new(Fault::MISSING_FIELD, format!("no image in column `{column}`"))),
    }
}

/// The images of a directory below `root`, a row each, read by all cores.
pub(super) fn lone_images(paths: &[&Path], root: &Path, options: &OpenOptions) -> Outcomes {
    let one = |path: &&Path| {
        let place = ImageRoots { base: path.parent().unwrap_or(Path::new("")), root };
        let name = path.strip_prefix(root).unwrap_or(path).display().to_string();
        lone_image(path, name.clone(), &place, options).map_err(|fault| {
            let question = Some(Template::fixed_words(&options.template));
            fault.about(Skipped { id: Some(name.clone()), images: vec![name], question, ..Skipped::default() })
        })
    };
    let failed = || Err(Fault::new(Fault::IMAGE_PATH, "reading it ended abnormally"));
    (0..).zip(each(paths, one, failed)).collect()
}

/// A directory's image, as a question in the words of the template.
fn lone_image(path: &Path, name: String, place: &ImageRoots, options: &OpenOptions) -> Result<Record, Fault> {
    let absolute = std::path::absolute(path).map_err(|e| Fault::new(Fault::IMAGE_PATH, e.to_string()))?;
    let mut image = load(ImageCell::Path(absolute.display().to_string()), place, options)?;
    image.path = Some(name.clone());
    let question = place_images(&Template::fixed_words(&options.template), 1, ImagePlacement::FirstIfNone)?;
    Ok(Record { row: 0, id: Some(name), question, images: vec![image], ..Record::default() })
}

/// The answer in a cell; the cell itself if it has none of that form.
fn formed<'a>(cell: &str, form: AnswerForm, mut shown: impl Iterator<Item = &'a Shown>) -> String {
    let tagged = || {
        let (_, from) = cell.rsplit_once("<answer>")?;
        Some(from.split("</answer>").next().unwrap_or(from).to_string())
    };
    let found = match form {
        AnswerForm::AsWritten => None,
        AnswerForm::Tagged => tagged(),
        AnswerForm::Boxed => extract(cell, &ExtractRule::default()),
        AnswerForm::AfterHashes => cell.rsplit_once("####").map(|(_, after)| after.to_string()),
        AnswerForm::Letter => shown.find_map(|s| s.letter_of(cell)),
    };
    found.map_or_else(|| cell.to_string(), |f| f.trim().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_taken_out_of_their_cells() {
        let choices = Shown::List(vec!["5°".into(), "7°".into()]);
        let cases = [
            (AnswerForm::AsWritten, " 7 ", " 7 "),
            (AnswerForm::Tagged, "<think>5</think><answer> 145° </answer>", "145°"),
            (AnswerForm::Tagged, "145°", "145°"),
            (AnswerForm::Boxed, "so \\boxed{\\frac{1}{2}}.", "\\frac{1}{2}"),
            (AnswerForm::AfterHashes, "3 + 4\n#### 7", "7"),
            (AnswerForm::Letter, "7°", "B"),
            (AnswerForm::Letter, "9", "9"),
        ];
        for (form, cell, expected) in cases {
            assert_eq!(formed(cell, form, std::iter::once(&choices)), expected, "{form:?} {cell}");
        }
    }
}
