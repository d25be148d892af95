//! Files as voters, and what a run says of a contrastive voter.

use super::{Folder, LABEL, assert_says};
use quorum_tests::repository;

#[test]
fn answers_and_confidences_are_read_as_classifiers_write_them() {
    let folder = Folder::new(&["apple"; 2]);
    let pipeline = r#"{"image": "0.png", "label": [{"label": "apple", "score": 0.1}, {"label": "lime", "score": 0.9}]}
        {"image": "1.png", "label": {"label": "LABEL_2", "score": 0.6}}"#;
    let edited = r#"{"image": "0.png", "label": "lime", "probabilities": {"apple": 0.9, "lime": 0.1}}
        {"image": "1.png", "label": "pear", "probabilities": {"apple": 0.4, "pear": 0.6}}"#;
    for (source, table, confidences) in [
        ("v.csv", "filename,label,score\n0.png,1,0.9\n1.png,2.0,60%", "0.90 0.60"),
        ("v.csv#guess", "image,guess,confidence\n0.png,lime,0.9\n1.png,pear,#DIV/0!", "0.90 0.90"),
        ("v.csv", "image,label,score\n0.png,lime,7.5\n1.png,pear,0.6", "1.00 1.00"),
        ("v.csv", "image,label,prob\n0.png,apple,0.1\n1.png,pear,0.6\n0.png,lime,0.9", "0.90 0.60"),
        ("v.jsonl", pipeline, "0.90 0.60"),
        ("v.jsonl", edited, "1.00 0.60"),
    ] {
        folder.write(source.split('#').next().unwrap(), table);
        folder.label(&format!("--choices fruit.txt --voter {source}")).unwrap();
        assert_eq!([folder.column("label"), folder.column("confidence")], ["lime pear", confidences], "{table}");
    }
}

#[test]
fn the_apostrophes_that_guard_a_csv_are_not_read_back() {
    let folder = Folder::new(&["+ve"]);
    folder.add_photo("-a.png", [9, 9, 9, 255]);
    folder.write("model.csv", "image,label\n0.png,+ve\n'-a.png,=x");
    folder.run(&format!("{LABEL} --voter model.csv --to first.csv")).unwrap();
    folder.label("--voter first.csv").unwrap();
    assert_eq!(folder.column("label"), "=x +ve");
}

#[test]
fn a_response_that_was_cut_off_is_no_label() {
    let folder = Folder::new(&["apple"; 2]);
    folder.write("v.csv", "image,answer,finish_reason\n0.png,a ripe,length\n1.png,pear,stop");
    folder.label("--voter v.csv").unwrap();
    assert_eq!(folder.column("label"), "- pear");
    assert_says(&folder.column("error"), "raise rollout.max_new_tokens");
    std::os::unix::fs::symlink(repository().join("tests/fixtures/smolvlm"), folder.at("vlm")).unwrap();
    let refusal = folder.label("--voter vlm --set rollout.max_new_tokens=2 --set teacher.samples=2").unwrap_err();
    assert_says(&refusal, "raise rollout.max_new_tokens");
}

#[test]
fn an_empty_box_is_no_vote_for_its_name() {
    let folder = Folder::new(&["yes", "no", "No (not ticked)", "[ ] Yes", "Yes: unchecked"]);
    folder.write("schema.json", r#"{"properties": {"prediction": {"type": "boolean"}}}"#);
    folder.run("label photos --schema schema.json --voter model.csv --to out.jsonl").unwrap();
    let labels = Vec::from_iter(folder.lines("out.jsonl").iter().map(|line| line["prediction"].as_bool()));
    assert_eq!(labels, [Some(true), Some(false), Some(false), None, None]);
}

#[test]
fn a_voter_that_fills_few_columns_doubles_no_item() {
    let folder = Folder::new(&["apple"]);
    let number = serde_json::json!({"type": "number"});
    let item = serde_json::json!({"properties": {"name": {"type": "string"}, "a": number, "b": number, "c": number}});
    let schema = serde_json::json!({"properties": {"items": {"type": "array", "items": item}}});
    folder.write("schema.json", &schema.to_string());
    folder.write("few.jsonl", r#"{"image": "0.png", "items": [{"name": "tea", "c": "unknown"}]}"#);
    folder.write("all.jsonl", r#"{"image": "0.png", "items": [{"name": "tea", "a": 1, "b": 2, "c": 3}]}"#);
    folder.run("label photos --schema schema.json --voter few.jsonl --voter all.jsonl --to out.jsonl").unwrap();
    let items = &folder.lines("out.jsonl")[0]["items"];
    assert_eq!(items.as_array().unwrap().len(), 1);
    assert_eq!(items[0]["c"].as_f64(), Some(3.0));
}

#[test]
fn a_sure_but_poor_voter_does_not_win_the_disputes_and_they_are_marked() {
    let folder = Folder::new(&["apple"; 200]);
    let truth = |row: usize| ["apple", "pear"][row % 2];
    // The good voter errs in every eleventh row, and the poor one in three of seven.
    let write_voter = |name: &str, errs: fn(usize) -> bool, confidence: f32| {
        let line = |row: usize| {
            let answer = truth(row + usize::from(errs(row)));
            format!("{row}.png,{answer},{}\n", confidence + (row * 37 % 50) as f32 / 1000.0)
        };
        folder.write(name, &format!("image,prediction,confidence\n{}", String::from_iter((0..200).map(line))));
    };
    let good_errs = |row| row % 11 == 0;
    let poor_errs = |row| row % 7 < 3;
    write_voter("good.csv", good_errs, 0.5);
    write_voter("poor.csv", poor_errs, 0.9);
    folder.label("--voter good.csv --voter poor.csv").unwrap();

    let mut won_by_good = Vec::new();
    for line in folder.lines("out.jsonl") {
        let row: usize = line["image"].as_str().unwrap().trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap();
        assert_eq!(line["disputed"], good_errs(row) != poor_errs(row), "{line}");
        if line["disputed"] == true {
            won_by_good.push(line["label"] == line["voter1_good_csv"]);
        }
    }
    assert!(won_by_good.iter().filter(|won| **won).count() > won_by_good.len() / 3, "{won_by_good:?}");
}

#[test]
fn a_model_of_captions_refuses_yes_and_no() {
    let folder = Folder::new(&["yes", "no"]);
    let flags =
        format!("--voter {} --choices yes,no", quorum_tests::repository().join("tests/fixtures/siglip").display());
    assert_says(&folder.label(&flags).unwrap_err(), "describe no image");
    folder.label(&format!("{flags} --set teacher.caption=sign:{{}}")).unwrap();
}
