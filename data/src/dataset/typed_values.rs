//! Takes the values out of the typed fields that Azure Document Intelligence writes. Pure.

use super::fields::parse_literal;
use serde_json::{Map, Value};

/// The keys that say where a field is printed, and how sure Azure is of it.
const REMARK_KEYS: [&str; 5] = ["confidence", "boundingRegions", "bounding_regions", "spans", "source"];

/// Takes the values out of a cell's typed fields, which a table without types has as text.
pub fn unwrap_typed_cell(cell: &mut Value) {
    let text = cell.as_str().filter(|text| text.contains("type"));
    let Some(parsed) = text.and_then(parse_literal) else { return unwrap_typed_values(cell) };
    let mut unwrapped = parsed.clone();
    unwrap_typed_values(&mut unwrapped);
    if unwrapped != parsed {
        *cell = unwrapped;
    }
}

/// Replaces each typed field in a value, such as `{"type": "number", "valueNumber": 2, "content": "2"}`, by its value.
fn unwrap_typed_values(value: &mut Value) {
    if let Some(inner) = value.as_object().and_then(read_typed_field) {
        *value = inner;
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(unwrap_typed_values),
        Value::Object(entries) => entries.values_mut().for_each(unwrap_typed_values),
        _ => {}
    }
}

/// `None` if the object is no typed field.
fn read_typed_field(entries: &Map<String, Value>) -> Option<Value> {
    // The older Python SDK writes `value_type` and `value`.
    let type_name = entries.get("type").or(entries.get("value_type"))?.as_str()?.to_lowercase();
    let value_key = if entries.contains_key("type") { format!("value{type_name}") } else { "value".to_owned() };
    let value =
        entries.iter().find(|(key, _)| key.to_lowercase().replace('_', "") == value_key).map(|(_, value)| value);

    let is_remark = |key: &String| REMARK_KEYS.contains(&key.as_str());
    // A table of typed fields gives each of them the keys of all types, with null for those of the others.
    let is_known = |key: &String| {
        let is_value = key.starts_with("value") && (value.is_some() || entries[key].is_null());
        is_value || is_remark(key) || key == "type" || key == "content"
    };
    if !entries.keys().all(is_known) || value.is_none() && !entries.keys().any(is_remark) {
        return None;
    }

    let value = value.unwrap_or(&Value::Null);
    let plain = match type_name.replace('_', "").as_str() {
        "string" | "number" | "float" | "integer" | "date" | "time" | "boolean" => value.clone(),
        "array" | "list" | "selectiongroup" | "object" | "dictionary" => value.clone(),
        "currency" => value["amount"].clone(),
        "selectionmark" => value.as_str().map(|mark| mark == "selected").into(),
        "signature" => value.as_str().map(|mark| mark == "signed").into(),
        // Other voters read these as they are printed.
        "address" | "phonenumber" | "countryregion" => entries.get("content").unwrap_or(value).clone(),
        _ => return None,
    };
    Some(if plain.is_null() { entries.get("content").cloned().unwrap_or_default() } else { plain })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn unwrap(mut value: Value) -> Value {
        unwrap_typed_values(&mut value);
        value
    }

    #[test]
    fn each_type_gives_its_value() {
        let name = json!({"type": "string", "valueString": "Pen", "spans": []});
        for (field, value) in [
            (json!({"type": "date", "valueDate": "2026-03-04", "content": "4/3/26"}), json!("2026-03-04")),
            (json!({"type": "currency", "valueCurrency": {"amount": 2.5, "currencyCode": "EUR"}}), json!(2.5)),
            (json!({"type": "selectionMark", "valueSelectionMark": "unselected"}), json!(false)),
            (json!({"type": "address", "valueAddress": {"city": "Ulm"}, "content": "89073 Ulm"}), json!("89073 Ulm")),
            (json!({"type": "number", "content": "1,5", "confidence": 0.4}), json!("1,5")),
            (json!({"type": "string", "confidence": 0.9}), Value::Null),
            (json!({"value_type": "currency", "value": {"amount": 3, "symbol": "$"}, "content": "$3"}), json!(3)),
            (
                json!({"type": "array", "valueArray": [{"type": "object", "valueObject": {"name": name}}]}),
                json!([{"name": "Pen"}]),
            ),
        ] {
            assert_eq!(unwrap(field), value);
        }
    }

    #[test]
    fn an_item_with_a_type_of_its_own_stays() {
        for item in [
            json!({"type": "date", "content": "4 March"}),
            json!({"type": "number", "value": 2, "confidence": 0.9}),
            json!({"type": "number", "valueNumber": 2, "unit": "kg"}),
        ] {
            assert_eq!(unwrap(item.clone()), item);
        }
    }
}
