//! Right labels do no harm, spellings stay, and corrections serve other images.

use super::*;

const ROWS: usize = 240;

/// Voters without features. Each is right on this share of the rows, and those of one name share their errors.
fn with_files(files: [(&str, f64); 3]) -> TestPool {
    let mut pool = TestPool::new(ROWS, 0.0, &["teacher.voters=['a', 'b', 'c']"], noisy(0.0));
    for (row, answer) in &mut pool.answered {
        let ballot = |(name, right): (&str, f64)| {
            let mut noise = Stream::named(name, &[*row]);
            let typo = if noise.uniform(0) < right { 0 } else { 1 + noise.below(3, 1) };
            Ballot { answers: vec![(NAMES[(*row + typo) as usize % 4].into(), 1.0)], ..Ballot::default() }
        };
        answer.ballots = files.map(ballot).into();
    }
    pool
}

fn corrections(labelled: &Labelled) -> Vec<(usize, &'static str)> {
    let truth = (0..labelled.labels.len()).map(|row| (row, NAMES[row % 4]));
    truth.filter(|&(row, name)| labelled.labels[row].1.answer() != Some(name)).collect()
}

#[test]
fn corrections_do_not_hand_the_vote_to_a_worse_voter() {
    let files = [("good", 0.85), ("fair", 0.75), ("poor", 0.55)];
    let mut pool = with_files(files);
    let all = corrections(&pool.relabel([]));
    for count in [5, all.len() / 2, all.len()] {
        assert_eq!(count_wrong(&pool.relabel(all[..count].to_vec())), all.len() - count);
    }
}

#[test]
fn corrections_of_one_class_do_not_hand_the_vote_to_a_voter_that_favours_it() {
    let mut pool = with_files([("good", 0.6), ("fair", 0.6), ("plums", 0.0)]);
    for (_, answer) in &mut pool.answered {
        answer.ballots[2].answers[0].0 = "plum".into();
    }
    let plums = Vec::from_iter(corrections(&pool.relabel([])).into_iter().filter(|(_, name)| *name == "plum"));
    assert!(plums.len() > 10);
    assert_eq!(pool.relabel(plums).known.unwrap().changed, 0);
}

#[test]
fn fifty_labels_overrule_two_voters_that_share_their_errors() {
    let mut pool = with_files([("good", 0.95), ("weak", 0.6), ("weak", 0.6)]);
    let before = pool.relabel([]);
    assert!(count_wrong(&before) > 80);
    let mut review = pool.review(&before);
    pool.review_rows(&mut review, &mut Vec::new(), 50, 0.25);
    assert!(count_errors(&review) < 20, "{}", count_errors(&review));
    assert!(count_wrong(&pool.relabel((0..50).map(|row| (row, NAMES[row % 4])))) < 20);
}

/// The wrong labels that 50 random ones leave, beside a good voter and two poor ones that mostly agree.
fn count_wrong_beside_copies(seed: u64) -> usize {
    let names = ["good", "poor", "other"].map(|name| format!("{name}{seed}"));
    let mut pool = with_files([(&names[0], 0.96), (&names[1], 0.55), (&names[2], 0.55)]);
    let mut noise = Stream::named("copies", &[seed]);
    for (row, answer) in &mut pool.answered {
        if noise.uniform(*row) < 0.75 {
            answer.ballots[2] = answer.ballots[1].clone();
        }
    }
    count_wrong(&pool.relabel((0..50).map(|row| (row, NAMES[row % 4]))))
}

#[test]
fn random_labels_overrule_two_poor_voters_that_mostly_agree() {
    let worst = (0..12).map(count_wrong_beside_copies).max().unwrap();
    assert!(worst < ROWS * 7 / 100, "{worst}");
}

#[test]
fn random_labels_overrule_a_confident_voter_beside_a_better_one_with_flat_scores() {
    let scores = |row: usize, voter: usize| {
        let is_wrong = voter == 1 && Stream::named("errors", &[row as u64]).uniform(0) < 0.4;
        let answer = if is_wrong { (row + 1) % 4 } else { row % 4 };
        let lead = if voter == 0 { 1.2 } else { 20.0 };
        std::array::from_fn(|class| if class == answer { lead } else { 1.0 })
    };
    let mut pool = TestPool::new(ROWS, 0.0, &["pool.neighbours=0"], scores);
    for ballot in pool.answered.iter_mut().flat_map(|(_, answer)| &mut answer.ballots) {
        ballot.features = None;
    }
    assert_eq!(count_wrong(&pool.relabel((0..80).map(|row| (row, NAMES[row % 4])))), 0);
}

/// A model with scores and features, beside a file that gives each class one of these `answers`.
fn with_consistent_file(answers: [&str; 4], setting: &str) -> TestPool {
    let mut pool = TestPool::new(ROWS, 3.0, &[setting], noisy(2.0));
    for (row, answer) in &mut pool.answered {
        answer.ballots[1] = Ballot { answers: vec![(answers[*row as usize % 4].into(), 1.0)], ..Ballot::default() };
    }
    pool
}

#[test]
fn twenty_labels_take_the_weight_from_a_consistently_wrong_voter() {
    let mut pool = with_consistent_file(["pear", "apple", "plum", "kiwi"], "pool.neighbours=0");
    assert_eq!(count_wrong(&pool.relabel([])), ROWS / 2);
    let wrong = count_wrong(&pool.relabel((0..20).map(|row| (row, NAMES[row % 4]))));
    assert!(wrong < ROWS / 5, "{wrong}");
}

