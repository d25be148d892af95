//! With a schema, a labels' file has a line for each image and two columns for each field. This splits such a line
//! into the lines that its cells would have without a schema, and joins them again.

use super::cells::{A_PERSON, Cells};
use super::own_parts::carry_notes;
use super::{Column, Line, MARKS, row_number, text};
use quorum_data::schema::{ABSENT, ColumnFormat, ColumnType, FieldQuestion, InputRow, Reading, Schema, SchemaField};
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;

/// In a cell's line: the label that a blank stands for there.
pub(crate) const BLANK_LABEL: &str = "blank_label";
/// In `source`, before the names of the fields that a person labelled.
const BY_PERSON: &str = "; a person: ";

/// All columns of a labels' file with this schema, in their order.
pub fn field_columns(schema: &Schema) -> Vec<Column> {
    let plain = |name: &str| Column { name: name.to_owned(), column_type: ColumnType::Text };
    let mut columns = vec![Column { column_type: ColumnType::Whole, ..plain("row") }, plain("id"), plain("image")];
    columns.retain(|column| !schema.has_field(&column.name));
    for field in &schema.fields {
        columns.push(Column { name: field.name.clone(), column_type: field.column_type() });
        columns.push(Column { name: field.confidence_column(), column_type: ColumnType::Real });
    }
    columns.extend(["source", "error", "image_hash"].map(plain));
    columns
}

/// The name of the column with a field's runner-up. A list has none, and a field may have taken the name.
pub fn name_runner_up_column(schema: &Schema, field: &SchemaField) -> Option<String> {
    let name = format!("{}_runner_up", field.name);
    (field.tags().is_empty() && field.items().is_none() && !schema.has_field(&name)).then_some(name)
}

/// The columns of all runner-ups, which follow [`field_columns`] if a file has them.
pub fn runner_up_columns(schema: &Schema) -> Vec<Column> {
    let names = schema.fields.iter().filter_map(|field| name_runner_up_column(schema, field));
    names.map(|name| Column { name, column_type: ColumnType::Text }).collect()
}

/// A runner-up as its column shows it. A blank there means that there is none.
pub fn show_runner_up(field: &SchemaField, label: &str) -> String {
    if label == ABSENT { "absent".to_owned() } else { field.show_label(label) }
}

/// The fields, confidences and source of an image's line, from its `cells` and the `credit` for the models' labels.
pub fn join_cells(schema: &Schema, cells: &[Cells], credit: &str) -> Line {
    let to_line = |cell: &Cells| {
        let mut line = Line::new();
        line.insert("label".into(), cell.label.clone().into());
        line.insert("confidence".into(), cell.confidence.into());
        line.insert("source".into(), cell.source(credit).into());
        line
    };
    join(schema, &Vec::from_iter(cells.iter().map(to_line)))
}

fn join(schema: &Schema, cells: &[Line]) -> Line {
    fn get<'a>(cell: &'a Line, column: &str) -> Option<&'a str> {
        cell.get(column)?.as_str()
    }
    let mut line = Line::new();
    let mut by_person = Vec::new();
    for (field, cells) in schema.by_field(cells) {
        let value = field.to_json(&Vec::from_iter(cells.iter().map(|cell| get(cell, "label"))));
        // A list of tags is as sure as its most doubtful tag.
        let confidences = cells.iter().filter_map(|cell| cell.get("confidence")?.as_f64());
        let confidence = confidences.reduce(f64::min).filter(|_| value.is_some());
        line.insert(field.name.clone(), value.into());
        line.insert(field.confidence_column(), confidence.into());
        if let Some(runner_up) = cells.first().and_then(|cell| cell.get("runner_up")) {
            line.extend(name_runner_up_column(schema, field).map(|name| (name, runner_up.clone())));
        }
        if cells.iter().all(|cell| get(cell, "source") == Some(A_PERSON)) {
            by_person.push(field.name.as_str());
        }
    }
    let credit = cells.iter().filter_map(|cell| get(cell, "source")).find(|source| *source != A_PERSON);
    let source = match credit {
        Some(credit) if by_person.is_empty() => Some(credit.to_owned()),
        Some(credit) => Some(format!("{credit}{BY_PERSON}{}", by_person.join(", "))),
        None => (!by_person.is_empty()).then(|| A_PERSON.to_owned()),
    };
    line.insert("source".into(), source.into());
    line.extend(cells.first().into_iter().flat_map(|first| copy_shared(schema, first)));
    line
}

/// The columns that all cells of a line have in common. A field called `id` takes that column's place.
fn copy_shared(schema: &Schema, line: &Line) -> Line {
    let names = ["id", "image", "error", "image_hash"].into_iter().chain(MARKS).filter(|name| !schema.has_field(name));
    names.filter_map(|name| Some((name.to_owned(), line.get(name)?.clone()))).collect()
}

pub(super) struct ByField {
    schema: Schema,
    /// The file's lines, and the cells that were read from them.
    lines: Vec<Line>,
    pub cells: Vec<Line>,
    /// For a cell that is a list in JSON: the saved item that each new one continues.
    item_origins: BTreeMap<usize, Vec<Option<usize>>>,
}

