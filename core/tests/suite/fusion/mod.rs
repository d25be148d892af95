//! Weighing and fusing simulated voters.

mod guards;

use quorum_core::config::load;
use quorum_core::fusion::voter::{Voter, name};
use quorum_core::fusion::*;
use quorum_core::pool::Features;
use quorum_core::seed::Stream;

const ROWS: usize = 400;
const CLASSES: usize = 8;

fn truth(row: usize) -> usize {
    row % CLASSES
}

/// A voter that gives `known` on this share of the rows and guesses on the others.
fn voter(name: &str, share: f64, known: impl Fn(usize) -> usize) -> Vec<Ballot> {
    let mut stream = Stream::named(name, &[]);
    let ballot = |row: usize| {
        let knows = stream.uniform(2 * row as u64) < share;
        let answer = if knows { known(row) } else { stream.below(CLASSES as u64, 2 * row as u64 + 1) as usize };
        Ballot { answers: vec![(answer, 1.0)], features: None }
    };
    (0..ROWS).map(ballot).collect()
}

/// Adds image features that cluster by `group`.
fn seeing(mut ballots: Vec<Ballot>, name: &str, group: impl Fn(usize) -> usize) -> Vec<Ballot> {
    let mut stream = Stream::named(name, &[1]);
    for (row, ballot) in ballots.iter_mut().enumerate() {
        let value = |i: usize| 2.0 * f32::from(i == group(row)) + stream.uniform((row * CLASSES + i) as u64) as f32;
        ballot.features = Features::new(&Vec::from_iter((0..CLASSES).map(value)));
    }
    ballots
}

/// The weighing, and the share of fused labels that are right.
fn fused(voters: &[&Vec<Ballot>], fixed: &[Option<f32>]) -> (Weighing, f64) {
    let rows = Vec::from_iter((0..voters[0].len()).map(|row| Vec::from_iter(voters.iter().map(|v| v[row].clone()))));
    let fixed = if fixed.is_empty() { vec![None; voters.len()] } else { fixed.to_vec() };
    let weighed = |threads| Fuser::fit(&Vec::from_iter(rows.iter().map(Vec::as_slice)), &fixed, true, threads);
    let fuser = weighed(1);
    let weighing = fuser.weighing.clone();
    assert_eq!(weighing, weighed(3).weighing);
    assert!((weighing.weights.iter().sum::<f32>() - 1.0).abs() < 1e-6, "{weighing:?}");
    let is_right = |(i, row): &(usize, &Vec<Ballot>)| fuser.fuse(row).first().is_some_and(|a| a.0 == truth(*i));
    let right = rows.iter().enumerate().filter(is_right).count() as f64 / rows.len() as f64;
    (weighing, right)
}

fn alone(voter: &Vec<Ballot>) -> f64 {
    fused(&[voter], &[]).1
}

#[test]
fn the_more_consistent_voter_decides_and_useless_ones_change_nothing() {
    let weak = seeing(voter("weak", 0.6, truth), "a", truth);
    let strong = seeing(voter("strong", 0.93, truth), "b", truth);
    let (weighing, right) = fused(&[&weak, &strong], &[]);
    assert!(weighing.weights[1] > 0.9, "{weighing:?}");
    assert!(right == alone(&strong), "{weighing:?}");
    assert_eq!((weighing.evidence, weighing.doubt), (Evidence::Consistency, None));
    let differing = weak.iter().zip(&strong).filter(|(a, b)| a.answer() != b.answer()).count();
    assert_eq!(
        (weighing.differing, weighing.agreement[0][1]),
        (differing, Some((1.0 - differing as f64 / 400.0) as f32))
    );
    // The last voter is perfectly consistent, but distinguishes only two answers.
    for useless in
        [voter("random", 0.0, truth), voter("constant", 1.0, |_| 3), voter("lazy", 1.0, |row| truth(row).min(1))]
    {
        let (weighing, with) = fused(&[&weak, &strong, &useless], &[]);
        assert!(weighing.weights[2] < 0.02, "{weighing:?}");
        assert!(with == right, "{weighing:?}");
    }
}

