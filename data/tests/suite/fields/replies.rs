//! Replies that are nearly JSON, are wrapped, or repeat the template.

use super::load;
use serde_json::{Value, json};

/// The labels that a reply gives, as an object; null if it gives none.
fn read(reply: &str) -> Value {
    let properties = json!({"shop_name": {"type": "string"}, "total": {"type": "number"}, "type": {"type": "string"}});
    let schema = load(&json!({"properties": properties}), "").unwrap();
    let labels = schema.read_object(&schema.read_reply(reply).unwrap_or_default().values);
    schema.to_object(&labels).map_or(Value::Null, |object| object.parse().unwrap())
}

#[test]
fn a_reply_that_is_nearly_json_or_wrapped_is_read() {
    for reply in [
        r#"{"shop_name": "Cafe", "total": 1212.5,}"#,
        "{\"shop_name\": \"Cafe\", // from the logo\n\"total\": 1212.5 /* net */}",
        "{'shop_name': 'Cafe', 'total': 1212.5, 'paid': True, 'tip': None}",
        "{shop_name: \"Cafe\"\n total: 1,212.5}",
        r#"{"shop\_name": "Cafe", "total": $1,212.50}"#,
        "Using the keys {shop_name, total}:\n{\"shop_name\": \"Cafe\", \"total\": 1212.5}\n```python\nprint(1)\n```",
        r#"{"Receipt": {"Shop Name": "Cafe", "Total": 1212.5}}"#,
        r#"{"type": "object", "properties": {"shopName": "Cafe", "total": 1212.5}}"#,
        r#"[{"shop_name": {"value": "Cafe", "confidence": 0.9}, "total": [1212.5]}]"#,
        r#"{"shop_name": "Cafe", "total": 1212.5, "items": [{"type": "food", "total": 3}]}"#,
        r#"{"shop_name": "Cafe", "total": 1212.5} The format was {"shop_name": "string", "total": 0}"#,
        r#"{"shop_name": "Cafe", "total": 1212.5, "total": 1212.5}"#,
        r#"{"type": "success", "data": {"shop_name": "Cafe", "total": 1212.5}}"#,
        r#"{"data": {"shop_name": "Cafe", "total": 1212.5}, "confidence": {"total": 0.8}}"#,
        r#"{"name": "Receipt", "arguments": "{\"shop_name\": \"Cafe\", \"total\": 1212.5}"}"#,
        r#""{\"shop_name\": \"Cafe\", \"total\": 1212.5}""#,
    ] {
        assert_eq!(read(reply), json!({"shop_name": "Cafe", "total": 1212.5}), "{reply}");
    }
    assert_eq!(read("{\"shop_name\": \"Corner\nCafe\"}"), json!({"shop_name": "Corner\nCafe"}));
}

#[test]
fn a_number_keeps_its_digits_in_a_text() {
    for (written, text) in [("24952000000010910141", "24952000000010910141"), ("10045.0", "10045"), ("1.10", "1.10")] {
        assert_eq!(read(&format!(r#"{{"shop_name": {written}}}"#)), json!({"shop_name": text}));
    }
}

#[test]
fn echoes_conflicts_and_broken_objects_give_no_value() {
    for reply in [
        r#"{"shop_name": "string", "total": 0}"#,
        r#"{"shop_name": "What is the shop name?", "total": null}"#,
        r#"{"shop_name": "<shop name>", "total": "a number"}"#,
        r#"{"type": "object", "properties": {"shop_name": {"type": "string"}, "total": {"type": "number"}}}"#,
        r#"[{"shop_name": "Cafe", "total": 1}, {"shop_name": "Garage", "total": 2}]"#,
        r#"[{"shop_name": "Cafe", "total": 1}, {"shop_name": "Gar"#,
        r#"{"shop_name": "Cafe", "items": [{"total": 3}], "total": 12"#,
        r#"{"total": {"value": 1.2, "unit": "million"}}"#,
        r#"{"total": 12.5 + 3}"#,
        r#"{"shop_name": "<name of the shop>", "total": 0}"#,
        r#"{"store": "Cafe", "sum": 9, "items": [{"name": "Tea", "total": 2}]}"#,
        r#"{"error": {"message": "bad image", "total": 0}}"#,
        &"{".repeat(100_000),
    ] {
        assert_eq!(read(reply), Value::Null, "{reply:.200}");
    }
    assert_eq!(read(r#"{"shop_name": "Cafe", "total": 12.5, "total": 2.5}"#), json!({"shop_name": "Cafe"}));
}

#[test]
fn only_an_optional_field_that_is_left_out_is_absent() {
    let number = json!({"type": ["number", "null"]});
    let schema = json!({"properties": {"total": number, "tax": number, "tip": number}, "required": ["total", "tax"]});
    let values = |reply| Value::from(load(&schema, "").unwrap().read_reply(reply).unwrap().values);
    assert_eq!(values(r#"{"total": 3}"#), json!({"total": 3, "tip": null}));
    assert_eq!(values(r#"{"error": "no image"}"#), json!({}));
    assert_eq!(values(r#"{"total": null, "tax": null, "error": "too blurry"}"#), json!({}));
    assert_eq!(values(r#"{"total": 3, "payment": {"tip_amount": 1}}"#), json!({"total": 3}));
    assert_eq!(values(r#"{"total": 3, "tip": 1, "tip": 2}"#), json!({"total": 3}));
}
