//! With a schema, a data set has a row for each image and field question: a *cell*.

use super::{CellSource, Dataset, OpenOptions};
use crate::error::DataError;
use crate::record::Record;
use crate::schema::{InputRow, Schema, SchemaSource};
use std::path::Path;

/// The question with which the images are read. The schema's own may hold anything, such as a list of options.
const PLACEHOLDER: &str = "Read these fields from the image.";

impl Dataset {
    /// Reads the images, whatever questions and answers the files have, and asks each of them every field.
    pub(super) fn open_cells(path: &Path, options: &OpenOptions) -> Result<Self, DataError> {
        let schema = load_schema(options)?;
        let mut plain = OpenOptions { template: PLACEHOLDER.to_owned(), schema: String::new(), ..options.clone() };
        plain.columns.answer = "none".to_owned();
        plain.columns.response = "none".to_owned();
        if schema.has_field("id") {
            let others = plain.columns.id.split('|').filter(|name| !name.eq_ignore_ascii_case("id"));
            plain.columns.id = Vec::from_iter(others.chain(["none"])).join("|");
        }
        let mut images = Self::open(path, &plain)?;
        check_memory(&schema, images.len(), options)?;
        images.notes.extend(schema.notes.iter().cloned());
        images.skip_where(|record| record.images.is_empty().then(|| "it has no image to read fields from".to_owned()));
        if let Some(first) = images.skipped_rows.first().filter(|_| images.is_empty()) {
            return Err(DataError::NoRecords {
                path: path.into(),
                rows: images.skipped_count(),
                first: first.to_string(),
            });
        }
        let prompt = schema.prompt();
        for record in &mut images.records {
            record.question = record.question.replacen(PLACEHOLDER, &prompt, 1);
            record.choices.clear();
        }
        Ok(Self::from_images(images, schema))
    }

    pub(super) fn from_images(mut images: Self, schema: Schema) -> Self {
        images.digests.take();
        let records = std::mem::take(&mut images.records);
        let mut cells = images.clone();
        cells.records = split_into_cells(&records, &schema);
        for skipped in &mut cells.skipped {
            skipped.row = schema.first_cell_in(InputRow(skipped.row)).0;
        }
        images.records = records;
        cells.source = Some(Box::new(CellSource { schema, images }));
        cells
    }

    pub fn schema(&self) -> Option<&Schema> {
        self.source.as_ref().map(|source| &source.schema)
    }

    /// The rows as the user's files have them. With a schema, each of them is several cells of this data set. It then
    /// asks for the object of all fields, and its answer is that object.
    pub fn input_rows(&self) -> &Self {
        self.source.as_ref().map_or(self, |source| &source.images)
    }

    /// [`Self::input_rows`], without the cells.
    #[must_use]
    pub fn into_input_rows(mut self) -> Self {
        self.source.take().map_or(self, |source| source.images)
    }

    /// Changes [`Self::input_rows`], and the cells with them.
    pub fn edit_input_rows<R>(&mut self, edit: impl FnOnce(&mut Self) -> R) -> R {
        let Some(mut source) = self.source.take() else { return edit(self) };
        let result = edit(&mut source.images);
        *self = Self::from_images(source.images, source.schema);
        result
    }

    /// The cells of a row of [`Self::input_rows`], in the schema's order. Without a schema, the row itself.
    pub fn cells_in(&self, row: InputRow) -> &[Record] {
        let start = self.records.partition_point(|record| record.input_row() < row);
        let end = self.records.partition_point(|record| record.input_row() <= row);
        &self.records[start..end]
    }

    /// What messages call one of its rows.
    pub fn row_noun(&self) -> &'static str {
        if self.source.is_some() { "cell" } else { "row" }
    }
}

fn check_memory(schema: &Schema, images: usize, options: &OpenOptions) -> Result<(), DataError> {
    let cells: u64 =
        schema.questions.iter().map(|question| options.cell_bytes + 2 * question.text().len() as u64).sum();
    let per_image = cells + schema.prompt().len() as u64;
    let needed = per_image * images as u64;
    let Some(memory) = options.memory.filter(|memory| needed > *memory) else { return Ok(()) };
    let gibibytes = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let reason = format!(
        "its {} fields and tags for each of {images} images need about {:.1} GiB of memory, and there are {:.1}; use \
         fewer tags or fields, or at most {} images at a time",
        schema.questions.len(),
        gibibytes(needed),
        gibibytes(memory),
        memory / per_image
    );
    Err(DataError::Schema { reason })
}

pub(super) fn load_schema(options: &OpenOptions) -> Result<Schema, DataError> {
    let source = SchemaSource { text: options.schema.clone(), locale: options.locale.clone() };
    Schema::load(&source).map_err(|reason| DataError::Schema { reason })
}

pub(super) fn split_into_cells(images: &[Record], schema: &Schema) -> Vec<Record> {
    let prompt = schema.prompt();
    let mut cells = Vec::with_capacity(images.len() * schema.questions.len());
    cells.extend(images.iter().flat_map(|image| list_cells(image, schema, &prompt)));
    cells
}

fn list_cells(image: &Record, schema: &Schema, prompt: &str) -> Vec<Record> {
    let labels = image.answer.as_deref().map(|object| schema.read_labels(object)).unwrap_or_default();
    let cells = schema.questions.iter().map(|question| Record {
        row: question.cell_in(image.input_row()).0,
        question: image.question.replacen(prompt, &question.text(), 1),
        answer: labels.get(question.index).cloned().flatten(),
        field: Some(question.clone()),
        ..image.clone()
    });
    cells.collect()
}
