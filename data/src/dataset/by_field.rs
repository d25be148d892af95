//! With a schema, a data set has a row for each image and field question: a *cell*.

use super::{Dataset, OpenOptions};
use crate::error::DataError;
use crate::record::Record;
use crate::schema::Schema;
use std::path::Path;

/// The question of a whole image, which an endpoint is asked.
const READ_FIELDS: &str = "Read these fields from the image.";

#[derive(Debug, Clone)]
pub(super) struct CellSource {
    schema: Schema,
    images: Dataset,
}

impl Dataset {
    /// Reads the images, whatever questions and answers the files have, and asks each of them every field.
    pub(super) fn open_cells(path: &Path, options: &OpenOptions) -> Result<Self, DataError> {
        let schema = Schema::parse(&options.schema).map_err(|reason| DataError::Schema { reason })?;
        let mut plain = OpenOptions { template: READ_FIELDS.to_owned(), schema: String::new(), ..options.clone() };
        plain.columns.answer = "none".to_owned();
        plain.columns.response = "none".to_owned();
        let mut images = Self::open(path, &plain)?;
        images.skip_where(|record| record.images.is_empty().then(|| "it has no image to read fields from".to_owned()));
        if let Some(first) = images.skipped_rows.first().filter(|_| images.is_empty()) {
            return Err(DataError::NoRecords {
                path: path.into(),
                rows: images.skipped_count(),
                first: first.to_string(),
            });
        }
        let records = std::mem::take(&mut images.records);
        let mut cells = images.clone();
        cells.records = records.iter().flat_map(|record| split_into_cells(record, &schema)).collect();
        for skipped in &mut cells.skipped {
            skipped.row = schema.first_cell(skipped.row);
        }
        images.records = records;
        cells.source = Some(Box::new(CellSource { schema, images }));
        Ok(cells)
    }

    pub fn schema(&self) -> Option<&Schema> {
        self.source.as_ref().map(|source| &source.schema)
    }

    /// The rows as the user's files have them. With a schema, each of them is several cells of this data set.
    pub fn input_rows(&self) -> &Self {
        self.source.as_ref().map_or(self, |source| &source.images)
    }

    /// The cells of a row of [`Self::input_rows`], in the schema's order. Without a schema, the row itself.
    pub fn cells_of(&self, input_row: u64) -> &[Record] {
        let first_cell = |row: u64| self.schema().map_or(row, |schema| schema.first_cell(row));
        let [start, end] =
            [input_row, input_row + 1].map(|row| self.records.partition_point(|r| r.row < first_cell(row)));
        &self.records[start..end]
    }

    /// What messages call one of its rows.
    pub fn row_noun(&self) -> &'static str {
        if self.source.is_some() { "cell" } else { "row" }
    }
}

fn split_into_cells(image: &Record, schema: &Schema) -> impl Iterator<Item = Record> {
    schema.questions.iter().map(|question| Record {
        row: schema.first_cell(image.row) + question.index as u64,
        question: image.question.replacen(READ_FIELDS, &question.text(), 1),
        choices: Vec::new(),
        field: Some(question.clone()),
        ..image.clone()
    })
}
