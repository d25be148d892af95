//! `quorum review` and `--known-labels`. The page itself is tested in a browser by tests/compare-page.sh.

use super::voters::{COLOURS, colours};
use super::{ADAPT, LIMIT, Project, ROWS, pseudo_labels, teacher_answers};
use crate::review_page::Page;
use serde_json::{Value, json};
use std::fs;

const LABEL: &str = "label --data rows.jsonl --choices choices.txt --voter siglip";

impl Page {
    pub(super) fn open(project: &Project, run: &str) -> Self {
        Self::start(&mut project.command(&format!("review {run}")))
    }

    fn label_next(&self) -> Value {
        let row = self.state()["row"].take();
        let number: usize = row["name"].as_str().unwrap().trim_start_matches("row ").parse().unwrap();
        self.post(json!({"action": "label", "item": row["item"], "answer": COLOURS[number % 3].to_uppercase()}))
    }
}

fn people(project: &Project, file: &str) -> Vec<(usize, Value)> {
    let rows = project.lines(file).into_iter().enumerate();
    rows.filter(|(_, row)| row["source"] == "a person").map(|(i, mut row)| (i, row["label"].take())).collect()
}

#[test]
fn a_killed_review_loses_nothing_and_its_labels_are_used_without_asking_the_voter_again() {
    let project = Project::new();
    assert!(project.output_of(&format!("{LABEL} --to out.jsonl")).contains("quorum review out.jsonl\n"));
    assert_ne!(project.column("out.jsonl", "label"), colours());
    project.refuses(&format!("{LABEL} --known-labels out.jsonl.run --to new.jsonl"), "nobody has labelled a row");
    let page = Page::open(&project, "out.jsonl");
    project.refuses("review out.jsonl.run", "another `quorum review`");
    let first = page.state();
    let undo = json!({"action": "undo"});
    assert_ne!(page.label_next()["row"], first["row"]);
    assert_eq!(page.send(&undo, "http://127.0.0.1:1", &page.token).0, 403);
    assert_eq!(page.send(&undo, &page.origin, "wrong").0, 401);
    assert_eq!(page.post(undo), first);
    let last = Vec::from_iter((0..9).map(|_| page.label_next())).pop().unwrap();
    drop(page);
    assert_eq!(Page::open(&project, "out.jsonl.run").state(), last);

    let again = project
        .output_of("label --config out.jsonl.run/config.resolved.toml --known-labels out.jsonl.run --to new.jsonl");
    assert!(!again.contains("siglip votes") && again.contains("a person labelled 9 of 24 rows"), "{again}");
    assert_eq!(project.column("new.jsonl", "label"), colours());
    assert_eq!(people(&project, "new.jsonl").len(), 9);
    fs::remove_file(project.at("out.jsonl")).unwrap();
    assert!(!project.output_of(&format!("{LABEL} --to out.jsonl")).contains("siglip votes"));
    assert_eq!(project.read("out.jsonl"), project.read("new.jsonl"));

    // The labels follow their images into other data.
    fs::write(project.at("fewer.jsonl"), String::from_iter(project.read("rows.jsonl").split_inclusive('\n').skip(1)))
        .unwrap();
    let other = project.output_of(
        "label --data fewer.jsonl --choices choices.txt --voter siglip --known-labels out.jsonl.run --to \
         fewer-out.jsonl",
    );
    assert!(!other.contains("siglip votes"), "{other}");
    let moved = people(&project, "new.jsonl").into_iter().filter_map(|(i, label)| Some((i.checked_sub(1)?, label)));
    assert_eq!(people(&project, "fewer-out.jsonl"), Vec::from_iter(moved));
    fs::copy(project.at("fewer.jsonl"), project.at("rows.jsonl")).unwrap();
    assert!(
        Page::open(&project, "out.jsonl").notes.contains("1 row removed or changed since the run, such as `0.png`")
    );
    project.rows("rows.jsonl", |_| json!({"question": "Shape?"}));
    project.refuses("review out.jsonl", "now holds other questions or images");
}

