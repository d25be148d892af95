//! Schemas as other tools write them, and tables of their fields.

use super::{load, number};
use quorum_data::schema::{FieldKind, Schema};
use quorum_data::{Dataset, OpenOptions};
use serde_json::{Value, json};

fn describe(schema: &Schema) -> String {
    let or_null = |is_nullable| if is_nullable { " or null" } else { "" };
    let fields = schema.fields.iter().map(|f| format!("{}: {}{}", f.name, f.describe_type(), or_null(f.is_nullable)));
    Vec::from_iter(fields).join("; ")
}

/// Opens a table of one image with this schema.
fn open(schema: &Value, table: &str, memory: Option<u64>) -> Result<Dataset, String> {
    let dir = tempfile::tempdir().unwrap();
    image::RgbImage::new(1, 1).save(dir.path().join("a.png")).unwrap();
    let path = dir.path().join("test.csv");
    std::fs::write(&path, table).unwrap();
    let options = OpenOptions { schema: schema.to_string(), memory, ..OpenOptions::default() };
    let mut data = Dataset::open(&path, &options).map_err(|error| error.to_string())?;
    data.find_labels().map_err(|error| error.to_string())?;
    Ok(data)
}

#[test]
fn the_dialects_of_other_tools_are_read() {
    let object = json!({"type": "object", "properties": {"total": number()}});
    for wrapped in [
        json!({"type": "function", "function": {"name": "Receipt", "strict": true, "parameters": object}}),
        json!({"name": "receipt", "input_schema": object}),
        json!({"response_format": {"type": "json_schema", "json_schema": {"name": "receipt", "schema": object}}}),
        json!({"$ref": "#/definitions/Receipt", "definitions": {"Receipt": object}}),
        json!({"type": "OBJECT", "properties": {"total": {"type": "NUMBER"}}}),
    ] {
        assert_eq!(describe(&load(&wrapped, "").unwrap()), "total: a number", "{wrapped}");
    }
    let literals = json!([{"const": "cash", "description": "Coins."}, {"const": "card"}, {"type": "null"}]);
    let zod = json!([{"anyOf": [{"not": {}}, number()]}, {"type": "null"}]);
    let schema = load(&json!({"properties": {"pay": {"anyOf": literals}, "tip": {"anyOf": zod}}}), "").unwrap();
    assert_eq!(describe(&schema), r#"pay: one of ["cash","card"] or null; tip: a number or null"#);
    assert_eq!(schema.fields[0].question, "What is the pay?");
}

#[test]
fn inherited_and_optional_fields_count() {
    let base = json!({"properties": {"shop": {"type": "string"}}, "required": ["shop"]});
    let own = json!({"tip": number(), "paid": {"type": "string", "format": "date-time"}});
    let schema = json!({"allOf": [{"$ref": "#/$defs/Base"}], "properties": own, "$defs": {"Base": base}});
    let now = load(&schema, "").unwrap();
    assert!(describe(&now).starts_with("shop: text; tip: a number or null; paid: a date and time"));
    assert_eq!(now.fields[2].kind, FieldKind::DateTime);
}

#[test]
fn a_keyword_that_is_not_followed_is_named() {
    let mail = json!({"type": "string", "format": "email", "title": "Mail", "default": null, "pattern": "("});
    let total = json!({"type": "number", "default": 0, "not": {"const": 5}, "minimum": 0});
    let schema = json!({"properties": {"mail": mail, "total": total}, "if": {}, "additionalProperties": false});
    let notes = open(&schema, "image,mail,total\na.png,,3", None).unwrap().notes().join("\n");
    let unused = "`default` of total; `format: email` of mail (read as text); `if` of the whole object; `not` of total; \
                  `pattern` of mail";
    assert!(notes.ends_with(unused), "{notes}");
}

#[test]
fn a_schema_that_is_too_large_is_refused() {
    let values = Vec::from_iter((0..8000).map(|n| format!("v{n}")));
    let references = vec![json!({"$ref": "#/$defs/a"}); 8000];
    let pairs = vec![json!({"anyOf": [number(), number()]}); 40];
    for (field, expected) in [
        (json!({"anyOf": references}), "more than 10000 values"),
        (json!({"allOf": pairs}), "too many references"),
        (json!({"type": "string", "description": "Why? ".repeat(5000)}), "shorten it"),
    ] {
        let error = load(&json!({"properties": {"f": field}, "$defs": {"a": {"enum": values}}}), "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let tags = json!({"properties": {"f": {"type": "array", "items": {"enum": values[..250]}}}});
    assert!(open(&tags, "image,f\na.png,v1", Some(1 << 20)).unwrap_err().contains("use fewer tags"));
}

#[test]
fn a_table_tells_absent_from_failed_and_keeps_its_identifiers() {
    let schema = json!({"properties": {"id": {"type": ["string", "null"]}, "tip": {"type": ["number", "null"]}}});
    let lines = ["10045.0,,,", ",nan,timeout,", "7.0,Not found,,", "8.0,illegible,,", "9.0,3,,length"];
    let table = format!("image,id,tip,error,finish_reason\na.png,{}", lines.join("\na.png,"));
    let data = open(&schema, &table, None).unwrap();
    let labels = Vec::from_iter(data.input_rows().records().iter().map(|row| row.answer.as_deref().unwrap_or("")));
    assert_eq!(labels, [r#"{"id":"10045","tip":null}"#, "", r#"{"id":"7","tip":null}"#, r#"{"id":"8"}"#, ""]);
}
