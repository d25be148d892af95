//! Conversations, images, options and labels as other tools write them.

use super::cases::{file, first, open_with_preset};
use super::layouts::{ReadRow, questions};
use super::*;
use quorum_core::answer::Label;
use serde_json::{Value, json};

fn rows(rows: &[Value]) -> Dataset {
    file("x.jsonl", rows.iter().map(|row| row.to_string() + "\n").collect::<String>()).unwrap()
}

pub(super) fn labels(data: &Dataset) -> Vec<&str> {
    data.records().iter().map(|r| r.answer.as_deref().unwrap_or_default()).collect()
}

#[test]
fn every_spelling_of_a_conversation_gives_the_same_record() {
    for cell in [
        json!(
            "[{'role': 'system', 'content': 'S'}, {'role': 'user', 'content': '<image>Q'}, {'role': 'assistant', \
             'content': \"it's\"}]"
        ),
        json!(
            "[{'content': 'S', 'role': 'system'}\n {'content': array([{'text': None, 'type': 'image'},\n {'text': \
             'Q', 'type': 'text'}], dtype=object), 'role': 'user'}]"
        ),
        json!({"from": ["system", "human", "gpt"], "value": ["S", "Q", "A"]}),
        json!(
            "<|im_start|>system\nS<|im_end|>\n<|im_start|>user\n<|vision_start|><|image_pad|><|vision_end|>Q<|im_end|>\n<|im_start|>assistant\nA"
        ),
        json!("<|im_start|>System: S<end_of_utterance>\nUser:<image>Q<end_of_utterance>\nAssistant:"),
        json!("<|system|>\nS<|end|>\n<|user|>\n<|image_1|>Q<|end|>\n<|assistant|>\n"),
    ] {
        let data = rows(&[json!({"prompt": cell, "image": "a.png"})]);
        assert_eq!(
            (first(&data), data.records()[0].system.as_deref()),
            (ReadRow::new("<image>Q", 1, None), Some("S")),
            "{cell}"
        );
    }
    let cut =
        file("x.tsv", "messages\n[{'role': 'user', 'content': 'Q'}, {'role': 'assistant', 'content': '4").unwrap_err();
    assert!(cut.contains("cannot be parsed"), "{cut}");
}

#[test]
fn images_are_found_wherever_they_are() {
    let turns = ["human", "gpt", "human", "gpt"].into_iter().zip(["<image>Q", "A", "<image>R", "B"]);
    let turns = Vec::from_iter(turns.map(|(from, value)| json!({"from": from, "value": value})));
    for row in [
        json!({"question": "Q", "filename": "a.png", "path": "./a.png", "url": "https://example.org/a.png"}),
        json!({"question": "Q", "image": null, "scan": {"where": "a.png"}}),
        json!({"question": "Q", "filename": "a"}),
        json!({"question": "Q", "id": "a", "file": "a.png"}),
        json!({"Question": "Q", "Image Path": "['a.png']"}),
        json!({"question": "Q", "images": [{"type": "image", "image": "a.png"}]}),
        json!({"question": "Q", "image": "{'bytes': None, 'path': 'a.png'}"}),
        json!({"question": "<img>a.png</img>Q"}),
        json!({"question": "![](a.png)Q"}),
        json!({"prompt": "USER: <image>Q ASSISTANT:", "image": "a.png"}),
        json!({"texts": [{"user": "Q", "assistant": "A"}], "images": ["a.png"]}),
        json!({"conversations": turns, "images": ["a.png", "later.png"]}),
    ] {
        assert_eq!(first(&rows(std::slice::from_ref(&row))), ReadRow::new("<image>Q", 1, None), "{row}");
    }
    let mut late = vec![json!({"question": "T"}); 150];
    late.push(json!({"question": "Q", "image": "a.png"}));
    assert_eq!(questions(&rows(&late))[149..], [ReadRow::new("T", 0, None), ReadRow::new("<image>Q", 1, None)]);
    let borrowed = file("x.tsv", "index\timage\tquestion\n0\t7\tQ\n7\t['a.png', 'a.png']\tR\n").unwrap();
    assert_eq!(first(&borrowed), ReadRow::new("<image><image>Q", 2, None));
    assert_eq!(first(&file("x.csv", "files,question\na.png; a.png,Q").unwrap()).images, 2);
    assert_eq!(first(&file("x.csv", "filename,question\nbook.pdf,Q").unwrap()), ReadRow::new("Q", 0, None));
    assert!(file("x.csv", "file,question\ngone.png,Q").unwrap_err().contains("column `file`"));
}

