use crate::snapshot::frozen;
use quorum_core::answer::{ExtractRule, Grader, Notation, extract};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write;

fn fixture(name: &str) -> String {
    std::fs::read_to_string(format!("{}/../tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Collects the string fields `keys` from each line of a fixture.
fn texts(name: &str, keys: &[&str]) -> Vec<String> {
    let parsed = |line: &str| serde_json::from_str::<Value>(line).unwrap();
    let of = |case: Value| keys.iter().filter_map(|k| case[k].as_str().map(str::to_owned)).collect::<Vec<_>>();
    fixture(name).lines().flat_map(|line| of(parsed(line))).collect()
}

fn in_a_line(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n")
}

fn freeze_results(name: &str, inputs: &[String], result: impl Fn(&str) -> String) {
    let mut results = String::new();
    for input in inputs {
        writeln!(results, "{} → {}", in_a_line(input), result(input)).unwrap();
    }
    frozen(name, &results);
}

#[test]
fn keys_of_answers_stay() {
    let mut all: BTreeSet<String> = texts("answers/cases.jsonl", &["a", "b", "answer"]).into_iter().collect();
    all.extend(texts("answers/own.jsonl", &["a", "b"]));
    all.extend(texts("grading/grading_pairs.jsonl", &["a", "b"]));
    all.extend(fixture("answers/odd.txt").lines().map(str::to_owned));
    assert!(all.len() > 8000, "{}", all.len());
    freeze_results("answers", &Vec::from_iter(all), |answer| {
        let key = |notation| Grader::from(notation).read(answer).map_or_else(|| "–".to_owned(), |read| read.key);
        let wide = key(Notation::Wide);
        let common = key(Notation::Common);
        let common = if common == wide { String::new() } else { format!(" | {common}") };
        in_a_line(&format!("{wide}{common}"))
    });
}

#[test]
fn answers_taken_out_of_responses_stay() {
    let mut all = texts("answers/cases.jsonl", &["text", "response"]);
    let unescaped = |line: &str| line.replace("\\\\", "\0").replace("\\n", "\n").replace('\0', "\\");
    all.extend(fixture("answers/responses.txt").lines().map(unescaped));
    freeze_results("extracted", &all, |text| {
        let by = |phrase, last_number, whole| extract(text, &ExtractRule { phrase, last_number, whole });
        let rules = [by(false, false, false), by(true, false, false), by(true, true, false), by(false, true, true)];
        let mut shown: Vec<String> = rules.map(|a| a.map_or_else(|| "–".to_owned(), |a| in_a_line(&a))).into();
        shown.dedup();
        shown.join(" | ")
    });
}
