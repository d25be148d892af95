//! What a person chose is saved, the later decision wins, and no rerun loses one.

use super::{LABEL, Project};
use crate::review_page::Page;
use serde_json::{Value, json};
use std::fs;

#[test]
fn buttons_and_typed_answers_are_saved_as_they_are_and_a_typo_is_asked_about() {
    let project = Project::shop(6);
    project.vote(&["B"]);
    project.put("data.yaml", "names: ['1', '2', 'B', 'glass', 'lime']\n");
    let label = format!("{LABEL} --choices data.yaml");
    project.output_of(&format!("{label} --to out.csv"));
    let page = Page::open(&project, "out.csv");
    page.pick("0.png", "1").pick("1.png", "B-").pick("2.png", "glasses").pick("3.png", "LIME");
    let mut typo = json!({"action": "label", "item": page.items()["4.png"], "answer": "lmie", "picked": true});
    assert!(page.refusal(typo.clone()).contains("did you mean `lime`"));
    assert_eq!(page.post(json!({"action": "check", "item": typo["item"], "answer": "lmie"}))["meant"], "lime");
    assert_eq!(page.post(json!({"action": "check", "item": typo["item"], "answer": "limes"}))["meant"], "lime");
    typo["confirmed"] = true.into();
    page.post(typo);
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=1", "1=B-", "2=glasses", "3=lime", "4=lmie"]);
    project.output_of(&format!("{label} --known-labels out.csv --to again.csv"));
    assert_eq!(project.read("again.csv"), project.read("out.csv"));
}

#[test]
fn a_corrected_source_beats_its_copy_and_the_last_copy_is_kept() {
    let project = Project::shop(4);
    let label = format!("{LABEL} --known-labels mine.csv");
    project.put("mine.csv", "image,answer\n0.png,plum\n3.png,plum\n");
    project.output_of(&format!("{label} --to first.csv"));
    Page::open(&project, "first.csv").pick("1.png", "melon");
    project.put("mine.csv", "image,answer\n0.png,pear\n");
    project.relabel(&label, "first.csv");
    assert_eq!(project.decided("first.csv"), ["0=pear", "1=melon"]);

    let label = format!("{LABEL} --known-labels first.csv.run");
    project.output_of(&format!("{label} --to second.csv"));
    Page::open(&project, "second.csv").pick("2.png", "kiwi");
    Page::open(&project, "first.csv").pick("1.png", "mango").pick("2.png", "quince");
    project.relabel(&label, "second.csv");
    fs::remove_dir_all(project.at("first.csv.run")).unwrap();
    project.relabel(LABEL, "second.csv");
    assert_eq!(project.decided("second.csv"), ["0=pear", "1=mango", "2=quince"]);
    project.refuses("report second.csv.run --to second.csv", "may hold corrections");
}

#[test]
fn a_review_follows_a_reworded_question_but_not_another_one() {
    let project = Project::shop(4);
    project.output_of(&format!("{LABEL} --choices choices.txt --to out.csv"));
    Page::open(&project, "out.csv").pick("0.png", "green").pick("1.png", Value::Null).pick("0.png", "blue");
    project.rename("votes.csv", "other.csv");
    let reworded = "label --data photos --question Hue? --voter other.csv";
    project.refuses(&format!("{reworded} --known-labels out.csv --to new.csv"), "only if both mean the same");
    project.put("copy.jsonl", &project.read("out.csv.run/review/labels.jsonl"));
    for (at, source) in
        ["out.csv --choices choices.txt", "out.csv.run/review/labels.jsonl", "copy.jsonl"].iter().enumerate()
    {
        let said = project.output_of(&format!("{reworded} --known-labels {source} --to {at}.csv"));
        assert!(said.contains("warning") && said.contains("another question"), "{said}");
        assert_eq!(project.decided(&format!("{at}.csv")), ["0=blue", "1="]);
    }
    project.relabel(&format!("{reworded} --choices choices.txt"), "out.csv");
    let page = Page::open(&project, "out.csv");
    page.post(json!({"action": "undo"}));
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=green", "1="]);

    project.put("shapes.txt", "round\nsquare\n");
    fs::remove_file(project.at("out.csv")).unwrap();
    let other = "label --data photos --question Shape? --voter other.csv --choices shapes.txt";
    project.refuses(&format!("{other} --to out.csv"), "with other answers; choose another --to");
    for number in 0..4 {
        project.photograph("june", 30 + number);
        project.rename(&format!("june/{}.png", 30 + number), &format!("photos/{number}.png"));
    }
    project.refuses(&format!("{reworded} --known-labels copy.jsonl --to june.csv"), "none of its decisions");
}
