//! Both models' accuracy on the rows that have a label.

use super::sample::JudgeKind;
use crate::answers::results::{Mean, estimate_mean};
use quorum_labels::comparison::Judgement;
use quorum_labels::interval::SCORE;

/// The start model's and the candidate's share of right answers. They are reported only if the labels are the judge.
pub(super) fn estimate_accuracies(labelled: &[Judgement], judge: &JudgeKind) -> [Option<Mean>; 2] {
    if *judge != JudgeKind::Labels {
        return [None, None];
    }
    let start: Vec<f64> = labelled.iter().map(|judgement| f64::from(judgement.start_right)).collect();
    let candidate: Vec<f64> = labelled.iter().map(|judgement| f64::from(judgement.candidate_right)).collect();
    [Some(estimate_mean(&start, SCORE)), Some(estimate_mean(&candidate, SCORE))]
}
