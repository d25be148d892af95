//! Pseudo-labels from the whole pool: prior correction, averaging over similar images, and selection within each
//! answer. A pure function of the teacher's answers, whose result does not depend on the machine or the number of
//! threads.

mod averaging;
mod neighbours;
mod prior;
#[cfg(test)]
mod tests;

pub use neighbours::{BLOCK, Features, Similarity};
pub(crate) use neighbours::{Nearest, nearest};

use crate::config::PoolSection;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Minimum number of rows with the same question for pooling to apply.
pub const MIN_ROWS: usize = 20;
/// Pooling applies only if at most this share of a question's rows has an answer that no other row has.
const MAX_UNIQUE: f64 = 0.2;
/// Neighbours are used if rows agree with their nearest one by this much more than chance (Cohen's kappa).
pub(crate) const MIN_KAPPA: f64 = 0.1;
/// Maximum number of candidate answers that a pseudo-label lists as evidence.
const CANDIDATES: usize = 4;

/// The teacher's answers for one row.
#[derive(Debug, Clone, Default)]
pub struct Row {
    /// Question id, shared by rows with the same question.
    pub question: usize,
    /// (answer id, probability or vote share) pairs, with the row's own answer first.
    pub answers: Vec<(usize, f32)>,
    /// Whether `answers` holds vote shares rather than probabilities.
    pub voted: bool,
    /// Whether the row may be selected. It counts for the prior and as a neighbour either way.
    pub eligible: bool,
    pub features: Option<Features>,
}

impl Row {
    /// Panics if the row has no answer.
    fn own_answer(&self) -> usize {
        let (answer, _) = self.answers[0];
        answer
    }
}

/// Why pooling does not apply to a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unpooled {
    /// The teacher gave no answer.
    NoAnswer,
    /// Fewer than [`MIN_ROWS`] rows have its question.
    RareQuestion,
    /// Too many rows with this question have a unique answer.
    RareAnswers,
}

/// Why a row was not averaged with its neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Alone {
    /// The row has no image, or its worker has no access to the vision tower.
    NoFeatures,
    /// Similar images do not get similar answers.
    Unrelated,
}

/// A candidate answer for a row, with its probability after each stage.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Candidate<A> {
    pub answer: A,
    /// The teacher's probability.
    pub own: f32,
    /// The mean of that probability over the question's rows.
    pub share: f32,
    /// After the prior correction.
    pub corrected: f32,
    /// After averaging over the neighbours.
    pub confidence: f32,
}

/// A row's pseudo-label and the evidence for it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PseudoLabel<A = usize> {
    /// The most confident answers; the first is the pseudo-label.
    pub candidates: Vec<Candidate<A>>,
    /// (row, cosine similarity) of each neighbour, nearest first.
    pub neighbours: Vec<(u64, f32)>,
    pub alone: Option<Alone>,
    /// Whether the prior correction turned itself off for the row's question.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uncorrected: bool,
    /// Rank by confidence, from 1, among the `of` eligible rows with this pseudo-label; 0 if the row is not eligible.
    pub rank: u32,
    pub of: u32,
    /// Whether the row is selected for training.
    pub kept: bool,
}

/// (answer id, probability) pairs.
type Distribution = Vec<(usize, f64)>;

/// The rows that share a question, with statistics by answer id.
struct QuestionRows<'a> {
    rows: &'a [&'a Row],
    /// The number of rows in which the answer comes first.
    leads: BTreeMap<usize, f64>,
    /// The answer's mean probability over the rows.
    shares: BTreeMap<usize, f64>,
    /// Where the answer first occurs among the answers of all rows.
    first_seen: BTreeMap<usize, usize>,
}

