//! Both models' accuracy on the rows that have a label.

use crate::answers::results::{Mean, estimate_mean};
use quorum_labels::comparison::Judgement;
use quorum_labels::interval::SCORE;

/// The start model's and the candidate's share of right answers.
pub(super) fn accuracies(labelled: &[Judgement]) -> [Mean; 2] {
    let accuracy = |right: fn(&Judgement) -> bool| {
        estimate_mean(&Vec::from_iter(labelled.iter().map(|judgement| f64::from(u8::from(right(judgement))))), SCORE)
    };
    [accuracy(|judgement| judgement.start_right), accuracy(|judgement| judgement.candidate_right)]
}
