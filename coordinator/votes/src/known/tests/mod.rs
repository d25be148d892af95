//! Known labels on synthetic pools, in which row i shows class i % 4.

mod documents;
mod safety;

use super::*;
use crate::inputs::{Model, RunInputs};
use crate::pool::{Labelled, encoded, pooled_and_fused};
use crate::teacher_answer::{Ballot, TeacherAnswer};
use quorum_core::seed::Stream;
use quorum_core::{config, vote};
use quorum_data::{Dataset, OpenOptions, Record};

const NAMES: [&str; 4] = ["apple", "pear", "plum", "kiwi"];

struct TestPool {
    inputs: RunInputs,
    answered: Vec<(u64, TeacherAnswer)>,
}

/// Two equal voters that give a row's class this lead, plus noise.
fn noisy(lead: f32) -> impl Fn(usize, usize) -> [f32; 4] {
    move |row, _| {
        let mut noise = Stream::named("scores", &[row as u64]);
        std::array::from_fn(|class| {
            (3.0 * noise.uniform(class as u64) as f32 + lead * f32::from(class == row % 4)).exp()
        })
    }
}

fn make_features(row: usize, apart: f32) -> Vec<f32> {
    let mut noise = Stream::named("features", &[row as u64]);
    let mut features = Vec::from_iter((0..8).map(|at| noise.uniform(at) as f32));
    features[row % 4] += apart;
    features
}

fn make_ballot(scores: [f32; 4], features: &[f32]) -> Ballot {
    let total: f32 = scores.iter().sum();
    let mut answers = Vec::from_iter((0..4).map(|class| (NAMES[class].to_owned(), scores[class] / total)));
    answers.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    Ballot { answers, features: encoded(features), ..Ballot::default() }
}

impl TestPool {
    /// `scores` gives a row's and voter's. `apart` is how far the classes' images lie apart, with noise of 1.
    fn new(rows: usize, apart: f32, set: &[&str], scores: impl Fn(usize, usize) -> [f32; 4]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let lines = (0..rows).map(|row| {
            let pixel = image::RgbImage::from_pixel(1, 1, image::Rgb([row as u8, 0, 0]));
            pixel.save(dir.path().join(format!("{row}.png"))).unwrap();
            format!("{{\"question\": \"Which?\", \"image\": \"{row}.png\"}}\n")
        });
        std::fs::write(dir.path().join("rows.jsonl"), String::from_iter(lines)).unwrap();
        let set = [&["data.train=d", "teacher.voters=['a', 'b']", "pool.prior=0"], set].concat();
        let mut config = config::load(None, &Vec::from_iter(set.into_iter().map(String::from))).unwrap();
        config.data.choices = NAMES.iter().map(|name| vec![name.to_string()]).collect();
        config.data.choices[1].push("nashi".into());
        config.data.choice_ids = ["10", "11", "12", "13"].map(String::from).into();
        let data = Dataset::open(&dir.path().join("rows.jsonl"), &OpenOptions::default()).unwrap();
        let mut answered = Vec::new();
        for row in 0..rows {
            let features = make_features(row, apart);
            let mut answer = TeacherAnswer::from_vote(vote::vote(&[], &config.vote));
            answer.ballots = (0..2).map(|voter| make_ballot(scores(row, voter), &features)).collect();
            answered.push((row as u64, answer));
        }
        Self { inputs: RunInputs::new(config, String::new(), data, None, Model::default()), answered }
    }

    fn label(&self, row: usize, answer: &str, origin: Origin) -> KnownLabel {
        self.inputs.known_label(&self.inputs.train().records()[row], answer, origin).unwrap().unwrap()
    }