impl<'a> QuestionRows<'a> {
    fn new(rows: &'a [&'a Row]) -> Self {
        let leads = summed(rows.iter().map(|row| (row.own_answer(), 1.0)));
        let mut shares = BTreeMap::new();
        let mut first_seen = BTreeMap::new();
        let answers = rows.iter().flat_map(|row| &row.answers);
        for (position, &(answer, probability)) in answers.enumerate() {
            *shares.entry(answer).or_default() += f64::from(probability) / rows.len() as f64;
            first_seen.entry(answer).or_insert(position);
        }
        Self { rows, leads, shares, first_seen }
    }

    /// Puts the most confident answer first. Ties go to `favoured`, then to the answer that was seen first.
    fn rank_answers(&self, distribution: &mut Distribution, favoured: usize) {
        let tie_order = |answer: usize| (answer != favoured, self.first_seen[&answer]);
        distribution.sort_by(|&(left, left_confidence), &(right, right_confidence)| {
            right_confidence.total_cmp(&left_confidence).then_with(|| tie_order(left).cmp(&tie_order(right)))
        });
    }

    fn list_candidates(&self, row: usize, corrected: &Distribution, ranked: &Distribution) -> Vec<Candidate<usize>> {
        let to_candidate = |&(answer, confidence): &(usize, f64)| Candidate {
            answer,
            own: find_probability(&self.rows[row].answers, answer),
            share: self.shares[&answer] as f32,
            corrected: find_probability(corrected, answer) as f32,
            confidence: confidence as f32,
        };
        ranked.iter().take(CANDIDATES).map(to_candidate).collect()
    }
}

/// Returns one result per row, in order. Neighbours are identified by their index in `rows`.
pub fn pseudo_labels(rows: &[Row], rule: &PoolSection, threads: usize) -> Vec<Result<PseudoLabel, Unpooled>> {
    let mut labels = vec![Err(Unpooled::NoAnswer); rows.len()];
    let mut questions: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        if !row.answers.is_empty() {
            questions.entry(row.question).or_default().push(index);
        }
    }
    for indices in questions.into_values() {
        let question_rows: Vec<&Row> = indices.iter().map(|&index| &rows[index]).collect();
        match label_question(&question_rows, rule, threads) {
            Ok(question_labels) => {
                for (&index, mut label) in indices.iter().zip(question_labels) {
                    // So far, the neighbours are numbered within their question.
                    for (neighbour, _) in &mut label.neighbours {
                        *neighbour = indices[*neighbour as usize] as u64;
                    }
                    labels[index] = Ok(label);
                }
            }
            Err(reason) => {
                for index in indices {
                    labels[index] = Err(reason);
                }
            }
        }
    }
    labels
}

/// Computes the pseudo-labels of rows that share a question and each have an answer.
fn label_question(rows: &[&Row], rule: &PoolSection, threads: usize) -> Result<Vec<PseudoLabel>, Unpooled> {
    if rows.len() < MIN_ROWS {
        return Err(Unpooled::RareQuestion);
    }
    if !answers_recur(rows.iter().map(|row| row.own_answer())) {
        return Err(Unpooled::RareAnswers);
    }
    let question = QuestionRows::new(rows);

    let mut similar = find_similar(rows, rule, threads);
    let correction = prior::correct(&question, &similar, rule, threads);
    let alone = trim_neighbours(&question, &mut similar, rule.neighbours as usize);
    let averaged = averaging::average(&correction.distributions, &mut similar);

    let mut labels = Vec::with_capacity(rows.len());
    for (row, mut confidences) in averaged.into_iter().enumerate() {
        let corrected = &correction.distributions[row];
        question.rank_answers(&mut confidences, leader(corrected));
        labels.push(PseudoLabel {
            candidates: question.list_candidates(row, corrected, &confidences),
            alone: alone[row],
            neighbours: similar[row].iter().map(|&(neighbour, cosine)| (neighbour as u64, cosine)).collect(),
            uncorrected: correction.turned_off,
            rank: 0,
            of: 0,
            kept: false,
        });
    }
    select(&mut labels, rows, rule.keep);
    Ok(labels)
}

