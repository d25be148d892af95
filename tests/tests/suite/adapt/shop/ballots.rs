//! A ballot belongs to a voter's weights and a row's content, and serves later runs.

use super::{LABEL, Project};
use crate::adapt::LIMIT;
use crate::review_page::Page;
use quorum_store::ledger::Ledger;
use quorum_tests::Cluster;
use serde_json::Value;
use std::fs;

const SIGLIP: &str = "label --question Colour? --choices choices.txt --voter siglip";

#[test]
fn a_changed_folder_costs_only_the_new_photograph_and_a_changed_model_all() {
    let project = Project::shop(6);
    let label = format!("{SIGLIP} --data photos");
    project.output_of(&format!("{label} --to old.csv"));
    fs::remove_file(project.at("photos/1.png")).unwrap();
    project.rename("photos/0.png", "photos/z0.png");
    project.photograph("photos", 10);
    let notes = Page::open(&project, "old.csv").pick("z0.png", "blue").notes.clone();
    assert!(["`1.png`", "`z0.png`", "`10.png`", "review 5 rows"].iter().all(|part| notes.contains(part)), "{notes}");
    project.output_of(&format!("{label} --to fresh.csv"));
    project.put("same.csv", "");
    project.rename("old.csv.run", "same.csv.run");
    for (flag, to) in
        [("--known-labels same.csv.run", "a.csv"), ("--set teacher.run=same.csv.run", "b.csv"), ("", "same.csv")]
    {
        let said = project.output_of(&format!("{label} {flag} --to {to}"));
        assert!(said.contains("keeps its answers to 5 rows") && said.contains(" on 1 row"), "{said}");
        assert_eq!(project.cells(to, "voter1_siglip"), project.cells("fresh.csv", "voter1_siglip"));
    }
    project.rename("clip", "siglip");
    let said = project.relabel(&label, "same.csv");
    assert!(said.contains("its files have changed") && said.contains(" on 6 rows"), "{said}");
    assert_eq!(project.decided("same.csv"), ["0=blue"]);
}

#[test]
fn unfinished_work_outlasts_a_changed_folder() {
    let project = Project::shop(6);
    let label = format!("{SIGLIP} --voter clip --data photos");
    // A file in place of its directory fails the second voter.
    fs::create_dir(project.at("out.csv.work")).unwrap();
    project.put("out.csv.work/label.lock", "");
    project.put("out.csv.work/voter-2", "");
    project.refuses(&format!("{label} --to out.csv"), "the answers so far are kept");
    fs::remove_file(project.at("out.csv.work/voter-2")).unwrap();
    project.rename("photos/0.png", "photos/z0.png");
    project.photograph("photos", 10);
    let said = project.output_of(&format!("{label} --to out.csv"));
    assert!(said.contains("siglip votes on 1 row"), "{said}");
    project.output_of(&format!("{label} --to fresh.csv"));
    assert_eq!(project.read("out.csv"), project.read("fresh.csv"));
}

#[test]
fn a_run_votes_with_its_review_on_renamed_photographs() {
    let project = Project::shop(3);
    project.output_of(&format!("{LABEL} --to old.csv"));
    Page::open(&project, "old.csv").pick("1.png", "teal");
    project.rename("photos/0.png", "photos/z0.png");
    let said = project.output_of("label --data photos --question Colour? --voter old.csv.run --to new.csv");
    assert!(said.contains("to make it final, give --known-labels"), "{said}");
    assert_eq!(Vec::from_iter(project.cells("new.csv", "label").into_values()), ["red", "teal", "blue"]);
}

#[test]
fn corrections_reach_later_weeks_without_their_photographs() {
    let project = Project::shop(24);
    project.output_of(&format!("{SIGLIP} --data photos --to 1.csv"));
    project.resave("1.csv", |line| {
        if super::number(&line["image"]) % 3 == 1 {
            line.insert("label".into(), "teal".into());
        }
    });
    project.rename("photos", "archive");
    for week in 2..=3 {
        (0..6).for_each(|number| project.photograph(&format!("week{week}"), 66 * week + number));
        project.output_of(&format!("{SIGLIP} --data week{week} --known-labels {}.csv --to {week}.csv", week - 1));
        fs::remove_dir_all(project.at(&format!("{}.csv.run", week - 1))).unwrap();
    }
    assert!(project.decided("3.csv").is_empty());
    let written = project.read("3.csv");
    Page::open(&project, "3.csv").finish();
    assert_eq!(project.read("3.csv"), written);
    let train = "train --model model --data week2 --question Colour? --choices choices.txt --voter siglip";
    project.output_of(&format!("{train} --known-labels 3.csv --answers-only --out trained"));
    for (run, voter) in [("3.csv.run", 0), ("trained", 1)] {
        let history = Ledger::inspect(&project.at(run).join("ledger.db")).unwrap();
        let rows: Vec<Value> = serde_json::from_str(&history.meta["earlier_rows"]).unwrap();
        assert_eq!(rows.iter().filter(|row| row["ballots"][voter]["features"].is_string()).count(), 30);
        assert_eq!(rows.iter().filter(|row| row["label"]["answer"] == "teal").count(), 8);
    }
    project.output_of(&format!("{SIGLIP} --data archive --known-labels 3.csv --to back.csv"));
    assert_eq!(project.decided("back.csv").len(), 8);
    for (number, label) in project.cells("3.csv", "label") {
        assert_eq!(label == "teal", number % 3 == 1, "{written}");
    }
}

#[test]
fn a_long_list_gets_leases_that_fit_into_a_message() {
    let project = Project::shop(64);
    project.put("choices.txt", &String::from_iter((0..800).map(|number| format!("kind{number}x\n"))));
    let said =
        project.output_of(&format!("{SIGLIP} --data photos --set cluster.max_message_bytes=1500000 --to out.csv"));
    assert!(said.contains("answered 64 of 64 rows"), "{said}");
}

#[test]
fn an_interrupted_training_command_with_voters_can_be_repeated() {
    let project = Project::shop(6);
    let train = "train --model model --data photos --question Colour? --choices choices.txt --voter votes.csv --out \
                 run --set run.epochs=1";
    let run = Cluster::spawn(&project.at("run"), &mut project.command(&format!("{train} --workers 0")));
    run.wait_for("its ledger", LIMIT, |dir| dir.join("ledger.db").exists().then_some(()));
    run.kill();
    project.output_of(train);
    project.refuses(train, "already holds a run");
}
