//! Prior correction, after DebiasPL (arXiv 2201.01490) and batch calibration (arXiv 2309.17249).
//!
//! An answer may be rare because the model is biased against it, or because it does not occur. Dividing by its share
//! fixes the first case but creates false labels in the second. Similar rows distinguish the two: a bias puts the
//! decision boundary inside a cluster of similar rows, and a good correction moves it into a gap, whereas boosting an
//! absent answer splits a cluster.
//!
//! Each answer's probability is divided by its mean over the pool, raised to the power `pool.prior`. That mean has a
//! floor of a quarter of a typical answer's, so that an answer which never occurs is not blown up.
//!
//! The correction applies only if local models' scores decide most of the vote, and if it makes similar rows agree
//! clearly more.

use super::{BLOCK, Distribution, Features, Nearest, QuestionRows, Row, find_probability, leader, nearest, sameness};
use crate::config::PoolSection;

/// Added to an answer's share, so that one stray vote, or a negligible probability, cannot outweigh all else.
const VOTE_FLOOR: f64 = 0.01;
const SCORE_FLOOR: f64 = 1e-4;
/// Floor on a listed answer's share, as a fraction of the typical share.
const RAREST: f64 = 0.25;
/// Row similarity compares log-probs of the `COMPARED` most common answers, down to a probability of `NEGLIGIBLE`.
const COMPARED: usize = 64;
const NEGLIGIBLE: f64 = 1e-3;
/// Number of similar rows that a row is compared with.
pub(super) const ALIKE: usize = 5;
/// The gain (see [`measure_gain`]) that a correction must exceed, averaged over similar scores and similar images.
const CLEAR_GAIN: f64 = 0.25;

/// The outcome of the correction for one question.
pub(super) struct CorrectedRows {
    /// One for each row.
    pub distributions: Vec<Distribution>,
    /// Whether the correction was left out, because it did too little for the agreement of similar rows.
    pub turned_off: bool,
}

/// Corrects the rows of a question. `similar` holds each row's most similar images.
pub(super) fn correct(
    question: &QuestionRows,
    similar: &[Nearest],
    rule: &PoolSection,
    threads: usize,
) -> CorrectedRows {
    // Votes contain only answers that the model generated, so they need no guard against listed answers that never
    // occur.
    let has_scores = question.rows.iter().any(|row| !row.voted);
    let guarded = rule.prior > 0.0 && has_scores;
    let prior = AnswerPrior::new(question, guarded);
    let corrected = prior.divide_rows(rule.prior);
    if !guarded {
        return CorrectedRows { distributions: corrected, turned_off: false };
    }
    if !improves_agreement(question, &corrected, similar, threads) {
        return CorrectedRows { distributions: prior.leave_uncorrected(), turned_off: true };
    }
    let distributions = keep_supported(prior.leave_uncorrected(), &corrected, similar);
    CorrectedRows { distributions, turned_off: false }
}

/// How much the model favours each answer to a question, whatever the row.
struct AnswerPrior<'a> {
    question: &'a QuestionRows<'a>,
    /// The least prior of a scored answer, if the correction is guarded.
    min_share: Option<f64>,
}

impl<'a> AnswerPrior<'a> {
    fn new(question: &'a QuestionRows, guarded: bool) -> Self {
        // The typical share is one over the perplexity of the shares.
        let shares = question.shares.values().filter(|&&share| share > 0.0);
        let typical_share = shares.map(|share| share * share.ln()).sum::<f64>().exp();
        Self { question, min_share: guarded.then_some(RAREST * typical_share) }
    }

    fn estimate(&self, row: &Row, answer: usize) -> f64 {
        let share = self.question.shares[&answer];
        if row.voted {
            share + VOTE_FLOOR
        } else if let Some(min_share) = self.min_share {
            share.max(min_share)
        } else {
            share + SCORE_FLOOR
        }
    }

    /// The rows with nothing changed but their stray votes dropped.
    fn leave_uncorrected(&self) -> Vec<Distribution> {
        self.divide_rows(0.0)
    }

    fn divide_rows(&self, power: f32) -> Vec<Distribution> {
        self.question.rows.iter().map(|row| self.divide_row(row, power)).collect()
    }

    /// Divides each probability by its prior to this power, and drops stray votes: those for answers that lead in no
    /// row. The other answers keep their total, so a row with stray votes stays unsure.
    fn divide_row(&self, row: &Row, power: f32) -> Distribution {
        let kept = row.answers.iter().filter(|(answer, _)| !row.voted || self.question.leads.contains_key(answer));
        let mut weights: Distribution = kept.map(|&(answer, probability)| (answer, f64::from(probability))).collect();
        let total_before = sum_weights(&weights);
        for (answer, weight) in &mut weights {
            *weight /= self.estimate(row, *answer).powf(power.into());
        }
        let total_after = sum_weights(&weights).max(f64::MIN_POSITIVE);
        for (_, weight) in &mut weights {
            *weight = *weight * total_before / total_after;
        }
        weights
    }
}

fn sum_weights(weights: &Distribution) -> f64 {
    weights.iter().map(|&(_, weight)| weight).sum()
}

