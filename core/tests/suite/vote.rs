//! Tests votes and rewards, and that neither depends on the order of the samples.

use itertools::Itertools;
use proptest::prelude::*;
use quorum_core::config::Truncated;
use quorum_core::reward::{Pool, RewardSource, bounded, rewards};
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{Outcome, TiePolicy, VoteRecord, VoteRule, answers, vote};

fn pool(answers: &[&str]) -> Vec<Option<String>> {
    answers.iter().map(|a| (*a != "-").then(|| (*a).to_owned())).collect()
}

/// Responses with these answers, all with the same phrasing and confidence.
fn responses(answers: &[Option<String>]) -> Vec<Completion> {
    let one = |(i, answer): (usize, &Option<String>)| response(i, answer.as_deref().unwrap_or_default(), &[-0.5]);
    answers.iter().enumerate().map(one).collect()
}

fn response(sample: usize, text: &str, logprobs: &[f32]) -> Completion {
    let tokens = vec![1; logprobs.len()];
    let logprobs = logprobs.to_vec();
    Completion {
        sample: sample as u32,
        view: sample as u32 % 2,
        tokens,
        logprobs,
        finish: Finish::Stop,
        text: text.into(),
        judged: None,
        spans: Vec::new(),
        masked: Vec::new(),
    }
}

fn vote_and_reward(
    answers: &[&str],
    rule: &VoteRule,
    source: RewardSource,
    label: Option<&str>,
) -> (VoteRecord, Vec<f32>) {
    let answers = pool(answers);
    let record = vote(&answers, rule);
    let pool = Pool { record: &record, votes: &record, rule, label, responses: &responses(&answers) };
    let rewarded = rewards(source, &pool, &mut |i| if i % 2 == 0 { 0.0 } else { 0.9 });
    (record, rewarded)
}

#[test]
fn equivalent_answers_are_counted_together() {
    let rule = VoteRule::default();
    let (record, rewarded) =
        vote_and_reward(&["1/2", "\\frac{1}{2}", "0.5", "2", "2", "3"], &rule, RewardSource::Majority, None);
    assert_eq!(record.outcome, Outcome::Used);
    assert_eq!(record.majority.as_deref(), Some("1/2"));
    assert_eq!(record.clusters[0].samples, [0, 1, 2]);
    assert_eq!(record.clusters[0].example, "0.5");
    assert_eq!(rewarded, [1.0, 1.0, 1.0, 0.0, 0.0, 0.0]);
    assert_eq!((record.agreement, record.distinct), (0.5, 3));
    assert!((record.margin - 1.0 / 6.0).abs() < 1e-6);
    let entropy = -(0.5f64 * 0.5f64.ln() + (1.0 / 3.0) * (1.0f64 / 3.0).ln() + (1.0 / 6.0) * (1.0f64 / 6.0).ln());
    assert!((f64::from(record.entropy_nats) - entropy).abs() < 1e-6);
}

#[test]
fn a_missing_answer_neither_wins_nor_is_rewarded() {
    let rule = VoteRule { min_answered: 0.0, ..VoteRule::default() };
    for source in RewardSource::ALL.iter().copied() {
        let (record, rewarded) = vote_and_reward(&["-", "-", "-", "-", "", " ", "4", "4"], &rule, source, Some(""));
        assert_eq!((record.answered, record.missing, record.distinct), (2, 6, 1));
        assert_eq!(record.agreement, 0.25, "the denominator is the whole pool");
        assert_eq!(record.outcome, Outcome::Used);
        assert!(rewarded[..6].iter().all(|r| *r <= 0.0), "{source:?}: {rewarded:?}");
        assert!(
            rewarded[..6].iter().all(|r| rewarded[6..].iter().all(|answered| r <= answered)),
            "{source:?}: {rewarded:?}"
        );
    }
    let (record, _) = vote_and_reward(&["-", "-"], &rule, RewardSource::Majority, None);
    assert_eq!(record.outcome, Outcome::NoMajority);
    assert_eq!(record.entropy_nats, 0.0);
    assert_eq!(vote(&[], &rule).outcome, Outcome::NoMajority);
}

