//! Measures agreement between voters beyond chance, and derives their weights assuming independent errors.

use super::{Ballots, Doubt, Evidence, Strengths, mean};
use crate::pool::{MIN_KAPPA, MIN_ROWS, sameness, summed};

/// Cap on a voter's estimated reliability, which keeps its weight finite.
const MOST_RELIABLE: f64 = 0.98;
/// Floor on chance agreement, which applies even if answers never recur.
const LEAST_CHANCE: f64 = 0.01;
/// Two voters look like copies if their kappa exceeds that with a third by this much.
const COPY_LEAD: f64 = 0.1;
/// The third must also agree with both alike, to within this share of that lead.
const COPY_LIKENESS: f64 = 0.3;
/// A third voter with this kappa is no independent witness.
const NEARLY_IDENTICAL: f64 = 0.95;

/// Agreement statistics of two voters, over the rows that both answered.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pair {
    pub observed: f64,
    pub chance: f64,
    pub rows: f64,
}

impl Pair {
    fn measure(rows: &[&Ballots], a: usize, b: usize) -> Option<Self> {
        let both = Vec::from_iter(rows.iter().filter_map(|row| row[a].answer().zip(row[b].answer())));
        let n = both.len() as f64;
        let first = summed(both.iter().map(|x| (x.0, 1.0)));
        let second = summed(both.iter().map(|x| (x.1, 1.0)));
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
    pub fn measure(rows: &[&Ballots], voters: usize) -> Self {
        Self((0..voters).map(|a| (0..voters).map(|b| Pair::measure(rows, a, b)).collect()).collect())
    }

    pub fn observed(&self) -> Vec<Vec<Option<f32>>> {
        self.0.iter().map(|pairs| pairs.iter().map(|pair| pair.map(|pair| pair.observed as f32)).collect()).collect()
    }

    /// A voter's statistics with each other voter that answered some of its rows.
    pub fn list_partners(&self, voter: usize) -> impl Iterator<Item = Pair> {
        (0..self.0.len()).filter_map(move |other| self.find(voter, other))
    }

    /// The statistics of two different voters, if they answered some of the same rows.
    pub fn find(&self, a: usize, b: usize) -> Option<Pair> {
        self.0[a][b].filter(|_| a != b)
    }

    /// Whether any other voter gives the same answer as this one on most of their rows.
    pub fn is_mostly_seconded(&self, voter: usize) -> bool {
        self.list_partners(voter).any(|pair| pair.observed > 0.5)
    }

    pub fn kappa(&self, a: usize, b: usize) -> f64 {
        self.find(a, b).map_or(0.0, Pair::kappa)
    }

    /// Whether another voter agrees with this one beyond chance.
    pub fn confirmed(&self, voter: usize) -> bool {
        (0..self.0.len()).any(|other| self.kappa(voter, other) > 0.0)
    }

    /// Unnormalised voter weights under older rules. Unconfirmed voters get 0, unless no voter is confirmed.
    /// Two that only confirm each other get equal weight.
    pub fn strengths(&self, rows: &[&Ballots]) -> Strengths {
        let voters = 0..self.0.len();
        let odds = Vec::from_iter(voters.clone().map(|v| self.log_odds(v)));
        if voters.clone().any(|v| odds[v].is_some()) {
            let by_voter = odds.into_iter().map(|odds| odds.unwrap_or(0.0)).collect();
            return Strengths { by_voter, evidence: Evidence::Agreement, doubt: None };
        }
        let any = voters.clone().any(|v| self.confirmed(v));
        let varies = |v: usize| sameness(rows.iter().filter_map(|row| row[v].answer())) < 1.0;
        let by_voter = voters.map(|v| f64::from(if any { self.confirmed(v) } else { varies(v) })).collect();
        Strengths { by_voter, evidence: Evidence::None, doubt: Some(Doubt::NoEvidence) }
    }

    /// Gives a voter that shares too few rows with the others to be tested the strength of the weakest confirmed one.
    pub fn lift_untested(&self, strengths: &mut [f64]) {
        let weakest = strengths.iter().copied().filter(|&strength| strength > 0.0).reduce(f64::min).unwrap_or(0.0);
        for (voter, pairs) in self.0.iter().enumerate() {
            let tests = |other: usize| other != voter && pairs[other].is_some_and(|pair| pair.rows >= MIN_ROWS as f64);
            if !(0..pairs.len()).any(tests) {
                strengths[voter] = weakest;
            }
        }
    }

    /// The pairs of these voters that agree far more with each other than with the rest. Of several voters that are
    /// all alike, each is paired with the first.
    pub fn find_copies(&self, voters: &[usize]) -> Vec<[usize; 2]> {
        let find_original = |(at, &second): (usize, &usize)| {
            voters[..at].iter().map(|&first| [first, second]).find(|&pair| self.look_like_copies(pair, voters))
        };
        voters.iter().enumerate().filter_map(find_original).collect()
    }

    fn look_like_copies(&self, [first, second]: [usize; 2], voters: &[usize]) -> bool {
        let Some(pair) = self.0[first][second].filter(|pair| pair.rows >= MIN_ROWS as f64) else { return false };
        let least_lead = COPY_LEAD.max(1.0 / pair.rows.sqrt());
        let is_outsider = |&other: &usize| {
            let [a, b] = [first, second].map(|voter| self.kappa(voter, other));
            let lead = pair.kappa() - a.max(b);
            a.min(b) > 0.0 && lead > least_lead && (a - b).abs() <= COPY_LIKENESS * lead
        };
        // A voter that is almost as close to both confirms them, unless it is one more copy.
        let confirms = |&other: &usize| {
            let closeness = self.kappa(first, other).min(self.kappa(second, other));
            closeness >= pair.kappa() - least_lead && closeness < NEARLY_IDENTICAL
        };
        voters.iter().any(is_outsider) && !voters.iter().any(confirms)
    }

    /// If a voter knows the answer on a share r of the rows and guesses otherwise, two voters' kappa is the product of
    /// their r. So any triple gives each one's r (Dawid and Skene's model with one parameter a voter), and its log-odds
    /// of being right are the best weight for a majority.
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
