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
        match label_question(&group, rule, threads) {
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
fn label_question(rows: &[&Row], rule: &PoolSection, threads: usize) -> Result<Vec<PseudoLabel>, Unpooled> {
    if rows.len() < MIN_ROWS {
        return Err(Unpooled::RareQuestion);
    }
    if !answers_recur(rows.iter().map(|row| row.answers[0].0)) {
        return Err(Unpooled::RareAnswers);
    }
    let leads = summed(rows.iter().map(|row| (row.answers[0].0, 1.0)));
    let all = rows.iter().flat_map(|row| &row.answers);
    let shares = summed(all.clone().map(|&(answer, p)| (answer, f64::from(p) / rows.len() as f64)));
    let mut first_seen = BTreeMap::new();
    for (place, &(answer, _)) in all.enumerate() {
        first_seen.entry(answer).or_insert(place);
    }

    let mut nearest = find_similar(rows, rule, threads);
    let (corrected, uncorrected) = prior::corrected(rows, &leads, &shares, &nearest, rule, threads);
    let is_on = rule.neighbours > 0;
    let unrelated = averaging::check_related(rows, &leads, &nearest).filter(|_| is_on);
    let why_alone = |near: &Nearest| unrelated.or((is_on && near.is_empty()).then_some(Alone::NoFeatures));
    let alone = Vec::from_iter(nearest.iter().map(why_alone));
    let used = if unrelated.is_some() { 0 } else { rule.neighbours as usize };
    nearest.iter_mut().for_each(|near| near.truncate(used));
    let averaged = match rule.behaviours().guards_steps {
        true => averaging::average_guarded(&corrected, &mut nearest),
        false => averaging::average(&corrected, &nearest),
    };

    let label = |(i, mut averaged): (usize, Distribution)| {
        let favoured = rule.behaviours().guards_steps.then(|| leader(&corrected[i]));
        let precedence = |answer: usize| (Some(answer) != favoured, first_seen[&answer]);
        averaged.sort_by(|a, b| b.1.total_cmp(&a.1).then_with(|| precedence(a.0).cmp(&precedence(b.0))));
        let candidate = |&(answer, confidence): &(usize, f64)| Candidate {
            answer,
            own: find_probability(&rows[i].answers, answer),
            share: shares[&answer] as f32,
            corrected: find_probability(&corrected[i], answer) as f32,
            confidence: confidence as f32,
        };
        PseudoLabel {
            candidates: averaged.iter().take(CANDIDATES).map(candidate).collect(),
            alone: alone[i],
            neighbours: nearest[i].iter().map(|&(j, cosine)| (j as u64, cosine)).collect(),
            uncorrected,
            rank: 0,
            of: 0,
            kept: false,
        }
    };
    let mut labels: Vec<PseudoLabel> = averaged.into_iter().enumerate().map(label).collect();
    select(&mut labels, rows, rule.keep);
    Ok(labels)
}

/// Sums the terms by answer, adding them in the given order.
pub(crate) fn summed(terms: impl Iterator<Item = (usize, f64)>) -> BTreeMap<usize, f64> {
    let mut sums = BTreeMap::new();
    terms.for_each(|(answer, term)| *sums.entry(answer).or_default() += term);
    sums
}

fn find_probability<P: Copy + Default>(distribution: &[(usize, P)], answer: usize) -> P {
    distribution.iter().find(|(a, _)| *a == answer).map(|&(_, p)| p).unwrap_or_default()
}

/// The probability that two answers drawn without replacement are equal; 1 if there are fewer than two.
pub(crate) fn sameness(answers: impl Iterator<Item = usize>) -> f64 {
    let counts = summed(answers.map(|answer| (answer, 1.0)));
    let all = counts.values().sum::<f64>();
    let squares = counts.values().map(|n| n * n).sum::<f64>();
    if all < 2.0 { 1.0 } else { (squares - all) / (all * (all - 1.0)) }
}

/// Whether these answers, one a row, are classes rather than something that is read from each image.
pub fn answers_recur(answers: impl Iterator<Item = usize>) -> bool {
    let counts = summed(answers.map(|answer| (answer, 1.0)));
    counts.values().filter(|&&rows| rows == 1.0).count() as f64 <= MAX_UNIQUE * counts.values().sum::<f64>()
}

/// The likeliest answer. Ties go to the earlier one.
fn leader(distribution: &[(usize, f64)]) -> usize {
    distribution.iter().rev().max_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |&(answer, _)| answer)
}

/// As many of each row's most similar images as any step needs.
fn find_similar(rows: &[&Row], rule: &PoolSection, threads: usize) -> Vec<Nearest> {
    let for_prior = if rule.behaviours().guards_steps && rule.prior > 0.0 { prior::ALIKE } else { 0 };
    match for_prior.max(rule.neighbours as usize) {
        0 => vec![Vec::new(); rows.len()],
        wanted => nearest(&Vec::from_iter(rows.iter().map(|row| row.features.as_ref())), wanted, threads),
    }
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
            label.rank = rank;
            label.of = of;
            label.kept = rank <= selected;
        }
    }
}
