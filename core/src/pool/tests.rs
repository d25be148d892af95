use super::*;
use crate::seed::Stream;

fn row(answers: &[(usize, f32)], features: &[f32]) -> Row {
    Row { question: 0, answers: answers.to_vec(), voted: false, eligible: true, features: Features::new(features) }
}

fn labelled(rows: &[Row], prior: f32, neighbours: u32, keep: f32) -> Vec<PseudoLabel> {
    pseudo_labels(rows, &PoolSection { prior, neighbours, keep }, 2).into_iter().map(Result::unwrap).collect()
}

fn answers(labels: &[PseudoLabel]) -> Vec<usize> {
    labels.iter().map(|label| label.candidates[0].answer).collect()
}

#[test]
fn the_most_confident_share_of_each_answer_is_kept() {
    // Every row of answer 0 is more confident than every row of answer 1.
    let sure =
        |i: usize| if i < 20 { row(&[(0, 0.8 + i as f32 / 200.0)], &[]) } else { row(&[(1, i as f32 / 50.0)], &[]) };
    let mut rows: Vec<Row> = (0..30).map(sure).collect();
    let selected = |rows: &[Row], keep| Vec::from_iter((0..30).filter(|&i| labelled(rows, 0.0, 0, keep)[i].kept));
    assert_eq!(selected(&rows, 0.3), [14, 15, 16, 17, 18, 19, 27, 28, 29]);
    assert_eq!(selected(&rows, 0.01), [19, 29], "rounded up");
    assert_eq!(selected(&rows, 1.0).len(), 30);
    rows[19].eligible = false;
    assert_eq!(selected(&rows, 0.01), [18, 29]);
    assert_eq!(labelled(&rows, 0.0, 0, 0.5).iter().map(|l| (l.rank, l.of)).nth(21), Some((9, 10)));
}

/// Scores for 300 rows, where row `i` has the true answer `i % occurring`.
/// `bias` is added to the logit of each listed answer.
fn scored(occurring: usize, bias: &[f32], signal: f32) -> Vec<Row> {
    let mut stream = Stream::named("scores", &[]);
    let of = |i: usize| {
        let mut noise = |a: usize| stream.below(1000, (i * bias.len() + a) as u64) as f32 / 500.0;
        let odds = Vec::from_iter(
            (0..bias.len()).map(|a| (bias[a] + noise(a) + if a == i % occurring { signal } else { 0.0 }).exp()),
        );
        let mut answers = Vec::from_iter(odds.iter().map(|one| one / odds.iter().sum::<f32>()).enumerate());
        answers.sort_by(|a, b| b.1.total_cmp(&a.1));
        row(&answers, &[])
    };
    (0..300).map(of).collect()
}

/// The right labels without the prior and with it, and whether the prior turned itself off.
fn right(rows: &[Row], occurring: usize) -> ([usize; 2], bool) {
    let all = [0.0, 1.0].map(|prior| labelled(rows, prior, 0, 1.0));
    let right =
        |labels: &Vec<PseudoLabel>| answers(labels).iter().enumerate().filter(|&(i, &a)| a == i % occurring).count();
    (all.each_ref().map(right), all[1][0].uncorrected)
}

#[test]
fn the_prior_takes_a_bias_out() {
    let ([none, with_prior], off) = right(&scored(4, &[2.5, 0.0, 0.0, 0.0], 3.0), 4);
    assert!(none < 240, "{none} and {with_prior} of 300");
    assert!(with_prior > 285, "{none} and {with_prior} of 300");
    assert!(!off, "{none} and {with_prior} of 300");
}

#[test]
fn the_prior_teaches_no_listed_answer_that_does_not_occur() {
    // A third of the list; one of two questions that share a list; a pool without a single defect.
    for (occurring, listed) in [(3, 9), (2, 12), (1, 2)] {
        let ([none, with_prior], off) = right(&scored(occurring, &vec![0.0; listed], 2.0), occurring);
        assert!(with_prior == none, "{occurring} of {listed}: {none}, {with_prior}");
        assert!(off, "{occurring} of {listed}: {none}, {with_prior}");
    }
}

