//! The scores that a run's reward functions give its held-out responses.

use super::measure::{GreedyGrade, does_accuracy_decide, is_gradable};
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
    /// Whether it, and not accuracy, shows how good this version is.
    pub decides: bool,
}

/// The change in the greedy responses' score, in the functions' own units.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct RewardGain {
    #[serde(flatten)]
    pub gain: Gain,
    /// Whether it, and not accuracy, shows which model is better.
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
    pub fn measure_rewards(&self) -> Option<RewardMetrics> {
        let decides = self.may_reward_decide()? && !is_gradable(self.list_grades());
        let greedy = self.measure_all(|question| question.greedy_reward);
        Some(RewardMetrics {
            greedy: average(&greedy),
            greedy_interval: interval(&greedy, find_range(&greedy)),
            mean: average(&self.measure_all(|question| question.sampled_reward)),
            decides,
        })
    }

    /// `None` if no function has scored the responses.
    fn may_reward_decide(&self) -> Option<bool> {
        Some(self.questions.values().find(|question| question.greedy_reward.is_some())?.reward_may_decide)
    }

    fn list_grades(&self) -> impl Iterator<Item = GreedyGrade> {
        let to_grade = |question: &QuestionScores| GreedyGrade {
            has_answer: question.answer_words.is_some(),
            score: question.greedy.unwrap_or(0.0),
        };
        self.questions.values().map(to_grade)
    }

    pub(super) fn measure_reward_gain(&self, after: &Self, accuracy: Gain) -> Option<RewardGain> {
        let may_decide = self.may_reward_decide().and(after.may_reward_decide())?;
        let decides = may_decide && !does_accuracy_decide(self.list_grades(), accuracy);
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

    /// Forty questions with one answer. Their label is "43".
    fn evaluate(answer: Option<&str>, reward: f32, decides: bool) -> Evaluation {
        let mut evaluation = Evaluation::default();
        for (index, kind) in (0..40).flat_map(|index| TaskKind::EVALUATION.map(|kind| (index, kind))) {
            let graded = Graded {
                correct: vec![answer == Some("43")],
                answers: vec![answer.map(str::to_owned)],
                rewards: Some(FunctionScores { samples: vec![reward], decides }),
                ..Graded::failed(1)
            };
            evaluation.add(index, index.into(), kind, graded);
        }
        evaluation
    }

    #[test]
    fn the_score_decides_the_outcome_and_the_best_step_only_where_accuracy_cannot() {
        let cases = [
            (Some("43"), Some("are"), true, Level::Worse, 0),
            (Some("43"), None, true, Level::Worse, 0),
            (None, None, true, Level::Improved, 1),
            (Some("{}"), Some("[]"), true, Level::Improved, 1),
            (None, None, false, Level::CannotTell, 1),
        ];
        for (before, after, may_decide, level, best) in cases {
            let all = BTreeMap::from([(0, evaluate(before, -4.0, may_decide)), (1, evaluate(after, 2.0, may_decide))]);
            let gains = all[&0].gain(&all[&1]).unwrap();
            assert_eq!(gains.reward.unwrap().gain.change, 6.0);
            assert_eq!(gains.shows_gain(), level == Level::Improved);
            assert_eq!(Outcome::from_gains(1, gains, TestRows { count: 40, trained_on: 0 }).level, level);
            assert_eq!(BestStep::find(&all, 40, 0..=1).unwrap().step, best);
        }
    }
}
