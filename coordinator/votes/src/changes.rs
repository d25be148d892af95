//! Pairs two models' answers to the same rows, and finds those that changed. Pure.

use crate::comparison::differ;
use crate::evaluate::measure::{GreedyGrade, does_accuracy_decide};
use crate::evaluate::{Gain, Graded, RewardGain, Texts, average};
use quorum_core::answer::Grader;
use quorum_core::vote::VoteRecord;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

/// The number of commonest changes that are kept.
const COMMONEST: usize = 8;

/// A model's answer to a row, or with a schema to one of its fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RowAnswer {
    pub row: u64,
    pub field: Option<String>,
    pub answer: Option<String>,
    /// If the row has a label: 0 or 1, or the F1 of a list.
    pub score: Option<f64>,
    /// The reward functions' score, if that may decide which answer is better.
    #[serde(skip)]
    pub reward: Option<f64>,
    #[serde(skip)]
    pub texts: Option<Box<Texts>>,
}

impl RowAnswer {
    /// The answers in a test's greedy response.
    pub fn list_graded(row: u64, graded: Graded) -> Vec<Self> {
        let read = |field: Option<&str>, graded: &Graded| Self {
            row,
            field: field.map(str::to_owned),
            answer: graded.answers.first().cloned().flatten(),
            score: Some(graded.share()),
            ..Self::default()
        };
        if !graded.fields.is_empty() {
            let of_fields = graded.fields.iter().map(|field| read(Some(&field.name), &field.graded));
            return of_fields.map(|answer| Self { texts: graded.texts.clone(), ..answer }).collect();
        }

        let mut whole = read(None, &graded);
        if graded.rewards.as_ref().is_some_and(|rewards| rewards.decides) {
            whole.reward = graded.average_reward();
        }
        vec![Self { texts: graded.texts, ..whole }]
    }

    /// The most frequent answers of a vote.
    pub fn list_voted(row: u64, vote: &VoteRecord) -> Vec<Self> {
        let read = |field: Option<&String>, vote: &VoteRecord| Self {
            row,
            field: field.cloned(),
            answer: vote.clusters.first().map(|leader| leader.example.clone()),
            ..Self::default()
        };
        if vote.fields.is_empty() {
            return vec![read(None, vote)];
        }
        vote.fields.iter().map(|(name, vote)| read(Some(name), vote)).collect()
    }

    /// Leaves the judgement to the functions, which may read answers that Quorum cannot, or else to the label.
    fn choose_measure(&mut self, is_by_reward: bool) {
        if !is_by_reward {
            self.reward = None;
        } else if self.answer.is_none() {
            self.answer = self.texts.as_ref().map(|texts| texts.response.clone());
        }
    }

    /// The answer without the case and the final stop, which short answers have at random.
    fn fold_answer(&self) -> Option<String> {
        Some(self.answer.as_ref()?.trim().trim_end_matches('.').to_lowercase())
    }
}

/// What became of an answer, in the order in which rows are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    Broken,
    Fixed,
    /// The row has no label, or both answers are equally good.
    Changed,
    Same,
}

#[derive(Debug, Clone)]
pub struct AnswerPair {
    pub before: RowAnswer,
    pub after: RowAnswer,
    pub effect: Effect,
    /// Its place among the commonest changes.
    pub pattern: Option<usize>,
}

impl AnswerPair {
    fn new(grader: &Grader, before: RowAnswer, after: RowAnswer) -> Self {
        let scores = before.reward.zip(after.reward).or(before.score.zip(after.score));
        let is_other_answer = || match after.field {
            Some(_) => before.fold_answer() != after.fold_answer(),
            None => before.answer != after.answer && differ(grader, before.answer.as_deref(), after.answer.as_deref()),
        };
        let effect = match scores {
            Some((old, new)) if new > old => Effect::Fixed,
            Some((old, new)) if new < old => Effect::Broken,
            _ if is_other_answer() => Effect::Changed,
            _ => Effect::Same,
        };
        Self { before, after, effect, pattern: None }
    }
}

