//! Nested objects and lists, from the schema to the label.

use crate::schema::{ColumnFormat, DocumentKey, ListTable, Reading, Schema};
use serde_json::{Value, json};

fn object(properties: Value) -> Value {
    json!({"type": "object", "properties": properties, "required": []})
}

fn list(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

fn invoice() -> Schema {
    let name = json!({"type": "string"});
    let number = json!({"type": "number"});
    let properties = json!({
        "name": name,
        "vendor": object(json!({"name": name, "city": name})),
        "items": list(object(json!({"name": name, "price": number}))),
        "rates": list(number),
    });
    Schema::parse(&object(properties).to_string()).unwrap()
}

/// The fields that have a label.
fn read_reply(reply: &str) -> Value {
    let schema = invoice();
    let labels = schema.read_object(&schema.read_reply(reply).unwrap_or_default().values);
    schema.to_object(&labels).map_or(Value::Null, |text| text.parse().unwrap())
}

#[test]
fn a_nested_field_is_not_taken_for_one_of_the_same_name() {
    let expected = json!({"name": null, "vendor.name": "Acme", "vendor.city": null});
    for reply in
        [r#"{"vendor": {"Name": "Acme"}}"#, r#"{"data": {"vendor": {"name": "Acme"}}}"#, "{vendor_name: 'Acme'}"]
    {
        assert_eq!(read_reply(reply), expected, "{reply}");
    }
    assert_eq!(read_reply(r#"{"lines": [{"name": "Pen", "price": 2}]}"#), Value::Null);
    assert_eq!(read_reply(r#"{"name": "A", "vendor": "Acme"}"#), json!({"name": "A"}));
    assert_eq!(read_reply(r#"{"name": "A", "vendor": {"legal_name": "B", "city": "C"}}"#).get("vendor.name"), None);
}

#[test]
fn the_cells_of_a_list_are_read_as_fields_are() {
    let read = read_reply(
        r#"{"items": [{"Name": 1.50, "price": "$(1,234.50)"}, {}, {"price": 1.625}], "rates": [-1,null,2]}"#,
    );
    assert_eq!(read["items"], json!([{"name": "1.50", "price": -1234.5}, {"name": null, "price": 1.625}]));
    assert_eq!(read["rates"], json!([-1.0, null, 2.0]));
    let label = read["items"].to_string();
    assert_eq!(invoice().questions[3].take_as_written(&label), Some(label));
}

#[test]
fn a_list_that_is_not_whole_is_no_shorter_list() {
    let too_many = Value::from(vec![json!({"name": "a"}); 501]).to_string();
    for (text, reason) in [
        (r#"[{"name": "a"}, {"name": "b"#, "no whole list"),
        (r#"[{"name": "a"}] [{"name": "b"}]"#, "no whole list"),
        (r#"[{"name": "a"}, ...]"#, "leaves items out"),
        ("[{\"name\": \"a\"},\n// and 20 more rows\n]", "leaves items out"),
        (r#"[{"name": "a"}, "b"]"#, "item 2 is no object"),
        (r#"[{"name": "a", "cost": 3}]"#, "may be under `cost`"),
        (r#"[{"name": "a", "price": "1.234"}]"#, "two ways"),
        (r#"[{"price": "100\n200"}]"#, "second number"),
        (&too_many, "more than 500 items"),
    ] {
        let reading = invoice().questions[3].interpret(text, ColumnFormat::default());
        assert!(matches!(&reading, Reading::Failed(why) if why.contains(reason)), "{text}: {reading:?}");
    }
}

#[test]
fn a_student_is_taught_the_shape_that_it_is_asked_for() {
    let schema = invoice();
    let text =
        r#"{"name": "A", "vendor": {"name": "B", "city": null}, "items": [{"name": "c", "price": 2.5}], "rates": []}"#;
    let labels = schema.read_object(&schema.read_reply(text).unwrap().values);
    let written = schema.write_object(&schema.to_values(&labels));
    assert_eq!(written.text, text);
    assert_eq!(&text[written.values[1].clone()], "\"B\"");
    assert!(schema.prompt().contains("\"vendor\": (an object with these keys)\n  \"name\": What is the name? (text"));
    assert_eq!(schema.to_strict_json()["properties"]["items"]["items"]["required"], json!(["name", "price"]));
}

#[test]
fn a_schema_past_the_limits_is_refused() {
    let wide = |count: usize, each: Value| object((0..count).map(|at| (format!("f{at}"), each.clone())).collect());
    let text = json!({"type": "string"});
    for (schema, reason) in [
        (wide(1, list(json!({"$ref": "#"}))), "more than 5 levels"),
        (wide(60, json!({"$ref": "#"})), "more than 5 levels"),
        (wide(9, wide(9, text.clone())), "64 fields"),
        (wide(17, list(text)), "16 lists"),
    ] {
        let refusal = Schema::parse(&schema.to_string()).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn items_find_their_document_and_their_order() {
    let key = |row: Value, image: &str| DocumentKey::from_cells(&row, &image.into());
    let documents = [key(json!(0), "a"), key(json!(1), "b")];
    let lines = [
        (key(json!("0.0"), "a"), Some(2.0)),
        (key(json!(0), "a"), Some(1.0)),
        (key(json!(""), "a"), None),
        (key(json!(0), "b"), Some(1.0)),
        (key(json!(1), ""), Some(0.5)),
        (key(json!(1), "c"), Some(1.0)),
    ];
    assert_eq!(ListTable::group_lines(&documents, &lines), [vec![1, 2, 0], vec![4, 3]]);
}

#[test]
fn fields_that_share_a_description_are_asked_for_by_name() {
    let date = json!({"type": "string", "description": "As printed."});
    let schema = Schema::parse(&object(json!({"first_day": date, "last_day": date})).to_string()).unwrap();
    let questions = Vec::from_iter(schema.fields.iter().map(|field| &field.question));
    assert_eq!(questions, ["first day: As printed.", "last day: As printed."]);
}
