//! The estimate of the errors left, when whole documents are reviewed and errors come by the document.

use super::*;
use serde_json::{Map, json};

const DOCUMENTS: u64 = 60;
const FIELDS: u64 = 5;
const DRAWS: u64 = 100;

/// The right label is always 1. Both voters miss all fields of every fifth document, and they differ on a few cells.
fn make_pool() -> TestPool {
    let dir = tempfile::tempdir().unwrap();
    for row in 0..DOCUMENTS {
        image::GrayImage::from_pixel(1, 1, image::Luma([row as u8]))
            .save(dir.path().join(format!("{row}.png")))
            .unwrap();
    }
    let mut config = config::load(None, &["data.train=d".into(), "teacher.voters=['a', 'b']".into()]).unwrap();
    let fields = Map::from_iter((0..FIELDS).map(|at| (format!("f{at}"), json!({"type": "integer"}))));
    config.data.schema = json!({"properties": fields}).to_string();
    let data = Dataset::open(dir.path(), &OpenOptions::from(&config.data)).unwrap();
    let mut answered = Vec::new();
    for cell in 0..DOCUMENTS * FIELDS {
        let first = if (cell / FIELDS).is_multiple_of(5) { "2" } else { "1" };
        let second = if cell.is_multiple_of(37) { "3" } else { first };
        let ballots = [first, second].map(|label| Ballot { answers: vec![(label.into(), 1.0)], ..Ballot::default() });
        let empty = TeacherAnswer::from_vote(vote::vote(&[], &config.vote));
        answered.push((cell, TeacherAnswer { ballots: ballots.into(), ..empty }));
    }
    TestPool { inputs: RunInputs::new(config, String::new(), data, None, Model::default()), answered }
}

#[test]
fn the_interval_holds_although_errors_come_by_the_document() {
    let TestPool { inputs, answered } = make_pool();
    let labelled = pooled_and_fused(&inputs, &inputs.config, &answered).unwrap();
    let mut review = Review::new(&inputs, &inputs.config, &answered, &labelled.labels, None).unwrap();
    let mut held = 0;
    for seed in 0..DRAWS {
        let mut labels = Vec::new();
        review.shuffle(seed);
        review.decide(&labels);
        for _ in 0..24 {
            let (due, origin) = review.find_next_document(0.5).unwrap();
            for cell in inputs.train().cells_in(inputs.training_record(due).unwrap().input_row()) {
                let origin = if cell.row == due { origin } else { Origin::Alongside };
                labels.push(KnownLabel::new(cell, Some("1".into()), origin));
            }
            review.decide(&labels);
        }
        assert_eq!(labels.iter().filter(|label| label.origin == Origin::Random).count(), 12);
        let wrong = review.guesses().filter(|guess| guess.answer != Some("1")).count();
        let [fewest, most] = review.estimate().unwrap().interval;
        held += u64::from((fewest..=most).contains(&wrong));
    }
    assert!(100 * held >= 95 * DRAWS, "{held} of {DRAWS}");
}
