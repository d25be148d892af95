//! Computes a group's rewards and whether it has a learning signal. Pure. Used in training, and by
//! `quorum ledger` to recompute rewards under other settings.

use quorum_core::advantage::{AdvantageRule, advantages};
use quorum_core::config::{ObjectiveKind, RolloutSection, RunConfig};
use quorum_core::reward::{Pool, bounded, rewards};
use quorum_core::seed::Stream;
use quorum_core::task::TaskKind;
use quorum_core::types::Completion;
use quorum_core::vote::VoteRecord;

/// The inputs to a training group's rewards.
#[derive(Debug, Clone, Copy)]
pub struct Due<'a> {
    pub step: u64,
    /// Row of its question.
    pub row: u64,
    pub responses: &'a [Completion],
    pub vote: &'a VoteRecord,
    /// The teacher's vote on the question, if there is a teacher and it has answered.
    pub taught: Option<&'a VoteRecord>,
    /// The reference answer, if the record has one.
    pub label: Option<&'a str>,
}

/// One reward per response. Empty, which drops the group, if the teacher's vote is required but missing or rejected.
pub fn group_rewards(config: &RunConfig, due: &Due<'_>) -> Vec<f32> {
    if !config.teacher.votes() {
        return compute_rewards(config, due, due.vote);
    }
    match due.taught {
        Some(teacher_vote) if teacher_vote.outcome.has_winner() => compute_rewards(config, due, teacher_vote),
        _ => Vec::new(),
    }
}

/// One reward per teacher response; the best is trained on. Empty if gates apply and reject the vote.
pub fn teacher_rewards(config: &RunConfig, due: &Due<'_>) -> Vec<f32> {
    let dropped = config.gates() && !due.vote.outcome.has_winner();
    if dropped { Vec::new() } else { compute_rewards(config, due, due.vote) }
}

/// Reconstructs a vote's answers. Voting on them again gives the same clusters.
pub fn answers(vote: &VoteRecord) -> Vec<Option<String>> {
    vote.answers().into_iter().map(|answer| answer.map(str::to_owned)).collect()
}

/// The first `n` responses of a task kind, without text. Enough for code that reads only answers and augmentations.
pub fn blanks(config: &RunConfig, kind: TaskKind, n: u32) -> Vec<Completion> {
    let samples = kind.samples(config);
    let augmentation = |i: u32| samples.get(i as usize).map_or(0, |(_, augmentation)| *augmentation);
    (0..n).map(|i| Completion { view: augmentation(i), ..Completion::blank(i) }).collect()
}

/// Rewards each response by `votes`, which is the group's own vote or the teacher's, less the length penalty.
fn compute_rewards(config: &RunConfig, due: &Due<'_>, votes: &VoteRecord) -> Vec<f32> {
    // The random-reward control is a function of (seed, step, row, sample).
    let mut coin = Stream::named("random reward", &[config.run.seed, due.step, due.row]);
    let uniform = &mut |i| coin.uniform(u64::from(i)) as f32;
    let pool = Pool { record: due.vote, votes, rule: &config.vote, label: due.label, responses: due.responses };
    subtract_length_penalties(config, due, rewards(config.rollout.reward, &pool, uniform))
}

pub(crate) fn subtract_length_penalties(config: &RunConfig, due: &Due<'_>, mut shaped: Vec<f32>) -> Vec<f32> {
    if config.rollout.overlong_buffer == 0 {
        return shaped;
    }
    for (shaped, response) in shaped.iter_mut().zip(due.responses) {
        *shaped -= length_penalty(&config.rollout, response.tokens.len());
    }
    // A short response without an answer must not come out ahead of a long one with an answer.
    bounded(due.vote, shaped)
}

/// The length penalty (DAPO, eq. 13): 0 up to the buffer, rising to 1 at the limit.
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
/// Counts masked truncated responses as trained.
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
        let due =
            Due { step: 3, row: 7, responses: &responses, vote: &vote, taught: teacher.as_ref(), label: Some("5") };
        let rewards = group_rewards(&config, &due);
        let used = use_of(&config, &vote, &rewards);
        (rewards, used)
    }

    #[test]
    fn a_group_pays_itself_or_is_paid_by_its_teacher() {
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
    fn long_responses_are_paid_less() {
        let config =
            config(&["data.train=d", "model.path=m", "rollout.max_new_tokens=100", "rollout.overlong_buffer=20"]);
        let less = |tokens| length_penalty(&config.rollout, tokens);
        assert_eq!([1, 80, 85, 90, 100].map(less), [0.0, 0.0, 0.25, 0.5, 1.0]);
        let response = |sample, tokens: usize| Completion { tokens: vec![1; tokens], ..Completion::blank(sample) };
        let responses = [response(0, 10), response(1, 90), response(2, 100)];
        let vote = vote(&["4", "4", "5"].map(|a| Some(a.to_owned())), &config.vote);
        let due = Due { step: 3, row: 7, responses: &responses, vote: &vote, taught: None, label: None };
        assert_eq!(group_rewards(&config, &due), [1.0, 0.5, -1.0]);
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
