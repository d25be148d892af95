//! The `mathvista` preset tells the precision, the unit and the options, whichever of the published columns a file has.

use super::layouts::{ReadRow, preset, questions};
use super::*;
use quorum_core::config::{DataSection, from_toml, to_toml};
use serde_json::json;

const ROUNDED: &str = "Hint: Give one decimal place.\nQuestion: How long is it? (Unit: m)";
const LETTERED: &str = "Hint: Give the letter.\nQuestion: Find x.\nChoices:\n(A) 2\n(B) 1";

/// Reads a question with a rounded answer and one with options, from a file that lacks the `dropped` columns.
fn read_without(dropped: &[&str], section: &DataSection) -> Dataset {
    let rows = [
        json!({"image": "a.png", "question": "How long is it?", "query": ROUNDED, "choices": null, "unit": "m",
               "precision": 1, "answer": "0.8"}),
        json!({"image": "a.png", "question": "Find x.", "query": LETTERED, "choices": ["2", "1 "], "unit": null,
               "precision": null, "answer": "1"}),
    ];
    let lines = rows.map(|mut row| {
        row.as_object_mut().unwrap().retain(|column, _| !dropped.contains(&column.as_str()));
        row.to_string()
    });
    let (_dir, path) = jsonl(&[&lines[0], &lines[1]]);
    Dataset::open(&path, &OpenOptions::from(section)).unwrap()
}

fn assert_asks(data: &Dataset, rounded: &str, lettered: &str) {
    let rounded = format!("<image>{rounded}");
    let lettered = format!("<image>{lettered}");
    assert_eq!(
        questions(data),
        [ReadRow::new(rounded.as_str(), 1, Some("0.8")), ReadRow::new(lettered.as_str(), 1, Some("B"))]
    );
}

#[test]
fn the_query_is_asked_without_repeating_its_unit_or_options() {
    let rounded = format!("{ROUNDED}\nDecimal places in the answer: 1");
    let section = preset("mathvista", &[]).data;
    assert_asks(&read_without(&[], &section), &rounded, LETTERED);
    assert_asks(&read_without(&["question"], &section), &rounded, LETTERED);
    assert_asks(&read_without(&["unit", "precision"], &section), ROUNDED, LETTERED);
}

#[test]
fn a_bare_question_gets_its_unit_precision_and_options() {
    let rounded = "How long is it?\n(Unit: m)\nDecimal places in the answer: 1";
    let lettered = "Find x.\n(A) 2\n(B) 1 ";
    let section = preset("mathvista", &[]).data;
    assert_asks(&read_without(&["query"], &section), rounded, lettered);
    assert_asks(&read_without(&["query", "unit", "precision"], &section), "How long is it?", lettered);
    let section = preset("mathvista", &["data.question_column=question"]).data;
    assert_asks(&read_without(&[], &section), rounded, lettered);
}

#[test]
fn a_stored_run_keeps_the_prompts_that_it_began_with() {
    let mut config = preset("mathvista", &[]);
    config.data.question_column = "question|query".into();
    config.data.template = "{question}\n{choices}".into();
    let stored = from_toml(&to_toml(&config).unwrap(), "resolved").unwrap();
    assert_asks(&read_without(&[], &stored.data), "How long is it?", "Find x.\n(A) 2\n(B) 1 ");
}
