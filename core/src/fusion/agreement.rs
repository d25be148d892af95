//! Measures agreement between voters beyond chance, and derives their weights assuming independent errors.

use super::{Doubt, Evidence, Row, mean};
use crate::pool::{MIN_KAPPA, sameness, summed};

/// Cap on a voter's estimated reliability, which keeps its weight finite.
const MOST_RELIABLE: f64 = 0.98;
/// Floor on chance agreement, which applies even if answers never recur.
const LEAST_CHANCE: f64 = 0.01;

/// Agreement statistics of two voters, over the rows that both answered.
#[derive(Debug, Clone, Copy)]
struct Pair {
    observed: f64,
    chance: f64,
    rows: f64,
}

impl Pair {
    fn of(rows: &[&Row], a: usize, b: usize) -> Option<Self> {
        let both = Vec::from_iter(rows.iter().filter_map(|row| row[a].answer().zip(row[b].answer())));
        let n = both.len() as f64;
        let (first, second) = (summed(both.iter().map(|x| (x.0, 1.0))), summed(both.iter().map(|x| (x.1, 1.0))));
        let chance =
            first.iter().map(|(answer, count)| count * second.get(answer).unwrap_or(&0.0)).sum::<f64>() / (n * n);
        (n > 0.0).then(|| Self { observed: both.iter().filter(|(a, b)| a == b).count() as f64 / n, chance, rows: n })
    }

    /// Cohen's kappa, or 0 if it is small or within two standard errors of chance.
    fn kappa(self) -> f64 {
        let excess = self.observed - self.chance;
        let noise = 2.0 * (self.chance * (1.0 - self.chance) / self.rows).sqrt();
        if excess > noise.max(MIN_KAPPA * (1.0 - self.chance)).max(1e-9) { excess / (1.0 - self.chance) } else { 0.0 }
    }
}

/// The statistics of every pair of voters.
pub(super) struct Pairs(Vec<Vec<Option<Pair>>>);

impl Pairs {
    pub fn of(rows: &[&Row], voters: usize) -> Self {
        Self((0..voters).map(|a| (0..voters).map(|b| Pair::of(rows, a, b)).collect()).collect())
    }

    pub fn observed(&self) -> Vec<Vec<Option<f32>>> {
        self.0.iter().map(|pairs| pairs.iter().map(|pair| pair.map(|pair| pair.observed as f32)).collect()).collect()
    }

    fn kappa(&self, a: usize, b: usize) -> f64 {
        self.0[a][b].filter(|_| a != b).map_or(0.0, Pair::kappa)
    }

    /// Whether another voter agrees with this one beyond chance.
    pub fn confirmed(&self, voter: usize) -> bool {
        (0..self.0.len()).any(|other| self.kappa(voter, other) > 0.0)
    }

    /// Unnormalised voter weights. Unconfirmed voters get 0, unless no voter is confirmed. Two that only confirm each other get equal weight.
    pub fn strengths(&self, rows: &[&Row]) -> (Vec<f64>, Evidence, Option<Doubt>) {
        let voters = 0..self.0.len();
        let odds = Vec::from_iter(voters.clone().map(|v| self.log_odds(v)));
        if voters.clone().any(|v| odds[v].is_some()) {
            return (odds.into_iter().map(|odds| odds.unwrap_or(0.0)).collect(), Evidence::Agreement, None);
        }
        let any = voters.clone().any(|v| self.confirmed(v));
        let varies = |v: usize| sameness(rows.iter().filter_map(|row| row[v].answer())) < 1.0;
        let strengths = voters.map(|v| f64::from(if any { self.confirmed(v) } else { varies(v) })).collect();
        (strengths, Evidence::None, Some(Doubt::NoEvidence))
    }

    /// If a voter knows the answer on a share r of the rows and guesses otherwise, two voters' kappa is the product of their r. So any triple gives
    /// each one's r (Dawid and Skene's model with one parameter a voter), and its log-odds of being right are the best weight for a majority.
    fn log_odds(&self, v: usize) -> Option<f64> {
        let others = Vec::from_iter((0..self.0.len()).filter(|&other| self.kappa(v, other) > 0.0));
        let pairs = others.iter().flat_map(|&a| others.iter().map(move |&b| (a, b)));
        let triples = pairs.filter(|&(a, b)| a < b && self.kappa(a, b) > 0.0);
        let squares = triples.map(|(a, b)| self.kappa(v, a) * self.kappa(v, b) / self.kappa(a, b));
        let knows = mean(squares)?.sqrt().min(MOST_RELIABLE);
        let chance = mean(others.iter().filter_map(|&other| Some(self.0[v][other]?.chance)))?;
        Some((knows / ((1.0 - knows) * chance.max(LEAST_CHANCE))).ln_1p())
    }
}