impl ByField {
    pub fn new(schema: Schema, mut lines: Vec<Line>) -> io::Result<Self> {
        if let Some(key) = schema.find_lost_key(&lines) {
            return Err(io::Error::other(format!("it no longer has the key `{key}`")));
        }
        lines.iter_mut().for_each(|line| schema.flatten(line));
        for field in &schema.fields {
            // Without this check, all of its cells would count as cleared.
            if !lines.iter().any(|line| line.contains_key(&field.name)) {
                return Err(io::Error::other(format!("it has no column `{}` of plain values", field.name)));
            }
        }
        let mut cells = Vec::new();
        for line in &lines {
            for (field, questions) in schema.by_field(&schema.questions) {
                let texts = split_value(line, field, questions).map_err(io::Error::other)?;
                cells.extend(questions.iter().zip(texts).map(|(one, text)| split_cell(&schema, line, one, text)));
            }
        }
        Ok(Self { schema, lines, cells, item_origins: BTreeMap::new() })
    }

    /// The index of the file's line that has this cell.
    pub fn line_of(&self, cell: usize) -> usize {
        cell / self.schema.questions.len()
    }

    pub fn line(&self, index: usize) -> &Line {
        &self.lines[index]
    }

    pub fn question_of(&self, cell: usize) -> &Arc<FieldQuestion> {
        &self.schema.questions[cell % self.schema.questions.len()]
    }

    pub fn set_item_origins(&mut self, cell: usize, origins: Vec<Option<usize>>) {
        self.item_origins.extend((!origins.is_empty()).then_some((cell, origins)));
    }

    /// The file's lines with what has changed in `cells` since they were read.
    pub fn with_changes(&self, cells: &[Line]) -> Vec<Line> {
        let each = self.schema.questions.len();
        // A column that a person has removed stays so, but some tools leave only the null fields out of JSON.
        let columns: HashSet<&String> = self.lines.iter().flat_map(Line::keys).collect();
        let mut lines = self.lines.clone();
        for (index, line) in lines.iter_mut().enumerate() {
            let own = index * each..(index + 1) * each;
            if cells[own.clone()] != self.cells[own.clone()] {
                let mut joined = join(&self.schema, &cells[own.clone()]);
                for (&cell, origins) in self.item_origins.range(own) {
                    let name = &self.question_of(cell).field.name;
                    for (item, origin) in joined[name].as_array_mut().into_iter().flatten().zip(origins) {
                        carry_notes(origin.and_then(|at| line.get(name)?.get(at)).unwrap_or(&Value::Null), item);
                    }
                }
                joined.retain(|column, _| columns.contains(column) || MARKS.contains(&column.as_str()));
                line.extend(joined);
            }
            self.schema.unflatten(line);
        }
        lines
    }
}

fn filled<'a>(line: &'a Line, column: &str) -> Option<&'a Value> {
    line.get(column).filter(|value| text(value).is_some_and(|text| !text.trim().is_empty()))
}

/// The text of each of a field's cells. It is read only once it is known what was written there.
fn split_value(line: &Line, field: &SchemaField, cells: &[Arc<FieldQuestion>]) -> Result<Vec<Option<String>>, String> {
    let Some(value) = filled(line, &field.name) else { return Ok(vec![None; cells.len()]) };
    let why = match field.split_unchecked(value) {
        Ok(texts) => return Ok(texts.into_iter().map(Some).collect()),
        Err(why) => why,
    };
    // Each tag would take `yes` for its own answer.
    let whole = text(value);
    let reading = whole.as_ref().map(|whole| cells[0].interpret(whole, ColumnFormat::default()));
    if matches!(reading, Some(Reading::Value(_))) && !field.tags().is_empty() {
        return Err(format!("in its column `{}`, {why}; list the tags, or write []", field.name));
    }
    Ok(vec![whole; cells.len()])
}

fn split_cell(schema: &Schema, line: &Line, question: &FieldQuestion, label: Option<String>) -> Line {
    let mut cell = copy_shared(schema, line);
    let row = row_number(line).filter(|&row| row <= u64::from(u32::MAX)).map(InputRow);
    cell.insert("row".into(), row.map(|row| question.cell_in(row).0).into());
    // Beside a confidence, a blank says that the image lacks the field.
    let is_absent = question.field.is_nullable && filled(line, &question.field.confidence_column()).is_some();
    cell.insert(BLANK_LABEL.into(), is_absent.then(|| question.absent_label()).into());
    cell.insert("question".into(), question.text().into());
    cell.insert("label".into(), label.into());
    if let Some(runner_up) = name_runner_up_column(schema, &question.field).and_then(|name| line.get(&name)) {
        cell.insert("runner_up".into(), runner_up.clone());
    }
    // The file has no confidence or source for a single tag.
    let confidence = filled(line, &question.field.confidence_column()).filter(|_| question.tag.is_none());
    let source = line.get("source").and_then(Value::as_str).filter(|_| confidence.is_some()).map(|source| {
        let (credit, by_person) = source.split_once(BY_PERSON).unwrap_or((source, ""));
        if by_person.split(", ").any(|name| name == question.field.name) { A_PERSON } else { credit }
    });
    cell.insert("confidence".into(), confidence.cloned().into());
    cell.insert("source".into(), source.into());
    cell
}
