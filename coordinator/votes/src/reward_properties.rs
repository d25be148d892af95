//! Property tests from response texts to rewards, for every reward source, gate and teacher.

use super::reward::{Due, group_rewards};
use proptest::prelude::*;
use quorum_core::RunConfig;
use quorum_core::reward::{RewardSource, bounded};
use quorum_core::seed::Stream;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::{TiePolicy, Truncated, VoteRecord, answers, vote};

/// Texts, and whether they hold an answer: boxed, contradictory, then unboxed, cut inside the box, empty.
const TEXTS: [(&str, bool); 11] = [
    (r"so \boxed{3}", true),
    (r"it is \boxed{3.0}", true),
    (r"half, \boxed{\frac{1}{2}}", true),
    (r"\boxed{0.5} it is", true),
    (r"\boxed{red}", true),
    (r"\boxed{3}, no: \boxed{4}", true),
    ("three or four", false),
    (r"so \boxed{", false),
    (r"so \boxed{}", false),
    (" \n", false),
    ("", false),
];

/// A response, and whether its text holds an answer.
fn response() -> impl Strategy<Value = (Completion, bool)> {
    let logprobs = prop::collection::vec(-3.0f32..0.0, 1..=10);
    let parts = (prop::sample::select(&TEXTS[..]), logprobs, 0u32..2, any::<bool>(), prop::option::of(0.0f32..1.0));
    parts.prop_map(|((text, answers), logprobs, augmentation, cut, judged)| {
        let tokens = vec![1; logprobs.len()];
        let finish = if cut { Finish::Length } else { Finish::Stop };
        (
            Completion {
                view: augmentation,
                tokens,
                logprobs,
                finish,
                text: text.into(),
                judged,
                ..Completion::blank(0)
            },
            answers,
        )
    })
}

fn gates() -> impl Strategy<Value = RunConfig> {
    let truncated = prop::sample::select(&[Truncated::AsVoted, Truncated::Punish, Truncated::Mask][..]);
    let band = (0.0f32..0.6, 0.6f32..1.3, 0u32..4, 0.0f32..0.6);
    (band, any::<[bool; 3]>(), truncated).prop_map(|(band, [first, has_teacher, shaped], truncated)| {
        let mut config = RunConfig::default();
        (config.vote.band_low, config.vote.band_high, config.vote.min_votes, config.vote.min_answered) = band;
        config.vote.tie = if first { TiePolicy::First } else { TiePolicy::Drop };
        config.teacher.samples = if has_teacher { 4 } else { 0 };
        config.rollout.max_new_tokens = 10;
        config.rollout.overlong_buffer = if shaped { 5 } else { 0 };
        config.rollout.truncated = truncated;
        config
    })
}

fn count_votes(config: &RunConfig, responses: &[Completion]) -> VoteRecord {
    vote(&answers(responses, &config.vote, config.rollout.truncated), &config.vote)
}

/// Simulates a reward program that returns 1 per token.
fn compute_rewards(config: &RunConfig, responses: &[Completion], teacher_vote: &VoteRecord) -> Vec<f32> {
    let vote = count_votes(config, responses);
    if config.rollout.reward == RewardSource::Command {
        return bounded(&vote, responses.iter().map(|r| r.tokens.len() as f32).collect());
    }
    group_rewards(
        config,
        &Due { source: None, step: 3, row: 7, responses, vote: &vote, taught: Some(teacher_vote), label: Some("3") },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_missing_answer_is_never_rewarded_and_order_decides_nothing(
        group in prop::collection::vec(response(), 2..12),
        teacher in prop::collection::vec(response(), 4),
        mut config in gates(),
        seed in any::<u64>(),
    ) {
        let order = Stream::named("test", &[seed]).permutation(group.len());
        let numbered = |(sample, i): (u32, usize)| Completion { sample, ..group[i].0.clone() };
        let given: Vec<_> = (0..).zip(0..group.len()).map(numbered).collect();
        let moved: Vec<_> = (0..).zip(order.iter().copied()).map(numbered).collect();
        let teacher_vote = count_votes(&config, &teacher.into_iter().map(|(response, _)| response).collect::<Vec<_>>());
        let punished = config.rollout.truncated == Truncated::Punish;
        let missing = |i: &usize| !group[*i].1 || (punished && group[*i].0.finish == Finish::Length);
        prop_assert_eq!(count_votes(&config, &given).missing as usize, (0..group.len()).filter(missing).count());
        // The rewards of Python functions stand as given.
        for &reward in RewardSource::ALL.iter().filter(|reward| **reward != RewardSource::Function) {
            config.rollout.reward = reward;
            let rewards = compute_rewards(&config, &given, &teacher_vote);
            let moved_rewards = compute_rewards(&config, &moved, &teacher_vote);
            // Only a teacher without a winner leaves a group without rewards.
            let needs_teacher = config.teacher.votes() && reward != RewardSource::Command;
            let is_dropped = needs_teacher && !teacher_vote.outcome.has_winner();
            prop_assert_eq!(rewards.len(), if is_dropped { 0 } else { group.len() }, "{:?}", reward);
            let (none, some): (Vec<usize>, Vec<usize>) = (0..rewards.len()).partition(missing);
            let least = some.iter().map(|i| rewards[*i]).fold(0.0, f32::min);
            // Length shaping must not favour a short response without an answer.
            let most = if config.rollout.overlong_buffer > 0 { least } else { 0.0 };
            prop_assert!(none.iter().all(|i| rewards[*i] <= most), "{:?}: {:?}", reward, rewards);
            // Random rewards depend on the sample index.
            if reward != RewardSource::Random {
                let expected = Vec::from_iter(order.iter().filter_map(|i| rewards.get(*i).copied()));
                prop_assert_eq!(expected, moved_rewards, "{:?}", reward);
            }
        }
    }
}