#[test]
fn every_outcome_has_its_rule() {
    let rule = VoteRule { min_votes: 3, band_low: 0.4, band_high: 0.8, ..VoteRule::default() };
    let outcome = |answers: &[&str], rule: &VoteRule| {
        let (record, rewarded) = vote_and_reward(answers, rule, RewardSource::Majority, None);
        assert_eq!(record.outcome.has_winner(), rewarded.iter().any(|r| *r > 0.0));
        assert_eq!(record.outcome.has_winner(), record.majority.is_some());
        record.outcome
    };
    assert_eq!(outcome(&["1", "1", "-", "-"], &rule), Outcome::NoMajority);
    assert_eq!(outcome(&["1", "1", "2", "2"], &rule), Outcome::Tie);
    assert_eq!(outcome(&["1", "1", "2", "3", "4", "-"], &rule), Outcome::BelowThreshold);
    assert_eq!(outcome(&["1", "1", "2", "3", "4"], &rule), Outcome::Used, "the band's ends belong to it");
    assert_eq!(outcome(&["1", "1", "1", "1", "2"], &rule), Outcome::Used);
    assert_eq!(outcome(&["1", "1", "1"], &rule), Outcome::AboveBand);
    assert_eq!(outcome(&["1", "1", "1"], &VoteRule::default()), Outcome::ZeroVariance);
    let first = VoteRule { tie: TiePolicy::First, ..VoteRule::default() };
    assert_eq!(outcome(&["2", "1", "2", "1"], &first), Outcome::Used);
    assert_eq!(vote(&pool(&["2", "1", "2", "1"]), &first).majority.as_deref(), Some("1"));
    let labels: Vec<&str> = Outcome::ALL.iter().map(|o| o.label()).collect();
    assert_eq!(labels, ["used", "zero_variance", "no_majority", "below_threshold", "tie", "above_band"]);
}

#[test]
fn each_source_rewards_by_its_own_rule() {
    let rule = VoteRule::default();
    let answers = ["7", "7.0", "8", "-"];
    assert_eq!(vote_and_reward(&answers, &rule, RewardSource::Soft, None).1, [0.5, 0.5, 0.25, 0.0]);
    assert_eq!(vote_and_reward(&answers, &rule, RewardSource::GroundTruth, Some("8")).1, [0.0, 0.0, 1.0, 0.0]);
    assert_eq!(vote_and_reward(&answers, &rule, RewardSource::GroundTruth, None).1, [0.0; 4]);
    assert_eq!(vote_and_reward(&answers, &rule, RewardSource::Random, None).1, [1.0, 0.0, 1.0, 0.0]);
    // A tie zeroes vote-based rewards, but label-based and random rewards ignore the vote.
    let tie = ["7", "8"];
    assert_eq!(vote_and_reward(&tie, &rule, RewardSource::Majority, None).1, [0.0; 2]);
    assert_eq!(vote_and_reward(&tie, &rule, RewardSource::Soft, None).1, [0.0; 2]);
    assert_eq!(vote_and_reward(&tie, &rule, RewardSource::GroundTruth, Some("7")).1, [1.0, 0.0]);
    assert_eq!(vote_and_reward(&tie, &rule, RewardSource::Random, None).1, [1.0, 0.0]);
}

