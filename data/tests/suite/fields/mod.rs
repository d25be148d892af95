//! Schemas, values and replies, as tools, receipts and models write them.

mod columns;
mod locales;
mod replies;
mod schemas;
mod values;

use quorum_core::config::DataSection;
use quorum_data::schema::{ColumnFormat, FieldQuestion, Reading, Schema};
use serde_json::{Value, json};
use std::sync::Arc;

fn load(schema: &Value, locale: &str) -> Result<Schema, String> {
    let data = DataSection { schema: schema.to_string(), locale: locale.into(), ..DataSection::default() };
    Schema::load(&(&data).into())
}

/// The question of a schema whose one field is called `amount`.
fn ask(property: Value, locale: &str) -> Arc<FieldQuestion> {
    load(&json!({"properties": {"amount": property}}), locale).unwrap().questions.remove(0)
}

fn number() -> Value {
    json!({"type": "number"})
}

fn date() -> Value {
    json!({"type": "string", "format": "date"})
}

/// The value as a table has it, `absent`, `?` if it can be read in two ways, or `-` for no vote.
fn show(question: &FieldQuestion, text: &str, format: ColumnFormat) -> String {
    match question.interpret(text, format) {
        Reading::Value(label) => question.field.show_label(&label),
        Reading::Absent | Reading::Blank => "absent".into(),
        Reading::Doubtful(_) => "?".into(),
        Reading::Unknown | Reading::Failed(_) => "-".into(),
    }
}
