//! Tests answer equivalence against 519 pairs that two public graders judged.

use quorum_core::answer::{ExtractRule, Notation, extract, grade, grade_response};
use serde_json::{Value, json};

fn root(path: &str) -> String {
    format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))
}

fn pairs() -> Vec<Value> {
    let text = std::fs::read_to_string(root("tests/fixtures/grading/grading_pairs.jsonl")).unwrap();
    let pairs: Vec<Value> = text.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    assert_eq!(pairs.len(), 519);
    pairs
}

fn graded_equal(pair: &Value, notation: Notation) -> bool {
    grade(pair, notation).unwrap()["equivalent"].as_bool().unwrap()
}

/// Returns the number of pairs on which both graders agree, and those of them on which Quorum disagrees.
fn differences(notation: Notation) -> (usize, Vec<Value>) {
    let agreed: Vec<Value> = pairs().into_iter().filter(|p| p["agree"] == true).collect();
    let n = agreed.len();
    (n, agreed.into_iter().filter(|p| p["mathruler"] != graded_equal(p, notation)).collect())
}

/// The lines between `<!-- name -->` and `<!-- end -->` of `tests/fixtures/grading/README.md`.
fn documented(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root("tests/fixtures/grading/README.md")).unwrap();
    let block = text.split_once(&format!("<!-- {name} -->\n")).unwrap_or_else(|| panic!("no block {name}")).1;
    block.split_once("<!-- end -->").unwrap().0.lines().map(str::to_owned).filter(|l| !l.is_empty()).collect()
}

fn assert_documented(name: &str, actual: &[String]) {
    assert_eq!(
        documented(name),
        actual,
        "block {name} of tests/fixtures/grading/README.md should be:\n{}\n",
        actual.join("\n")
    );
}

fn row(p: &Value, notation: Notation) -> String {
    let same = if graded_equal(p, notation) { "same" } else { "different" };
    format!(
        "- {} {}: ``{}`` and ``{}`` are {same}",
        p["id"],
        p["category"].as_str().unwrap(),
        p["a"].as_str().unwrap(),
        p["b"].as_str().unwrap()
    )
}

#[test]
fn agreement_with_agreed_verdicts_is_99_percent_and_every_difference_is_documented() {
    let (n, different) = differences(Notation::Common);
    assert!(different.len() * 100 <= n, "{} of {n} agreed pairs judged otherwise", different.len());
    assert_documented("common", &different.iter().map(|p| row(p, Notation::Common)).collect::<Vec<_>>());
    let (_, different) = differences(Notation::Wide);
    assert_documented("wide", &different.iter().map(|p| row(p, Notation::Wide)).collect::<Vec<_>>());
}

#[test]
fn the_decision_on_every_disputed_pair_is_documented() {
    let mut lines: Vec<String> = Vec::new();
    for p in pairs().iter().filter(|p| p["agree"] == false) {
        let category = p["category"].as_str().unwrap();
        let name = if graded_equal(p, Notation::Common) { "same" } else { "different" };
        let head = format!("- {category}, {name}:");
        match lines.iter_mut().find(|l| l.starts_with(&head)) {
            Some(line) => *line += &format!(" {}", p["id"]),
            None => lines.push(format!("{head} {}", p["id"])),
        }
    }
    assert_documented("disputed", &lines);
}

#[test]
fn verdicts_are_symmetric() {
    for p in pairs() {
        for notation in [Notation::Common, Notation::Wide] {
            let swapped = json!({ "a": p["b"], "b": p["a"] });
            assert_eq!(graded_equal(&p, notation), graded_equal(&swapped, notation), "{p}");
        }
    }
}

#[test]
fn wide_joins_and_never_parts() {
    // Answers equal in the common notation are also equal in the wide one, which reads only option phrases differently.
    for p in pairs().iter().filter(|p| graded_equal(p, Notation::Common)) {
        assert!(graded_equal(p, Notation::Wide), "{p}");
    }
}

#[test]
fn the_box_is_taken_as_the_fixture_says_but_for_named_cases() {
    let meta: Value =
        serde_json::from_str(&std::fs::read_to_string(root("tests/fixtures/grading/grading_meta.json")).unwrap())
            .unwrap();
    // An empty box is no answer, and neither it nor a broken box hides a complete one. `\fbox` and a space before the
    // brace are accepted, as is a number without braces or a box without its backslash; `\{` is a literal character.
    let ours = [
        ("\\fbox{5}", Some("5")),
        ("boxed{5}", Some("5")),
        ("\\boxed 5", Some("5")),
        ("\\boxed{5} \\boxed{}", Some("5")),
        ("\\boxed  {5}", Some("5")),
        ("\\boxed{1}\\boxed{2", Some("1")),
        ("\\boxed{\\left\\{1\\right.}", Some("\\left\\{1\\right.")),
        ("\\boxed{x\\}", None),
        ("\\boxed{{5}", None),
    ];
    for case in meta["extract_boxed"].as_array().unwrap() {
        let text = case["text"].as_str().unwrap();
        let literal = case["extracted"].as_str().unwrap();
        let theirs =
            if literal.is_empty() || (literal == "None" && !text.contains("None")) { None } else { Some(literal) };
        let want = ours.iter().find(|(t, _)| *t == text).map_or(theirs, |(_, w)| *w);
        assert_eq!(extract(text, &ExtractRule::default()).as_deref(), want, "{text}");
    }
}

#[test]
fn grading_names_what_is_wrong_with_a_line() {
    let graded = grade(&json!({ "id": 7, "a": "1/2", "b": 0.5 }), Notation::Common).unwrap();
    assert_eq!(graded, json!({ "id": 7, "a": "1/2", "b": 0.5, "equivalent": true }));
    assert_eq!(grade(&json!({ "a": null, "b": null }), Notation::Common).unwrap()["equivalent"], false);
    let error = |line: Value| grade(&line, Notation::Common).unwrap_err().to_string();
    assert!(error(json!([1])).contains("not a JSON object"));
    assert!(error(json!({ "a": "5" })).contains("\"b\" is missing"));
    assert!(error(json!({ "a": "5", "b": [5] })).contains("\"b\" is a list"));
    let response = |line: Value| grade_response(&line, &ExtractRule::default(), Notation::Wide);
    let graded = response(json!({ "text": "so \\boxed{60°}", "answer": 60 })).unwrap();
    assert_eq!((&graded["extracted"], &graded["equivalent"]), (&json!("60°"), &json!(true)));
    let graded = response(json!({ "text": "no box", "answer": null })).unwrap();
    assert_eq!((&graded["extracted"], &graded["equivalent"]), (&Value::Null, &json!(false)));
    assert!(response(json!({ "text": ["5"], "answer": "5" })).unwrap_err().to_string().contains("\"text\" is a list"));
}
