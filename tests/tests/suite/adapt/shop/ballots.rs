//! A ballot belongs to a voter's weights and a row's content, and serves later runs.

use super::{Desk, LABEL};
use crate::adapt::LIMIT;
use crate::review_page::Page;
use quorum_coordinator::ledger::Ledger;
use quorum_tests::Cluster;
use serde_json::Value;
use std::fs;

const SIGLIP: &str = "label --question Colour? --choices choices.txt --voter siglip";

#[test]
fn a_changed_folder_costs_only_the_new_photograph_and_a_changed_model_all() {
    let desk = Desk::shop(6);
    let label = format!("{SIGLIP} --data photos");
    desk.output_of(&format!("{label} --to old.csv"));
    fs::remove_file(desk.at("photos/1.png")).unwrap();
    desk.rename("photos/0.png", "photos/z0.png");
    desk.photograph("photos", 10);
    let notes = Page::open(&desk, "old.csv").pick("z0.png", "blue").notes.clone();
    assert!(["`1.png`", "`z0.png`", "`10.png`", "review 5 images"].iter().all(|part| notes.contains(part)), "{notes}");
    desk.output_of(&format!("{label} --to fresh.csv"));
    desk.put("same.csv", "");
    desk.rename("old.csv.run", "same.csv.run");
    for (flag, to) in
        [("--known-labels same.csv.run", "a.csv"), ("--set teacher.run=same.csv.run", "b.csv"), ("", "same.csv")]
    {
        let said = desk.output_of(&format!("{label} {flag} --to {to}"));
        assert!(said.contains("keeps its answers to 5 rows") && said.contains("\n1 question"), "{said}");
        assert_eq!(desk.cells(to, "voter1_siglip"), desk.cells("fresh.csv", "voter1_siglip"));
    }
    desk.rename("clip", "siglip");
    let said = desk.relabel(&label, "same.csv");
    assert!(said.contains("its files have changed") && said.contains("\n6 questions"), "{said}");
    assert_eq!(desk.decided("same.csv"), ["0=blue"]);
}

#[test]
fn unfinished_work_outlasts_a_changed_folder() {
    let desk = Desk::shop(6);
    let label = format!("{SIGLIP} --voter clip --data photos");
    // A file in the place of its directory fails the second voter.
    fs::create_dir(desk.at("out.csv.work")).unwrap();
    desk.put("out.csv.work/label.lock", "");
    desk.put("out.csv.work/voter-2", "");
    desk.refuses(&format!("{label} --to out.csv"), "the answers so far are kept");
    fs::remove_file(desk.at("out.csv.work/voter-2")).unwrap();
    desk.rename("photos/0.png", "photos/z0.png");
    desk.photograph("photos", 10);
    let said = desk.output_of(&format!("{label} --to out.csv"));
    assert!(said.contains("siglip votes\n1 question"), "{said}");
    desk.output_of(&format!("{label} --to fresh.csv"));
    assert_eq!(desk.read("out.csv"), desk.read("fresh.csv"));
}

#[test]
fn a_run_votes_with_its_review_on_renamed_photographs() {
    let desk = Desk::shop(3);
    desk.output_of(&format!("{LABEL} --to old.csv"));
    Page::open(&desk, "old.csv").pick("1.png", "teal");
    desk.rename("photos/0.png", "photos/z0.png");
    let said = desk.output_of("label --data photos --question Colour? --voter old.csv.run --to new.csv");
    assert!(said.contains("to make it final, give --known-labels"), "{said}");
    assert_eq!(Vec::from_iter(desk.cells("new.csv", "label").into_values()), ["red", "teal", "blue"]);
}

#[test]
fn corrections_reach_later_weeks_without_their_photographs() {
    let desk = Desk::shop(24);
    desk.output_of(&format!("{SIGLIP} --data photos --to 1.csv"));
    desk.resave("1.csv", |line| {
        if super::number(&line["image"]) % 3 == 1 {
            line.insert("label".into(), "teal".into());
        }
    });
    desk.rename("photos", "archive");
    for week in 2..=3 {
        (0..6).for_each(|number| desk.photograph(&format!("week{week}"), 66 * week + number));
        desk.output_of(&format!("{SIGLIP} --data week{week} --known-labels {}.csv --to {week}.csv", week - 1));
        fs::remove_dir_all(desk.at(&format!("{}.csv.run", week - 1))).unwrap();
    }
    assert!(desk.decided("3.csv").is_empty());
    let written = desk.read("3.csv");
    Page::open(&desk, "3.csv").finish();
    assert_eq!(desk.read("3.csv"), written);
    let train = "train --model model --data week2 --question Colour? --choices choices.txt --voter siglip";
    desk.output_of(&format!("{train} --known-labels 3.csv --answers-only --out trained"));
    for (run, voter) in [("3.csv.run", 0), ("trained", 1)] {
        let history = Ledger::inspect(&desk.at(run).join("ledger.db")).unwrap();
        let rows: Vec<Value> = serde_json::from_str(&history.meta["earlier_rows"]).unwrap();
        assert_eq!(rows.iter().filter(|row| row["ballots"][voter]["features"].is_string()).count(), 30);
        assert_eq!(rows.iter().filter(|row| row["label"]["answer"] == "teal").count(), 8);
    }
    desk.output_of(&format!("{SIGLIP} --data archive --known-labels 3.csv --to back.csv"));
    assert_eq!(desk.decided("back.csv").len(), 8);
    for (number, label) in desk.cells("3.csv", "label") {
        assert_eq!(label == "teal", number % 3 == 1, "{written}");
    }
}

#[test]
fn a_long_list_gets_leases_that_fit_into_a_message() {
    let desk = Desk::shop(64);
    desk.put("choices.txt", &String::from_iter((0..800).map(|number| format!("kind{number}x\n"))));
    let said = desk.output_of(&format!("{SIGLIP} --data photos --set cluster.max_message_bytes=1500000 --to out.csv"));
    assert!(said.contains("answered 64 of 64 rows"), "{said}");
}

#[test]
fn an_interrupted_training_command_with_voters_can_be_repeated() {
    let desk = Desk::shop(6);
    let train = "train --model model --data photos --question Colour? --choices choices.txt --voter votes.csv --out \
                 run --set run.epochs=1";
    let run = Cluster::spawn(&desk.at("run"), &mut desk.command(&format!("{train} --workers 0")));
    run.wait_for("its ledger", LIMIT, |dir| dir.join("ledger.db").exists().then_some(()));
    run.kill();
    desk.output_of(train);
    desk.refuses(train, "already holds a run");
}
