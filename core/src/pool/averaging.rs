//! Averages each row's answers with those of its most similar images.
//!
//! Most neighbours of a rare answer's image show something else, and some answers do not show in the features at all.
//! So this step changes a label only on clear evidence. Other disagreement lowers the row's confidence, which
//! brings it forward in a review.
//!
//! Two images are as similar as the cosine of their mean image tokens, centred over the pool. A row keeps at least half
//! of the weight when it is averaged with its neighbours. They change its label only if that leads by less than 0.5,
//! most of them give one other answer, and similar images agree well throughout the pool (Cohen's κ of 0.4). Above
//! 8,192 rows, neighbours are searched within blocks of consecutive rows.

use super::{Alone, Distribution, MIN_KAPPA, Nearest, Row, find_probability, leader, sameness, summed};
use std::collections::BTreeMap;

/// All neighbours together weigh as much as the row itself.
const NEIGHBOURS_WEIGHT: f64 = 0.5;
/// A row whose answer leads by this much keeps it.
const SURE_MARGIN: f64 = 0.5;
/// No label changes unless rows agree with their neighbours by this much more than chance (Cohen's kappa).
const FAIR_KAPPA: f64 = 0.4;
/// Below this kappa, a neighbour counts only if the row is among its neighbours too.
const GOOD_KAPPA: f64 = 0.7;
/// An answer's rows keep it unless this share of their neighbours has it too. Otherwise the features cannot judge it.
const VISIBLE: f64 = 0.3;

/// Why no row is averaged, if the rows agree with their nearest images little more than by chance.
pub(super) fn check_related(rows: &[&Row], leads: &BTreeMap<usize, f64>, nearest: &[Nearest]) -> Option<Alone> {
    let agrees = |(row, near): (&&Row, &Nearest)| Some(row.answers[0].0 == rows[near.first()?.0].answers[0].0);
    let pairs: Vec<bool> = rows.iter().zip(nearest).filter_map(agrees).collect();
    let observed = pairs.iter().filter(|&&same| same).count() as f64 / pairs.len().max(1) as f64;
    let chance: f64 = leads.values().map(|n| (n / rows.len() as f64).powi(2)).sum();
    (!pairs.is_empty() && observed - chance < MIN_KAPPA * (1.0 - chance)).then_some(Alone::Unrelated)
}

/// Gives `near` this weight together, and the row the rest.
fn mix(rows: &[Distribution], row: usize, near: &[(usize, f32)], weight: f64) -> Distribution {
    let own = if near.is_empty() { 1.0 } else { 1.0 - weight };
    let others = near.iter().map(|&(other, _)| (other, weight / near.len() as f64));
    let weighted = |(row, weight): (usize, f64)| rows[row].iter().map(move |&(answer, p)| (answer, p * weight));
    Vec::from_iter(summed(std::iter::once((row, own)).chain(others).flat_map(weighted)))
}

/// Averages every row with the neighbours that are evidence about it, and leaves only those in `nearest`.
pub(super) fn average(rows: &[Distribution], nearest: &mut Vec<Nearest>) -> Vec<Distribution> {
    let clusters = Clusters::measure(rows, nearest);
    let counted = Vec::from_iter((0..rows.len()).map(|row| clusters.choose_neighbours(row)));
    let averaged = counted.iter().enumerate().map(|(row, near)| clusters.average(row, near)).collect();
    *nearest = counted;
    averaged
}

/// How the rows' answers cluster among similar images.
struct Clusters<'a> {
    rows: &'a [Distribution],
    nearest: &'a [Nearest],
    /// Each row's likeliest answer.
    answers: Vec<usize>,
    by_answer: BTreeMap<usize, Counts>,
    kappa: f64,
}

#[derive(Default)]
struct Counts {
    rows: usize,
    /// The neighbours of those rows, and how many of them have the answer too.
    neighbours: usize,
    agreeing: usize,
}

impl<'a> Clusters<'a> {
    fn measure(rows: &'a [Distribution], nearest: &'a [Nearest]) -> Self {
        let answers = Vec::from_iter(rows.iter().map(|row| leader(row)));
        let mut by_answer = BTreeMap::<usize, Counts>::new();
        for &answer in &answers {
            by_answer.entry(answer).or_default().rows += 1;
        }
        for (&answer, near) in answers.iter().zip(nearest) {
            let counts = by_answer.entry(answer).or_default();
            for &(other, _) in near.iter().take(counts.rows - 1) {
                counts.neighbours += 1;
                counts.agreeing += usize::from(answers[other] == answer);
            }
        }
        let neighbours: usize = by_answer.values().map(|counts| counts.neighbours).sum();
        let agreeing: usize = by_answer.values().map(|counts| counts.agreeing).sum();
        let chance = sameness(answers.iter().copied());
        let kappa = (agreeing as f64 / neighbours.max(1) as f64 - chance) / (1.0 - chance).max(f64::MIN_POSITIVE);
        Self { rows, nearest, answers, by_answer, kappa }
    }

    /// If three rows have an answer, only two neighbours of each can agree with it, so the others do not count.
    fn choose_neighbours(&self, row: usize) -> Nearest {
        let could_agree = self.nearest[row].iter().take(self.by_answer[&self.answers[row]].rows - 1);
        let is_mutual = |other: usize| self.nearest[other].iter().any(|&(back, _)| back == row);
        could_agree.filter(|&&(other, _)| self.kappa >= GOOD_KAPPA || is_mutual(other)).copied().collect()
    }

    fn average(&self, row: usize, near: &[(usize, f32)]) -> Distribution {
        let mut weight = NEIGHBOURS_WEIGHT * near.len() as f64 / self.nearest[row].len().max(1) as f64;
        let averaged = mix(self.rows, row, near, weight);
        if self.may_change(row, leader(&averaged)) {
            return averaged;
        }
        // The row keeps at least half of its lead over every other answer.
        let answer = self.answers[row];
        let own = &self.rows[row];
        let theirs = mix(self.rows, row, near, 1.0);
        for &(rival, support) in &theirs {
            let our_lead = find_probability(own, answer) - find_probability(own, rival);
            let their_lead = support - find_probability(&theirs, answer);
            if their_lead > 0.0 {
                weight = weight.min(0.5 * our_lead / (our_lead + their_lead));
            }
        }
        mix(self.rows, row, near, weight)
    }

    fn may_change(&self, row: usize, to: usize) -> bool {
        let from = self.answers[row];
        let own = &self.rows[row];
        let runner_up = own.iter().filter(|(answer, _)| *answer != from).map(|&(_, p)| p).fold(0.0, f64::max);
        let is_unsure = find_probability(own, from) - runner_up < SURE_MARGIN;
        let counts = &self.by_answer[&from];
        let is_visible = counts.agreeing as f64 >= VISIBLE * counts.neighbours as f64;
        let supporters = self.nearest[row].iter().filter(|&&(other, _)| self.answers[other] == to).count();
        let has_majority = 2 * supporters > self.nearest[row].len();
        to != from && is_unsure && is_visible && has_majority && self.kappa >= FAIR_KAPPA
    }
}
