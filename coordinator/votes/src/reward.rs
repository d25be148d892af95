//! Computes a group's rewards with the run's settings, and tells whether the group has anything to teach. Training
//! uses these functions, and so does `quorum ledger rescore`, with other settings. They do no I/O.

use quorum_core::advantage::{AdvantageRule, advantages};
use quorum_core::config::{ObjectiveKind, RolloutSection, RunConfig};
use quorum_core::reward::{Pool, RewardSource, bounded, rewards};
use quorum_core::seed::Stream;
use quorum_core::task::TaskKind;
use quorum_core::types::Completion;
use quorum_core::vote::VoteRecord;

/// The inputs to a training group's rewards.
#[derive(Debug, Clone, Copy)]
pub struct Due<'a> {
    pub step: u64,
    /// The question's row in the data.
    pub row: u64,
    pub responses: &'a [Completion],
    pub vote: &'a VoteRecord,
    /// The teacher's vote on the question, if there is a teacher and it has answered.
    pub taught: Option<&'a VoteRecord>,
    /// The reference answer, if the row has one.
    pub label: Option<&'a str>,
    /// The row's `data_source`.
    pub source: Option<&'a str>,
}

/// Returns one reward for each response. If the run has a teacher, and the teacher has no majority for this question,
/// it returns no rewards, and the group is dropped.
pub fn group_rewards(config: &RunConfig, group: &Due<'_>) -> Vec<f32> {
    if !config.teacher.votes() {
        return compute_rewards(config, group, group.vote);
    }
    match group.taught {
        Some(teacher_vote) if teacher_vote.outcome.has_winner() => compute_rewards(config, group, teacher_vote),
        _ => Vec::new(),
    }
}

/// Returns one reward for each of a teacher's own responses, of which self-training learns the best. It returns no
/// rewards if the filters of `[vote]` apply and reject the teacher's vote.
pub fn teacher_rewards(config: &RunConfig, group: &Due<'_>) -> Vec<f32> {
    let dropped = config.gates() && !group.vote.outcome.has_winner();
    if dropped { Vec::new() } else { compute_rewards(config, group, group.vote) }
}

/// Reconstructs a vote's answers. Voting on them again gives the same clusters.
pub fn answers(vote: &VoteRecord) -> Vec<Option<String>> {
    vote.answers().into_iter().map(|answer| answer.map(str::to_owned)).collect()
}

/// Makes `n` responses without text, each with the augmentation that it would have in a task of this kind. They are
/// enough to recompute a reward that does not read the texts.
pub fn blanks(config: &RunConfig, kind: TaskKind, n: u32) -> Vec<Completion> {
    let samples = kind.samples(config);
    let augmentation = |i: u32| samples.get(i as usize).map_or(0, |(_, augmentation)| *augmentation);
    (0..n).map(|i| Completion { view: augmentation(i), ..Completion::blank(i) }).collect()
}

/// Rewards each response by `votes`, which is the group's own vote or the teacher's, less the length penalty.
fn compute_rewards(config: &RunConfig, group: &Due<'_>, votes: &VoteRecord) -> Vec<f32> {
    // Random rewards depend only on the seed, the step, the row and the sample, so they are reproducible.
    let mut coin = Stream::named("random reward", &[config.run.seed, group.step, group.row]);
    let uniform = &mut |i| coin.uniform(u64::from(i)) as f32;
    let pool = Pool { record: group.vote, votes, rule: &config.vote, label: group.label, responses: group.responses };
    let mut rewards = rewards(config.rollout.reward, &pool, uniform);
    if config.rollout.reward == RewardSource::GroundTruth {
        let source = group.source.unwrap_or_default();
        for (reward, response) in rewards.iter_mut().zip(group.responses) {
            *reward = config.rollout.label_reward.score(source, &response.text, *reward > 0.0);
        }
    }
    subtract_length_penalties(config, group, rewards)
}

pub(crate) fn subtract_length_penalties(config: &RunConfig, group: &Due<'_>, mut shaped: Vec<f32>) -> Vec<f32> {
    if config.rollout.overlong_buffer == 0 {
        return shaped;
    }
    for (reward, response) in shaped.iter_mut().zip(group.responses) {
        *reward -= length_penalty(&config.rollout, response.tokens.len());
    }
    // A short response without an answer must not come out ahead of a long one with an answer.
    bounded(group.vote, shaped)
}

