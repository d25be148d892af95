//! Schemas as Pydantic writes them, and values as the older rules of stored runs read them. The newest rules have their
//! tests in `tests/suite/fields`.

use super::*;

const PYDANTIC: &str = r##"{
  "$defs": {
    "Payment": {"description": "An enumeration.", "enum": ["cash", "credit_card"], "title": "Payment", "type": "string"}
  },
  "properties": {
    "company": {"description": "Who issued it?", "title": "Company", "type": "string"},
    "date": {"anyOf": [{"format": "date", "type": "string"}, {"type": "null"}], "default": null, "title": "Date"},
    "total": {"anyOf": [{"type": "number"}, {"type": "string"}], "description": "What is the total?"},
    "item_count": {"type": ["integer", "null"]},
    "paid": {"type": "boolean"},
    "payment": {"anyOf": [{"$ref": "#/$defs/Payment"}, {"type": "null"}]},
    "marks": {"items": {"enum": ["stamp", "tear"], "type": "string"}, "type": "array"},
    "stars": {"enum": [1, 2, 3], "type": "integer"}
  },
  "title": "Receipt", "type": "object"
}"##;

fn question(name: &str) -> Arc<FieldQuestion> {
    let stored = DataSection { schema: PYDANTIC.into(), ..DataSection::default() };
    Schema::from_section(&stored).unwrap().questions.into_iter().find(|question| question.field.name == name).unwrap()
}

/// Reads each text of a column in the format that the column shows. `-` stands for no value.
fn read_column(name: &str, texts: &[&str]) -> Vec<String> {
    let question = question(name);
    let format = ColumnFormat::infer(&question.field, texts.iter().copied());
    texts.iter().map(|text| question.read(text, format).unwrap_or("-".into())).collect()
}

fn assert_alone(name: &str, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(read_column(name, &[text]), [*expected], "{text}");
        let again = question(name).read(expected, ColumnFormat::default());
        assert!(*expected == "-" || again.as_deref() == Some(expected), "{expected} is read again as {again:?}");
    }
}

#[test]
fn a_pydantic_schema_gives_its_fields_in_order() {
    let schema = Schema::parse(PYDANTIC).unwrap();
    let described = schema.fields.iter().map(|field| {
        format!("{}: {}{}", field.question, field.describe_type(), if field.is_nullable { " or null" } else { "" })
    });
    let expected = [
        "Who issued it?: text",
        "What is the date?: a date as YYYY-MM-DD or null",
        "What is the total?: a number",
        "What is the item count?: a whole number or null",
        "Is this true of the image: paid?: true or false",
        r#"What is the payment?: one of ["cash","credit_card"] or null"#,
        r#"Which marks apply to the image?: a list of any of ["stamp","tear"]"#,
        "What is the stars?: one of [1,2,3]",
    ];
    assert_eq!(Vec::from_iter(described), expected);
    assert_eq!(schema.question_in(CellNumber(2 * 9 + 7)).name(), "marks: tear");
    assert_eq!(schema.row_with(CellNumber(2 * 9 + 7)), InputRow(2));
    let strict = Schema::parse(&json!({"json_schema": {"schema": schema.to_strict_json()}}).to_string()).unwrap();
    let types = |schema: &Schema| Vec::from_iter(schema.fields.iter().map(|f| (f.kind.clone(), f.is_nullable)));
    assert_eq!(types(&strict), types(&schema));
}

