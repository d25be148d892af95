//! Why a test shows no gain, where more rows would not help. Pure.

use super::{Evaluation, Measure, average};
use serde::{Deserialize, Serialize};

/// If this share of the responses is cut off, the test says more about the limit than about the model.
const OFTEN_CUT: f64 = 0.2;
const MOSTLY: f64 = 0.5;

/// Shares are from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Obstacle {
    CutOff {
        share: f64,
    },
    NoAnswer {
        share: f64,
    },
    /// The start model's, on rows with lettered options.
    BelowChance {
        accuracy: f64,
        chance: f64,
    },
    Unchanged,
}

impl Obstacle {
    /// The first that applies. With `reads_answers`, the test is judged by the answers that Quorum reads.
    pub(super) fn find(start: &Evaluation, trained: &Evaluation, reads_answers: bool) -> Option<Self> {
        let find_share = |measure: Measure| average(&trained.measure_all(measure));
        let cut_off = find_share(|question| question.greedy_truncated).max(find_share(|question| question.truncated));
        if cut_off >= OFTEN_CUT {
            return Some(Self::CutOff { share: cut_off });
        }
        if !reads_answers {
            return None;
        }
        let unanswered = find_share(|question| Some(f64::from(question.answer_words.is_none())));
        if unanswered >= MOSTLY {
            return Some(Self::NoAnswer { share: unanswered });
        }
        Self::compare_with_chance(start).or_else(|| has_same_answers(start, trained).then_some(Self::Unchanged))
    }

    fn compare_with_chance(start: &Evaluation) -> Option<Self> {
        let with_options = Vec::from_iter(start.questions.values().filter(|question| question.options > 0));
        let accuracy = average(&Vec::from_iter(with_options.iter().filter_map(|question| question.greedy)));
        let chance = average(&Vec::from_iter(with_options.iter().map(|question| 1.0 / f64::from(question.options))));
        let are_most_rows = with_options.len() as f64 >= MOSTLY * start.questions.len() as f64;
        (are_most_rows && accuracy < chance).then_some(Self::BelowChance { accuracy, chance })
    }

    /// The obstacle and what to do about it.
    pub fn advise(self) -> String {
        match self {
            Self::CutOff { share } => format!(
                "{:.0} % of the test's responses were cut off; train again with a higher rollout.max_new_tokens, and \
                 eval.max_new_tokens if that is set",
                100.0 * share
            ),
            Self::NoAnswer { share } => format!(
                "Quorum found no answer in {:.0} % of the greedy responses; read some with quorum view RUN_DIR, and \
                 change the prompt or vote.extract",
                100.0 * share
            ),
            Self::BelowChance { accuracy, chance } => format!(
                "the start model has {:.1} %, and guessing among the options gives {:.1} %; try a stronger model, or \
                 another prompt",
                100.0 * accuracy,
                100.0 * chance
            ),
            Self::Unchanged => "no greedy answer has changed; train for longer, or at a higher learning rate".into(),
        }
    }
}

fn has_same_answers(start: &Evaluation, trained: &Evaluation) -> bool {
    let list_hashes =
        |tested: &Evaluation| Vec::from_iter(tested.questions.values().map(|question| question.answer_hash));
    list_hashes(start) == list_hashes(trained)
}

#[cfg(test)]
mod tests {
    use super::super::Graded;
    use super::*;
    use crate::outcome::{Outcome, TestRows};
    use quorum_core::TaskKind;

    /// Twenty rows with four options, whose label is "A". `None` is a response that has no answer.
    fn evaluate(answers: &[Option<&str>], is_unanswered_cut: bool) -> Evaluation {
        let mut evaluation = Evaluation::default();
        for (index, &answer) in (0..20).zip(answers.iter().cycle()) {
            let graded = Graded {
                correct: vec![answer == Some("A")],
                answers: vec![answer.map(str::to_owned)],
                truncated: (answer.is_none() && is_unanswered_cut).into(),
                options: 4,
                ..Graded::failed(1)
            };
            for kind in TaskKind::EVALUATION {
                evaluation.add(index, index.into(), kind, graded.clone());
            }
        }
        evaluation
    }

    #[test]
    fn the_advice_names_the_obstacle_before_it_asks_for_more_rows() {
        let [a, b, c] = ["A", "B", "C"].map(Some);
        let cases: [(&[_], &[_], _, _); 5] = [
            (&[a, b, a, None], &[a, c, a, None], true, "25 % of the test's responses were cut off"),
            (&[a, None], &[a, None], false, "Quorum found no answer in 50 %"),
            (
                &[a, b, b, b, b],
                &[a, c, b, b, b],
                false,
                "the start model has 20.0 %, and guessing among the options gives 25.0 %",
            ),
            (&[a, b], &[a, b], false, "no greedy answer has changed"),
            (&[a, b], &[a, c], false, "about "),
        ];
        for (before, after, is_cut, advice) in cases {
            let gains = evaluate(before, is_cut).gain(&evaluate(after, is_cut)).unwrap();
            let next = Outcome::from_gains(1, gains, TestRows { count: 20, trained_on: 0 }).next;
            assert!(next.starts_with(advice), "{next}");
        }
    }
}
