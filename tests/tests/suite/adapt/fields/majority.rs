//! The vote is no worse than a plain majority, known labels count in proportion, and the commands say what they know.

use super::{LABEL, Project, column, write_table};
use crate::review_page::Page;
use quorum_core::seed::Stream;
use serde_json::{Value, json};
use std::fs;

const THREE: &str = "--voter a.jsonl --voter b.jsonl --voter c.jsonl";
const PAIR: &str = "--voter a.jsonl --voter b.jsonl";

/// `photos/` has this many images of one pixel.
fn project_with(images: usize, fields: Value) -> Project {
    let project = super::project_with(0, fields);
    for row in 0..images {
        let [low, high, ..] = row.to_le_bytes();
        let image = image::RgbImage::from_pixel(1, 1, image::Rgb([low, high, 0]));
        image.save(project.at(&format!("photos/{row:03}.png"))).unwrap();
    }
    project
}

fn write_rows(project: &Project, name: &str, rows: impl IntoIterator<Item = usize>, fields: impl Fn(usize) -> Value) {
    let line = |row: usize| {
        let mut line = fields(row);
        line["image"] = format!("{row:03}.png").into();
        format!("{line}\n")
    };
    fs::write(project.at(name), String::from_iter(rows.into_iter().map(line))).unwrap();
}

fn count_wrong(project: &Project, file: &str, field: &str, truth: impl Fn(usize) -> Value) -> usize {
    project.column(file, field).iter().enumerate().filter(|(row, label)| **label != truth(*row)).count()
}

fn draw(name: &str, seed: u64, row: usize) -> f64 {
    Stream::named(name, &[seed]).uniform(row as u64)
}

/// The words of the line of a table that begins with this one.
fn find_line<'a>(said: &'a str, first: &str) -> Vec<&'a str> {
    said.lines().find(|line| line.starts_with(&format!("{first} "))).expect(said).split_whitespace().collect()
}

#[test]
fn one_voters_false_alarms_do_not_become_labels() {
    let project = project_with(200, json!({"void": {"type": "boolean"}}));
    for seed in 0..3 {
        let is_void = |row| draw("truth", seed, row) < 0.02;
        let says = |voter, false_alarms, row| draw(voter, seed, row) < if is_void(row) { 0.8 } else { false_alarms };
        let voters = [("a.jsonl", 0.005), ("b.jsonl", 0.005), ("c.jsonl", 0.1)];
        for (voter, false_alarms) in voters {
            write_rows(&project, voter, 0..200, |row| json!({"void": says(voter, false_alarms, row)}));
        }
        project.output_of(&format!("{LABEL} {THREE} --to {seed}.jsonl"));
        let majority = |row| json!(voters.iter().filter(|(voter, rate)| says(voter, *rate, row)).count() > 1);
        assert_eq!(count_wrong(&project, &format!("{seed}.jsonl"), "void", majority), 0);
    }
}

#[test]
fn two_voters_that_see_nothing_beat_one_that_invents_and_a_table_says_so() {
    let marks = json!({"type": "array", "items": {"enum": ["stamp", "tear"]}});
    let project = project_with(200, json!({"tip": {"type": ["number", "null"]}, "marks": marks}));
    let truth = |_| json!({"tip": null, "marks": []});
    write_rows(&project, "a.jsonl", 0..200, truth);
    write_rows(&project, "b.jsonl", 0..200, truth);
    let invent = |row| if row % 10 == 3 { json!({"tip": row, "marks": ["tear"]}) } else { truth(row) };
    write_rows(&project, "c.jsonl", 0..200, invent);
    let said = project.output_of(&format!("{LABEL} {THREE} --to out.jsonl"));
    assert_eq!(count_wrong(&project, "out.jsonl", "tip", |_| Value::Null), 0);
    assert_eq!(count_wrong(&project, "out.jsonl", "marks", |_| json!([])), 0);
    assert!((0.6..0.7).contains(&column(&project, "out.jsonl", "tip_confidence")[3].as_f64().unwrap()));
    assert!(!said.contains("warning"), "{said}");
    assert_eq!(find_line(&said, "tip"), ["tip", "90", "%", "20", "agreement", "0.33", "0.33", "0.33"]);
    assert_eq!(find_line(&said, "marks")[..4], ["marks", "95", "%", "20"]);
}