#[test]
fn what_cannot_be_read_is_refused_by_name() {
    let text = json!({"type": "string"});
    let many: serde_json::Map<_, _> = (0..65).map(|n| (format!("f{n}"), text.clone())).collect();
    let defs = json!({"Line": {"type": "object", "properties": {"a": text}}, "Loop": {"$ref": "#/$defs/Loop"}});
    for (properties, expected) in [
        (json!({"source": {"$ref": "#/$defs/Line"}}), "the object `source` has the name"),
        (json!({"shop": {"type": "object"}}), "`shop` has an object without `properties`"),
        (json!({"words": {"type": "array"}}), "`words` is a list whose `items` needs one of the types"),
        (json!({"a": {"$ref": "#/$defs/Loop"}}), "refers to itself"),
        (json!({"a": {"$ref": "other.json"}}), "not in the file"),
        (json!({"a": {"anyOf": [text, {"type": "boolean"}]}}), "several types"),
        (json!({"a": {"enum": ["x", "X"]}}), "there twice"),
        (json!({"Image": text}), "rename it"),
        (json!({"a": text, "a_confidence": text}), "rename it"),
        (json!({"a b": text, "a_b": text}), "ask the same"),
        (many.into(), "it has 65 fields; give at most 64"),
        (json!({}), "no `properties`"),
    ] {
        let error = Schema::parse(&json!({"$defs": defs, "properties": properties}).to_string()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(Schema::parse("{'type': 'object'}").unwrap_err().contains("json.dumps"));
}

#[test]
fn dates_are_read_by_value() {
    assert_alone(
        "date",
        &[
            ("25/12/2018 8:13:39 PM", "2018-12-25"),
            ("Date: 12-25-18", "2018-12-25"),
            ("2018-04-03T10:15:00", "2018-04-03"),
            ("3 Apr 18", "2018-04-03"),
            ("03APR2018", "2018-04-03"),
            ("April 3rd, 2018.", "2018-04-03"),
            ("2018年4月3日", "2018-04-03"),
            ("20180403", "2018-04-03"),
            ("04.04.99", "1999-04-04"),
            ("29/02/2020", "2020-02-29"),
            ("03/04/18", "03/04/18 (ambiguous)"),
            ("29/02/2019", "-"),
            ("April 2018", "-"),
            ("1/2/18 or 3/4/18", "-"),
        ],
    );
}

#[test]
fn a_value_survives_being_split_read_and_typed() {
    let schema = Schema::parse(PYDANTIC).unwrap();
    let given = json!(["Acme", null, 1.234, "12", "TRUE", "Credit card", "tear; Stamp", 2.0]);
    let texts = schema.fields.iter().zip(given.as_array().unwrap()).flat_map(|(f, value)| f.split(value).unwrap());
    let labels = Vec::from_iter(schema.questions.iter().zip(texts).map(|(q, t)| q.read(&t, ColumnFormat::default())));
    let labels = Vec::from_iter(labels.iter().map(Option::as_deref));
    let typed: Value = schema.by_field(&labels).map(|(field, labels)| field.to_json(labels).unwrap()).collect();
    assert_eq!(typed, json!(["Acme", null, 1.234, 12, true, "credit_card", ["stamp", "tear"], 2]));
    assert_eq!(question("date").field.to_json(&[Some("03/04/18 (ambiguous)")]), None);
    assert_eq!(question("marks").field.split(&json!("[]")).unwrap(), ["no", "no"]);
    assert!(question("marks").field.split(&json!("['stamp', 'fold']")).unwrap_err().contains("`fold`"));
}

#[test]
fn texts_are_the_same_apart_from_case_spaces_and_punctuation() {
    let text_key = |text| question("company").key(text);
    assert_eq!(text_key("SANYU SUPPLY SDN. BHD."), text_key("SanyuSupplySdnBhd"));
    for [a, b] in [["A+", "A-"], ["1.5 kg", "15 kg"], ["Williams", "William"]] {
        assert_ne!(text_key(a), text_key(b));
    }
}

#[test]
fn an_object_is_written_in_the_schemas_order_and_read_back() {
    let schema = Schema::parse(PYDANTIC).unwrap();
    let reply = r#"{"stars": 2, "marks": ["tear"], "Company": "Acme", "date": "25 Dec 2018", "total": 1.234,
        "item_count": null, "paid": "yes", "payment": "Credit card", "tip": 3}"#;
    let labels = schema.read_labels(reply);
    let written = schema.write_object(&schema.to_values(&labels));
    let expected = r#"{"company": "Acme", "date": "2018-12-25", "total": 1.234, "item_count": null, "paid": true, "#;
    assert_eq!(written.text, format!(r#"{expected}"payment": "credit_card", "marks": ["tear"], "stars": 2}}"#));
    assert_eq!(&written.text[written.values[2].clone()], "1.234");
    assert_eq!(schema.read_labels(&written.text), labels);
    assert!(written.text.len() < schema.max_object_tokens());

    let misfits = r#"{"company": null, "date": "03/04/18", "total": "a lot", "marks": ["fold"], "stars": 4}"#;
    assert_eq!(schema.to_object(&schema.read_labels(misfits)), None);
}

#[test]
fn labels_are_read_from_the_columns_of_the_fields() {
    let dir = tempfile::tempdir().unwrap();
    image::RgbImage::new(1, 1).save(dir.path().join("a.png")).unwrap();
    let read = |header: &str, lines: &[&str]| {
        let path = dir.path().join("test.csv");
        let lines = String::from_iter(lines.iter().map(|line| format!("a.png;{line}\n")));
        std::fs::write(&path, format!("image;{header}\n{lines}")).unwrap();
        let options = crate::OpenOptions { schema: PYDANTIC.to_owned(), ..Default::default() };
        let mut data = crate::Dataset::open(&path, &options).unwrap();
        data.find_labels().map_err(|error| error.to_string())?;
        assert!(data.notes().iter().any(|note| note.contains("no column `stars`")));
        let answers = data.input_rows().records().iter().map(|record| record.answer.clone().unwrap_or_default());
        Ok::<_, String>(Vec::from_iter(answers))
    };
    let typed = read("date;total", &["03/04/2018;1.234,50", "25/12/2018;1.200", "26/12/2018;9,50", ";"]).unwrap();
    let typed = [0, 1, 3].map(|row| typed[row].as_str());
    assert_eq!(
        typed,
        [r#"{"date":"2018-04-03","total":1234.5}"#, r#"{"date":"2018-12-25","total":1200.0}"#, r#"{"date":null}"#]
    );
    assert_eq!(read("date;date_confidence", &[";0.9", ";"]).unwrap(), [r#"{"date":null}"#, ""]);
    let ambiguous = read("date", &["2018-12-25", "03/04/18"]).unwrap_err();
    assert!(ambiguous.contains("line 3") && ambiguous.contains("YYYY-MM-DD"), "{ambiguous}");
}

#[test]
fn a_tag_with_another_zero_is_another_version() {
    let schema = Schema::parse(r#"{"properties": {"parts": {"type": "array", "items": {"enum": ["1.1"]}}}}"#).unwrap();
    assert!(schema.fields[0].split(&json!(["1.10"])).unwrap_err().contains("none of the tags"));
}