/// One answer that became another on several rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonChange {
    pub field: Option<String>,
    pub before: Option<String>,
    pub after: Option<String>,
    pub rows: usize,
}

/// How many answers were compared, and what became of them. `changed` includes the fixed and the broken ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCounts {
    pub compared: usize,
    pub changed: usize,
    pub fixed: usize,
    pub broken: usize,
    /// Whether labels or reward functions tell which answer is better.
    pub is_graded: bool,
    /// Whether the functions do. A fixed answer is then only one with a higher reward, and a broken one has a lower.
    #[serde(default)]
    pub is_by_reward: bool,
}

/// The answers that two models both gave.
#[derive(Debug, Clone)]
pub struct Changes {
    /// By their effect, and then in the order of the rows.
    pub pairs: Vec<AnswerPair>,
    pub commonest: Vec<CommonChange>,
}

impl Changes {
    pub fn new(grader: &Grader, before: Vec<RowAnswer>, after: Vec<RowAnswer>) -> Self {
        let place = |answer: &RowAnswer| (answer.row, answer.field.clone());
        let mut earlier = HashMap::<_, _>::from_iter(before.into_iter().map(|answer| (place(&answer), answer)));
        let join = |after: RowAnswer| Some([earlier.remove(&place(&after))?, after]);
        let mut joined = Vec::from_iter(after.into_iter().filter_map(join));
        let is_by_reward = do_rewards_decide(&joined);
        for answer in joined.iter_mut().flatten() {
            answer.choose_measure(is_by_reward);
        }

        let mut pairs =
            Vec::from_iter(joined.into_iter().map(|[before, after]| AnswerPair::new(grader, before, after)));
        pairs.sort_by_key(|pair| (pair.effect, pair.after.row));
        let commonest = mark_commonest(&mut pairs);
        Self { pairs, commonest }
    }

    pub fn count(&self) -> ChangeCounts {
        let count = |effect| self.pairs.iter().filter(|pair| pair.effect == effect).count();
        ChangeCounts {
            compared: self.pairs.len(),
            changed: self.pairs.len() - count(Effect::Same),
            fixed: count(Effect::Fixed),
            broken: count(Effect::Broken),
            is_graded: self.pairs.iter().any(|pair| pair.before.score.and(pair.after.score).is_some()),
            is_by_reward: self.pairs.iter().any(|pair| pair.after.reward.is_some()),
        }
    }

    /// The paired change in accuracy; `None` without labels.
    pub fn measure_gain(&self) -> Option<Gain> {
        let subtract = |pair: &AnswerPair| Some((pair.after.row, pair.after.score? - pair.before.score?));
        Gain::from_differences(&average_by_row(self.pairs.iter().filter_map(subtract)))
    }

    /// The paired change in reward; `None` unless reward functions decide which answer is better.
    pub fn measure_reward_gain(&self) -> Option<RewardGain> {
        let rewards =
            Vec::from_iter(self.pairs.iter().filter_map(|pair| Some([pair.before.reward?, pair.after.reward?])));
        let differences = Vec::from_iter(rewards.iter().map(|[before, after]| after - before));
        (!rewards.is_empty()).then(|| RewardGain::measure(&rewards.concat(), &differences, true))
    }
}

fn do_rewards_decide(joined: &[[RowAnswer; 2]]) -> bool {
    if !joined.iter().any(|[before, after]| before.reward.and(after.reward).is_some()) {
        return false;
    }
    let differences = Vec::from_iter(joined.iter().filter_map(|[before, after]| Some(after.score? - before.score?)));
    let to_grade = |[before, _]: &[RowAnswer; 2]| GreedyGrade {
        has_answer: before.answer.is_some(),
        score: before.score.unwrap_or(0.0),
    };
    !Gain::from_differences(&differences).is_some_and(|gain| does_accuracy_decide(joined.iter().map(to_grade), gain))
}

