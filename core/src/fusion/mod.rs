//! Several voters' answers become one distribution a row. Each voter is weighed without labels, for each question that recurs. A pure function,
//! whose result does not depend on the machine or the number of threads.
//!
//! Agreement alone cannot tell which of two voters is the better one, so the first evidence is how often a voter gives similar images the same
//! answer. Where images say nothing, three or more voters are weighed by how they agree.

mod agreement;
mod consistency;
#[cfg(test)]
mod tests;
pub mod voter;

use crate::pool::{Features, MIN_KAPPA, MIN_ROWS, summed};
use serde::{Deserialize, Serialize};

/// Voters that differ on fewer of the rows give the same labels whoever is trusted.
const NEGLIGIBLE: f64 = 0.02;

/// What one voter says of one row.
#[derive(Debug, Clone, Default)]
pub struct Ballot {
    /// Answers by number, with their probabilities; the voter's own answer first. Empty if it gave none.
    pub answers: Vec<(usize, f32)>,
    pub features: Option<Features>,
}

impl Ballot {
    /// The likeliest answer.
    pub fn answer(&self) -> Option<usize> {
        self.answers.first().map(|&(answer, _)| answer)
    }
}

/// One ballot for each voter.
pub type Row = [Ballot];

/// What the weights rest on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// Similar images get the same answer.
    Consistency,
    /// Voters give the same answer.
    Agreement,
    /// There is none, or none is needed.
    None,
}

/// Why the evidence cannot tell whom to trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    FewRows,
    /// Similar images do not get similar answers, and too few voters agree.
    NoEvidence,
    /// The leader agrees with no other voter beyond chance.
    Unconfirmed,
    /// Its lead is within noise, or depends on how it is measured.
    Close,
    /// It leads only by its own image features, which flatter it.
    OwnFeatures,
}

/// The voters on one question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Weighing {
    /// They add up to 1.
    pub weights: Vec<f32>,
    /// Each voter's consistency, from 0 for chance to 1, if there are image features.
    pub consistency: Option<Vec<f32>>,
    /// Rows that each voter answered.
    pub answered: Vec<usize>,
    /// For each pair, the share of the rows that both answered on which they agree.
    pub agreement: Vec<Vec<Option<f32>>>,
    /// Rows on which any two differ.
    pub differing: usize,
    pub evidence: Evidence,
    pub doubt: Option<Doubt>,
}

impl Weighing {
    /// The most consistent voter, or without image features the one with the most weight.
    pub fn leader(&self) -> usize {
        leader(self.consistency.as_ref().unwrap_or(&self.weights))
    }
}

/// Whether any two of a row's answers differ.
pub fn differ<T: PartialEq>(mut answers: impl Iterator<Item = T>) -> bool {
    answers.next().is_some_and(|first| answers.any(|other| other != first))
}

/// Weighs the voters on some rows. `fixed` has each voter's share, if it is set by hand. Images are compared only among rows of `one_question`.
pub fn weigh(rows: &[&Row], fixed: &[Option<f32>], one_question: bool, threads: usize) -> Weighing {
    let voters = fixed.len();
    let answered = Vec::from_iter((0..voters).map(|v| rows.iter().filter(|row| row[v].answer().is_some()).count()));
    let pairs = agreement::Pairs::of(rows, voters);
    let enough = rows.len() >= MIN_ROWS;
    let consistency = (enough && one_question && voters > 1).then(|| consistency::of(rows, voters, threads)).flatten();
    let (strengths, evidence, doubt) = match &consistency {
        _ if !enough => (vec![1.0; voters], Evidence::None, Some(Doubt::FewRows)),
        Some(found) if found.scores.iter().any(|&score| score >= MIN_KAPPA) => {
            let unconfirmed = (!pairs.confirmed(leader(&found.scores))).then_some(Doubt::Unconfirmed);
            (found.strengths(), Evidence::Consistency, unconfirmed.or(found.doubt))
        }
        _ => pairs.strengths(rows),
    };
    let differing = rows.iter().filter(|row| differ(row.iter().filter_map(Ballot::answer))).count();
    let free = (0..voters).filter(|&v| fixed[v].is_none() && answered[v] > 0).count();
    let matters = differing as f64 > NEGLIGIBLE * rows.len() as f64 && free > 1;
    Weighing {
        weights: shares(&strengths, fixed, &answered),
        consistency: consistency.map(|found| found.scores.iter().map(|&score| score as f32).collect()),
        agreement: pairs.observed(),
        answered,
        differing,
        evidence: if free > 1 { evidence } else { Evidence::None },
        doubt: doubt.filter(|_| matters),
    }
}

/// The first of the largest.
fn leader<T: Copy + Into<f64>>(values: &[T]) -> usize {
    (0..values.len()).rev().max_by(|&a, &b| values[a].into().total_cmp(&values[b].into())).unwrap_or(0)
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), x| (sum + x, count + 1.0));
    (count > 0.0).then(|| sum / count)
}

/// What is not set by hand is divided by strength among the other voters that answered; equally if none has any.
fn shares(strengths: &[f64], fixed: &[Option<f32>], answered: &[usize]) -> Vec<f32> {
    let free = Vec::from_iter((0..fixed.len()).filter(|&v| fixed[v].is_none() && answered[v] > 0));
    let rest = (1.0 - fixed.iter().flatten().map(|&share| f64::from(share)).sum::<f64>()).max(0.0);
    let all: f64 = free.iter().map(|&v| strengths[v]).sum();
    let mut shares = Vec::from_iter(fixed.iter().map(|share| share.map_or(0.0, f64::from)));
    for &v in &free {
        shares[v] = rest * if all > 0.0 { strengths[v] / all } else { 1.0 / free.len() as f64 };
    }
    let sum = shares.iter().sum::<f64>().max(f64::MIN_POSITIVE);
    shares.iter().map(|share| (share / sum) as f32).collect()
}

/// The weighted mean of a row's ballots, the likeliest answer first. The weight of a voter without an answer is lost, so the row is less sure.
pub fn fuse(row: &Row, weights: &[f32]) -> Vec<(usize, f32)> {
    let weighted = row.iter().zip(weights).flat_map(|(ballot, &weight)| {
        ballot.answers.iter().map(move |&(answer, p)| (answer, f64::from(weight) * f64::from(p)))
    });
    let mut fused = Vec::from_iter(summed(weighted).into_iter().map(|(answer, p)| (answer, p as f32)));
    fused.retain(|&(_, p)| p > 0.0);
    fused.sort_by(|a, b| b.1.total_cmp(&a.1));
    fused
}
