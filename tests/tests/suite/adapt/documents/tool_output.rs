//! Other tools' output votes as it is.

use super::{Office, Project};
use serde_json::{Value, json};
use std::fs;

fn make_project() -> Project {
    let project = Office::with_two_documents().project;
    let item = json!({"properties": {"name": {"type": "string"}, "amount": {"type": "number"}}});
    let schema = json!({"properties": {"number": {"type": "string"}, "items": {"type": "array", "items": item}}});
    fs::write(project.at("schema.json"), schema.to_string()).unwrap();
    project
}

/// The fields of `a.pdf`, which has one item twice.
fn make_invoice() -> Value {
    let pen = json!({"name": "Pen", "amount": 2.5});
    json!({"number": "A-1", "items": [pen, pen, {"name": "Ink", "amount": 4.5}]})
}

fn to_lines(lines: &[Value]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Checks that a voter's file gives `a.pdf` its fields and `b.pdf` none, and that the command says this.
fn assert_reads(project: &Project, file: &str, content: &str, said: &str) {
    fs::write(project.at(file), content).unwrap();
    let output = project.output_of(&format!("label docs --schema schema.json --voter {file} --to {file}.jsonl"));
    assert!(output.contains(said), "{file}: {output}");
    let lines = project.lines(&format!("{file}.jsonl"));
    assert_eq!(json!({"number": lines[0]["number"], "items": lines[0]["items"]}), make_invoice(), "{file}: {output}");
    assert_eq!(lines[1]["number"], Value::Null, "{file}");
}

#[test]
fn a_table_may_have_a_row_for_each_item() {
    let project = make_project();
    let rows = "a.pdf,A-1,Pen,2.5\na.pdf,A-1,Pen,2.5\na.pdf,A-1,Ink,4.5\n";
    for (file, content) in [
        ("plain.csv", format!("image,number,name,amount\n{rows}")),
        ("prefixed.csv", format!("image,number,items.name,item_amount\n{rows}")),
        ("other-key.csv", format!("pdf_filename,number,name,amount\n{rows}")),
        ("summed.csv", format!("image,number,name,amount\n{rows},,,9.5\n")),
        ("once.csv", "image,number,name,amount\na.pdf,A-1,Pen,2.5\n,,Pen,2.5\na.pdf,,Ink,4.5\n".to_owned()),
    ] {
        assert_reads(&project, file, &content, "each row is an item of `items`");
    }
    fs::write(project.at("two.csv"), "image,number,name,amount\na.pdf,A-1,Pen,2\na.pdf,A-2,Ink,4\n").unwrap();
    project.refuses("label docs --schema schema.json --voter two.csv --to two.jsonl", "differ in `number`");

    // One such column may be about anything.
    fs::write(project.at("head.csv"), "image,number,name\na.pdf,A-1,Acme\n").unwrap();
    let said = project.output_of("label docs --schema schema.json --voter head.csv --to head.jsonl");
    assert!(said.contains("no column `items`"), "{said}");
}

#[test]
fn stored_replies_are_read_as_an_endpoints_are() {
    let project = make_project();
    let text = format!("Here it is:\n```json\n{}\n```", make_invoice());
    let chat = |reason: &str| json!({"choices": [{"finish_reason": reason, "message": {"content": text}}]});
    let message = json!({"type": "message", "content": [{"type": "output_text", "text": text}]});
    let responses = json!({"object": "response", "status": "completed", "output": [{"type": "reasoning"}, message]});
    let batch = |name: &str, status: u16, body: Value| json!({"id": "batch_req_1", "custom_id": name, "response": {"status_code": status, "body": body}});
    let call = json!({"function": {"name": "invoice", "arguments": make_invoice().to_string()}});
    let failed = json!({"id": "batch_req_2", "custom_id": "a.pdf", "response": null, "error": {"message": "expired"}});
    for (file, lines, said) in [
        ("text.jsonl", vec![json!({"image": "a.pdf", "response": text})], "replies in its column `response`"),
        ("object.jsonl", vec![json!({"source": "a.pdf", "output": make_invoice()})], "`source` names the files"),
        ("whole.jsonl", vec![json!({"image": "a.pdf", "completion": chat("stop")})], "`completion`"),
        (
            "failed.jsonl",
            vec![json!({"image": "a", "result": text}), json!({"image": "b", "result": text, "error": "timeout"})],
            "the error `timeout`",
        ),
        (
            "tool.jsonl",
            vec![batch("a.pdf", 200, json!({"choices": [{"message": {"tool_calls": [call]}}]}))],
            "`custom_id`",
        ),
        ("cut.jsonl", vec![batch("a", 200, chat("stop")), batch("b", 200, chat("length"))], "cut off"),
        ("retried.jsonl", vec![failed, batch("a.pdf", 200, responses), batch("b.pdf", 429, json!({}))], "429"),
    ] {
        assert_reads(&project, file, &to_lines(&lines), said);
    }
}

#[test]
fn stored_replies_and_any_column_of_files_vote_without_a_schema() {
    let project = make_project();
    let content = "<answer><|begin_of_box|>1234.5<|end_of_box|></answer>";
    let body = json!({"choices": [{"finish_reason": "stop", "message": {"content": content}}]});
    let batch = json!({"id": "1", "custom_id": "a.pdf", "response": {"status_code": 200, "body": body}});
    fs::write(project.at("batch.jsonl"), to_lines(&[batch])).unwrap();
    fs::write(project.at("text.csv"), format!("file,response\na.pdf,{content}\nb.pdf,Error: Request timed out.\n"))
        .unwrap();
    fs::write(project.at("sheet.csv"), "row,document,answer\n1,a.pdf,1.2345E+03\n").unwrap();
    let voters = "--voter batch.jsonl --voter text.csv --voter sheet.csv";
    project.output_of(&format!("label docs --question Total? {voters} --to out.jsonl"));
    assert_eq!(json!(project.column("out.jsonl", "label")), json!(["1234.5", null]));
    assert_eq!(project.column("out.jsonl", "confidence")[0], 1.0);

    fs::write(project.at("both.csv"), "scan,copy_of,answer\na.pdf,b.pdf,1\n").unwrap();
    project.refuses("label docs --question Total? --voter both.csv --to both.jsonl", "name different files");
}

#[test]
fn typed_values_and_notes_among_items_are_understood() {
    let project = make_project();
    let item = |name: &str, amount: f64| {
        let amount = json!({"type": "currency", "valueCurrency": {"amount": amount}, "content": "?"});
        json!({"type": "object", "valueObject": {"name": {"type": "string", "valueString": name}, "amount": amount}})
    };
    let number = json!({"type": "string", "valueString": "A-1", "confidence": 0.9, "spans": [{"offset": 3}]});
    let items = json!({"type": "array", "valueArray": [item("Pen", 2.5), item("Pen", 2.5), item("Ink", 4.5)]});
    let flat = json!({"image": "a.pdf", "number": number, "items": items});
    assert_reads(&project, "flat.jsonl", &to_lines(&[flat]), "its fields vote");
    let inside = json!({"image": "a.pdf", "fields": {"Number": number, "Items": items}});
    assert_reads(&project, "inside.jsonl", &to_lines(&[inside]), "`fields`");

    let schema = json!({"properties": {"number": {"type": "string"}, "buyer": {"type": ["string", "null"]}}});
    fs::write(project.at("buyer.json"), schema.to_string()).unwrap();
    let said = project.output_of("label docs --schema buyer.json --voter inside.jsonl --to buyer.jsonl");
    assert!(said.contains("no key `buyer`"), "{said}");
    assert_eq!(project.lines("buyer.jsonl")[0]["buyer_confidence"], Value::Null);

    let mut noted = make_invoice();
    noted["image"] = "a.pdf".into();
    noted["items"].as_array_mut().unwrap().insert(1, json!({"line_note": "Blue"}));
    assert_reads(&project, "noted.jsonl", &to_lines(&[noted]), "left out 1 line of `items`");
}
