//! Rewards, grades and training responses of objects, with values worked out by hand.

use super::*;
use crate::evaluate::Evaluation;
use crate::outcome::{Outcome, TestRows};
use crate::reward::{Use, blanks, use_of};
use quorum_core::vote::{VoteRecord, VoteRule};
use quorum_model::Checkpoint;
use serde_json::json;

fn schema() -> Schema {
    let fields = json!({
        "shop": {"type": "string"},
        "total": {"type": ["number", "null"]},
        "marks": {"type": "array", "items": {"enum": ["stamp", "tear"]}},
    });
    Schema::parse(&json!({"properties": fields}).to_string()).unwrap()
}

fn read(texts: &[&str]) -> Vec<CellLabels> {
    read_answers(&schema(), &Vec::from_iter(texts.iter().map(|text| Some(text.to_string()))))
}

/// The vote of one response.
fn label(text: &str) -> VoteRecord {
    vote_by_field(&schema(), &read(&[text]), &VoteRule { min_votes: 1, ..VoteRule::default() })
}

/// The rewards in sixths, and what becomes of the group.
fn reward(texts: &[&str], teacher: Option<&str>) -> (Vec<i32>, Use) {
    let mut config = RunConfig::default();
    config.teacher.samples = if teacher.is_some() { 4 } else { 0 };
    let vote = vote_by_field(&schema(), &read(texts), &config.vote);
    let responses = blanks(&config, TaskKind::Train, texts.len() as u32);
    let taught = teacher.map(label);
    let due =
        Due { source: None, step: 0, row: 0, responses: &responses, vote: &vote, taught: taught.as_ref(), label: None };
    let rewards = reward_by_field(&config, &schema(), &due);
    (rewards.iter().map(|reward| (6.0 * reward).round() as i32).collect(), use_of(&config, &vote, &rewards))
}

/// No two are the same object.
const GROUP: [&str; 5] = [
    r#"{"shop": "Acme Ltd", "total": 9.5, "marks": ["stamp"]}"#,
    "```json\n{\"marks\": [\"stamp\"],\n \"total\": \"$9.50\", \"shop\": \"Bolt\"}\n```",
    r#"{"shop": "ACME LTD.", "total": 95, "marks": ["stamp", "tear"]}"#,
    r#"{"shop": "Cove", "total": null}"#,
    r#"{"shop": "Acme Ltd", "total": 9."#,
];

#[test]
fn a_response_is_rewarded_for_the_share_of_its_fields_that_match_the_majority() {
    assert_eq!(reward(&GROUP, None), (vec![6, 4, 3, 0, 0], Use::Teaches));
    let vote = vote_by_field(&schema(), &read(&GROUP), &VoteRule::default());
    let agreement = ["shop", "total", "marks: stamp", "marks: tear"].map(|name| vote.fields[name].agreement);
    assert_eq!(agreement, [0.4, 0.4, 0.6, 0.4]);
    assert!((vote.agreement - 1.3 / 3.0).abs() < 1e-6, "{vote:?}");
    assert_eq!(vote.missing, 1, "{vote:?}");
}

