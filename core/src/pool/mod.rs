//! Pseudo-labels from the whole pool: prior correction, averaging over similar images, and selection within each answer. A pure function of the
//! teacher's answers, whose result does not depend on the machine or the number of threads.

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
/// A row weighs as much as all its neighbours together, because in a small pool most neighbours of a rare answer's image show something else.
const OWN_WEIGHT: f64 = 0.5;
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

type Distribution = Vec<(usize, f64)>;

/// Returns one result per row, in order. Neighbours are identified by their index in `rows`.
pub fn pseudo_labels(rows: &[Row], rule: &PoolSection, threads: usize) -> Vec<Result<PseudoLabel, Unpooled>> {
    let mut labels = vec![Err(Unpooled::NoAnswer); rows.len()];
    let mut questions: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (i, row) in rows.iter().enumerate().filter(|(_, row)| !row.answers.is_empty()) {
        questions.entry(row.question).or_default().push(i);
    }
    for members in questions.into_values() {
        let group: Vec<&Row> = members.iter().map(|&i| &rows[i]).collect();
        match of_question(&group, rule, threads) {
            Err(why) => members.iter().for_each(|&i| labels[i] = Err(why)),
            Ok(found) => {
                for (&i, mut label) in members.iter().zip(found) {
                    label.neighbours.iter_mut().for_each(|(at, _)| *at = members[*at as usize] as u64);
                    labels[i] = Ok(label);
                }
            }
        }
    }
    labels
}

/// Computes the pseudo-labels of rows that share a question and each have an answer.
fn of_question(rows: &[&Row], rule: &PoolSection, threads: usize) -> Result<Vec<PseudoLabel>, Unpooled> {
    if rows.len() < MIN_ROWS {
        return Err(Unpooled::RareQuestion);
    }
    let leads = summed(rows.iter().map(|row| (row.answers[0].0, 1.0)));
    if leads.values().filter(|&&rows| rows == 1.0).count() as f64 > MAX_UNIQUE * rows.len() as f64 {
        return Err(Unpooled::RareAnswers);
    }
    let all = rows.iter().flat_map(|row| &row.answers);
    let shares = summed(all.map(|&(answer, p)| (answer, f64::from(p) / rows.len() as f64)));
    let (corrected, uncorrected) = prior::corrected(rows, &leads, &shares, rule, threads);
    let (nearest, alone) = similar(rows, &leads, rule.neighbours as usize, threads);
    let label = |(i, neighbours): (usize, Nearest)| {
        let own = if neighbours.is_empty() { 1.0 } else { OWN_WEIGHT };
        let others = neighbours.iter().map(|&(j, _)| (j, (1.0 - own) / neighbours.len() as f64));
        let weighted = |(j, weight): (usize, f64)| corrected[j].iter().map(move |&(a, p)| (a, p * weight));
        let mut averaged = Vec::from_iter(summed(std::iter::once((i, own)).chain(others).flat_map(weighted)));
        averaged.sort_by(|a, b| b.1.total_cmp(&a.1));
        let candidate = |&(answer, confidence): &(usize, f64)| Candidate {
            answer,
            own: of(&rows[i].answers, answer),
            share: shares[&answer] as f32,
            corrected: of(&corrected[i], answer) as f32,
            confidence: confidence as f32,
        };
        PseudoLabel {
            candidates: averaged.iter().take(CANDIDATES).map(candidate).collect(),
            alone: alone.filter(|_| neighbours.is_empty()),
            neighbours: neighbours.into_iter().map(|(j, cosine)| (j as u64, cosine)).collect(),
            uncorrected,
            rank: 0,
            of: 0,
            kept: false,
        }
    };
    let mut labels: Vec<PseudoLabel> = nearest.into_iter().enumerate().map(label).collect();
    select(&mut labels, rows, rule.keep);
    Ok(labels)
}

/// Sums the terms by answer, adding them in the given order.
pub(crate) fn summed(terms: impl Iterator<Item = (usize, f64)>) -> BTreeMap<usize, f64> {
    let mut sums = BTreeMap::new();
    terms.for_each(|(answer, term)| *sums.entry(answer).or_default() += term);
    sums
}

fn of<P: Copy + Default>(distribution: &[(usize, P)], answer: usize) -> P {
    distribution.iter().find(|(a, _)| *a == answer).map(|&(_, p)| p).unwrap_or_default()
}

/// The probability that two answers drawn without replacement are equal; 1 if there are fewer than two.
pub(crate) fn sameness(answers: impl Iterator<Item = usize>) -> f64 {
    let counts = summed(answers.map(|answer| (answer, 1.0)));
    let (all, squares) = (counts.values().sum::<f64>(), counts.values().map(|n| n * n).sum::<f64>());
    if all < 2.0 { 1.0 } else { (squares - all) / (all * (all - 1.0)) }
}

/// Returns each row's neighbours, and the reason to report for rows without any.
fn similar(rows: &[&Row], leads: &BTreeMap<usize, f64>, k: usize, threads: usize) -> (Vec<Nearest>, Option<Alone>) {
    let none = vec![Vec::new(); rows.len()];
    if k == 0 {
        return (none, None);
    }
    let nearest = neighbours::nearest(&Vec::from_iter(rows.iter().map(|row| row.features.as_ref())), k, threads);
    let agrees = |(row, near): (&&Row, &Nearest)| Some(row.answers[0].0 == rows[near.first()?.0].answers[0].0);
    let pairs: Vec<bool> = rows.iter().zip(&nearest).filter_map(agrees).collect();
    let observed = pairs.iter().filter(|&&same| same).count() as f64 / pairs.len().max(1) as f64;
    let chance: f64 = leads.values().map(|n| (n / rows.len() as f64).powi(2)).sum();
    if !pairs.is_empty() && observed - chance < MIN_KAPPA * (1.0 - chance) {
        return (none, Some(Alone::Unrelated));
    }
    (nearest, Some(Alone::NoFeatures))
}

/// The share `keep` of a number of rows, rounded up.
pub fn selected(keep: f32, of: u32) -> u32 {
    // Shrink slightly, so that f32 rounding of `keep` cannot add a row.
    (f64::from(keep) * f64::from(of) * (1.0 - 1e-7)).ceil() as u32
}

/// Selects the most confident share `keep` of each answer's rows. Ties go to the earlier row.
fn select(labels: &mut [PseudoLabel], rows: &[&Row], keep: f32) {
    let mut by_answer: BTreeMap<usize, Vec<&mut PseudoLabel>> = BTreeMap::new();
    for (label, _) in labels.iter_mut().zip(rows).filter(|(_, row)| row.eligible) {
        by_answer.entry(label.candidates[0].answer).or_default().push(label);
    }
    for mut labels in by_answer.into_values() {
        labels.sort_by(|a, b| b.candidates[0].confidence.total_cmp(&a.candidates[0].confidence));
        let of = labels.len() as u32;
        let selected = selected(keep, of);
        for (rank, label) in (1..).zip(labels) {
            (label.rank, label.of, label.kept) = (rank, of, rank <= selected);
        }
    }
}
