//! The one rule for whether accuracy or the reward functions' score says which of two models is better. Pure.
//!
//! Accuracy does if Quorum's grader can read the first model's answers. Functions may read a format that it cannot,
//! or need no labels, and then their score does. Even so, a clear change in accuracy is never overruled.

use super::Gain;

/// A greedy answer, as Quorum's grader sees it.
#[derive(Clone, Copy)]
pub(crate) struct GreedyGrade {
    pub has_answer: bool,
    pub score: f64,
}

/// Whether the grader finds an answer in most responses, and labels that some of those match.
pub(crate) fn is_gradable(grades: impl Iterator<Item = GreedyGrade>) -> bool {
    let grades = Vec::from_iter(grades);
    let answered = grades.iter().filter(|grade| grade.has_answer).count();
    2 * answered >= grades.len() && grades.iter().any(|grade| grade.score > 0.0)
}

/// `accuracy` is the paired change from the first model to the second.
pub(crate) fn does_accuracy_decide(first: impl Iterator<Item = GreedyGrade>, accuracy: Gain) -> bool {
    let [low, high] = accuracy.interval;
    low > 0.0 || high < 0.0 || is_gradable(first)
}
