//! Fuses several voters' answers into one distribution per row. Voters are weighted without labels, per recurring
//! question. A pure function, whose result does not depend on the machine or the number of threads.
//!
//! Agreement alone cannot show which of two voters is better, so the primary evidence is how often a voter gives
//! similar images the same answer. If images give no clear signal, the vote stays close to a plain majority.
//!
//! # Weights
//!
//! A voter's consistency c is its agreement with itself on the five most similar images, corrected for chance. It is
//! measured with the image features of every local voter. The weight is (c / (1 − c))⁶, so a random or constant voter
//! gets next to none. Among n voters that agree beyond chance, these weights apply only if n is at most 2, or if the
//! leader's odds are n times those of the next. If one voter tells answers apart that another lumps together, the finer
//! voter decides between them, provided that similar images bear it out.
//!
//! Otherwise every voter has one vote. It has less if Cohen's κ with each other voter is below 0.2 by two standard
//! errors. A voter that agrees more with the others gets slightly more weight, which is enough to break a tie but never
//! to overturn a majority. That agreement is a mean over the half of the others that it agrees with least, so that
//! copies do not support each other. A voter that names one answer and skips the other rows keeps a whole vote here,
//! and agreement then breaks no ties. Confidences break ties too, but unless consistency clearly shows the better
//! voter, each counts only by its rank among that voter's own confidences. A hash of the row breaks any remaining tie.
//! If an answer wins with the smaller share, it takes the largest share as its confidence.

mod agreement;
mod consistency;
mod fuser;
mod majority;
mod suspects;

/// The voters of a run, with their names and configured weights.
pub mod voter {
    pub use crate::config::voters::{Voter, endpoint, extra_body, host, name};
}

pub use fuser::Fuser;
pub use suspects::Suspect;

use crate::pool::{Features, MIN_KAPPA, MIN_ROWS, summed};
use serde::{Deserialize, Serialize};

/// If voters differ on at most this share of the rows, their weights hardly affect the labels.
const NEGLIGIBLE: f64 = 0.02;

/// One voter's answers for one row.
#[derive(Debug, Clone, Default)]
pub struct Ballot {
    /// (answer id, probability) pairs, with the voter's own answer first. Empty if it gave no answer.
    pub answers: Vec<(usize, f32)>,
    pub features: Option<Features>,
}

impl Ballot {
    /// The likeliest answer.
    pub fn answer(&self) -> Option<usize> {
        self.answers.first().map(|&(answer, _)| answer)
    }
}

/// A row's ballots, one for each voter.
pub type Ballots = [Ballot];

/// The evidence that the weights are based on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// Similar images get the same answer.
    Consistency,
    /// Voters give the same answer.
    Agreement,
    /// No evidence is available, or none is needed.
    None,
}

/// Why the evidence does not show which voter to trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    FewRows,
    /// Similar images do not get similar answers, and too few voters agree.
    NoEvidence,
    /// The leader agrees with no other voter beyond chance.
    Unconfirmed,
    /// The leader's lead is within noise, or depends on how it is measured.
    Close,
    /// The leader leads only under its own image features, which favour it.
    OwnFeatures,
    /// The agreement that the weights rest on may come from shared errors.
    Copies,
    /// The leader does not tell apart some answers that another voter does.
    Coarse,
}

/// The voters' weights and statistics for one question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Weighing {
    /// Each voter's weight; they sum to 1.
    pub weights: Vec<f32>,
    /// Each voter's consistency, from 0 for chance to 1, if there are image features.
    pub consistency: Option<Vec<f32>>,
    /// Number of rows that each voter answered.
    pub answered: Vec<usize>,
    /// For each pair, the share of the rows that both answered on which they agree.
    pub agreement: Vec<Vec<Option<f32>>>,
    /// Number of rows on which any two voters differ.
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

/// The voters' weights before they are normalised, and what they rest on.
struct Strengths {
    by_voter: Vec<f64>,
    evidence: Evidence,
    doubt: Option<Doubt>,
}

/// The evidence on the voters of some rows.
struct VoterStatistics<'a> {
    rows: &'a [&'a Ballots],
    pairs: agreement::Pairs,
    consistency: Option<consistency::Consistency<'a>>,
}

