//! Both models' accuracy on the rows that have a label.

use super::pairs::Comparison;
use super::sample::JudgeKind;
use crate::answers::results::{Mean, estimate_mean};
use quorum_labels::comparison::{Tally, estimate_scored_gain};
use quorum_labels::evaluate::Gain;
use quorum_labels::interval::SCORE;

/// The start model's and the candidate's mean score. They are reported only if the labels are the judge.
pub(super) fn estimate_accuracies(labelled: &[[f64; 2]], judge: &JudgeKind) -> [Option<Mean>; 2] {
    if *judge != JudgeKind::Labels {
        return [None, None];
    }
    [0, 1].map(|side| Some(estimate_mean(&Vec::from_iter(labelled.iter().map(|scores| scores[side])), SCORE)))
}

impl Comparison {
    /// Whether lists count by their F1. That takes labels; any other judge finds a list right or wrong as a whole.
    pub fn scores_lists(&self, judge: &JudgeKind) -> bool {
        *judge == JudgeKind::Labels && self.fields.iter().any(|field| field.is_list)
    }

    pub fn estimate_gain(&self, judge: &JudgeKind, tally: Tally, look: u32) -> Gain {
        estimate_scored_gain(&self.labelled, look).filter(|_| self.scores_lists(judge)).unwrap_or(tally.gain_at(look))
    }
}