/// Returns the length penalty of DAPO (equation 13). It rises from 0 to 1 over the last `overlong_buffer` tokens before
/// the length limit.
pub(crate) fn length_penalty(rollout: &RolloutSection, tokens: usize) -> f32 {
    let buffer = rollout.overlong_buffer as f32;
    let limit = rollout.max_new_tokens as f32;
    if buffer > 0.0 { ((tokens as f32 - (limit - buffer)) / buffer).clamp(0.0, 1.0) } else { 0.0 }
}

/// How a rewarded group is used in training.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// The rewards differ, or the objective ignores them.
    Teaches,
    /// All advantages are zero.
    Flat,
    /// The group's vote, or the teacher's, was rejected.
    Dropped,
}

/// Whether a group is dropped: its vote or the teacher's was rejected, or its prompt was quarantined.
pub fn is_dropped(config: &RunConfig, vote: &VoteRecord, rewards: &[f32]) -> bool {
    rewards.is_empty() || (config.rewards_by_own_vote() && !vote.outcome.has_winner())
}

/// Predicts how the learner uses a group with this vote and these rewards.
/// It ignores that the learner may mask truncated responses.
pub fn use_of(config: &RunConfig, vote: &VoteRecord, rewards: &[f32]) -> Use {
    if is_dropped(config, vote, rewards) {
        return Use::Dropped;
    }
    if !config.objective.kind.uses_rewards() {
        return Use::Teaches;
    }
    let trained = match config.rollout.train_size as usize {
        0 => rewards,
        n => rewards.get(..n).unwrap_or(rewards),
    };
    let has_signal = if config.objective.kind == ObjectiveKind::Dpo {
        has_preference(config, trained)
    } else {
        let rule = AdvantageRule::from(&config.objective);
        advantages(trained, &rule).iter().any(|advantage| *advantage != 0.0)
    };
    if has_signal { Use::Teaches } else { Use::Flat }
}

