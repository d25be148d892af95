//! Fusion with voters that mislead a plain weighted mean.

use super::*;

struct Outcome {
    fuser: Fuser,
    right: f64,
    least_confidence: f32,
}

fn fuse_all(voters: &[&Vec<Ballot>]) -> Outcome {
    let rows = Vec::from_iter((0..voters[0].len()).map(|row| Vec::from_iter(voters.iter().map(|v| v[row].clone()))));
    let rows = Vec::from_iter(rows.iter().map(Vec::as_slice));
    let fuser = Fuser::fit(&rows, &vec![None; voters.len()], true, 1);
    let labels = Vec::from_iter(rows.iter().map(|row| fuser.fuse(row)[0]));
    let right = (0..rows.len()).filter(|&row| labels[row].0 == truth(row)).count() as f64 / rows.len() as f64;
    Outcome { fuser, right, least_confidence: labels.iter().map(|label| label.1).fold(1.0, f32::min) }
}

fn only(mut ballots: Vec<Ballot>, rows: std::ops::Range<usize>) -> Vec<Ballot> {
    (0..ROWS).filter(|row| !rows.contains(row)).for_each(|row| ballots[row].answers.clear());
    ballots
}

#[test]
fn a_coarse_voter_is_named_and_does_not_decide_between_the_answers_that_it_merges() {
    let fine = seeing(voter("fine", 0.9, truth), "a", truth);
    let coarse = voter("coarse", 1.0, |row| truth(row) / 2 * 2);
    let outcome = fuse_all(&[&fine, &coarse]);
    assert!(outcome.right >= alone(&fine), "{}", outcome.right);
    assert!(matches!(outcome.fuser.suspects[..], [Suspect::Coarse { voter: 1, finer: 0, overruled: true, .. }]));
}

#[test]
fn a_voter_that_splits_answers_at_random_does_not_overrule_a_good_one() {
    let good = seeing(voter("good", 1.0, truth), "a", truth);
    let splitting = voter("splitting", 1.0, |row| truth(row) + CLASSES * usize::from(row % 3 == 0));
    assert_eq!(fuse_all(&[&good, &splitting]).right, 1.0);
}

#[test]
fn copies_and_constant_voters_are_named_and_independent_ones_are_not() {
    let good = voter("good", 0.93, truth);
    let weak = voter("weak", 0.55, truth);
    let copied = fuse_all(&[&good, &weak, &weak]).fuser;
    assert_eq!(copied.suspects, [Suspect::Copies { first: 1, second: 2 }]);
    assert_eq!(copied.weighing.doubt, Some(Doubt::Copies));
    assert_eq!(fuse_all(&[&good, &voter("fair", 0.72, truth), &weak]).fuser.suspects, []);
    assert_eq!(fuse_all(&[&voter("same", 1.0, |_| 3)]).fuser.suspects, [Suspect::Constant { voter: 0, answer: 3 }]);
}

#[test]
fn a_voter_that_names_one_class_and_skips_the_rest_has_a_whole_vote() {
    let [first, second] = [0, 1].map(|class| {
        let mut ballots = voter("detector", 0.97, truth);
        ballots.iter_mut().for_each(|ballot| ballot.answers.retain(|(answer, _)| *answer == class));
        ballots
    });
    let general = voter("general", 0.7, truth);
    assert_eq!(fuse_all(&[&first, &first, &second, &general]).fuser.weighing.weights, [0.25; 4]);
}

#[test]
fn constant_voters_lose_to_two_that_see_alike_but_not_to_one_another() {
    let constant = voter("constant", 1.0, |_| 3);
    let [a, b] = ["a", "b"].map(|name| voter(name, 0.95, truth));
    assert!(fuse_all(&[&constant, &constant, &constant, &a, &b]).right > 0.9);
    assert_eq!(fuse_all(&[&constant, &a]).right, alone(&a));
    let rule = only(voter("rule", 1.0, |_| 5), 0..100);
    assert_eq!(fuse_all(&[&constant, &rule]).fuser.weighing.weights, [0.5, 0.5]);
}

#[test]
fn consistency_overrules_a_majority_only_from_far_ahead() {
    let fuse_with = |share: f64, others: f64| {
        let model = seeing(voter("model", share, truth), "a", truth);
        fuse_all(&[&model, &voter("b", others, truth), &voter("c", others, truth)]).fuser.weighing.evidence
    };
    assert_eq!([fuse_with(0.85, 0.75), fuse_with(0.97, 0.6)], [Evidence::Agreement, Evidence::Consistency]);
}

#[test]
fn a_partial_voter_costs_the_other_rows_neither_their_label_nor_their_confidence() {
    let whole = seeing(voter("whole", 0.9, truth), "a", truth);
    let outcome = fuse_all(&[&whole, &only(voter("part", 1.0, truth), 0..120)]);
    assert_eq!(outcome.fuser.suspects, [Suspect::Partial { voter: 1 }]);
    assert!(outcome.right > alone(&whole));
    assert!(outcome.least_confidence > 0.5);

    let first_half = only(voter("first", 1.0, truth), 0..200);
    let batches = fuse_all(&[&first_half, &first_half, &only(voter("second", 1.0, truth), 200..400)]);
    assert!(batches.right == 1.0);
    assert!(batches.least_confidence > 0.99);
}

#[test]
fn a_partial_voter_is_trusted_less_the_fewer_rows_it_answers() {
    let whole = seeing(voter("whole", 1.0, truth), "a", truth);
    let score_of_part = |rows: usize| {
        let part = only(voter("part", 1.0, truth), 0..rows);
        fuse_all(&[&whole, &part]).fuser.weighing.consistency.unwrap()[1]
    };
    let scores = [40, 300, ROWS].map(score_of_part);
    assert!(scores[0] < 0.9 && scores[0] < scores[1] && scores[1] < scores[2], "{scores:?}");
}

#[test]
fn a_small_pool_favours_the_voter_that_knows_rare_answers_but_not_the_surer_model() {
    let small = |known: fn(usize) -> usize, confidence: f32| {
        let mut ballots = seeing(voter("small", 1.0, known), "a", truth)[..24].to_vec();
        for ballot in &mut ballots {
            ballot.answers = vec![(ballot.answers[0].0, confidence), (CLASSES, 1.0 - confidence)];
        }
        ballots
    };
    let weights = |voters: &[&Vec<Ballot>]| fuse_all(voters).fuser.weighing.weights;
    assert!(weights(&[&small(|row| truth(row) / 2 * 2, 0.9), &small(truth, 0.9)])[1] > 0.99);
    let beside = |confidence| weights(&[&small(|row| truth(row + 1), confidence), &small(truth, 0.9)]);
    assert_eq!(beside(0.7), beside(0.99));
}

#[test]
fn the_leading_voter_is_the_most_consistent_or_else_the_heaviest() {
    let weak = voter("weak", 0.55, truth);
    let mut weighing = fuse_all(&[&weak, &weak, &weak]).fuser.weighing;
    weighing.weights = vec![0.2, 0.5, 0.3];
    assert_eq!(weighing.leader(), 1);
    weighing.consistency = Some(vec![0.1, 0.4, 0.8]);
    assert_eq!(weighing.leader(), 2);
}