#[test]
fn a_file_a_column_and_class_folders_give_the_same_labels() {
    let project = Project::new();
    let known = [(3, "red"), (4, "green"), (5, "blue")];
    let answer = |i: usize| known.iter().find(|(row, _)| *row == i).map(|(_, answer)| *answer);
    project.rows(
        "rows.jsonl",
        |i| json!({"question": "Colour?", "id": format!("r{i}"), "checked": answer(i), "answer": answer(i)}),
    );
    fs::write(project.at("mine.csv"), "ID;Answer\nr3;Pink\nr4;green\nr5;blue\nr6;\nr99;red\n").unwrap();
    fs::write(
        project.at("truth.csv"),
        String::from_iter(["row,label\n".into()].into_iter().chain((0..ROWS).map(|i| format!("{i},red\n")))),
    )
    .unwrap();
    for (row, folder) in known.into_iter().chain([(6, "unsorted")]) {
        fs::create_dir_all(project.at(&format!("sorted/{folder}"))).unwrap();
        fs::copy(project.at(&format!("{row}.png")), project.at(&format!("sorted/{folder}/copy.png"))).unwrap();
    }
    let label = "label --data rows.jsonl --choices choices.txt --voter truth.csv";
    for (i, source) in ["mine.csv", "checked", "rows.jsonl#checked", "rows.jsonl", "sorted"].into_iter().enumerate() {
        let said = project.output_of(&format!("{label} --known-labels {source} --to {i}.jsonl"));
        assert_eq!(
            people(&project, &format!("{i}.jsonl")),
            known.map(|(row, answer)| (row, json!(answer))),
            "{source}"
        );
        assert!(said.contains("do not spread") && said.contains("such as that of `r99`") == (i == 0), "{said}");
    }
    fs::write(project.at("new.csv"), "id,answer\nr1,teal\nr2,none of these\nr3,red\n").unwrap();
    assert!(
        project
            .output_of(&format!("{label} --known-labels new.csv --to new.jsonl"))
            .contains("check their spelling: teal (1)")
    );
    assert_eq!(people(&project, "new.jsonl")[..2], [(1, json!("teal")), (2, Value::Null)]);
    fs::copy(project.at("0.jsonl"), project.at("copy.jsonl")).unwrap();
    fs::write(project.at("twice.csv"), "id,answer\nr1,red\nr1,blue\n").unwrap();
    fs::write(project.at("numbers.csv"), "id,answer\nr1,1\nr2,2\n").unwrap();
    for (source, expected) in [
        ("copy.jsonl", "was written by a model"),
        ("twice.csv", "is ambiguous"),
        ("numbers.csv", "none of its answers"),
        ("chekced", "the data's columns are"),
        ("mine.csv#verdict", "it has no column verdict"),
    ] {
        project.refuses(&format!("{label} --known-labels {source} --to refused.jsonl"), expected);
    }
    project.refuses(
        "train --model model --data rows.jsonl --known-labels mine.csv",
        "give --voter, --choices or --recipe adapt",
    );
}

