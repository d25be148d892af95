//! Reads Label Studio's JSON export as a flat table, with a row for each annotation that a person submitted.
//! Predictions, drafts and skipped tasks give no label.

use super::cells::Cell;
use super::formats::{self, Projection, Row, Sink, TableReader};
use crate::error::DataError;
use crate::schema::Schema;
use std::ops::ControlFlow;
use std::path::Path;

/// The columns in which labels are looked for by default. In a task's data, they are not an annotator's.
const LABEL_COLUMNS: [&str; 2] = ["label", "answer"];

/// The column that is filled in where a person has submitted the form, as in Label Studio's own flat exports.
pub(super) const ANNOTATION_ID: &str = "annotation_id";

/// The columns that those exports add.
const FLAT_COLUMNS: [&str; 6] = [ANNOTATION_ID, "annotator", "id", "created_at", "updated_at", "lead_time"];

type NamedCells = Vec<(String, Cell)>;

/// Whether a table with these columns is such an export.
pub(super) fn is_export(columns: &[String]) -> bool {
    ["data", "annotations"].iter().all(|name| columns.iter().any(|column| column == name))
}

/// Refuses a flat export in which Label Studio has written its own values into a field's column.
pub(super) fn check_field_names(path: &Path, columns: &[String], schema: &Schema) -> Result<(), DataError> {
    let is_flat = FLAT_COLUMNS.iter().all(|name| columns.iter().any(|column| column == name));
    let Some(name) = FLAT_COLUMNS.iter().find(|name| is_flat && schema.has_field(name)) else { return Ok(()) };
    let reason = format!("Label Studio has put its own values into `{name}`; export the project as JSON instead");
    Err(DataError::Format { path: path.into(), format: "a table", reason })
}

struct Annotation {
    line: u64,
    /// The task's own values, such as the image's name.
    data: NamedCells,
    /// What the person entered, by the name of the control.
    answers: NamedCells,
}

pub(super) struct Annotations {
    rows: Vec<Annotation>,
    pub columns: Vec<String>,
}

impl Annotations {
    /// `None` if the table only has the same column names, or is damaged. Reading it as it is then says why.
    pub fn read(table: &dyn TableReader, has_predictions: bool) -> Result<Option<Self>, DataError> {
        let mut rows = Vec::new();
        let mut predicted = NamedCells::new();
        let mut are_tasks = true;
        let projection = ["data", "annotations", "predictions"].map(|name| (name, formats::IMPLIED));
        table.scan(&projection[..if has_predictions { 3 } else { 2 }], &mut |row| {
            let line = row.line.unwrap_or(row.number + 1);
            let Some(task) = row.cells.ok().filter(|task| !task.column("data").fields().is_empty()) else {
                are_tasks = false;
                return ControlFlow::Break(());
            };
            let data = task.column("data").fields();
            let submitted = list_submitted(&task);
            if submitted.is_empty() {
                rows.push(Annotation { line, data: data.to_vec(), answers: NamedCells::new() });
            }
            for answers in submitted {
                let id = (ANNOTATION_ID.to_owned(), Cell::number(rows.len()));
                rows.push(Annotation { line, data: [data, &[id]].concat(), answers });
            }
            for answer in list_predicted(&task) {
                if predicted.iter().all(|(name, _)| *name != answer.0) {
                    predicted.push(answer);
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(are_tasks.then(|| Self::new(rows, &predicted)))
    }

    /// A control that was `predicted` is a column, even if nobody has filled it in.
    fn new(mut rows: Vec<Annotation>, predicted: &NamedCells) -> Self {
        let controls = list_names(rows.iter().flat_map(|row| &row.answers));
        for row in &mut rows {
            row.data.retain(|(name, _)| !controls.contains(name) && !LABEL_COLUMNS.contains(&&*name.to_lowercase()));
            // A project's only control is its label, whatever it is called.
            if controls.len() <= 1 {
                let answer = row.answers.first().map(|(_, answer)| answer.clone());
                row.answers.push((LABEL_COLUMNS[0].into(), answer.unwrap_or_default()));
            }
        }
        let columns = list_names(rows.iter().flat_map(|row| row.data.iter().chain(&row.answers)).chain(predicted));
        Self { rows, columns }
    }
}

impl TableReader for Annotations {
    fn scan(&self, _: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        for (number, row) in (0..).zip(&self.rows) {
            let cells = Cell::Map(row.data.iter().chain(&row.answers).cloned().collect());
            if sink(Row { number, line: Some(row.line), cells: Ok(cells), reread: None }).is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn list_names<'a>(cells: impl Iterator<Item = &'a (String, Cell)>) -> Vec<String> {
    let mut names = Vec::new();
    for (name, _) in cells {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    names
}

/// The answers of each annotation that counts.
fn list_submitted(task: &Cell) -> Vec<NamedCells> {
    let is_set = |annotation: &Cell, flag: &str| annotation.column(flag).as_str() == Some("true");
    let mut annotations = Vec::from_iter(task.column("annotations").items());
    annotations.retain(|annotation| !is_set(annotation, "was_cancelled"));
    if annotations.iter().any(|annotation| is_set(annotation, "ground_truth")) {
        annotations.retain(|annotation| is_set(annotation, "ground_truth"));
    }
    annotations.into_iter().map(read_answers).collect()
}

/// The answers of the task's predictions, and of those that its annotations began from.
fn list_predicted(task: &Cell) -> NamedCells {
    let starts = task.column("annotations").items().iter().map(|annotation| annotation.column("prediction"));
    task.column("predictions").items().iter().chain(starts).flat_map(read_answers).collect()
}

fn read_answers(annotation: &Cell) -> NamedCells {
    annotation.column("result").items().iter().filter_map(read_answer).collect()
}

fn read_answer(result: &Cell) -> Option<(String, Cell)> {
    let value = result.get("value")?;
    // An answer with coordinates is about a region, not about the image.
    if value.any(&["x", "points", "rle"]).is_some() {
        return None;
    }
    let answers = value.any(&["choices", "text", "number", "datetime", "rating", "taxonomy"])?;
    let answer = if let [only] = answers.items() { only } else { answers };
    Some((result.get("from_name")?.as_str()?.to_owned(), answer.clone()))
}