impl<'a> VoterStatistics<'a> {
    fn new(rows: &'a [&'a Ballots], voters: usize, one_question: bool, threads: usize) -> Self {
        // Where nearly every answer is unique, the few that recur would decide the weights alone.
        let has_classes = (0..voters).any(|voter| has_repeats(rows, voter));
        let compares_images = rows.len() >= MIN_ROWS && one_question && voters > 1 && has_classes;
        let consistency = compares_images.then(|| consistency::measure(rows, voters, threads)).flatten();
        Self { rows, pairs: agreement::Pairs::measure(rows, voters), consistency }
    }

    fn estimate_strengths(&self, voters: usize) -> Strengths {
        if self.rows.len() < MIN_ROWS {
            return Strengths { by_voter: vec![1.0; voters], evidence: Evidence::None, doubt: Some(Doubt::FewRows) };
        }
        if let Some(consistency) = &self.consistency
            && consistency.scores.iter().any(|&score| score >= MIN_KAPPA)
            && self.may_overrule_majority(consistency)
        {
            let is_confirmed = self.pairs.confirmed(leader(&consistency.scores));
            let doubt = if is_confirmed { consistency.doubt } else { Some(Doubt::Unconfirmed) };
            return Strengths { by_voter: consistency.strengths(), evidence: Evidence::Consistency, doubt };
        }
        majority::count_votes(&self.pairs, self.rows, voters)
    }

    /// Consistency gives one voter nearly all of the weight. That settles a dispute between two, but a majority of
    /// several is better than any of them, unless one is far ahead.
    fn may_overrule_majority(&self, consistency: &consistency::Consistency) -> bool {
        let voters = consistency.scores.len();
        let first = leader(&consistency.scores);
        // It may only add inventions to the answers of voters that are rightly constant.
        let may_invent = !self.pairs.confirmed(first) && self.pairs.is_mostly_seconded(first);
        let sights = majority::measure_sights(&self.pairs, self.rows, voters);
        let sighted = majority::count_sighted(&self.pairs, &sights);
        voters == 2 || !may_invent && (sighted <= 2 || consistency.measure_lead() >= sighted as f64)
    }

    fn weigh(&self, fixed: &[Option<f32>]) -> Weighing {
        let Self { rows, pairs, consistency, .. } = self;
        let voters = fixed.len();
        let answered = Vec::from_iter((0..voters).map(|v| rows.iter().filter(|row| row[v].answer().is_some()).count()));
        let Strengths { by_voter: strengths, evidence, doubt } = self.estimate_strengths(voters);
        let differing = rows.iter().filter(|row| differ(row.iter().filter_map(Ballot::answer))).count();
        let free = (0..voters).filter(|&v| fixed[v].is_none() && answered[v] > 0).count();
        let matters = differing as f64 > NEGLIGIBLE * rows.len() as f64 && free > 1;
        Weighing {
            weights: shares(&strengths, fixed, &answered),
            consistency: consistency.as_ref().map(|found| found.scores.iter().map(|&score| score as f32).collect()),
            agreement: pairs.observed(),
            answered,
            differing,
            evidence: if free > 1 { evidence } else { Evidence::None },
            doubt: doubt.filter(|_| matters),
        }
    }
}

/// Whether over a fifth of the voter's answers repeat an earlier one.
fn has_repeats(rows: &[&Ballots], voter: usize) -> bool {
    let counts = summed(rows.iter().filter_map(|row| Some((row[voter].answer()?, 1.0))));
    (counts.len() as f64) < 0.8 * counts.values().sum::<f64>()
}

/// Index of the first maximum.
fn leader<T: Copy + Into<f64>>(values: &[T]) -> usize {
    (0..values.len()).rev().max_by(|&a, &b| values[a].into().total_cmp(&values[b].into())).unwrap_or(0)
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), x| (sum + x, count + 1.0));
    (count > 0.0).then(|| sum / count)
}

/// Divides the weight left by `fixed` among the other voters that answered, in proportion to strength (equally if all
/// strengths are 0).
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

/// The weighted mean of a row's ballots, likeliest answer first.
/// A voter without an answer forfeits its weight, which lowers the row's confidence.
pub fn fuse(row: &Ballots, weights: &[f32]) -> Vec<(usize, f32)> {
    let weighted = row.iter().zip(weights).flat_map(|(ballot, &weight)| {
        ballot.answers.iter().map(move |&(answer, p)| (answer, f64::from(weight) * f64::from(p)))
    });
    let mut fused = Vec::from_iter(summed(weighted).into_iter().map(|(answer, p)| (answer, p as f32)));
    fused.retain(|&(_, p)| p > 0.0);
    fused.sort_by(|a, b| b.1.total_cmp(&a.1));
    fused
}

#[cfg(test)]
mod tests {
    use super::shares;

    #[test]
    fn voters_without_evidence_share_the_rest_equally() {
        assert_eq!(shares(&[0.0; 3], &[Some(0.5), None, None], &[1; 3]), [0.5, 0.25, 0.25]);
    }
}