#[test]
fn training_takes_up_a_spreadsheet_and_says_so_but_never_sees_labels_for_audits() {
    let project = Project::new();
    let plain = project.train("plain", ADAPT);
    fs::write(project.at("audit.jsonl"), "{\"row\": 1, \"answer\": \"blue\"}\n").unwrap();
    assert!(project.output_of("review plain --csv sheet.csv --rows 8").contains("wrote 8 rows"));
    // Each row's image is a copy of its file.
    let colour = |file: &str| {
        (0..ROWS).find(|i| fs::read(project.at(&format!("{i}.png"))).unwrap() == fs::read(file).unwrap()).unwrap() % 3
    };
    let fill = |(at, line): (usize, &str)| {
        let mut cells = Vec::from_iter(line.split(','));
        if at > 0 {
            let right = ["red", "green", "teal"][colour(cells[1])];
            cells[5] = if cells[3] == right { "OK" } else { right };
        }
        cells.join(",") + "\r\n"
    };
    let filled = String::from_iter(project.read("sheet.csv").lines().enumerate().map(fill));
    fs::write(project.at("sheet.csv"), format!("{filled}bbbbbbbbbbbbbbbb,,,,,red,\n")).unwrap();
    project.refuses("review plain --csv sheet.csv", "line 10");
    fs::write(project.at("sheet.csv"), filled).unwrap();
    for read in ["read 8 new labels", "read 0 new labels"] {
        assert!(project.output_of("review plain --csv sheet.csv").contains(read));
    }

    assert_eq!(project.train("audited", &format!("{ADAPT} --set data.train_labels=audit.jsonl")), plain);
    assert!(project.read("audited.log").contains("only measures the pseudo-labels"));

    let reviewed = format!("{ADAPT} --known-labels plain");
    let weights = project.train("reviewed", &reviewed);
    assert!(weights != plain);
    assert!(project.read("reviewed.log").contains("answered 24 of 24 rows"));
    let by_person =
        Vec::from_iter(teacher_answers(&project.at("reviewed"), "pool").into_iter().filter(|(_, l)| l.is_by_person()));
    for (row, label) in &by_person {
        let response = label.response.as_ref().unwrap();
        assert!(response.is_rewarded, "{label:?}");
        assert!(response.text.to_lowercase().contains(["red", "green", "teal"][*row as usize % 3]), "{label:?}");
    }
    assert_eq!(by_person.len(), 8);
    assert!(pseudo_labels(&project.at("reviewed")).contains(&Some("teal".into())));
    let rows = Vec::from_iter(by_person.iter().map(|(row, _)| row));
    assert_eq!(quorum_tests::report(&project.at("reviewed"))["known_labels"]["by_person"], json!(rows));
    assert!(project.output_of("ledger reviewed rescore").contains("every reward matches"));
    project.output_of("export reviewed --to trained");
    let card = project.read("trained/README.md");
    assert!(
        card.contains("a person labelled 8 of 24 rows")
            && !card.contains("label-free")
            && !card.contains("no label of"),
        "{card}"
    );
    assert!(!card.contains(project.0.path().to_str().unwrap()), "{card}");

    // A run keeps the labels that it began with.
    let run = project.start("killed", &reviewed);
    run.wait_for("its ledger", LIMIT, |dir| (!teacher_answers(dir, "teach").is_empty()).then_some(()));
    run.kill();
    let page = Page::open(&project, "plain");
    page.pick(page.items().keys().next().unwrap(), "plum");
    drop(page);
    assert_eq!(project.train("killed", &reviewed), weights);
    assert!(project.read("killed.log").contains("the known labels have changed"));

    // It says so after its end too.
    std::fs::remove_file(project.at("killed.log")).unwrap();
    assert_eq!(project.train("killed", &reviewed), weights);
    assert!(project.read("killed.log").contains("the known labels have changed"));
}

#[test]
fn known_labels_reach_a_teacher_that_votes_without_a_list() {
    let project = Project::new();
    fs::write(project.at("mine.csv"), "row,answer\n0,red\n1,green\n2,none of these\n").unwrap();
    project.train(
        "run",
        "train --model model --data rows.jsonl --recipe adapt --set teacher.samples=2 --known-labels mine.csv",
    );
    assert_eq!(pseudo_labels(&project.at("run"))[..3], [Some("red".into()), Some("green".into()), None]);
    let response = teacher_answers(&project.at("run"), "pool")[&1].response.clone().unwrap();
    assert!(response.text.to_lowercase().contains("green"), "{response:?}");
}

#[test]
fn the_teachers_run_brings_its_review() {
    let project = Project::new();
    project.output_of(&format!("{ADAPT} --answers-only --out teacher"));
    let page = Page::open(&project, "teacher");
    for row in 0..ROWS {
        page.pick(&format!("row {row}"), COLOURS[(row + 1) % 3]);
    }
    drop(page);
    project.train("student", &format!("{ADAPT} --set teacher.run=teacher"));
    let expected = Vec::from_iter((0..ROWS).map(|row| Some(COLOURS[(row + 1) % 3].to_owned())));
    assert_eq!(pseudo_labels(&project.at("student")), expected);
}
