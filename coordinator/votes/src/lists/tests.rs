//! The vote and the score of lists, on small and uneven cases.

use super::*;
use crate::teacher_answer::Ballot;
use quorum_data::schema::{ItemSchema, Schema};
use serde_json::{Value, json};

fn schema() -> ItemSchema {
    let items = json!({"properties": {"name": {"type": "string"}, "price": {"type": "number"}}});
    let schema = json!({"properties": {"items": {"type": "array", "items": items}}});
    Schema::parse(&schema.to_string()).unwrap().fields[0].items().unwrap().clone()
}

/// A list from items such as `tea:3`, or `tea` without the key `price`.
fn write(items: &str) -> String {
    let to_object = |item: &str| match item.split_once(':') {
        Some((name, price)) => json!({"name": name, "price": price}),
        None => json!({"name": item}),
    };
    Value::from_iter(items.split_whitespace().map(to_object)).to_string()
}

/// The voted items, with those that lost in brackets, and the confidence. A voter that writes `?` abstains.
fn vote_with(lists: &[&str], fixed: &[Option<f32>]) -> String {
    let to_ballot = |items: &&str| match *items {
        "?" => Ballot::abstention("cut off"),
        _ => Ballot { answers: vec![(write(items), 1.0)], ..Ballot::default() },
    };
    let ballots = Vec::from_iter(lists.iter().map(to_ballot));
    let reader = ListReader::new(&schema(), &[&ballots], fixed);
    let cast = Vec::from_iter(ballots.iter().enumerate().flat_map(|(voter, ballot)| reader.read(voter, ballot)));
    let voted = VotedList::new(&reader.schema, &cast).unwrap();
    let mut shown = String::new();
    for item in &voted.items {
        let cells = reader.schema.columns().iter().map(|column| item.find_winner(column).map_or("?", |won| &won.0));
        let text = Vec::from_iter(cells).join(":");
        shown += &if item.is_kept { format!("{text} ") } else { format!("({text}) ") };
    }
    format!("{shown}{:.2}", voted.measure_confidence())
}

fn vote(lists: &[&str]) -> String {
    vote_with(lists, &vec![None; lists.len()])
}

#[test]
fn three_wrong_lists_give_the_right_one_in_any_order() {
    let mut lists = ["tea:3 milk:9 bun:4", "milk:2 bun:4", "tea:3 milk:2 bum:4 total:99"];
    for _ in 0..3 {
        assert_eq!(vote(&lists), "tea:3 milk:2 bun:4 (total:99) 0.67");
        lists.rotate_left(1);
    }
}

#[test]
fn a_row_keeps_its_votes_where_the_order_is_open() {
    let voted = vote(&["a:1 b:2 z:9", "a:1 c:3 z:9", "a:1 b:2 c:3 z:9 u:5 v:6 w:7"]);
    assert!(voted.contains(" b:2 ") && voted.contains(" c:3 "), "{voted}");
    assert_eq!(vote(&["a:1 b:2 c:3", "c:3 b:2 a:1"]), "a:1 b:2 c:3 1.00");
}

#[test]
fn equal_rows_stay_apart_and_half_of_the_voters_keep_a_row() {
    assert_eq!(vote(&["tea:3 tea:3", "Tea:3.00 TEA:$3", "tea:3 tea:3"]), "tea:3 tea:3 1.00");
    assert_eq!(vote(&["tea:3 tea:3", "tea:3"]), "tea:3 tea:3 0.50");
    assert_eq!(vote_with(&["tea:3 bun:4", "tea:5"], &[None, Some(0.6)]), "tea:5 (bun:4) 0.60");
}

#[test]
fn a_failure_is_neither_an_empty_list_nor_an_absent_cell() {
    assert_eq!(vote(&["tea:3", "", ""]), "(tea:3) 0.67");
    assert_eq!(vote(&["tea:3", "?", "?"]), "tea:3 0.33");
    assert_eq!(vote(&["tea:3", "tea:", "tea:"]), "tea:null 0.67");
    assert_eq!(vote(&["tea:3", "tea:3O", "tea:illegible"]), "tea:3 0.33");
    assert_eq!(vote(&["tea:1.234", "tea:1.234"]), "tea:? 0.00");
}

#[test]
fn each_voters_column_has_its_own_format() {
    assert_eq!(vote(&["a:1,50 b:2,25 c:1.234", "a:1.50 b:2.25 c:1,234"]), "a:1.5 b:2.25 c:1234 1.00");
}

#[test]
fn rows_that_share_a_cell_survive_when_each_voter_misses_another() {
    let mut lists = ["bun:1 egg:1 tea:1", "milk:1 egg:1 tea:1", "milk:1 bun:1 tea:1"];
    for _ in 0..2 {
        for _ in 0..3 {
            assert_eq!(vote(&lists), "milk:1 bun:1 egg:1 tea:1 0.67", "{lists:?}");
            lists.rotate_left(1);
        }
        lists.reverse();
    }
    assert_eq!(vote(&["b:1 a:1 c:1", "a:1 c:1 b:1", "a:1 b:1 c:1"]), "a:1 b:1 c:1 1.00");
}

#[test]
fn swapped_cells_do_not_beat_two_voters_that_differ_only_in_order() {
    let mut lists = ["ham:5 egg:2", "ham:2 egg:5", "egg:2 ham:5"];
    for _ in 0..3 {
        let voted = vote(&lists);
        assert!(voted.contains("ham:5 ") && voted.contains("egg:2 "), "{voted}");
        lists.rotate_left(1);
    }
}

#[test]
fn a_cell_has_its_commonest_spelling() {
    assert_eq!(vote(&["TEA:3", "Tea:3", "Tea:3"]), "Tea:3 1.00");
}

#[test]
fn a_voter_without_a_column_is_named_and_can_abstain() {
    let ballots = ["tea", "tea:3"].map(|items| Ballot { answers: vec![(write(items), 1.0)], ..Ballot::default() });
    let reader = ListReader::new(&schema(), &[&ballots], &[None; 2]);
    assert_eq!(Vec::from_iter(reader.notes[1].iter().map(Vec::len)), [1, 0]);
    assert_eq!(vote(&["tea", "tea", "tea:3"]), "tea:null 0.67");
    assert_eq!(vote(&["tea:unknown", "tea:unknown", "tea:3"]), "tea:3 0.33");
}

#[test]
fn another_voters_values_show_a_columns_format() {
    assert_eq!(vote(&["a:1.234 b:2.500", "a:1234 b:2500"]), "a:1234 b:2500 1.00");
    assert_eq!(vote(&[":1.234", ":1234"]), "null:1234 0.50");
}

#[test]
fn a_tie_goes_to_the_closest_text() {
    assert_eq!(vote(&["xoffee:3", "coffex:3", "coffee:3"]), "coffee:3 0.33");
}

#[test]
fn the_score_counts_missing_and_invented_cells_but_not_the_order() {
    let score = |answer: &str, truth: &str| measure_f1(&schema(), Some(&write(answer)), &write(truth));
    assert_eq!(score("b:2 a:1", "a:1 b:2"), 1.0);
    assert_eq!(score("a:1 b:3", "a:1 b:2"), 0.75);
    assert_eq!(score("a:1", "a:1 b:2 c:3"), 0.5);
    assert_eq!(score("a:1 a:1 a:1", "a:1"), 0.5);
    assert_eq!([score("", ""), score("", "a:1"), measure_f1(&schema(), None, "[]")], [1.0, 0.0, 0.0]);
}
