//! What a person chose is saved, the later decision wins, and no rerun loses one.

use super::{Desk, LABEL};
use crate::review_page::Page;
use serde_json::{Value, json};
use std::fs;

#[test]
fn buttons_and_typed_answers_are_saved_as_they_are_and_a_slip_is_asked_about() {
    let desk = Desk::shop(6);
    desk.vote(&["B"]);
    desk.put("data.yaml", "names: ['1', '2', 'B', 'glass', 'lime']\n");
    let label = format!("{LABEL} --choices data.yaml");
    desk.output_of(&format!("{label} --to out.csv"));
    let page = Page::open(&desk, "out.csv");
    page.pick("0.png", "1").pick("1.png", "B-").pick("2.png", "glasses").pick("3.png", "LIME");
    let mut slip = json!({"action": "label", "item": page.items()["4.png"], "answer": "lmie", "picked": true});
    assert!(page.refusal(slip.clone()).contains("did you mean `lime`"));
    assert_eq!(page.post(json!({"action": "check", "item": slip["item"], "answer": "lmie"}))["meant"], "lime");
    assert_eq!(page.post(json!({"action": "check", "item": slip["item"], "answer": "limes"}))["meant"], "lime");
    slip["confirmed"] = true.into();
    page.post(slip);
    page.finish();
    assert_eq!(desk.decided("out.csv"), ["0=1", "1=B-", "2=glasses", "3=lime", "4=lmie"]);
    desk.output_of(&format!("{label} --known-labels out.csv --to again.csv"));
    assert_eq!(desk.read("again.csv"), desk.read("out.csv"));
}

#[test]
fn a_corrected_source_beats_its_copy_and_the_last_copy_is_kept() {
    let desk = Desk::shop(4);
    let label = format!("{LABEL} --known-labels mine.csv");
    desk.put("mine.csv", "image,answer\n0.png,plum\n3.png,plum\n");
    desk.output_of(&format!("{label} --to first.csv"));
    Page::open(&desk, "first.csv").pick("1.png", "melon");
    desk.put("mine.csv", "image,answer\n0.png,pear\n");
    desk.relabel(&label, "first.csv");
    assert_eq!(desk.decided("first.csv"), ["0=pear", "1=melon"]);

    let label = format!("{LABEL} --known-labels first.csv.run");
    desk.output_of(&format!("{label} --to second.csv"));
    Page::open(&desk, "second.csv").pick("2.png", "kiwi");
    Page::open(&desk, "first.csv").pick("1.png", "mango").pick("2.png", "quince");
    desk.relabel(&label, "second.csv");
    fs::remove_dir_all(desk.at("first.csv.run")).unwrap();
    desk.relabel(LABEL, "second.csv");
    assert_eq!(desk.decided("second.csv"), ["0=pear", "1=mango", "2=quince"]);
    desk.refuses("report second.csv.run --to second.csv", "may hold corrections");
}

#[test]
fn a_review_follows_a_reworded_question_but_not_another_one() {
    let desk = Desk::shop(4);
    desk.output_of(&format!("{LABEL} --choices choices.txt --to out.csv"));
    Page::open(&desk, "out.csv").pick("0.png", "green").pick("1.png", Value::Null).pick("0.png", "blue");
    desk.rename("votes.csv", "other.csv");
    let reworded = "label --data photos --question Hue? --voter other.csv";
    desk.refuses(&format!("{reworded} --known-labels out.csv --to new.csv"), "only if both mean the same");
    desk.put("copy.jsonl", &desk.read("out.csv.run/review/labels.jsonl"));
    for (at, source) in
        ["out.csv --choices choices.txt", "out.csv.run/review/labels.jsonl", "copy.jsonl"].iter().enumerate()
    {
        let said = desk.output_of(&format!("{reworded} --known-labels {source} --to {at}.csv"));
        assert!(said.contains("warning") && said.contains("another question"), "{said}");
        assert_eq!(desk.decided(&format!("{at}.csv")), ["0=blue", "1="]);
    }
    desk.relabel(&format!("{reworded} --choices choices.txt"), "out.csv");
    let page = Page::open(&desk, "out.csv");
    page.post(json!({"action": "undo"}));
    page.finish();
    assert_eq!(desk.decided("out.csv"), ["0=green", "1="]);

    desk.put("shapes.txt", "round\nsquare\n");
    fs::remove_file(desk.at("out.csv")).unwrap();
    let other = "label --data photos --question Shape? --voter other.csv --choices shapes.txt";
    desk.refuses(&format!("{other} --to out.csv"), "with other answers; choose another --to");
    for number in 0..4 {
        desk.photograph("june", 30 + number);
        desk.rename(&format!("june/{}.png", 30 + number), &format!("photos/{number}.png"));
    }
    desk.refuses(&format!("{reworded} --known-labels copy.jsonl --to june.csv"), "none of its decisions");
}