/// Whether similar rows agree more after the correction, by a clear margin.
fn improves_agreement(
    question: &QuestionRows,
    corrected: &[Distribution],
    similar: &[Nearest],
    threads: usize,
) -> bool {
    let before = Vec::from_iter(question.rows.iter().map(|row| row.own_answer()));
    let after = Vec::from_iter(corrected.iter().map(|distribution| leader(distribution)));
    let alike_in_scores = find_similar_scores(&subsample(question.rows), &list_common_answers(question), threads);
    let by_scores = measure_gain(&subsample(&before), &subsample(&after), &alike_in_scores);
    let has_images = similar.iter().any(|near| !near.is_empty());
    let by_images = if has_images { measure_gain(&before, &after, similar) } else { by_scores };
    let falls_short = by_scores.min(by_images) <= 0.0 || by_scores.midpoint(by_images) <= CLEAR_GAIN;
    !falls_short
}

/// Corrects each row, unless the corrected rows of its similar images favour its old answer over its new one.
fn keep_supported(mut rows: Vec<Distribution>, corrected: &[Distribution], similar: &[Nearest]) -> Vec<Distribution> {
    for (index, row) in rows.iter_mut().enumerate() {
        let old_support = measure_support(leader(row), &similar[index], corrected);
        let new_support = measure_support(leader(&corrected[index]), &similar[index], corrected);
        if new_support >= old_support {
            row.clone_from(&corrected[index]);
        }
    }
    rows
}

fn measure_support(answer: usize, neighbours: &Nearest, rows: &[Distribution]) -> f64 {
    neighbours.iter().take(ALIKE).map(|&(neighbour, _)| find_probability(&rows[neighbour], answer)).sum()
}

/// At most [`BLOCK`] evenly spaced rows.
fn subsample<T: Copy>(rows: &[T]) -> Vec<T> {
    rows.iter().copied().step_by(rows.len().div_ceil(BLOCK)).collect()
}

fn list_common_answers(question: &QuestionRows) -> Vec<usize> {
    let shares = &question.shares;
    let mut answers = Vec::from_iter(shares.keys().copied());
    answers.sort_by(|left, right| shares[right].total_cmp(&shares[left]));
    answers.truncate(COMPARED);
    answers
}

/// For each row, the rows whose log-probs of `answers` are most like its own.
fn find_similar_scores(rows: &[&Row], answers: &[usize], threads: usize) -> Vec<Nearest> {
    let profiles = Vec::from_iter(rows.iter().map(|row| build_profile(row, answers)));
    let features = Vec::from_iter(profiles.iter().map(Option::as_ref));
    nearest(&features, ALIKE, threads)
}

/// A row's log-probs as features, so that the search for similar images can compare them.
fn build_profile(row: &Row, answers: &[usize]) -> Option<Features> {
    let mut profile = Vec::with_capacity(answers.len());
    for &answer in answers {
        let probability = f64::from(find_probability(&row.answers, answer));
        profile.push((probability / NEGLIGIBLE).ln_1p() as f32);
    }
    Features::new(&profile)
}

/// How many more rows agree with their similar rows, beyond chance, when the answers change from `before` to `after`.
/// That number is divided by the square root of the number of changed rows, because its noise grows at that rate.
fn measure_gain(before: &[usize], after: &[usize], similar: &[Nearest]) -> f64 {
    let changed = before.iter().zip(after).filter(|(old, new)| old != new).count();
    let differing_by_chance = before.len() as f64 * (1.0 - sameness(before.iter().copied()));
    let kappa_gain = measure_kappa(after, similar) - measure_kappa(before, similar);
    kappa_gain * differing_by_chance / (changed.max(1) as f64).sqrt()
}

/// Cohen's kappa between rows and their similar rows; 1 if all have the same answer.
fn measure_kappa(answers: &[usize], similar: &[Nearest]) -> f64 {
    let mut pairs: usize = 0;
    let mut differing: usize = 0;
    for (&own, neighbours) in answers.iter().zip(similar) {
        for &(neighbour, _) in neighbours.iter().take(ALIKE) {
            pairs += 1;
            if answers[neighbour] != own {
                differing += 1;
            }
        }
    }
    let disagreement = differing as f64 / pairs.max(1) as f64;
    let chance_disagreement = 1.0 - sameness(answers.iter().copied());
    1.0 - disagreement / chance_disagreement.max(f64::MIN_POSITIVE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gain_is_the_newly_agreeing_rows_over_the_root_of_the_changed_ones() {
        // The rows come in similar pairs. Four changes make all eight agree, and leave chance agreement as it was.
        let similar = [1, 0, 3, 2, 5, 4, 7, 6].map(|partner| vec![(partner, 1.0)]);
        let before = [0, 1, 0, 1, 0, 1, 0, 1];
        let after = [0, 0, 1, 1, 0, 0, 1, 1];
        assert!((measure_gain(&before, &after, &similar) - 4.0).abs() < 1e-12);
        assert!((measure_gain(&after, &before, &similar) + 4.0).abs() < 1e-12);
    }
}
