//! The inputs of Label Studio's form: one for the label, or one for each field of a schema.

use crate::column::text_of;
use quick_xml::escape::escape;
use quorum_data::schema::{NO_TAGS, SchemaField};
use serde_json::{Value, json};

/// What a person chooses or types if the image lacks a field. Known labels use the same word.
const ABSENT: &str = "absent";
/// The same, where that word is one of the field's values.
const ABSENT_IN_BRACKETS: &str = "(absent)";

pub(super) struct Control {
    /// Also the name of its column in the labels and in Label Studio's export.
    name: String,
    pub confidence_column: String,
    heading: String,
    /// Without any, the answer is typed.
    choices: Vec<String>,
    takes_several: bool,
    /// What stands for null, or for no tags.
    nothing: &'static str,
}

impl Control {
    pub fn for_label(choices: Vec<String>) -> Self {
        Self {
            name: "label".into(),
            confidence_column: "confidence".into(),
            heading: "$question".into(),
            choices,
            takes_several: false,
            nothing: ABSENT,
        }
    }

    pub fn for_field(field: &SchemaField) -> Self {
        let takes_several = !field.tags().is_empty();
        let mut choices = field.list_values();
        let is_listed = |word: &str| choices.iter().any(|choice| choice.eq_ignore_ascii_case(word));
        let word = if takes_several { NO_TAGS } else { ABSENT };
        let nothing = if is_listed(word) { ABSENT_IN_BRACKETS } else { word };
        if takes_several || field.is_nullable && !choices.is_empty() {
            choices.push(nothing.into());
        }
        Self {
            name: field.name.clone(),
            confidence_column: field.confidence_column(),
            heading: field.name.clone(),
            choices,
            takes_several,
            nothing,
        }
    }

    /// A choice that Label Studio's page would change, because it takes `$word` for a value of the task.
    pub fn find_variable(&self) -> Option<&str> {
        let is_name = |c: char| c.is_ascii_alphanumeric() || "_[].{}".contains(c);
        self.choices
            .iter()
            .map(String::as_str)
            .find(|choice| choice.split('$').skip(1).any(|rest| rest.starts_with(is_name)))
    }

    pub fn to_xml(&self) -> String {
        let heading = format!("  <Header value=\"{}\"/>\n", escape(&self.heading));
        let names = format!("name=\"{}\" toName=\"image\"", escape(&self.name));
        if self.choices.is_empty() {
            return format!("{heading}  <TextArea {names} editable=\"true\" maxSubmissions=\"1\"/>\n");
        }
        let mode = if self.takes_several { "multiple" } else { "single" };
        let mut xml = format!("{heading}  <Choices {names} choice=\"{mode}\" showInline=\"true\">\n");
        for choice in &self.choices {
            xml += &format!("    <Choice value=\"{}\"/>\n", escape(choice));
        }
        xml + "  </Choices>\n"
    }

    /// Its part of the prediction for a line of the labels, if that line has a label for it.
    pub fn predict(&self, line: &Value) -> Option<Value> {
        let texts = match line[&self.name].clone() {
            Value::Null if line[&self.confidence_column].is_null() => return None,
            Value::Null => vec![self.nothing.to_owned()],
            Value::Array(tags) if tags.is_empty() => vec![self.nothing.to_owned()],
            Value::Array(tags) => tags.into_iter().map(text_of).collect(),
            value => vec![text_of(value)],
        };
        Some(if self.choices.is_empty() {
            json!({"from_name": self.name, "to_name": "image", "type": "textarea", "value": {"text": texts}})
        } else {
            json!({"from_name": self.name, "to_name": "image", "type": "choices", "value": {"choices": texts}})
        })
    }
}
