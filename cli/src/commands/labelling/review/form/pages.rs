//! A document's pages, which the form asks for one by one, and the places of a value on them.

use crate::commands::labelling::review::state::ReviewState;
use crate::forms::images::encode_image_urls;
use quorum_core::text::one_line;
use quorum_data::schema::ColumnType;
use quorum_data::{Limits, Record};
use quorum_pages::{locate_value, read_words};
use serde_json::{Value, json};

const MAX_PLACES: usize = 500;

impl ReviewState {
    /// One image that has gone must not block the review.
    pub(in crate::commands::labelling::review) fn describe_page(record: &Record, index: usize) -> Value {
        let page = Record { images: Vec::from_iter(record.images.get(index).cloned()), ..record.clone() };
        match encode_image_urls(&page) {
            Ok(urls) => json!({"url": urls.first()}),
            Err(error) => json!({"error": one_line(error.as_ref())}),
        }
    }

    /// Where the document prints this value of a field, or of a `column` of its list.
    pub(in crate::commands::labelling::review) fn locate(&self, record: &Record, column: usize, text: &str) -> Value {
        let question = record.field.as_ref().and_then(|question| match question.field.items() {
            Some(items) => items.columns().get(column),
            None => Some(question),
        });
        let printed =
            question.filter(|question| question.tag.is_none() && question.field.column_type() != ColumnType::Truth);
        let Some(field) = printed.map(|question| &question.field) else { return json!([]) };
        let labels = field.list_meanings(text);
        let mut places = Vec::new();
        for (page, image) in record.images.iter().enumerate() {
            let words = read_words(image, Limits::from(&self.inputs.config.data).max_pixels);
            let found = labels.iter().flat_map(|label| locate_value(&words, field, label));
            places.extend(found.map(|edges| json!({"page": page, "edges": edges})));
        }
        places.truncate(MAX_PLACES);
        places.into()
    }
}