#[test]
fn a_stray_vote_does_not_become_a_pseudo_label() {
    let mut rows = vec![Row { voted: true, ..row(&[(0, 1.0)], &[]) }; 40];
    rows[0].answers = vec![(0, 0.75), (7, 0.25)];
    let labels = labelled(&rows, 1.0, 0, 0.9);
    assert_eq!((answers(&labels), labels[0].candidates[0].confidence, labels[0].kept), (vec![0; 40], 0.75, false));
}

/// Two clusters far from the origin, so that only centring tells them apart; row 0 has the other cluster's answer.
fn clusters() -> Vec<Row> {
    let of = |i: usize| {
        let side = if i < 10 { 1.0 } else { -1.0 };
        let answer = usize::from(i >= 10 || i == 0);
        let sure = if i == 0 { 0.6 } else { 0.7 };
        row(&[(answer, sure), (1 - answer, 1.0 - sure)], &[20.0 + 4.0 * side, (i % 10) as f32 / 8.0])
    };
    (0..20).map(of).collect()
}

#[test]
fn similar_images_outvote_a_wrong_answer() {
    assert_eq!(answers(&labelled(&clusters(), 0.0, 0, 1.0))[0], 1);
    let labels = labelled(&clusters(), 0.0, 3, 1.0);
    assert_eq!(answers(&labels), [[0; 10], [1; 10]].concat());
    assert_eq!(Vec::from_iter(labels[0].neighbours.iter().map(|n| n.0)), [1, 2, 3]);
    assert!((labels[0].candidates[0].confidence - (0.4 + 0.7) / 2.0).abs() < 1e-6);
    let mut sure = clusters();
    sure[0].answers = vec![(1, 0.8), (0, 0.2)];
    assert_eq!(answers(&labelled(&sure, 0.0, 3, 1.0))[0], 1, "a row that is surer than its neighbours stands");
    assert!(labelled(&clusters(), 0.0, 10, 1.0)[0].neighbours[9].1 < -0.9, "the other cluster is opposite");
}

#[test]
fn steps_turn_themselves_off_where_nothing_recurs() {
    let rule = PoolSection { prior: 1.0, neighbours: 3, keep: 0.5 };
    let mut rows = clusters();
    rows.extend((0..19).map(|_| Row { question: 1, ..row(&[(0, 1.0)], &[24.0, 0.0]) }));
    rows.extend((0..20).map(|i| Row { question: 2, ..row(&[(i.min(5), 1.0)], &[]) }));
    rows.push(row(&[], &[24.0, 0.0]));
    let labels = pseudo_labels(&rows, &rule, 1);
    assert_eq!(labels[..20], pseudo_labels(&clusters(), &rule, 1), "other questions have no say");
    let why = [20, 39, 59].map(|i| labels[i].clone().unwrap_err());
    assert_eq!(why, [Unpooled::RareQuestion, Unpooled::RareAnswers, Unpooled::NoAnswer]);

    let alone = |rows: &[Row]| labelled(rows, 0.0, 3, 1.0).into_iter().map(|l| (l.alone, l.neighbours.len())).next();
    let mut rows = clusters();
    rows[0].features = None;
    assert_eq!(alone(&rows), Some((Some(Alone::NoFeatures), 0)));
    rows.iter_mut().enumerate().for_each(|(i, row)| row.answers = vec![(i % 2, 1.0)]);
    assert_eq!(alone(&rows), Some((Some(Alone::Unrelated), 0)));
}

fn random(rows: usize, width: usize) -> Vec<Vec<f32>> {
    let mut stream = Stream::named("features", &[]);
    // Exact in bf16.
    (0..rows).map(|i| (0..width).map(|j| stream.below(200, (i * width + j) as u64) as f32).collect()).collect()
}

