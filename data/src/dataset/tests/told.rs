//! What a newcomer's file needs to hear, and files that are nearly right.

use super::cases::{file, first, open_with_preset};
use super::layouts::{ReadRow, questions};
use super::*;

#[test]
fn an_object_that_holds_nothing_but_records_is_their_list() {
    let rows = r#"{"question": "a [b]", "image": "a.png", "type": 1}, {"question": "c", "image": "a.png"}"#;
    for text in [
        format!("{{\"data\":[{rows}]}}\n"),
        format!("\u{feff}{{\n  \"train set\" : [\n{}\n]\n}}", rows.replace("}, ", "},\n")),
    ] {
        for name in ["x.json", "x.jsonl"] {
            assert_eq!(
                questions(&file(name, &text).unwrap()),
                [ReadRow::new("<image>a [b]", 1, None), ReadRow::new("<image>c", 1, None)],
                "{text}"
            );
        }
    }
    // One record is one record, though all it has is a list.
    let turns = r#"{"messages": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}]}"#;
    assert_eq!(first(&file("x.jsonl", turns).unwrap()), ReadRow::new("q", 0, None));
    let parts = r#"{"content": [{"type": "text", "text": "q"}]}"#;
    assert!(file("x.json", parts).unwrap_err().contains("the file has: content"));
    assert_eq!(file("x.jsonl", format!("{turns}\n{turns}\n")).unwrap().len(), 2);
    for beside in ["\"version\": 1, \"data\": ", "\"data\": [{\"question\": \"a\"}], \"more\": "] {
        let message = file("x.json", format!("{{{beside}[{rows}]}}")).unwrap_err();
        assert!(message.contains("is one JSON object"), "{message}");
    }
}

#[test]
fn all_misnamed_columns_are_told_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.csv");
    fs::write(&path, "ask,picture,label,note\nq,a.png,3,n\n").unwrap();
    let set = ["data.answer_column=lable", "data.template={question} {nota}"];
    let message = open_with_preset("", &path, &set).unwrap_err();
    for part in [
        "`problem` or `question`",
        "for the image",
        "no column `lable` for the answer",
        "no column `nota` for the template",
    ] {
        assert!(message.contains(part), "{part}: {message}");
    }
    assert_eq!((message.lines().count(), message.matches("the file has").count()), (1, 1), "{message}");
}

#[test]
fn choices_that_the_model_does_not_see_are_told_with_the_key_that_shows_them() {
    let notes = |line: &str, set: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("x.jsonl"), line).unwrap();
        open_with_preset("", &dir.path().join("x.jsonl"), set).unwrap().notes().to_vec()
    };
    let row = r#"{"question": "Which?", "Options": ["5", "7"], "answer": "7"}"#;
    let messages = notes(row, &["data.template=Q: {question}"]);
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(messages[0].contains(r#"data.template = "{question}\n{Options}""#), "{messages:?}");
    assert!(notes(row, &["data.template={question} {Options}"]).is_empty());
    assert!(notes(&row.replace("Which?", "Which? (A) 5 (B) 7"), &[]).is_empty(), "they are in the question");
    let letters =
        notes(r#"{"question": "Which?", "A": "5", "B": "7", "answer": "B"}"#, &["data.template=Q: {question}"]);
    assert!(letters[0].contains(r#""{question}\n(A) {A}\n(B) {B}""#), "{letters:?}");
    let repeated = notes(&format!("{row}\n{row}"), &["data.template={question}{Options}"]);
    assert_eq!(repeated.len(), 1, "{repeated:?}");
    assert!(repeated[0].ends_with("1 of 2 rows"), "{repeated:?}");
}
