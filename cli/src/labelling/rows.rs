//! The rows and columns of a new labels' file.

use super::lines::{LabelledCell, LineFormat};
use super::workbook_size::WorkbookSize;
use crate::answers::rows::list_input_rows;
use anyhow::Context;
use quorum_core::shell;
use quorum_corrections::decisions::last_decisions;
use quorum_data::schema::{InputRow, ItemProvenance, ItemShares, SchemaField};
use quorum_data::{Dataset, Record};
use quorum_output::documents::DocumentTable;
use quorum_output::table::{Column, to_object};
use quorum_preflight::prepare::labels_file::{Cells, MARKS, Revisions, make_row_id, name_revision};
use quorum_preflight::prepare::stored_run::RowKey;
use quorum_votes::fusion::Fusion;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use quorum_votes::pool::Labelled;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde_json::Value;
use std::collections::HashMap;

/// A line's values, in the order of the columns.
type LineValues = Vec<Value>;

/// What a line's list has beside its value.
struct ListCell {
    /// Its index in [`LabelTable::cells`].
    index: usize,
    shares: Option<ItemShares>,
    ids: Vec<String>,
}

pub(crate) struct LabelTable<'a> {
    data: &'a Dataset,
    run_dir: &'a str,
    /// The listed answers, each with its synonyms.
    choices: &'a [Vec<String>],
    format: LineFormat<'a>,
    /// One for each row of the user's data.
    lines: Vec<LineValues>,
    /// One for each usable record. With a schema, a line has several.
    cells: Vec<Cells>,
    /// By the index of the line and the name of the field.
    lists: HashMap<(usize, String), ListCell>,
    unlabelled: u64,
    revision: String,
}

impl<'a> LabelTable<'a> {
    /// `labelled` follows the `known` labels. With a schema, the table has runner-ups only if it `wants_runner_ups`.
    pub fn new(
        inputs: &'a RunInputs,
        labelled: &Labelled,
        known: &[KnownLabel],
        wants_runner_ups: bool,
    ) -> anyhow::Result<Self> {
        let answers: HashMap<_, _> = labelled.labels.iter().map(|(row, answer)| (*row, answer)).collect();
        let records = inputs.train().records();
        let find = |index: usize| Ok(answers.get(&records[index].row).copied().cloned());
        Self::from_answers(inputs, labelled.fusion.as_ref(), known, wants_runner_ups, find)
    }

    /// The same from a function that gives the label of the record with an index, if the voters were asked about it.
    pub fn from_answers(
        inputs: &'a RunInputs,
        fusion: Option<&Fusion>,
        known: &[KnownLabel],
        wants_runner_ups: bool,
        find: impl Fn(usize) -> anyhow::Result<Option<TeacherAnswer>>,
    ) -> anyhow::Result<Self> {
        let data = inputs.train();
        let format = LineFormat::new(inputs, fusion.context("there are no voters")?, wants_runner_ups);
        let mut table = Self {
            data,
            run_dir: &inputs.config.run.dir,
            choices: &inputs.config.data.choices,
            format,
            lines: Vec::new(),
            cells: Vec::with_capacity(data.len()),
            lists: HashMap::new(),
            unlabelled: 0,
            revision: String::new(),
        };
        let decisions = last_decisions(known);
        let id_column = table.format.columns.len() - MARKS.len();
        for mut input in list_input_rows(data.input_rows()).into_values() {
            let records = data.cells_in(InputRow(input.row));
            let mut cells = Vec::new();
            for index in table.cells.len()..table.cells.len() + records.len() {
                let answer = find(index)?;
                if answer.is_none() {
                    input.error = Some("the voters were not asked about it".into());
                }
                cells.push(answer.map(|answer| LabelledCell::new(answer, inputs)).unwrap_or_default());
            }
            // A row that cannot be read has no cells, and counts once.
            let unlabelled = cells.iter().filter(|cell| cell.cells.label.is_none() || cell.has_gap).count();
            table.unlabelled += if cells.is_empty() { 1 } else { unlabelled as u64 };
            let image_hash = records.first().and_then(|record| record.image_hash());
            for record in records {
                let Some(list) = record.field.as_ref().filter(|question| question.field.items().is_some()) else {
                    continue;
                };
                let cell = &mut cells[list.index];
                cell.cells.name_items(decisions.get(record.content().as_str()).copied());
                let index = table.cells.len() + list.index;
                let ids = cell.cells.list_item_ids(&list.field);
                table
                    .lists
                    .insert((table.lines.len(), list.name()), ListCell { index, shares: cell.item_shares.take(), ids });
            }
            let make_id =
                |first: &Record| make_row_id(&first.content(), image_hash.as_deref(), data.schema().is_some());
            let id = records.first().and_then(make_id);
            let mut line = table.format.make_line(input, image_hash, &cells);
            line[id_column] = id.into();
            table.lines.push(line);
            table.cells.extend(cells.into_iter().map(|cell| cell.cells));
        }
        table.revision = name_revision(data.records().iter().map(|record| record.row).zip(&table.cells));
        for line in &mut table.lines {
            line[id_column + 1] = table.revision.as_str().into();
        }
        Ok(table)
    }