#[test]
fn neighbours_are_those_of_a_plain_search_on_any_number_of_threads() {
    let values = random(70, 37);
    let features: Vec<_> = values.iter().map(|v| Features::new(v)).collect();
    let found = |threads| neighbours::nearest(&Vec::from_iter(features.iter().map(Option::as_ref)), 4, threads);
    assert_eq!(found(1).len(), 70);
    assert_eq!(found(1), found(3));
    let mean = |j: usize| values.iter().map(|v| v[j]).sum::<f32>() / 70.0;
    let dot = |a: usize, b: usize| (0..37).map(|j| (values[a][j] - mean(j)) * (values[b][j] - mean(j))).sum::<f32>();
    for (i, nearest) in found(1).into_iter().enumerate() {
        let cosine = |j: usize| dot(i, j) / (dot(i, i) * dot(j, j)).sqrt();
        let mut want: Vec<f32> = (0..70).filter(|&j| j != i).map(cosine).collect();
        want.sort_by(|a, b| b.total_cmp(a));
        assert_eq!(nearest.len(), 4);
        for ((j, reported), want) in nearest.into_iter().zip(want) {
            assert!((reported - want).abs() < 1e-3, "row {i}");
            assert!((cosine(j) - want).abs() < 1e-3, "row {i}");
        }
    }
}

#[test]
fn a_large_pool_is_searched_in_equal_blocks() {
    let features: Vec<_> = random(BLOCK + 2, 2).iter().map(|v| Features::new(v)).collect();
    let found = neighbours::nearest(&Vec::from_iter(features.iter().map(Option::as_ref)), 1, 2);
    assert_eq!(found.len(), BLOCK + 2);
    assert!(found.iter().enumerate().all(|(i, near)| (i <= BLOCK / 2) == (near[0].0 <= BLOCK / 2)));
}

#[test]
fn features_are_finite_and_survive_the_ledger() {
    let features = Features::new(&[1.0, -3.3, 1e20]).unwrap();
    assert_eq!(Features::from_bytes(&features.to_bytes()), Some(features));
    assert_eq!([&[][..], &[f32::NAN], &[1.0, f32::INFINITY], &[f32::MAX]].map(Features::new), [None, None, None, None]);
}

/// Two clusters of 30 images, each with its own answer.
fn large_clusters() -> Vec<Row> {
    let of = |i: usize| row(&[(i / 30, 0.95)], &[if i < 30 { 8.0 } else { -8.0 }, (i % 30) as f32 / 8.0]);
    (0..60).map(of).collect()
}

#[test]
fn neighbours_fix_an_unsure_row_and_only_cast_doubt_on_a_sure_one() {
    let mut rows = large_clusters();
    rows[5].answers = vec![(1, 0.6), (0, 0.4)];
    rows[20].answers = vec![(1, 0.8), (0, 0.2)];
    let labels = labelled(&rows, 0.0, 5, 1.0);
    assert_eq!([5, 20].map(|i| answers(&labels)[i]), [0, 1]);
    let lead = labels[20].candidates[0].confidence - labels[20].candidates[1].confidence;
    assert!((lead - 0.3).abs() < 1e-6, "half of 0.6 is left, not {lead}");
}

#[test]
fn neighbours_spare_rare_answers_and_those_that_the_features_do_not_show() {
    for rare in [&[10][..], &[10, 11], &[3, 11, 19, 27, 35, 43, 51]] {
        let mut rows = large_clusters();
        for &i in rare {
            rows[i].answers = vec![(2, 0.6), (i / 30, 0.4)];
        }
        let count_rare = |labels: Vec<PseudoLabel>| answers(&labels).into_iter().filter(|&a| a == 2).count();
        assert_eq!(count_rare(labelled(&rows, 0.0, 5, 1.0)), rare.len());
    }
}

#[test]
fn the_prior_applies_only_if_similar_images_bear_it_out() {
    let with_features = |cluster: fn(usize, &Row) -> usize| {
        let mut rows = scored(4, &[2.5, 0.0, 0.0, 0.0], 3.0);
        for (i, mut features) in random(300, 4).into_iter().enumerate() {
            features[cluster(i, &rows[i])] += 2000.0;
            rows[i].features = Features::new(&features);
        }
        labelled(&rows, 1.0, 0, 1.0)
    };
    let by_truth = answers(&with_features(|i, _| i % 4));
    assert!((0..300).filter(|&i| by_truth[i] == i % 4).count() > 285);
    assert!(with_features(|_, row| row.answers[0].0)[0].uncorrected, "the images side with the teacher");
}