    /// Labels all rows, given these known labels.
    fn relabel(&mut self, labels: impl IntoIterator<Item = (usize, &'static str)>) -> Labelled {
        self.inputs.known_labels =
            labels.into_iter().map(|(row, answer)| self.label(row, answer, Origin::Given)).collect();
        self.run_stages()
    }

    /// Checks that every row gets a label, so that no test passes for want of rows.
    fn run_stages(&self) -> Labelled {
        let labelled = pooled_and_fused(&self.inputs, &self.inputs.config, &self.answered).unwrap();
        assert_eq!(labelled.labels.len(), self.answered.len());
        labelled
    }

    fn review(&self, labelled: &Labelled) -> Review {
        let fusion = labelled.fusion.as_ref();
        let review = Review::new(&self.inputs, &self.inputs.config, &self.answered, &labelled.labels, fusion).unwrap();
        assert_eq!(review.guesses().count(), self.answered.len());
        review
    }

    /// Has a reviewer who is always right label the next `rows`.
    fn review_rows(&self, review: &mut Review, labels: &mut Vec<KnownLabel>, rows: usize, random: f64) {
        review.decide(labels);
        for _ in 0..rows {
            let (row, origin) = review.next(random).unwrap();
            labels.push(self.label(row as usize, NAMES[row as usize % 4], origin));
            review.decide(labels);
        }
    }
}

fn count_wrong(labelled: &Labelled) -> usize {
    labelled.labels.iter().filter(|(row, label)| label.answer() != Some(NAMES[*row as usize % 4])).count()
}

fn count_errors(review: &Review) -> usize {
    review.guesses().filter(|guess| guess.answer != Some(NAMES[guess.row as usize % 4])).count()
}

#[test]
fn corrections_new_answers_and_none_of_these_spread_once_two_labels_bear_that_out() {
    // The voters take plums and kiwis for apples.
    let scores = |row: usize, _| if row % 4 == 1 { [1.0, 7.0, 1.0, 1.0] } else { [7.0, 1.0, 1.0, 1.0] };
    let mut pool = TestPool::new(80, 3.0, &[], scores);
    assert_eq!(count_wrong(&pool.relabel([])), 40);
    for (said, expected) in [("PLUM", Some("plum")), ("damson", Some("damson")), ("None of these", None)] {
        let labelled = pool.relabel([(2, said), (6, said)]);
        for (row, label) in &labelled.labels {
            let expected = [Some("apple"), Some("pear"), expected, Some("apple")][*row as usize % 4];
            assert_eq!((label.answer(), label.is_by_person()), (expected, [2, 6].contains(row)), "row {row}");
            assert_eq!(label.vote.winner().map(|winner| &*winner.example), expected, "the reward of row {row}");
        }
        let Summary { by_person, corrected, changed, dropped, .. } = labelled.known.unwrap();
        assert_eq!((by_person, corrected, changed, dropped), (vec![2, 6], 2, 18, 2 * usize::from(expected.is_none())));
    }
    assert_eq!(count_wrong(&pool.relabel([(2, "plum")])), 39, "one label proves nothing");
    let relabel = |set, labels: &[_]| count_wrong(&TestPool::new(80, 3.0, &[set], scores).relabel(labels.to_vec()));
    assert_eq!(relabel("pool.neighbours=0", &[(2, "plum"), (6, "plum")]), 38);
}

#[test]
fn known_labels_overrule_a_consistent_voter_that_is_wrong_but_not_a_share_set_by_hand() {
    // The first voter always says apple or pear, and the images tell nothing.
    let scores = |row: usize, voter| {
        std::array::from_fn(|c| if c == [row % 2, row % 4][voter] { [90.0, 9.0][voter] } else { 1.0 })
    };
    let labels = || (0..24).map(|row| (row, NAMES[row % 4]));
    let mut pool = TestPool::new(80, 0.0, &[], scores);
    assert!((10..30).contains(&count_wrong(&pool.relabel([]))), "a lot decides its 40 disputes");
    let labelled = pool.relabel(labels());
    let weighed = &labelled.fusion.as_ref().unwrap().questions[0];
    assert!(count_wrong(&labelled) == 0, "{weighed:?}");
    assert!(weighed.known_weights.as_ref().unwrap()[1] > 0.6, "{weighed:?}");
    assert_eq!(weighed.weighing.doubt, None);
    let by_hand = TestPool::new(80, 0.0, &["teacher.weights=['a=0.9']"], scores).relabel(labels());
    assert!(count_wrong(&by_hand) > 20);
    assert!(by_hand.fusion.unwrap().questions[0].known_weights.is_none());
}

#[test]
fn a_persons_rows_are_kept_whatever_the_filters_say() {
    let mut pool = TestPool::new(40, 3.0, &["pool.keep=0.2", "vote.band_low=0.5"], noisy(2.0));
    let mut labels = pool.relabel([]).labels;
    labels.retain(|(_, label)| !label.is_trained_on());
    let dropped = Vec::from_iter(labels[..9].iter().map(|(row, _)| *row as usize));
    pool.answered[dropped[0]].1.ballots = vec![Ballot::abstention("no"); 2];
    let labelled = pool.relabel(dropped.iter().map(|&row| (row, NAMES[row % 4])));
    assert!(dropped.iter().all(|&row| labelled.labels[row].1.reason().unwrap() == "kept: a person's label"));
    let others = labelled.labels.iter().filter(|(_, label)| label.is_trained_on() && !label.is_by_person()).count();
    assert!((4..=8).contains(&others), "{others}");
}

#[test]
fn what_a_person_writes_is_read_as_the_list_names_it() {
    let pool = TestPool::new(1, 0.0, &[], noisy(0.0));
    let read = |record: &Record, text| {
        pool.inputs.known_label(record, text, Origin::Given).map(|label| label.map(|l| l.answer))
    };
    let listed = &pool.inputs.train().records()[0];
    for text in ["pear", " Pears.", "nashi", "11", "11.0"] {
        assert_eq!(read(listed, text), Ok(Some(Some("pear".into()))), "{text}");
    }
    assert_eq!(["", "NaN", "?"].map(|text| read(listed, text)), [Ok(None), Ok(None), Ok(None)]);
    let own = Record { choices: vec!["cat".into(), "dog".into()], ..Record::default() };
    assert_eq!(read(&own, "dog"), Ok(Some(Some("B".into()))));
    assert!(read(&own, "pear").unwrap_err().contains("none of the question's options"));
}

#[test]
fn a_review_shows_what_a_run_then_uses_and_an_undo_leaves_no_trace() {
    let mut pool = TestPool::new(60, 1.0, &[], noisy(1.0));
    let before = pool.relabel([]);
    let mut labels = Vec::new();
    let mut review = pool.review(&before);
    assert!(before.labels.iter().all(|(row, label)| review.guess(*row).unwrap().answer == label.answer()));
    pool.review_rows(&mut review, &mut labels, 30, 0.25);
    labels.truncate(24);
    review.decide(&labels);
    assert_eq!(labels.iter().filter(|label| label.origin == Origin::Random).count(), 6);
    pool.inputs.known_labels = labels.clone();
    let after = pool.run_stages();
    let mut again = pool.review(&after);
    again.decide(&labels);
    for (row, label) in &after.labels {
        let guess = review.guess(*row).unwrap();
        assert_eq!(
            (guess.answer, guess.confidence, again.guess(*row)),
            (label.answer(), label.confidence(), Some(guess))
        );
    }
    assert_eq!((after.known.unwrap().estimate, again.next(0.25)), (review.estimate(), review.next(0.25)));
}

#[test]
fn doubtful_rows_leave_fewer_errors_than_random_ones_and_the_interval_covers_them() {
    const DRAWS: u64 = 60;
    for (apart, lead) in [(0.0, 1.0), (0.5, 2.0)] {
        let mut pool = TestPool::new(120, apart, &[], noisy(lead));
        let before = pool.relabel([]);
        let mut review = pool.review(&before);
        let mut covered = 0;
        let mut left = 0;
        let mut extra_rows = 0;
        for seed in 0..DRAWS {
            let mut labels = Vec::new();
            review.shuffle(seed);
            pool.review_rows(&mut review, &mut labels, 32, 0.25);
            left += count_errors(&review);
            if seed % 2 == 0 {
                // The person also picks half the errors from the grid, which must not mislead the estimate.
                let mut wrong = Vec::from_iter(review.guesses());
                wrong.retain(|guess| guess.answer != Some(NAMES[guess.row as usize % 4]));
                for guess in wrong.into_iter().step_by(2) {
                    let row = guess.row as usize;
                    labels.push(pool.label(row, NAMES[row % 4], Origin::Picked));
                }
                review.decide(&labels);
            }
            // Drawn rows that are doubtful do not count for the estimate, so it may need a few more.
            while review.estimate().is_none() {
                pool.review_rows(&mut review, &mut labels, 1, 1.0);
                extra_rows += 1;
            }
            let [low, high] = review.estimate().unwrap().interval;
            if (low..=high).contains(&count_errors(&review)) {
                covered += 1;
            }
        }
        assert!(covered as f64 >= 0.93 * DRAWS as f64, "{covered} of {DRAWS}");
        assert!(extra_rows <= 2 * DRAWS, "{DRAWS} estimates needed {extra_rows} more rows");
        // Random choice fixes the share of the errors that it labels.
        let left_by_chance = count_wrong(&before) as f64 * 88.0 / 120.0;
        let mean_left = left as f64 / DRAWS as f64;
        assert!(mean_left < left_by_chance, "{mean_left} {left_by_chance}");
    }
}
