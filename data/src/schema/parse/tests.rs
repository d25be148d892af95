//! What Zod and Pydantic leave unsaid in a schema.

use super::*;
use serde_json::json;

fn read(schema: &Value) -> Schema {
    parse(&schema.to_string(), None).unwrap()
}

#[test]
fn only_a_generated_object_without_required_has_optional_fields() {
    let plain = json!({"tip": {"type": "number"}});
    let titled = json!({"tip": {"type": "number", "title": "Tip"}});
    let closed = json!({"type": "object", "properties": plain, "additionalProperties": false});
    let model = json!({"type": "object", "title": "Bill", "properties": titled});
    for (schema, is_optional, notes) in [
        (json!({"$schema": "", "type": "object", "properties": plain, "additionalProperties": false}), true, 0),
        (json!({"$schema": "", "properties": {"bill": closed}, "required": ["bill"]}), true, 0),
        (json!({"properties": {"bill": {"$ref": "#/$defs/Bill"}}, "$defs": {"Bill": model}}), true, 0),
        (model, true, 0),
        (json!({"properties": plain}), false, 0),
        (json!({"type": "object", "title": "Bill", "properties": plain}), false, 0),
        (json!({"$schema": "", "type": "object", "properties": plain}), false, 1),
        (closed, false, 1),
    ] {
        let now = read(&schema);
        assert_eq!(now.to_strict_json().to_string().contains("null"), is_optional, "{schema}");
        assert_eq!(now.notes.len(), notes, "{schema}");
    }
}

#[test]
fn models_are_told_if_an_item_may_be_null() {
    let nullable = json!({"type": ["number", "null"]});
    for (items, has_gaps) in
        [(json!({"type": "array", "items": nullable}), true), (nullable, true), (json!({"type": "number"}), false)]
    {
        let schema = json!({"properties": {"marks": {"type": "array", "items": items}}});
        let parsed = read(&schema);
        assert_eq!(parsed.prompt().contains("or null"), has_gaps, "{schema}");
        assert_eq!(parsed.to_strict_json().to_string().contains("null"), has_gaps, "{schema}");
    }
}

#[test]
fn a_number_or_any_text_is_named() {
    for (text, is_named) in [(json!({"type": "string"}), true), (json!({"type": "string", "pattern": "[0-9]"}), false)]
    {
        let schema = json!({"properties": {"room": {"anyOf": [{"type": "number"}, text]}}});
        assert_eq!(read(&schema).notes.concat().contains("room (read as a number)"), is_named);
    }
}
