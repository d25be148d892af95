//! Replies that are nearly JSON, are wrapped, or repeat the template.

use super::load;
use quorum_data::schema::{Schema, SchemaSource};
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
fn a_path_without_escapes_keeps_its_backslashes() {
    assert_eq!(read(r#"{"shop_name": "C:\Users\tom\new"}"#), json!({"shop_name": r"C:\Users\tom\new"}));
    assert_eq!(read(r#"{"shop_name": "A:\nnew"}"#), json!({"shop_name": "A:\nnew"}));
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

/// One field's label, or `-` if it has none.
fn read_field(properties: &Value, reply: &str, name: &str) -> String {
    let text = json!({"properties": properties, "required": []}).to_string();
    let schema = Schema::load(&SchemaSource { text, locale: String::new() }).unwrap();
    let labels = schema.read_object(&schema.read_reply(reply).unwrap_or_default().values);
    let at = schema.questions.iter().position(|question| question.name() == name).unwrap();
    labels[at].clone().unwrap_or_else(|| "-".into())
}

#[test]
fn no_part_of_a_reply_is_passed_over() {
    let place = json!({"type": "object", "properties": {"city": {"type": "string"}}, "required": []});
    let properties = json!({
        "total": {"type": "number"},
        "vendor": place,
        "stops": {"type": "array", "items": place},
        "rates": {"type": "array", "items": {"type": "number"}},
    });
    for (reply, name, label) in [
        ("{error: 'unreadable', total: null, rates: []}", "rates", "-"),
        ("{data: {success: false, total: 0}}", "total", "-"),
        ("{errors: [], total: null, rates: []}", "rates", "[]"),
        ("{page_1: {total: 1, stops: [], rates: [1]}, page_2: {rates: [2]}}", "rates", "-"),
        ("{page_1: {total: 1, stops: [], rates: [1]}, page_2: {rates: [2]}}", "total", "1"),
        ("{head: {total: null, stops: [], rates: []}, foot: {total: 2}}", "total", "-"),
        ("{rates: [1], rates_continued: [2]}", "rates", "-"),
        ("{total: 5, tax: {total: 1}}", "total", "5"),
        ("{header: {vendor: {city: 'Graz'}}, total: 5}", "vendor.city", "-"),
        ("{vendor: {address: {city: 'Graz'}}, total: 5}", "vendor.city", "-"),
        ("{rates: [1,250.50, 80.00]}", "rates", "-"),
        ("{rates: [1,250.50]}", "rates", "-"),
        ("{rates: [120 250 300]}", "rates", "-"),
        ("{total: 3.3000000000000003}", "total", "3.3"),
        ("{total: null, rates: [], Confidence: {total: 0.9}}", "total", "null"),
        ("{rates:[12,000]}", "rates", "-"),
        ("{rates: [1, 250.50]}", "rates", "[1.0,250.5]"),
        ("{rates: [100,200,0.5]}", "rates", "[100.0,200.0,0.5]"),
        ("{rates: [1 // ketchup\n]}", "rates", "[1.0]"),
        (r#"{vendor: '{"city": "Graz"}'}"#, "vendor.city", "Graz"),
        (r#"{stops: ['{"city": "Graz"}']}"#, "stops", r#"[{"city":"Graz"}]"#),
    ] {
        assert_eq!(read_field(&properties, reply, name), label, "{reply}");
    }
}

#[test]
fn a_lone_list_is_whole_and_under_its_own_key() {
    let properties = json!({"names": {"type": "array", "items": {"type": "string"}}});
    for (reply, label) in [
        ("{warnings: ['too blurry']}", "-"),
        ("[np.str_('Ann')]", "-"),
        (r#"["M\u0000fcller"]"#, "-"),
        (r#"["Caf\\u00e9"]"#, "-"),
        ("{result: ['Ann']}", r#"["Ann"]"#),
        ("['...And Justice for All']", r#"["...And Justice for All"]"#),
        ("['Ann', '...And 5 more']", "-"),
    ] {
        assert_eq!(read_field(&properties, reply, "names"), label, "{reply}");
    }
}

#[test]
fn a_whole_number_that_went_through_a_float_does_not_vote() {
    let properties = json!({"id": {"type": "integer"}});
    let read = |value: &str| read_field(&properties, &format!("{{id: {value}}}"), "id");
    assert_eq!(read("4.000123412341235e18"), "-");
    assert_eq!(read("'4.000123412341235e+18'"), "-");
    assert_eq!(read("4000123412341234567"), "4000123412341234567");
}