/// Expected values are worked out from the formulas of the sources named in each reward's file.
#[test]
fn label_free_rewards_follow_their_formulas() {
    let rule = VoteRule { min_answered: 0.0, ..VoteRule::default() };
    let rewards_for = |source, samples: &[(&str, &[f32])]| {
        let answers = pool(&samples.iter().map(|s| s.0).collect::<Vec<_>>());
        let record = vote(&answers, &rule);
        let responses: Vec<_> = samples.iter().enumerate().map(|(i, s)| response(i, s.0, s.1)).collect();
        let pool = Pool { record: &record, votes: &record, rule: &rule, label: None, responses: &responses };
        rewards(source, &pool, &mut |i| (i % 7) as f32 / 7.0)
    };
    let close = |got: Vec<f32>, expected: &[f32]| {
        assert_eq!(got.len(), expected.len());
        assert!(got.iter().zip_eq(expected).all(|(a, b)| (a - b).abs() < 1e-6), "{got:?}, not {expected:?}");
    };
    // Certainty e^-2 thrice against one e^-0.5: 0.406 < 0.607.
    let doubted: [(&str, &[f32]); 4] = [("1", &[-2.0]), ("1", &[-2.0]), ("1", &[-3.0, -1.0]), ("2", &[-0.5])];
    close(rewards_for(RewardSource::ConfidenceWeighted, &doubted), &[0.0, 0.0, 0.0, 1.0]);
    close(rewards_for(RewardSource::Entropy, &doubted), &[0.135_335_28, 0.135_335_28, 0.135_335_28, 0.606_530_66]);
    // Clear: 3 of 4 against 1. H = 2, 2, 2, 0.5, mean 1.625: 1 + (0.75 − 0.375) − 0.1·0.375.
    close(rewards_for(RewardSource::Margin, &doubted), &[1.3375, 1.3375, 1.3375, 0.0]);
    // Two of ten lead by one, which is not a clear majority.
    // A share of 0.1 is rare, and penalised where H is at least the mean of 1.1.
    let open: Vec<(&str, &[f32])> = ["1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]
        .into_iter()
        .enumerate()
        .map(|(i, answer)| (answer, if i == 9 { &[-2.0][..] } else { &[-1.0][..] }))
        .collect();
    let expected = [0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, -1.0];
    close(rewards_for(RewardSource::Margin, &open), &expected);
    // A context is the response and one other.
    // Two answers are either unanimous or tied, so the advantage is 0 either way.
    close(rewards_for(RewardSource::Expected, &doubted), &[0.0; 4]);
    // The majority gets [0.5, 1] and the rest [-1, -0.5], with the most unusual wording highest.
    let worded: [(&str, &[f32]); 4] = [("1", &[-1.0]), ("1", &[-1.0]), ("2", &[-1.0]), ("-", &[-1.0])];
    // Augmentations alternate. For the first and third responses, the other half votes "1" and "2"; for the second and
    // fourth, "1" twice.
    close(rewards_for(RewardSource::CrossView, &doubted), &[0.0, 1.0, 0.0, 0.0]);
    close(rewards_for(RewardSource::Novelty, &worded), &[0.75, 0.75, -0.75, -1.0]);
    // Augmentations alternate: the first and third responses saw the original images. The last has no answer.
    close(rewards_for(RewardSource::ClearView, &worded), &[1.0, 0.0, 1.0, 0.0]);
}

#[test]
fn parameters_of_rewards_arrive() {
    let answers = ["1", "1", "1", "1", "2", "2", "3", "4", "5", "6"];
    let first = |source, rule| vote_and_reward(&answers, &rule, source, None).1[0];
    let usual = VoteRule::default;
    assert!((first(RewardSource::Soft, VoteRule { soft_power: 0.7, ..usual() }) - 0.526_552_9).abs() < 1e-6, "0.4^0.7");
    let margin =
        |margin_share, margin_lead| first(RewardSource::Margin, VoteRule { margin_share, margin_lead, ..usual() });
    assert_eq!([0.25, 0.4, 0.41].map(|share| margin(share, 0.1)), [1.15, 1.0, 0.0]);
    assert_eq!([0.19, 0.2].map(|lead| margin(0.25, lead)), [1.15, 0.0]);
}

#[test]
fn the_expected_advantage_is_that_over_all_contexts() {
    // Contexts of three. Two equal answers each get (1 − 2/3)/√(1/3), and the third minus twice that; each case occurs
    // in 6 of the 10 pairs of others.
    let answers = pool(&["a", "a", "a", "a", "b", "-"]);
    let rule = VoteRule::default();
    let record = vote(&answers, &rule);
    let responses = responses(&answers);
    let pool = Pool { record: &record, votes: &record, rule: &rule, label: None, responses: &responses };
    let drawn = |seed| {
        let mut stream = quorum_core::seed::Stream::named("test", &[seed]);
        rewards(RewardSource::Expected, &pool, &mut |i| stream.uniform(i.into()) as f32)
    };
    let all: Vec<_> = (0..200).map(drawn).collect();
    for (i, expected) in [(0, 0.346_41), (4, -0.692_82), (5, -0.692_82)] {
        let mean = all.iter().map(|rewarded| rewarded[i]).sum::<f32>() / 200.0;
        assert!((mean - expected).abs() < 0.02, "{i}: {mean}");
    }
}

#[test]
fn novelty_orders_each_band() {
    let texts = ["a b 1", "a b 1", "c d 1", "a e 1", "a b 2", "x y 3"];
    let record = vote(&pool(&texts.map(|text| &text[4..])), &VoteRule::default());
    let rule = VoteRule::default();
    let responses: Vec<_> = texts.iter().enumerate().map(|(i, text)| response(i, text, &[-1.0])).collect();
    let pool = Pool { record: &record, votes: &record, rule: &rule, label: None, responses: &responses };
    // Novelty in the majority is 5/18, 5/18, 1 and 13/18; of the others 2/3 and 1.
    let expected = [0.5, 0.5, 1.0, 0.5 + 4.0 / 13.0, -1.0, -0.5];
    let rewarded = rewards(RewardSource::Novelty, &pool, &mut |_| 0.0);
    assert!(rewarded.iter().zip_eq(expected).all(|(a, b)| (a - b).abs() < 1e-6), "{rewarded:?}");
}

#[test]
fn a_policys_own_scores_become_the_rewards_of_answers() {
    let answers = pool(&["1", "2", "-", "2"]);
    let record = vote(&answers, &VoteRule::default());
    let judged = [Some(0.8), None, Some(1.0), Some(0.2)];
    let responses: Vec<_> =
        responses(&answers).into_iter().zip(judged).map(|(c, judged)| Completion { judged, ..c }).collect();
    let pool = Pool { record: &record, votes: &record, rule: &VoteRule::default(), label: None, responses: &responses };
    for source in [RewardSource::Judge, RewardSource::SelfCertainty] {
        assert_eq!(rewards(source, &pool, &mut |_| 0.0), [0.8, 0.0, 0.0, 0.2]);
    }
}

#[test]
fn a_program_cannot_reward_a_missing_answer() {
    let record = vote(&pool(&["1", "-", "2", "-"]), &VoteRule::default());
    assert_eq!(bounded(&record, vec![0.5, 9.0, 2.0, -3.0]), [0.5, 0.0, 2.0, -3.0]);
    assert_eq!(bounded(&record, vec![0.5, 9.0, -2.0, -1.0]), [0.5, -2.0, -2.0, -2.0], "no more than any answer");
    let none = vote(&pool(&["-", "-"]), &VoteRule::default());
    assert_eq!(bounded(&none, vec![1.0, -1.0]), [0.0, -1.0]);
}

#[test]
fn a_teachers_vote_counts_instead_of_the_groups_own() {
    let rule = VoteRule::default();
    let answers = pool(&["1", "1", "1", "2", "-"]);
    let own = vote(&answers, &rule);
    let teacher = vote(&pool(&["2.0", "2", "2", "1"]), &rule);
    let responses = responses(&answers);
    let pool = Pool { record: &own, votes: &teacher, rule: &rule, label: None, responses: &responses };
    assert_eq!(rewards(RewardSource::Majority, &pool, &mut |_| 0.0), [0.0, 0.0, 0.0, 1.0, 0.0]);
    assert_eq!(rewards(RewardSource::Soft, &pool, &mut |_| 0.0), [0.25, 0.25, 0.25, 0.75, 0.0]);
}

#[test]
fn each_sample_has_the_answer_of_its_cluster() {
    let record = vote(&pool(&["1/2", "-", "0.5", "3"]), &VoteRule::default());
    assert_eq!(record.answers(), [Some("0.5"), None, Some("0.5"), Some("3")]);
}

#[test]
fn records_and_rules_survive_serialisation() {
    let record = vote(&pool(&["1", "2", "1", "-"]), &VoteRule::default());
    let json = serde_json::to_string(&record).unwrap();
    assert_eq!(serde_json::from_str::<VoteRecord>(&json).unwrap(), record);
    assert!(json.contains("\"outcome\":\"used\""), "{json}");
    let rule: VoteRule = toml::from_str("min_votes = 5\nnotation = \"wide\"").unwrap();
    assert_eq!((rule.min_votes, rule.tie), (5, TiePolicy::Drop));
    assert!(toml::from_str::<VoteRule>("min_vote = 5").unwrap_err().to_string().contains("min_vote"));
}

/// A few answers, some of them written in two ways, and missing ones.
fn answer() -> impl Strategy<Value = Option<String>> {
    let written = prop::sample::select(vec!["1/2", "0.5", "3", "3.0", "x+1", "1+x", "red", "{1,2}", "A", "(A)", ""]);
    prop_oneof![Just(None), written.prop_map(|s| Some(s.to_owned()))]
}

proptest! {
    #[test]
    fn the_order_of_samples_does_not_matter(
        answers in prop::collection::vec(answer(), 0..12),
        seed in any::<u64>(),
        low in 0.0f32..0.6,
        first in any::<bool>(),
    ) {
        let tie = if first { TiePolicy::First } else { TiePolicy::Drop };
        let rule = VoteRule { band_low: low, tie, ..VoteRule::default() };
        let order = quorum_core::seed::Stream::named("test", &[seed]).permutation(answers.len());
        let shuffled: Vec<Option<String>> = order.iter().map(|i| answers[*i].clone()).collect();
        let a = vote(&answers, &rule);
        let b = vote(&shuffled, &rule);
        prop_assert_eq!(a.outcome, b.outcome);
        prop_assert_eq!(&a.majority, &b.majority);
        prop_assert_eq!(a.answered + a.missing, answers.len() as u32);
        let names = |r: &VoteRecord| r.clusters.iter().map(|c| (c.key.clone(), c.example.clone(), c.samples.len())).collect::<Vec<_>>();
        prop_assert_eq!(names(&a), names(&b));
        // All rewards except `Random`, which is drawn per sample index.
        for source in RewardSource::ALL.iter().copied().filter(|source| *source != RewardSource::Random) {
            let coin = &mut |i: u32| (i.wrapping_mul(2_654_435_761) >> 8) as f32 / 16_777_216.0;
            let sure = |i: usize| [-0.1 * i as f32, -0.7];
            let all: Vec<_> = (0..answers.len()).map(|i| response(i, &format!("so {} it is", i % 3), &sure(i))).collect();
            let moved: Vec<_> = order.iter().map(|i| all[*i].clone()).collect();
            let mut rewarded = |r: &VoteRecord, responses: &[Completion]| rewards(source, &Pool { record: r, votes: r, rule: &rule, label: Some("3"), responses }, coin);
            let pa = rewarded(&a, &all);
            let pb = rewarded(&b, &moved);
            for (position, i) in order.iter().enumerate() {
                prop_assert_eq!(pa[*i], pb[position]);
                prop_assert!(answers[*i].is_some() || pa[*i] <= 0.0, "{:?}", source);
            }
        }
    }
}

#[test]
fn rewards_are_called_as_the_configuration_calls_them() {
    for source in RewardSource::ALL {
        assert_eq!(serde_json::to_value(source).unwrap(), source.rule().name);
    }
}

#[test]
fn a_vote_needs_a_quorum_of_the_whole_pool() {
    let outcome = |answers: &[&str], rule: &VoteRule| vote(&pool(answers), rule).outcome;
    let eight = |answered: &[&str]| -> Vec<String> {
        let missing = std::iter::repeat_n("-", 8 - answered.len());
        answered.iter().copied().chain(missing).map(str::to_owned).collect()
    };
    let rule = VoteRule::default();
    for (answered, expected) in [
        (vec!["3", "3"], Outcome::NoMajority),
        (vec!["3", "3", "4"], Outcome::NoMajority),
        (vec!["3", "3", "4", "5"], Outcome::Used),
    ] {
        let answers = eight(&answered);
        let answers: Vec<&str> = answers.iter().map(String::as_str).collect();
        assert_eq!(outcome(&answers, &rule), expected, "{answers:?}");
        let before = VoteRule { min_answered: 0.0, ..rule.clone() };
        assert_eq!(outcome(&answers, &before), Outcome::Used, "as older runs: {answers:?}");
    }
    // A group below the band keeps that outcome.
    let band = VoteRule { band_low: 0.6, ..rule };
    assert_eq!(outcome(&["3", "3", "-", "-", "-", "-"], &band), Outcome::BelowThreshold);
}

#[test]
fn a_truncated_response_votes_unless_it_is_punished() {
    let of = |finish| Completion {
        sample: 0,
        view: 0,
        tokens: vec![1],
        logprobs: vec![0.0],
        finish,
        text: "\\boxed{7} and so on".into(),
        judged: None,
        spans: Vec::new(),
        masked: Vec::new(),
    };
    let both = [of(Finish::Length), of(Finish::Stop)];
    let seven = || Some("7".to_owned());
    for (truncated, expected) in [
        (Truncated::AsVoted, [seven(), seven()]),
        (Truncated::Mask, [seven(), seven()]),
        (Truncated::Punish, [None, seven()]),
    ] {
        assert_eq!(answers(&both, &VoteRule::default(), truncated), expected, "{truncated:?}");
    }
}