/// Whether DPO finds a pair with different rewards. It pairs responses to the same augmentation, unless the reward
/// compares augmentations.
fn has_preference(config: &RunConfig, rewards: &[f32]) -> bool {
    let augmentations = if config.rollout.reward.rule().between_views { 1 } else { config.view.count.max(1) as usize };
    (0..augmentations).any(|augmentation| {
        let mut comparable = rewards.iter().skip(augmentation).step_by(augmentations);
        let first = comparable.next();
        comparable.any(|reward| Some(reward) != first)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::vote;

    fn config(set: &[&str]) -> RunConfig {
        quorum_core::config::load(None, &set.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    /// The rewards and use of a group with these answers, given the teacher's answers if any.
    fn rewards_and_use(set: &[&str], answers: &[&str], teacher: Option<&[&str]>) -> (Vec<f32>, Use) {
        let config = config(set);
        let votes = |answers: &[&str]| {
            let answers: Vec<_> = answers.iter().map(|a| (!a.is_empty()).then(|| (*a).to_owned())).collect();
            vote(&answers, &config.vote)
        };
        let responses = blanks(&config, TaskKind::Train, answers.len() as u32);
        let vote = votes(answers);
        let teacher = teacher.map(votes);
        let group = Due {
            source: None,
            step: 3,
            row: 7,
            responses: &responses,
            vote: &vote,
            taught: teacher.as_ref(),
            label: Some("5"),
        };
        let rewards = group_rewards(&config, &group);
        let used = use_of(&config, &vote, &rewards);
        (rewards, used)
    }

    #[test]
    fn a_group_is_rewarded_by_its_own_vote_or_by_its_teachers() {
        let own = ["data.train=d", "model.path=m"];
        assert_eq!(rewards_and_use(&own, &["4", "4", "5"], None), (vec![1.0, 1.0, 0.0], Use::Teaches));
        assert_eq!(rewards_and_use(&own, &["4", "4", "4"], None), (vec![1.0; 3], Use::Flat));
        assert_eq!(rewards_and_use(&own, &["4", "5", "6"], None), (vec![0.0; 3], Use::Dropped));
        assert_eq!(
            rewards_and_use(&own, &["4", "4", "5"], Some(&["5", "5"])).0,
            [1.0, 1.0, 0.0],
            "there is no teacher"
        );
        let with_teacher = [&own[..], &["teacher.samples=3"]].concat();
        assert_eq!(
            rewards_and_use(&with_teacher, &["4", "4", "5"], Some(&["5", "5", "4"])),
            (vec![0.0, 0.0, 1.0], Use::Teaches)
        );
        assert_eq!(
            rewards_and_use(&with_teacher, &["4", "5", "6"], Some(&["5", "5", "4"])).1,
            Use::Teaches,
            "whatever the group votes"
        );
        for silent in [None, Some(&["4", "5", "6"][..])] {
            assert_eq!(rewards_and_use(&with_teacher, &["4", "4", "5"], silent), (Vec::new(), Use::Dropped));
        }
    }

    #[test]
    fn gates_hold_for_any_reward_if_they_are_asked_to() {
        let set =
            ["data.train=d", "model.path=m", "rollout.reward=ground_truth", "data.train_labels=l", "vote.band_low=0.7"];
        let gated = [&set[..], &["vote.gate_all=true"]].concat();
        assert_eq!(rewards_and_use(&set, &["4", "4", "5"], None).1, Use::Teaches);
        assert_eq!(rewards_and_use(&gated, &["4", "4", "5"], None).1, Use::Dropped);
        assert_eq!(rewards_and_use(&gated, &["4", "4", "4", "5"], None), (vec![0.0, 0.0, 0.0, 1.0], Use::Teaches));
    }

    #[test]
    fn long_responses_are_rewarded_less() {
        let config =
            config(&["data.train=d", "model.path=m", "rollout.max_new_tokens=100", "rollout.overlong_buffer=20"]);
        let less = |tokens| length_penalty(&config.rollout, tokens);
        assert_eq!([1, 80, 85, 90, 100].map(less), [0.0, 0.0, 0.25, 0.5, 1.0]);
        let response = |sample, tokens: usize| Completion { tokens: vec![1; tokens], ..Completion::blank(sample) };
        let responses = [response(0, 10), response(1, 90), response(2, 100)];
        let vote = vote(&["4", "4", "5"].map(|a| Some(a.to_owned())), &config.vote);
        let group =
            Due { source: None, step: 3, row: 7, responses: &responses, vote: &vote, taught: None, label: None };
        assert_eq!(group_rewards(&config, &group), [1.0, 0.5, -1.0]);
    }

    #[test]
    fn preferences_are_between_responses_of_one_view() {
        let pairs = ["data.train=d", "model.path=m", "objective.kind=dpo", "view.count=2"];
        assert_eq!(rewards_and_use(&pairs, &["4", "5", "4", "5"], None).1, Use::Dropped, "a tie");
        let clear = [&pairs[..], &["rollout.reward=ground_truth", "data.train_labels=l"]].concat();
        assert_eq!(rewards_and_use(&clear, &["5", "4", "5", "4"], None).1, Use::Flat);
        assert_eq!(rewards_and_use(&clear, &["5", "4", "4", "4"], None).1, Use::Teaches);
        let between = [&pairs[..3], &["view.count=4", "rollout.reward=clear_view"]].concat();
        assert_eq!(rewards_and_use(&between, &["4", "4", "5", "6"], None), (vec![1.0, 0.0, 0.0, 0.0], Use::Teaches));
    }

    #[test]
    fn only_trained_responses_can_teach() {
        let own = ["data.train=d", "model.path=m", "rollout.train_size=2"];
        assert_eq!(rewards_and_use(&own, &["4", "4", "5"], None).1, Use::Flat);
        assert_eq!(rewards_and_use(&own, &["4", "5", "4"], None).1, Use::Teaches);
        let truth = ["data.train=d", "model.path=m", "rollout.reward=ground_truth", "data.train_labels=l"];
        assert_eq!(
            rewards_and_use(&truth, &["4", "6", "5"], None),
            (vec![0.0, 0.0, 1.0], Use::Teaches),
            "no vote plays a part"
        );
    }
}