#[test]
fn a_sheet_with_only_corrections_changes_no_other_row() {
    let kinds = ["apple", "pear", "plum", "kiwi", "lime", "date"];
    let project = project_with(640, json!({"kind": {"enum": kinds}}));
    for (voter, skill) in [("a.jsonl", 0.84), ("b.jsonl", 0.79), ("c.jsonl", 0.72)] {
        let typo = |row| if draw(voter, 0, row) < skill { 0 } else { 1 + (5.0 * draw(voter, 1, row)) as usize };
        write_rows(&project, voter, 0..640, |row| json!({"kind": kinds[(row + typo(row)) % 6]}));
    }
    project.output_of(&format!("{LABEL} {THREE} --to out.jsonl"));
    let count_errors = || count_wrong(&project, "out.jsonl", "kind", |row| json!(kinds[row % 6]));
    let before = count_errors();
    project.output_of("review out.jsonl --csv sheet.csv --rows 70");

    let mut sheet = csv::Reader::from_path(project.at("sheet.csv")).unwrap();
    let mut filled = vec![["item", "pseudo_label", "answer", "chosen", "sheet"].join(",")];
    let mut corrections = 0;
    for line in sheet.records().map(Result::unwrap) {
        let right = kinds[line[8][..3].parse::<usize>().unwrap() % 6];
        let answer = if &line[3] == right { "" } else { right };
        corrections += usize::from(!answer.is_empty());
        filled.push([&line[0], &line[3], answer, &line[6], &line[7]].join(","));
    }
    fs::write(project.at("sheet.csv"), filled.join("\n")).unwrap();
    let said = project.output_of("review out.jsonl --csv sheet.csv");
    assert!(corrections > 10, "{said}");
    assert!(said.contains("no fair sample") && !said.contains("spot checks"), "{said}");
    assert_eq!(count_errors(), before - corrections);
}

/// Each of two voters reads one field rightly, and errs on every other row of the other.
fn label_with_specialists(more: &str) -> (Project, String) {
    let project = project_with(100, json!({"shop": {"type": "string"}, "total": {"type": "integer"}}));
    let typo = |row: usize| 1000 * (row % 2);
    write_rows(&project, "a.jsonl", 0..100, |row| json!({"shop": format!("S{row}"), "total": row + typo(row)}));
    write_rows(&project, "b.jsonl", 0..100, |row| json!({"shop": format!("S{}", row + typo(row)), "total": row}));
    let said = project.output_of(&format!("{LABEL} {PAIR} --to out.csv {more}"));
    (project, said)
}

fn read_truth(row: usize) -> Value {
    json!({"shop": format!("S{row}"), "total": row})
}

#[test]
fn known_documents_weigh_the_voters_by_field_and_one_changes_nothing() {
    let (project, said) = label_with_specialists("");
    assert_eq!(said.matches("cannot tell which voter").count(), 1, "{said}");
    let label = |known: usize| {
        write_rows(&project, "known.jsonl", 100 - known..100, read_truth);
        let said = project.output_of(&format!("{LABEL} {PAIR} --known-labels known.jsonl --to {known}.jsonl"));
        let wrong = ["shop", "total"]
            .map(|field| count_wrong(&project, &format!("{known}.jsonl"), field, |row| read_truth(row)[field].clone()));
        (wrong, said)
    };
    // Ties favour neither voter.
    let (wrong, said) = label(1);
    assert!(wrong.iter().all(|wrong| (15..35).contains(wrong)), "{wrong:?}");
    assert!(said.contains("changed the label of 0 other"), "{said}");
    let (wrong, said) = label(20);
    assert_eq!(wrong, [0, 0], "{said}");
    assert_eq!(find_line(&said, "shop")[..6], ["shop", "50", "%", "50", "known", "labels"]);
}

#[test]
fn the_review_lists_what_a_decision_changed_and_grades_the_voters() {
    let (project, _) = label_with_specialists("--runner-up");
    let page = Page::start(&mut project.command("review out.csv --random 1"));
    let mut state = page.state();
    let mut fixed = 0;
    for _ in 0..80 {
        let shown = &state["row"];
        let row = shown["name"].as_str().unwrap()[..3].parse().unwrap();
        let field = shown["fields"].as_array().unwrap().iter().find(|field| field["item"] == shown["item"]).unwrap();
        let answer = read_truth(row)[field["name"].as_str().unwrap()].to_string().replace('"', "");
        state = page.post(json!({"action": "label", "item": shown["item"], "answer": answer}));
        let changed = state["changed"]["labels"].as_array().unwrap();
        assert_eq!(state["changed"]["count"], changed.len());
        fixed += changed
            .iter()
            .filter(|one| one["from"].as_str().unwrap().len() > one["to"].as_str().unwrap().len())
            .count();
    }
    assert!(fixed > 15, "{fixed}");
    let [shop, total] = [0, 1].map(|field| &state["spot_checks"][field]);
    assert_eq!(shop["checked"].as_u64().unwrap() + total["checked"].as_u64().unwrap(), 80);
    assert_eq!(
        [&shop["right_by_voter"]["a.jsonl"], &total["right_by_voter"]["b.jsonl"]],
        [&shop["checked"], &total["checked"]]
    );
    assert!(shop["right_by_voter"]["b.jsonl"].as_u64() < shop["right"].as_u64(), "{shop}");
    page.finish();
    drop(page);

    // The updated file and an export agree on the runner-ups, of which a person's labels have none.
    project.output_of("export out.csv --to again.csv");
    assert_eq!(project.read("out.csv"), project.read("again.csv"));
    project.output_of("export out.csv --to again.jsonl");
    let lines = project.lines("again.jsonl");
    let disputed = lines.iter().skip(1).step_by(2).find(|line| line["total_confidence"] != 1.0).unwrap();
    assert_eq!(disputed["total_runner_up"], (disputed["total"].as_u64().unwrap() + 1000).to_string());
    assert_eq!(lines[0]["total_runner_up"], Value::Null);
    let said = project.output_of("review out.csv --csv sheet.csv");
    assert_eq!(find_line(&said, "all")[1], "80");
    assert!(said.contains("” → “"), "{said}");
}

