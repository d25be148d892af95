//! The scores that a run's reward functions give its held-out responses.

use super::{Evaluation, Gain, QuestionScores, average};
use crate::interval::interval;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One version's mean score over the held-out rows.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct RewardMetrics {
    pub greedy: f64,
    pub greedy_interval: [f64; 2],
    /// That of the sampled responses.
    pub mean: f64,
    /// Whether it, and not accuracy, shows if the model got better.
    pub decides: bool,
}

/// The change in the greedy responses' score, in the functions' own units.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct RewardGain {
    #[serde(flatten)]
    pub gain: Gain,
    /// As [`RewardMetrics::decides`].
    pub decides: bool,
}

impl RewardGain {
    /// From the `scores` of both models, and their paired `differences`.
    pub(crate) fn measure(scores: &[f64], differences: &[f64], decides: bool) -> Self {
        let [low, high] = find_range(scores);
        let gain = Gain { change: average(differences), interval: interval(differences, [low - high, high - low]) };
        Self { gain, decides }
    }
}

impl fmt::Display for RewardMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [low, high] = self.greedy_interval;
        write!(f, "{:.3} [{low:.3}, {high:.3}]", self.greedy)
    }
}

impl fmt::Display for RewardGain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [low, high] = self.gain.interval;
        write!(f, "{:+.3} [{low:.3}, {high:.3}]", self.gain.change)
    }
}

impl Evaluation {
    /// `None` if no function has scored the responses. A question that could not be sampled counts as 0.
    pub(super) fn measure_rewards(&self) -> Option<RewardMetrics> {
        let decides = self.questions.values().find(|question| question.greedy_reward.is_some())?.reward_decides;
        let greedy = self.measure_all(|question| question.greedy_reward);
        Some(RewardMetrics {
            greedy: average(&greedy),
            greedy_interval: interval(&greedy, find_range(&greedy)),
            mean: average(&self.measure_all(|question| question.sampled_reward)),
            decides,
        })
    }

    pub(super) fn measure_reward_gain(&self, after: &Self) -> Option<RewardGain> {
        let decides = self.measure_rewards().and(after.measure_rewards())?.decides;
        let scores = [self, after].map(|evaluation| evaluation.measure_all(|question| question.greedy_reward));
        let or_zero = |question: &QuestionScores| Some(question.greedy_reward.unwrap_or(0.0));
        let differences = Vec::from_iter(self.list_differences(after, or_zero).flatten());
        Some(RewardGain::measure(&scores.concat(), &differences, decides))
    }
}

/// Rewards have no known bounds, so those that were seen stand in for them, together with 0.
fn find_range(scores: &[f64]) -> [f64; 2] {
    [scores.iter().copied().fold(0.0, f64::min), scores.iter().copied().fold(0.0, f64::max)]
}

#[cfg(test)]
mod tests {
    use super::super::{BestStep, FunctionScores, Graded};
    use super::*;
    use crate::outcome::{Level, Outcome, TestRows};
    use quorum_core::task::TaskKind;
    use std::collections::BTreeMap;

    /// Forty questions, which are all right or all wrong.
    fn evaluate(is_right: bool, reward: f32, decides: bool) -> Evaluation {
        let mut evaluation = Evaluation::default();
        for (index, kind) in (0..40).flat_map(|index| TaskKind::EVALUATION.map(|kind| (index, kind))) {
            let rewards = Some(FunctionScores { samples: vec![reward], decides });
            evaluation.add(index, index.into(), kind, Graded { correct: vec![is_right], rewards, ..Graded::failed(1) });
        }
        evaluation
    }

    #[test]
    fn the_score_decides_the_outcome_and_the_best_step_unless_the_vote_is_the_ground_truth() {
        for (decides, level, best) in [(true, Level::Improved, 1), (false, Level::Worse, 0)] {
            let all = BTreeMap::from([(0, evaluate(true, -4.0, decides)), (1, evaluate(false, 2.0, decides))]);
            let gains = all[&0].gain(&all[&1]).unwrap();
            assert_eq!(gains.reward.unwrap().gain.change, 6.0);
            assert_eq!(gains.shows_gain(), decides);
            assert_eq!(Outcome::from_gains(1, gains, TestRows { count: 40, trained_on: 0 }).level, level);
            assert_eq!(BestStep::find(&all, 40, 0..=1).unwrap().step, best);
        }
    }
}