#[test]
fn rows_with_video_are_skipped_by_name() {
    let data = rows(&[
        json!({"question": "What is the <video> tag for?", "videos": []}),
        json!({"question": "Q", "videos": ["clip.mp4"]}),
        json!({"question": "Q", "image": "clip.mp4"}),
        json!({"question": "<video>\nQ"}),
    ]);
    assert_eq!((data.len(), data.skipped().iter().filter(|s| s.reason.contains("video")).count()), (1, 3));
}

#[test]
fn options_are_shown_once_and_the_label_is_a_letter() {
    let shown = "Q?\n(A) red\n(B) blue";
    for row in [
        json!({"question": "Q?", "choices": ["red", "blue"], "answer": 1}),
        json!({"question": "Q?", "options": "['red' 'blue']", "answer": "Blue"}),
        json!({"question": "Q?", "options": ["A. red", "B. blue"], "answer": "B. blue"}),
        json!({"question": "Q?", "choices": {"text": ["red", "blue"], "label": ["A", "B"]}, "answerKey": "B"}),
        json!({"question": "Q?", "A": "red", "B": "blue", "C": null, "answer": "(b)"}),
        json!({"question": "Q?", "option1": "red", "option2": "blue", "answer": "2"}),
        json!({"question": shown, "choices": ["red", "blue"], "answer": "blue"}),
        json!({"question": shown, "answer": "blue"}),
    ] {
        let data = rows(std::slice::from_ref(&row));
        assert_eq!(
            (first(&data), data.records()[0].choices.join(" ")),
            (ReadRow::new(shown, 0, Some("B")), "red blue".into()),
            "{row}"
        );
    }
    for prose in ["Go from point A. Stop at B. How far?", "A. Smith and B. Jones met.", "A: Who?\nB: Me.\nWho spoke?"] {
        assert!(rows(&[json!({"question": prose})]).records()[0].choices.is_empty(), "{prose}");
    }
}

#[test]
fn the_other_rows_decide_between_a_number_and_a_position() {
    let row = |answer: &str| json!({"question": "Q", "choices": ["2", "9", "1"], "answer": answer});
    assert_eq!(labels(&rows(&[row("1"), row("9")])), ["C", "B"]);
    assert_eq!(labels(&rows(&[row("1"), row("0"), row("-1")])), ["B", "A", ""]);
    assert!(rows(&[row("1")]).notes().concat().contains("data.answer_form = \"index\""));
    let (_dir, path) = jsonl(&[&row("1").to_string()]);
    for (form, letter) in [("index", "B"), ("index_from_one", "A"), ("letter", "C")] {
        assert_eq!(labels(&open_with_preset("", &path, &[&format!("data.answer_form={form}")]).unwrap()), [letter]);
    }
}

#[test]
fn labels_in_lists_and_markup() {
    let cases: [(&str, Value, &[&str]); 8] = [
        ("answer", json!("['1', '1', 'one']"), &["1", "1", "one"]),
        ("answers", json!([{"answer": "a", "answer_id": 1}, {"answer": "b", "answer_id": 2}]), &["a", "b"]),
        ("solution", json!([4, 8, 14, 18]), &["[4, 8, 14, 18]"]),
        ("answer", json!("[ 4  8 14 18]"), &["[4, 8, 14, 18]"]),
        ("answer", json!("[0,1]"), &["[0,1]"]),
        ("solution", json!("<think>so</think><answer> 3 </answer>"), &["3"]),
        ("answer", json!("3 + 4\n#### 7"), &["7"]),
        ("solution", json!("First we count all the dots."), &[]),
    ];
    for (column, cell, expected) in cases {
        let expected = Label::join(&Vec::from_iter(expected.iter().map(ToString::to_string)));
        assert_eq!(rows(&[json!({"question": "Q", column: cell})]).records()[0].answer, expected, "{cell}");
    }
}

#[test]
fn system_and_options_survive_being_written_and_count_in_digests() {
    let row = |system| json!({"system": system, "hint": "H", "query": "Q", "options": ["x", "y"], "other": 1});
    let data = rows(&[row("S")]);
    let (dir, _) = jsonl(&[]);
    assert_eq!(first(&data).question, "H\nQ\n(A) x\n(B) y");
    let roles = Vec::from_iter(data.columns().iter().map(|column| column.role.unwrap_or("-")));
    assert_eq!(roles, ["system", "context", "question", "choices", "-"]);
    write_parquet(&dir.path().join("x.parquet"), data.records()).unwrap();
    assert_eq!(open(&dir.path().join("x.parquet")).unwrap().records(), data.records());
    assert_ne!(data.shown_digest(), rows(&[row("T")]).shown_digest());
}