    /// The `source` of the models' labels.
    pub fn credit(&self) -> &str {
        &self.format.credit
    }

    /// The number of lines in the file.
    pub fn count(&self) -> u64 {
        self.lines.len() as u64
    }

    /// What `count_unlabelled` counts.
    pub fn noun(&self) -> &'static str {
        self.data.row_noun()
    }

    pub fn count_unlabelled(&self) -> u64 {
        self.unlabelled
    }

    /// Adds these labels to the revisions of their file.
    pub fn record_in(&self, revisions: &mut Revisions) {
        let keys = self.data.records().iter().map(|record| RowKey::new(self.data, record));
        revisions.push(self.revision.clone(), self.credit().to_owned(), keys.zip(self.cells.iter().cloned()));
        revisions.has_runner_up = self.format.has_runner_ups;
        revisions.skipped = self.list_skipped();
    }

    /// The reason for each row that has a line but no cells.
    pub fn list_skipped(&self) -> Vec<String> {
        self.data.skipped_rows().iter().map(|row| row.reason.clone()).collect()
    }

    /// The number and the label of each row that has one.
    pub fn labels(&self) -> impl Iterator<Item = (u64, &str)> {
        let rows = self.data.records().iter().zip(&self.cells);
        rows.filter_map(|(record, cells)| Some((record.row, cells.label.as_deref()?)))
    }

    pub fn write(&self, output: &DocumentTable) -> anyhow::Result<()> {
        if output.is_workbook() {
            let columns = Vec::from_iter(self.format.columns.iter().map(|(name, _)| name.as_str()));
            let size = WorkbookSize::measure(&self.lines, &columns, self.data.schema(), self.credit());
            size.check(&format!("write CSV with `quorum export {} --to labels.csv`", shell::word(self.run_dir)))?;
        }
        let find_marks = |line: usize, field: &SchemaField| {
            let list = &self.lists[&(line, field.name.clone())];
            let cells = &self.cells[list.index];
            ItemProvenance {
                source: cells.source(self.credit()),
                confidence: cells.confidence,
                shares: list.shares.as_ref(),
                ids: &list.ids,
                revision: &self.revision,
            }
        };
        let choices = self.choices.iter().filter_map(|names| names.first().cloned()).collect();
        let aids = output.make_aids(self.data, choices);
        output.write_with_aids(&self.lines, self.build_columns(), Some(&find_marks), &aids)
    }

    /// The lines as JSON Lines have them, in the schema's shape.
    pub fn to_nested_objects(&self) -> Vec<Value> {
        let nest = |line: Value| match (self.data.schema(), line) {
            (Some(schema), Value::Object(line)) => schema.nest(line).into(),
            (_, line) => line,
        };
        self.to_objects().into_iter().map(nest).collect()
    }

    /// The lines of the file as JSON objects, with a key for each column.
    pub fn to_objects(&self) -> Vec<Value> {
        let columns = self.build_columns();
        self.lines.iter().map(|line| to_object(line, &columns)).collect()
    }

    fn build_columns(&self) -> Vec<(&str, Column<'_, LineValues>)> {
        let mut columns = Vec::new();
        for (at, (name, column_type)) in self.format.columns.iter().enumerate() {
            let value = move |line: &LineValues| line[at].clone();
            columns.push((name.as_str(), Column::Typed(*column_type, Box::new(value))));
        }
        columns
    }
}