#[test]
fn the_prior_is_corrected_where_a_models_scores_divide_a_files_vote() {
    for (answers, is_corrected) in [(["apple", "pear", "plum", "plum"], true), (NAMES, false)] {
        let labelled = with_consistent_file(answers, "pool.prior=1").relabel([]);
        assert!(labelled.fusion.unwrap().questions[0].weighing.weights[1] > 0.5);
        assert_eq!(labelled.notes.iter().any(|note| note.contains("pool.prior")), is_corrected);
    }
}

#[test]
fn confirming_the_easy_rows_does_not_make_corrections_a_sample() {
    let mut pool = with_files([("good", 0.9), ("fair", 0.8), ("poor", 0.6)]);
    let before = pool.relabel([]);
    let is_easy = |row: &usize| before.labels[*row].1.confidence() > 0.99;
    let easy = (0..ROWS).filter(is_easy).take(50).map(|row| (row, NAMES[row % 4]));
    assert_eq!(count_wrong(&pool.relabel(corrections(&before).into_iter().chain(easy))), 0);
}

#[test]
fn labels_of_one_answer_do_not_reward_a_voter_for_always_giving_it() {
    let mut pool = with_files([("good", 0.7), ("fair", 0.7), ("plums", 0.7)]);
    for (_, answer) in pool.answered.iter_mut().step_by(2) {
        answer.ballots[2].answers[0].0 = "plum".into();
    }
    let plums = (2..ROWS).step_by(4).map(|row| (row, "plum"));
    assert_eq!(pool.relabel(plums).known.unwrap().changed, 0);
}

#[test]
fn a_review_in_which_the_right_rows_are_skipped_is_no_sample() {
    let mut pool = with_files([("good", 0.85), ("fair", 0.8), ("poor", 0.7)]);
    let before = pool.relabel([]);
    let mut review = pool.review(&before);
    let mut labels = Vec::new();
    for at in 0..100 {
        let (row, origin) = review.next(0.25).unwrap();
        let label = pool.label(row as usize, NAMES[row as usize % 4], origin);
        let is_right = review.guess(row).unwrap().answer == label.answer.as_deref();
        labels.push(KnownLabel { skipped: is_right && at > 3, ..label });
        review.decide(&labels);
    }
    assert_eq!(review.list_all_changes(), []);
    assert_eq!(review.grade_spot_checks(), []);
}

#[test]
fn free_text_keeps_the_spelling_of_its_own_row() {
    let given = ["Williams", "William", "B-", "B", "mW", "MW", "(350)", "350"];
    let mut pool = TestPool::new(40, 3.0, &[], noisy(0.0));
    let mut config = pool.inputs.config.clone();
    config.data.choices.clear();
    pool.inputs = RunInputs::new(config, String::new(), pool.inputs.train().clone(), None, Model::default());
    for (row, answer) in &mut pool.answered {
        for ballot in &mut answer.ballots {
            ballot.answers = vec![(given[*row as usize % 8].into(), 1.0)];
        }
    }
    for labelled in [pool.relabel([]), pool.relabel([(0, "Williams")])] {
        let review = pool.review(&labelled);
        for (row, label) in &labelled.labels {
            let found = [label.answer(), label.ballots[0].answer(), review.guess(*row).unwrap().answer];
            assert_eq!(found, [Some(given[*row as usize % 8]); 3]);
        }
    }
}

#[test]
fn an_earlier_runs_corrections_reach_a_handful_of_new_images() {
    // The voters take plums for apples.
    let scores = |row: usize, _| std::array::from_fn(|class| if class == [0, 1, 0, 3][row % 4] { 7.0 } else { 1.0 });
    let mut pool = TestPool::new(44, 3.0, &[], scores);
    let old = pool.answered.split_off(4);
    assert_eq!(count_wrong(&pool.relabel([])), 1);
    for (row, answer) in old {
        let earlier = EarlierRow {
            question: pool.inputs.train().records()[0].question.clone(),
            label_free: answer.ballots[0].answers.clone(),
            ballots: answer.ballots,
            label: [6, 10].contains(&row).then(|| pool.label(row as usize, "plum", Origin::Picked)),
            ..EarlierRow::default()
        };
        pool.inputs.earlier_rows.push(earlier);
    }
    let labelled = pool.relabel([]);
    assert_eq!(count_wrong(&labelled), 0);
    assert_eq!(count_errors(&pool.review(&labelled)), 0);
    assert!(labelled.known.unwrap().line().ends_with("and 2 earlier rows, which changed the label of 1 other row"));
}

#[test]
fn the_notes_count_what_each_step_changed() {
    let labelled = TestPool::new(120, 3.0, &[], noisy(2.0)).relabel([]);
    let changed = labelled.labels.iter().filter(|(_, label)| label.answer() != label.ballots[0].answer()).count();
    assert!(changed > 1);
    let expected = [
        "the vote differs from a in 0 labels".to_owned(),
        format!("similar images changed {changed} labels (pool.neighbours)"),
    ];
    assert_eq!(labelled.notes, expected);
}

#[test]
fn the_estimate_says_that_it_has_not_seen_added_images() {
    let mut pool = TestPool::new(120, 0.0, &[], noisy(2.0));
    let added = pool.answered.split_off(60);
    let before = pool.relabel([]);
    let mut review = pool.review(&before);
    let mut labels = Vec::new();
    pool.review_rows(&mut review, &mut labels, 20, 1.0);
    assert!(!review.estimate().unwrap().line().contains("added"));
    pool.answered.extend(added);
    let grown = pool.relabel([]);
    let mut review = pool.review(&grown);
    review.decide(&labels);
    assert!(review.estimate().unwrap().line().contains("does not hold for rows that were added"));
}
