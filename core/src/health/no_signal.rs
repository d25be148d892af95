//! Explains a run in which no step had anything to train on.

use super::point::{Point, groups, mean, share, sum};
use super::{advice, percent};
use crate::config::RunConfig;
use crate::reward::RewardSource;

/// Why a run learned nothing, and the one change that is most likely to help.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoSignal {
    pub cause: String,
    pub remedy: String,
}

impl NoSignal {
    /// Returns `None` if there are no steps, or if any of them trained on a group.
    pub fn find(steps: &[Point], config: &RunConfig) -> Option<Self> {
        if sum(steps, |step| step.used)? > 0.0 {
            return None;
        }
        let explained = explain_missing_answers(steps, config).or_else(|| explain_votes(steps, config));
        Some(explained.unwrap_or_else(|| {
            let cause =
                if config.imitates() { "no row had a pseudo-label".into() } else { describe_equal_rewards(steps) };
            Self::new(cause, advice::no_signal(config).1)
        }))
    }

    fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into() }
    }
}

/// The reward that every response got. A step that has not recorded its deviation shows that only for 0.
fn find_only_reward(steps: &[Point]) -> Option<f64> {
    let first = steps.first()?.reward?;
    let is_alike = |step: &Point| step.reward == Some(first) && (first == 0.0 || step.reward_std == Some(0.0));
    steps.iter().all(is_alike).then_some(first)
}

fn describe_equal_rewards(steps: &[Point]) -> String {
    match find_only_reward(steps) {
        Some(reward) => format!("every reward was {}", reward as f32),
        None => "the rewards within each group were equal".into(),
    }
}

fn explain_missing_answers(steps: &[Point], config: &RunConfig) -> Option<NoSignal> {
    if !config.imitates() && sum(steps, |step| step.quarantined) > Some(groups(steps)) {
        return Some(NoSignal::new("most rows were skipped", "read the reasons in the run's set-aside.jsonl"));
    }
    let missing = 1.0 - mean(steps, |step| step.answered)?;
    if missing < 0.5 {
        return None;
    }

    let truncated = mean(steps, |step| step.truncated).unwrap_or(0.0);
    if truncated >= missing / 2.0 {
        let cause = format!("{} of the responses were cut off", percent(truncated));
        return Some(NoSignal::new(cause, "train again with a higher rollout.max_new_tokens"));
    }
    if config.rollout.reward == RewardSource::Function && !config.gates() {
        // The functions read the responses themselves.
        return None;
    }
    if config.vote.extract.whole || config.vote.by_program() || !config.data.schema.is_empty() {
        let cause = format!("{} of the responses had no answer", percent(missing));
        return Some(NoSignal::new(cause, format!("read some responses, since {}", advice::unanswered(config).1)));
    }
    let cause = format!("{} of the responses had no answer in \\boxed{{}}", percent(missing));
    Some(NoSignal::new(cause, "if the model answers in a few words, train again with --short-answers"))
}

fn explain_votes(steps: &[Point], config: &RunConfig) -> Option<NoSignal> {
    let explain = |count: fn(&Point) -> Option<f64>, what: &str, change: &str| {
        let most = share(steps, count).filter(|share| *share >= 0.5)?;
        Some(NoSignal::new(format!("{} of the groups {what}", percent(most)), format!("train again with {change}")))
    };
    let unanimous = explain(
        |step| step.unanimous,
        "were unanimous, so the rewards within them were equal",
        "a higher rollout.temperature or harder questions",
    );
    let unanimous = unanimous.filter(|_| !config.imitates());
    if !config.gates() {
        // Full marks everywhere mean that the questions are too easy. Any other constant points to the reward.
        return unanimous.filter(|_| find_only_reward(steps).is_none_or(|reward| reward == 1.0));
    }
    let more_votes = if config.teacher.votes() { "more teacher.samples" } else { "a larger rollout.group_size" };
    unanimous
        .or_else(|| explain(|step| step.below_band, "agreed too little", "a lower vote.band_low"))
        .or_else(|| explain(|step| step.tie, "were tied", more_votes))
        .or_else(|| {
            explain(|step| step.no_majority, "had too few votes", "a lower vote.min_votes or vote.min_answered")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_its_own_remedy_and_one_trained_group_is_enough() {
        let config = RunConfig::default();
        let idle = Point { groups: Some(8.0), used: Some(0.0), answered: Some(1.0), ..Point::default() };
        for (step, remedy) in [
            (Point { answered: Some(0.0), ..idle }, "--short-answers"),
            (Point { answered: Some(0.0), truncated: Some(0.9), ..idle }, "rollout.max_new_tokens"),
            (Point { unanimous: Some(8.0), ..idle }, "rollout.temperature"),
            (Point { below_band: Some(7.0), ..idle }, "vote.band_low"),
            (Point { tie: Some(7.0), ..idle }, "rollout.group_size"),
            (Point { quarantined: Some(20.0), ..idle }, "set-aside.jsonl"),
        ] {
            let found = NoSignal::find(&[step], &config).unwrap();
            assert!(found.remedy.contains(remedy), "{found:?}");
            assert_eq!(NoSignal::find(&[Point { used: Some(1.0), ..idle }, step], &config), None);
        }
        assert_eq!(NoSignal::find(&[], &config), None);
    }

    #[test]
    fn equal_rewards_are_told_from_rewards_of_zero() {
        let mut config = RunConfig::default();
        config.rollout.reward = RewardSource::GroundTruth;
        let idle = Point { groups: Some(8.0), used: Some(0.0), answered: Some(1.0), ..Point::default() };
        let cause = |step| NoSignal::find(&[step], &config).unwrap().cause;
        assert_eq!(cause(Point { reward: Some(0.0), unanimous: Some(8.0), ..idle }), "every reward was 0");
        assert_eq!(cause(Point { reward: Some(0.5), ..idle }), "the rewards within each group were equal");
    }
}