/// Leaves each row only the neighbours to average it with, at most `wanted`.
/// Returns each row's reason for having none, if any were wanted.
fn trim_neighbours(question: &QuestionRows, similar: &mut [Nearest], wanted: usize) -> Vec<Option<Alone>> {
    if wanted == 0 {
        similar.fill(Vec::new());
        return vec![None; similar.len()];
    }
    if let Some(unrelated) = averaging::check_related(question.rows, &question.leads, similar) {
        similar.fill(Vec::new());
        return vec![Some(unrelated); similar.len()];
    }
    for neighbours in similar.iter_mut() {
        neighbours.truncate(wanted);
    }
    similar.iter().map(|neighbours| neighbours.is_empty().then_some(Alone::NoFeatures)).collect()
}

/// Sums the terms by answer, adding them in the given order.
pub(crate) fn summed(terms: impl Iterator<Item = (usize, f64)>) -> BTreeMap<usize, f64> {
    let mut sums = BTreeMap::new();
    for (answer, term) in terms {
        *sums.entry(answer).or_default() += term;
    }
    sums
}

fn find_probability<P: Copy + Default>(distribution: &[(usize, P)], answer: usize) -> P {
    let entry = distribution.iter().find(|&&(listed, _)| listed == answer);
    entry.map(|&(_, probability)| probability).unwrap_or_default()
}

/// The probability that two answers drawn without replacement are equal; 1 if there are fewer than two.
pub(crate) fn sameness(answers: impl Iterator<Item = usize>) -> f64 {
    let counts = summed(answers.map(|answer| (answer, 1.0)));
    let total = counts.values().sum::<f64>();
    if total < 2.0 {
        return 1.0;
    }
    let equal_pairs = counts.values().map(|count| count * count).sum::<f64>() - total;
    equal_pairs / (total * (total - 1.0))
}

/// Whether these answers, one a row, are classes rather than something that is read from each image.
pub fn answers_recur(answers: impl Iterator<Item = usize>) -> bool {
    let counts = summed(answers.map(|answer| (answer, 1.0)));
    let unique = counts.values().filter(|&&count| count == 1.0).count();
    let total = counts.values().sum::<f64>();
    unique as f64 <= MAX_UNIQUE * total
}

/// The likeliest answer. Ties go to the earlier one.
fn leader(distribution: &[(usize, f64)]) -> usize {
    let likeliest = distribution.iter().rev().max_by(|(_, left), (_, right)| left.total_cmp(right));
    likeliest.map_or(0, |&(answer, _)| answer)
}

/// As many of each row's most similar images as any step needs.
fn find_similar(rows: &[&Row], rule: &PoolSection, threads: usize) -> Vec<Nearest> {
    let for_prior = if rule.prior > 0.0 { prior::ALIKE } else { 0 };
    let wanted = for_prior.max(rule.neighbours as usize);
    if wanted == 0 {
        return vec![Vec::new(); rows.len()];
    }
    let features = Vec::from_iter(rows.iter().map(|row| row.features.as_ref()));
    nearest(&features, wanted, threads)
}

/// The share `keep` of a number of rows, rounded up.
pub fn selected(keep: f32, of: u32) -> u32 {
    // Shrink slightly, so that f32 rounding of `keep` cannot add a row.
    (f64::from(keep) * f64::from(of) * (1.0 - 1e-7)).ceil() as u32
}

/// Selects the most confident share `keep` of each answer's rows. Ties go to the earlier row.
fn select(labels: &mut [PseudoLabel], rows: &[&Row], keep: f32) {
    let mut by_answer: BTreeMap<usize, Vec<&mut PseudoLabel>> = BTreeMap::new();
    for (label, row) in labels.iter_mut().zip(rows) {
        if row.eligible {
            by_answer.entry(label.candidates[0].answer).or_default().push(label);
        }
    }
    for mut labels in by_answer.into_values() {
        labels.sort_by(|left, right| right.candidates[0].confidence.total_cmp(&left.candidates[0].confidence));
        let eligible = labels.len() as u32;
        let last_kept_rank = selected(keep, eligible);
        for (rank, label) in (1..).zip(labels) {
            label.rank = rank;
            label.of = eligible;
            label.kept = rank <= last_kept_rank;
        }
    }
}