#[test]
fn a_tie_rewards_nobody_for_its_field_and_a_group_without_objects_is_dropped() {
    let tied = [r#"{"shop": "A", "total": 1}"#, r#"{"shop": "B", "total": 1}"#];
    assert_eq!(reward(&tied, None), (vec![2, 2], Use::Flat));
    assert_eq!(reward(&["Acme", "Acme", "{}"], None).1, Use::Dropped);
}

#[test]
fn a_value_may_spell_a_special_token() {
    assert_eq!(read(&[r#"{"shop": "a<|im_end|>b <s>"}"#])[0][0].as_deref(), Some("a<|im_end|>b <s>"));
}

#[test]
fn the_commonest_spelling_wins_and_keeps_its_markup() {
    let elect = |shops: &[&str]| {
        let mut data = RunConfig::default().data;
        data.schema = r#"{"properties": {"shop": {"type": "string"}}}"#.into();
        let schema = Schema::load(&(&data).into()).unwrap();
        let answers = Vec::from_iter(shops.iter().map(|shop| Some(json!({"shop": shop}).to_string())));
        let vote = vote_by_field(&schema, &read_answers(&schema, &answers), &VoteRule::default());
        vote.fields["shop"].clusters[0].example.clone()
    };
    assert_eq!(elect(&["ACME", "Acme", "Acme"]), "Acme");
    assert_eq!(elect(&["a<s>"]), "a<s>");
}

#[test]
fn null_wins_only_with_a_majority() {
    let reward_totals = |totals: &str, teacher| {
        let texts = Vec::from_iter(totals.split(' ').map(|total| format!(r#"{{"total": {total}}}"#)));
        reward(&Vec::from_iter(texts.iter().map(String::as_str)), teacher).0
    };
    assert_eq!(reward_totals("null null null 1 1 2 3", None), [0, 0, 0, 2, 2, 0, 0]);
    assert_eq!(reward_totals("null null 1 2", None), [0; 4]);
    assert_eq!(reward_totals("null null 1 1", None), [0; 4]);
    assert_eq!(reward_totals("null null null 1 2", None), [2, 2, 2, 0, 0]);
    assert_eq!(reward_totals("null null 1 2", Some(r#"{"total": null}"#)), [6, 6, 0, 0]);
}

#[test]
fn the_voters_labels_outrank_the_majority_and_a_field_without_one_does_not_count() {
    assert_eq!(reward(&GROUP, Some(r#"{"shop": "Cove", "total": 95}"#)), (vec![0, 0, 3, 3, 0], Use::Teaches));
    assert_eq!(reward(&GROUP, Some("{}")), (vec![], Use::Dropped));
}

#[test]
fn fields_are_graded_by_type_and_only_where_they_have_a_label() {
    let graded = grade::grade(&schema(), &read(&GROUP), Some(r#"{"total": 9.5, "marks": ["stamp"]}"#));
    let names = Vec::from_iter(graded.fields.iter().map(|field| field.name.as_str()));
    assert_eq!(names, ["total", "marks"]);
    assert_eq!(graded.correct, [true, true, false, false, false]);
    assert_eq!((graded.valid, graded.vote_correct), (Some(3), true));
    assert_eq!(graded.fields[0].graded.answers[3].as_deref(), Some("null"));
}

#[test]
fn an_evaluation_tells_the_gain_in_format_from_that_in_content() {
    let truth = r#"{"shop":"Acme","total":1.0}"#;
    let evaluate = |responses: [&str; 2]| {
        let mut evaluation = Evaluation::default();
        for (index, response) in (0..).zip(responses) {
            for kind in TaskKind::EVALUATION {
                evaluation.add(index, index.into(), kind, grade::grade(&schema(), &read(&[response]), Some(truth)));
            }
        }
        evaluation
    };
    let half = r#"{"shop": "Acme", "total": 2, "marks": []}"#;
    let before = evaluate([half, "Acme"]);
    let after = evaluate([half, r#"{"shop": "acme", "total": 1, "marks": []}"#]);
    let metrics = after.metrics(2).unwrap();
    assert_eq!((metrics.greedy, metrics.vote, metrics.n, metrics.valid), (0.75, 0.75, 2, Some(1.0)));
    assert_eq!(Vec::from_iter(metrics.fields.iter().map(|field| field.greedy)), [1.0, 0.5]);
    assert_eq!((after.lines().lines().count(), after.tails().count()), (4, 4));

    let gains = before.gain(&after).unwrap();
    assert_eq!(
        [gains.greedy, gains.valid.unwrap(), gains.where_valid.unwrap()].map(|gain| gain.change),
        [0.5, 0.5, 0.0]
    );
    let conclude = |gains: Option<_>| Outcome::from_gains(1, gains.unwrap(), TestRows { count: 2, trained_on: 0 });
    assert_eq!(conclude(Some(gains)).level, crate::outcome::Level::NotMeasured);
    assert!(conclude(Some(gains)).evidence.contains("valid JSON rose by 50.0 points"));
    assert!(conclude(after.gain(&before)).evidence.contains("valid JSON has fallen by 50.0 points"));
    let never_valid = conclude(evaluate(["Acme"; 2]).gain(&after));
    assert!(never_valid.finding.contains("does not show whether it reads better"), "{never_valid:?}");
}

#[test]
fn only_the_tokens_of_doubtful_fields_are_masked() {
    for family in ["smolvlm", "qwen2_5_vl"] {
        let dir = format!("{}/../../tests/fixtures/{family}", env!("CARGO_MANIFEST_DIR"));
        let model = Checkpoint::open(dir.as_ref()).unwrap().processor;
        let mut vote = label(r#"{"marks": ["tear", "stamp"], "shop": "Café \"Zoë\""}"#);
        let learned = |vote: &VoteRecord| {
            let response = teach::write_response(&schema(), vote, &model).unwrap();
            assert_eq!(response.text, r#"{"shop": "Café \"Zoë\"", "total": null, "marks": ["stamp", "tear"]}"#);
            let kept = (0..).zip(&response.tokens).filter(|(index, _)| !response.masked.contains(index));
            let kept = Vec::from_iter(kept.map(|(_, token)| *token));
            assert_eq!(kept.last(), model.stop_tokens().first());
            model.decode(&kept, true).unwrap().replace(' ', "")
        };
        assert_eq!(learned(&vote), r#"{"shop":"Café\"Zoë\"","total":"marks":["stamp","tear"]}"#, "{family}");
        vote.fields.get_mut("shop").unwrap().outcome = quorum_core::vote::Outcome::BelowThreshold;
        assert_eq!(learned(&vote), r#"{"shop":"total":"marks":["stamp","tear"]}"#, "{family}");
    }
}

#[test]
fn a_list_is_rewarded_by_its_f1_with_a_majority_that_no_response_has() {
    let schema = Schema::parse(r#"{"properties": {"n": {"type": "array", "items": {"type": "string"}}}}"#).unwrap();
    let config = RunConfig::default();
    let reward = |lists: &[&str]| {
        let answers = Vec::from_iter(lists.iter().map(|list| Some(format!("{{\"n\": {list}}}"))));
        let vote = vote_by_field(&schema, &read_answers(&schema, &answers), &config.vote);
        let responses = blanks(&config, TaskKind::Train, lists.len() as u32);
        let due = Due { source: None, step: 0, row: 0, responses: &responses, vote: &vote, taught: None, label: None };
        reward_by_field(&config, &schema, &due)
    };
    assert_eq!(reward(&["[1]", "[2, 3]", "[1, 2, 3, 4, 5]", "[1, 2, 3"]), [0.5, 0.8, 0.75, 0.0]);
    assert!(reward(&["[]", "[1]", "[2]"]).is_empty());
    assert_eq!(reward(&["[]", "[]", "[2]"]), [1.0, 1.0, 0.0]);
}