#[test]
fn it_says_where_the_evidence_cannot_tell() {
    let doubt = |voters: &[&Vec<Ballot>]| fused(voters, &[]).0.doubt;
    let [a, b] = ["a", "b"].map(|name| voter(name, 0.8, truth));
    assert_eq!(doubt(&[&a, &b]), Some(Doubt::NoEvidence));
    assert_eq!(doubt(&[&a[..19].to_vec(), &b[..19].to_vec()]), Some(Doubt::FewRows));
    assert_eq!(doubt(&[&seeing(a.clone(), "a", truth), &seeing(b.clone(), "b", truth)]), Some(Doubt::Close));
    assert_eq!(doubt(&[&a, &a]), None, "they never differ");
    // This voter is consistently wrong on half of the rows, because its features are misleading.
    let look = |row: usize| if (row / CLASSES).is_multiple_of(2) { truth(row) } else { row / 16 % CLASSES };
    let misled = seeing(voter("misled", 1.0, look), "c", look);
    assert_eq!(doubt(&[&misled, &a]), Some(Doubt::OwnFeatures));
    let elsewhere = |row: usize| row / CLASSES % CLASSES;
    assert_eq!(doubt(&[&seeing(voter("other", 1.0, elsewhere), "d", elsewhere), &a]), Some(Doubt::Unconfirmed));
}

#[test]
fn without_features_three_voters_are_weighed_by_their_agreement() {
    let [good, fair, poor] =
        [("good", 0.85), ("fair", 0.7), ("poor", 0.55)].map(|(name, share)| voter(name, share, truth));
    let random = voter("random", 0.0, truth);
    let constant = voter("constant", 1.0, |_| 0);
    let (weighing, right) = fused(&[&poor, &random, &good, &constant, &fair], &[]);
    let w = &weighing.weights;
    assert!(w[2] > w[0].max(w[4]), "{weighing:?}");
    assert!(w[1].max(w[3]) < w[0] / 2.0, "{weighing:?}");
    assert!(right > alone(&fair), "{right}");
    assert_eq!((weighing.evidence, weighing.doubt), (Evidence::Agreement, None));
}

#[test]
fn a_weight_set_by_hand_stands_and_the_others_share_the_rest() {
    let [weak, strong] =
        [("weak", 0.5), ("strong", 0.95)].map(|(name, share)| seeing(voter(name, share, truth), name, truth));
    let (weighing, right) = fused(&[&weak, &strong], &[Some(0.75), None]);
    assert_eq!((&weighing.weights[..], weighing.doubt, right), (&[0.75, 0.25][..], None, alone(&weak)));
    assert_eq!(fused(&[&weak, &strong], &[Some(0.1), Some(0.3)]).0.weights, [0.25, 0.75]);
}

#[test]
fn ballots_are_averaged_and_a_missing_one_lowers_the_confidence() {
    let ballot = |answers: &[(usize, f32)]| Ballot { answers: answers.to_vec(), features: None };
    let row = [ballot(&[(1, 0.75), (2, 0.25)]), ballot(&[(2, 1.0)]), ballot(&[]), ballot(&[(3, 1.0)])];
    assert_eq!(fuse(&row, &[0.5, 0.375, 0.125, 0.0]), [(2, 0.5), (1, 0.375)]);
}

#[test]
fn voters_have_names_without_directories_and_imply_their_recipe() {
    let sources = ["/c/models--a--b/snapshots/01", "hf://a/b@v1", "/x/y/out.csv", "https://host:8/v1#org/m"];
    assert_eq!(sources.map(name), ["a/b", "a/b@v1", "out.csv", "org/m at host:8"]);
    let with = |set: &[&str]| {
        let usual = ["model.path=/m/student", "data.train=d", r#"teacher.voters=["google/siglip", "/x/big.csv"]"#];
        load(None, &Vec::from_iter(usual.iter().chain(set).map(|&s| s.to_owned()))).map_err(|e| e.to_string())
    };
    assert_eq!(with(&[]), with(&["recipe=ensemble_replay"]));
    assert_eq!(with(&["objective.kind=grpo"]).unwrap().replay.share, 0.0);
    assert_eq!(with(&["recipe=adapt"]).unwrap().train.lora.projector_rank, 0);
    let weighted = with(&[r#"teacher.weights=["start=0.25", "SigLIP=0.5"]"#]).unwrap();
    assert_eq!(Vec::from_iter(Voter::all(&weighted).unwrap().iter().map(|v| v.weight)), [Some(0.25), Some(0.5), None]);
    for (set, expected) in [
        (r#"teacher.weights=["ig=0.5"]"#, "exactly one of student, google/siglip, big.csv"),
        (r#"teacher.weights=["start=2"]"#, "from 0 to 1"),
        (r#"teacher.weights=["start=0.7", "big=0.7"]"#, "add up to 1.4"),
        (r#"teacher.voters=["/m/student"]"#, "would vote twice"),
        (r#"teacher.voters=["https://host/v1"]"#, "#MODEL"),
        (r#"teacher.voters=["https://host/v1?key=secret#m"]"#, "QUORUM_VOTER_KEY"),
        ("teacher.every=5", "teacher.every=0"),
        ("teacher.caption=a photo", "needs {}"),
    ] {
        let error = with(&[set]).unwrap_err();
        assert!(error.contains(expected) && !error.contains("secret"), "{set}: {error}");
    }
}
