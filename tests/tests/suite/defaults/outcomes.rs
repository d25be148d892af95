//! The terminal, the dashboard, both reports and the card give one outcome.

use super::Lab;
use crate::drift::RUINOUS;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const TESTED: [&str; 3] = ["eval.enabled=true", "eval.questions=96", "eval.samples=1"];

/// The outcome in report.json, after checking that report.html has the same. That shows what the dashboard does.
fn read_outcome(lab: &Lab) -> Value {
    lab.run("report @run").expect(0, "");
    let html = lab.read("run/report.html");
    let (_, rest) = html.split_once("window.QUORUM_REPORT = ").unwrap();
    let data: Value = serde_json::from_str(rest.split_once(";</script>").unwrap().0).unwrap();
    let outcome = lab.report()["outcome"].take();
    for key in ["level", "step", "finding", "evidence"] {
        assert_eq!(data["answers"]["run"]["outcome"][key], outcome[key], "{key}");
    }
    outcome
}

#[test]
fn a_run_that_stops_between_two_tests_has_one_outcome_which_names_its_step() {
    let lab = Lab::new();
    let said = lab.train(&[&RUINOUS[..], &TESTED, &["eval.every=7"]].concat()).expect(3, "");
    let outcome = read_outcome(&lab);
    let step = &lab.report()["steps"];
    let finding = outcome["finding"].as_str().unwrap();
    assert!(outcome["level"] == "worse" && finding.starts_with(&format!("after step {step}, ")), "{outcome}");
    assert!(said.contains(finding), "{said}");
    lab.run("export @run --step last --to @model").expect(0, "");
    assert!(lab.read("model/README.md").contains(finding));

    // A few judgements are weaker evidence.
    lab.write_questions("few.jsonl", 4, |_| Some(json!({"answer": "none"})));
    lab.run("compare @run --step last --data @few.jsonl --by-labels").expect(0, "");
    assert_eq!(read_outcome(&lab)["finding"], finding);
}

#[test]
fn test_rows_that_were_trained_on_are_not_called_held_out() {
    let lab = Lab::new();
    let said = lab.train(&["run.steps=1"]).expect(0, "on 6 test rows (6 also in the training data)");
    assert!(!said.contains("held-out accuracy"), "{said}");
    lab.run("export @run --to @model").expect(0, "");
    let card = lab.read("model/README.md");
    assert!(card.contains("6 also in the training data") && !card.contains("held-out row"), "{card}");
}

/// A tiny model's answers hardly depend on the precision. The names in the vision tower's cache always do.
#[test]
fn a_run_with_int8_is_tested_without_it() {
    let lab = Lab::new();
    let run = ["model.path=tests/fixtures/smolvlm", "data.tiles=false", "run.steps=1", "train.lora.rank=4"];
    let list_cached_images = |name: &str, int8: &str| {
        let cache = format!("cache.dir=@{name}.cache");
        lab.train_as(name, &[&run[..], &["view.count=1", "eval.questions=6", &cache, int8]].concat()).expect(0, "");
        let entries = std::fs::read_dir(lab.at(&format!("{name}.cache/vision"))).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        BTreeSet::from_iter(names.filter(|name| name.ends_with(".f32")))
    };
    let rough = list_cached_images("rough", "model.int8=true");
    let exact = list_cached_images("exact", "model.int8=false");
    assert_eq!(rough.intersection(&exact).count(), 6, "the test images");
    assert_eq!(rough.difference(&exact).count(), 10, "the training images");
}
