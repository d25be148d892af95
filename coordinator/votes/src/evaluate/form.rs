//! Tells a gain in the form of the answers, as a prompt can bring it, from a gain in their content. Pure.

use super::{Evaluation, Gain, average};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An answer of fewer words is short already.
const MIN_LONG_WORDS: u32 = 3;

/// The start model's greedy accuracy without and with the instruction of the run's prompt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PromptEffect {
    pub bare: f64,
    pub prompted: f64,
    pub gain: Gain,
    /// Each row's score with the bare question, by its number.
    #[serde(default)]
    pub bare_scores: BTreeMap<u64, f64>,
}

impl PromptEffect {
    /// `None` if the two evaluations share no row.
    pub fn measure(bare: &Evaluation, prompted: &Evaluation) -> Option<Self> {
        // A longer prompt may have cost some rows, so their places can differ.
        let mut bare_scores = bare.list_greedy_scores();
        let prompted_scores = prompted.list_greedy_scores();
        bare_scores.retain(|row, _| prompted_scores.contains_key(row));
        let gain = pair_by_row(&bare_scores, &prompted_scores)?;
        let bare = average(&Vec::from_iter(bare_scores.values().copied()));
        Some(Self { bare, prompted: bare + gain.change, gain, bare_scores })
    }

    /// A trained model's gain over the start model with the bare question. `training` is its gain with the same prompt,
    /// and `scores` has its score on each row of the test, if that is known.
    pub fn compare_with_bare(&self, training: Gain, scores: Option<&BTreeMap<u64, f64>>) -> Gain {
        scores.and_then(|scores| pair_by_row(&self.bare_scores, scores)).unwrap_or_else(|| {
            // Without the rows, the sum of the two intervals is on the safe side.
            let interval = [0, 1].map(|end| self.gain.interval[end] + training.interval[end]);
            Gain { change: self.gain.change + training.change, interval }
        })
    }

    /// The accuracies in a sentence. `training` is the trained model's gain over the prompted start model.
    pub fn describe(&self, training: Option<Gain>) -> String {
        let mut line = format!(
            "the start model has {:.1} % with the bare question, and {:.1} % with the run's prompt",
            100.0 * self.bare,
            100.0 * self.prompted
        );
        if self.gain.change != 0.0 {
            line += &format!(" ({} points)", self.gain);
        }
        if let Some(gain) = training {
            let trained = 100.0 * (self.prompted + gain.change);
            line += &format!("; the trained model has {trained:.1} %, and only this last change is due to training");
        }
        line
    }
}

fn pair_by_row(before: &BTreeMap<u64, f64>, after: &BTreeMap<u64, f64>) -> Option<Gain> {
    Gain::from_differences(&Vec::from_iter(after.iter().filter_map(|(row, score)| Some(score - before.get(row)?))))
}

impl Evaluation {
    /// The score of each greedy response, by the number of its row.
    pub fn list_greedy_scores(&self) -> BTreeMap<u64, f64> {
        self.questions.values().filter_map(|question| Some((question.row, question.greedy?))).collect()
    }

    /// The change in greedy accuracy that comes from the questions whose answer became readable or much shorter.
    pub(super) fn measure_gain_in_form(&self, after: &Evaluation) -> f64 {
        let mut changes = Vec::new();
        for (index, old) in &self.questions {
            let Some(new) = after.questions.get(index) else { continue };
            let has_new_form = match (old.answer_words, new.answer_words) {
                (None, Some(_)) => true,
                (Some(before), Some(now)) => before >= MIN_LONG_WORDS && 2 * now <= before,
                (_, None) => false,
            };
            let change = new.greedy.unwrap_or(0.0) - old.greedy.unwrap_or(0.0);
            changes.push(if has_new_form { change } else { 0.0 });
        }
        average(&changes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Graded;
    use super::*;
    use crate::outcome::{Outcome, TestRows};
    use quorum_core::TaskKind;

    /// Ten rows for each answer, whose label is "lung".
    fn evaluate(answers: [Option<&str>; 4]) -> Evaluation {
        let mut evaluation = Evaluation::default();
        for (index, answer) in (0..40).zip(answers.into_iter().cycle()) {
            let correct = vec![answer == Some("lung")];
            let graded = Graded { correct, answers: vec![answer.map(str::to_owned)], ..Graded::failed(1) };
            for kind in TaskKind::EVALUATION {
                evaluation.add(index, index.into(), kind, graded.clone());
            }
        }
        evaluation
    }

    #[test]
    fn the_outcome_says_if_most_of_a_gain_is_form() {
        let after = evaluate([Some("lung"); 4]);
        let wordy = evaluate([None, Some("It is a lung."), Some("liver"), Some("lung")]);
        let wrong = evaluate([None, Some("heart"), Some("liver"), Some("lung")]);
        for (before, in_form, is_said) in [(wordy, 0.5, true), (wrong, 0.25, false)] {
            let gains = before.gain(&after).unwrap();
            assert_eq!((gains.greedy.change, gains.in_form), (0.75, in_form));
            let outcome = Outcome::from_gains(1, gains, TestRows { count: 40, trained_on: 0 });
            assert_eq!(outcome.in_brief().contains("shorter or newly readable"), is_said, "{outcome:?}");
        }
    }

    #[test]
    fn a_prompt_is_measured_on_the_rows_that_both_have() {
        let bare = evaluate([None, None, None, Some("lung")]);
        let mut prompted = evaluate([None, Some("lung"), Some("lung"), Some("lung")]);
        prompted.questions.retain(|_, question| question.row % 4 != 0);
        let effect = PromptEffect::measure(&bare, &prompted).unwrap();
        assert!(effect.describe(None).contains("33.3 % with the bare question, and 100.0 % with"), "{effect:?}");
    }
}