#[test]
fn a_lone_voter_has_no_doubt_to_show_unless_it_gives_confidences() {
    let project = project_with(4, json!({"shop": {"type": "string"}, "total": {"type": "integer"}}));
    write_rows(&project, "a.jsonl", 0..4, read_truth);
    let said = project.output_of(&format!("{LABEL} --voter a.jsonl --to out.jsonl"));
    assert_eq!(said.matches("no doubt to show").count(), 1, "{said}");
    assert!(!project.read("out.jsonl").contains("runner_up"));
    let page = Page::start(&mut project.command("review out.jsonl"));
    assert!(page.notes.contains("add a second --voter"), "{}", page.notes);
    assert!(page.state()["advice"].as_str().unwrap().contains("no doubt to show"));

    let with_doubt = |row| json!({"shop": "Acme", "shop_confidence": 0.8, "total": row});
    write_rows(&project, "b.jsonl", 0..4, with_doubt);
    let said = project.output_of(&format!("{LABEL} --voter b.jsonl --to partly.jsonl"));
    assert!(said.contains("to find them (for `total`)"), "{said}");
}

#[test]
fn a_confidence_breaks_a_tie_but_not_a_majority_and_a_text_keeps_its_stop() {
    let project = project_with(2, json!({"place": {"type": "string"}}));
    let unsure = |place: &str| json!({"place": place, "place_confidence": 0.3});
    write_rows(&project, "a.jsonl", 0..2, |_| unsure("Wertheim a. M."));
    write_rows(&project, "b.jsonl", 0..1, |_| unsure("Wertheim a. M."));
    write_rows(&project, "c.jsonl", 0..2, |_| json!({"place": "Bonn"}));
    project.output_of(&format!("{LABEL} {THREE} --to out.jsonl"));
    assert_eq!(column(&project, "out.jsonl", "place"), json!(["Wertheim a. M.", "Bonn"]));
}

#[test]
fn a_blind_voter_wins_no_tie_by_being_certain() {
    let project = super::project_with(24, json!({"total": {"type": "integer"}}));
    let write = |name: &str, cell: fn(usize) -> String| {
        let lines = Vec::from_iter((0..24).map(cell));
        write_table(&project, name, "total;total_confidence", &Vec::from_iter(lines.iter().map(String::as_str)));
    };
    write("a.csv", |row| format!("{row};0.3"));
    write("b.csv", |row| if row < 12 { format!("{row};0.2") } else { format!("{};0.2", row + 100) });
    write("blind.csv", |row| format!("{};1", row + 200));
    project.output_of(&format!("{LABEL} --voter a.csv --voter b.csv --voter blind.csv --to out.jsonl"));
    let totals = column(&project, "out.jsonl", "total");
    assert!(totals.as_array().unwrap().iter().all(|total| total.as_u64().unwrap() < 200), "{totals}");
}

#[test]
fn a_confidence_counts_only_against_its_voter_s_others() {
    let project = super::project_with(3, json!({"total": {"type": "integer"}}));
    write_table(&project, "a.csv", "total;total_confidence", &["11;0.1", "12;0.3", "13;0.3"]);
    write_table(&project, "b.csv", "total;total_confidence", &["1;0.99", "2;0.99", "3;0.99"]);
    project.output_of(&format!("{LABEL} --voter a.csv --voter b.csv --to out.jsonl"));
    assert_eq!(column(&project, "out.jsonl", "total"), json!([1, 12, 13]));
}