/// The accuracy of these answers; `None` without labels.
pub fn measure_accuracy<'a>(answers: impl IntoIterator<Item = &'a RowAnswer>) -> Option<f64> {
    let scores = average_by_row(answers.into_iter().filter_map(|answer| Some((answer.row, answer.score?))));
    (!scores.is_empty()).then(|| average(&scores))
}

/// The fields of a row are not independent, so each row counts once.
fn average_by_row(values: impl Iterator<Item = (u64, f64)>) -> Vec<f64> {
    let mut by_row = BTreeMap::<u64, Vec<f64>>::new();
    for (row, value) in values {
        by_row.entry(row).or_default().push(value);
    }
    by_row.values().map(|values| average(values)).collect()
}

/// Finds the commonest changes, and gives each of their pairs its `pattern`.
fn mark_commonest(pairs: &mut [AnswerPair]) -> Vec<CommonChange> {
    let mut by_change = BTreeMap::<_, Vec<usize>>::new();
    for (index, pair) in pairs.iter().enumerate().filter(|(_, pair)| pair.effect != Effect::Same) {
        let change = (pair.after.field.clone(), pair.before.fold_answer(), pair.after.fold_answer());
        by_change.entry(change).or_default().push(index);
    }
    let mut repeated = Vec::from_iter(by_change.into_values().filter(|indices| indices.len() > 1));
    repeated.sort_by_key(|indices| Reverse(indices.len()));

    let mut commonest = Vec::new();
    for (pattern, indices) in repeated.iter().take(COMMONEST).enumerate() {
        for &index in indices {
            pairs[index].pattern = Some(pattern);
        }
        let AnswerPair { before, after, .. } = &pairs[indices[0]];
        commonest.push(CommonChange {
            field: after.field.clone(),
            before: before.answer.clone(),
            after: after.answer.clone(),
            rows: indices.len(),
        });
    }
    commonest
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::answer::Notation;

    fn answer(texts: &[&str], label: Option<&str>) -> Vec<RowAnswer> {
        let to_answer = |(row, text): (u64, &&str)| RowAnswer {
            row,
            answer: Some((*text).to_owned()),
            score: label.map(|label| f64::from(text.starts_with(label))),
            ..RowAnswer::default()
        };
        (0..).zip(texts).map(to_answer).collect()
    }

    fn compare(label: Option<&str>) -> Changes {
        let before = answer(&["Yes", "No", "Yes.", "Yes", "MRI", "Yes"], label);
        let after = answer(&["Yes.", "Yes", "CT.", "ct", "No"], label);
        Changes::new(&Grader::from(Notation::Text), before, after)
    }

    #[test]
    fn broken_rows_come_first_and_a_repeated_change_is_counted() {
        let changes = compare(Some("Yes"));
        let listed = Vec::from_iter(changes.pairs.iter().map(|pair| (pair.after.row, pair.effect, pair.pattern)));
        let expected = [
            (2, Effect::Broken, Some(0)),
            (3, Effect::Broken, Some(0)),
            (1, Effect::Fixed, None),
            (4, Effect::Changed, None),
            (0, Effect::Same, None),
        ];
        assert_eq!(listed, expected);
        assert_eq!(
            changes.count(),
            ChangeCounts { compared: 5, changed: 4, fixed: 1, broken: 2, is_graded: true, is_by_reward: false }
        );
        let echo = CommonChange { field: None, before: Some("Yes.".into()), after: Some("CT.".into()), rows: 2 };
        assert_eq!(changes.commonest, [echo]);
        assert_eq!(changes.measure_gain().unwrap().change, -0.2);
    }

    #[test]
    fn without_labels_an_answer_only_changes() {
        let changes = compare(None);
        assert_eq!(
            changes.count(),
            ChangeCounts { compared: 5, changed: 4, fixed: 0, broken: 0, is_graded: false, is_by_reward: false }
        );
        assert_eq!(changes.measure_gain(), None);
    }
}
