//! Measures agreement between voters beyond chance.

use super::Ballots;
use crate::pool::{MIN_KAPPA, MIN_ROWS, summed};
use std::ops::Range;

/// Agreement that exceeds chance by no more than this is a rounding error.
const ROUNDING_ERROR: f64 = 1e-9;
/// Two voters look like copies if their kappa exceeds each one's kappa with a third voter by this much.
const COPY_LEAD: f64 = 0.1;
/// The third voter must also agree with both about equally: its two kappas differ by at most this share of that lead.
const COPY_LIKENESS: f64 = 0.3;
/// A third voter that has this kappa with both is one more copy, so its agreement proves nothing.
const NEARLY_IDENTICAL: f64 = 0.95;

/// Agreement statistics of two voters, over the rows that both answered.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pair {
    /// The share of the rows on which they agree.
    pub observed: f64,
    /// The share on which they would agree if their answers were shuffled.
    pub chance: f64,
    pub rows: f64,
}

impl Pair {
    fn measure(rows: &[&Ballots], voter: usize, other: usize) -> Option<Self> {
        let answers = Vec::from_iter(rows.iter().filter_map(|row| row[voter].answer().zip(row[other].answer())));
        if answers.is_empty() {
            return None;
        }
        let shared_rows = answers.len() as f64;
        let agreeing_rows = answers.iter().filter(|(ours, theirs)| ours == theirs).count() as f64;
        let our_counts = summed(answers.iter().map(|&(ours, _)| (ours, 1.0)));
        let their_counts = summed(answers.iter().map(|&(_, theirs)| (theirs, 1.0)));
        let matches_by_answer =
            our_counts.iter().map(|(answer, count)| count * their_counts.get(answer).unwrap_or(&0.0));
        let chance = matches_by_answer.sum::<f64>() / (shared_rows * shared_rows);
        Some(Self { observed: agreeing_rows / shared_rows, chance, rows: shared_rows })
    }

    /// Cohen's kappa, or 0 if it is small or within two standard errors of chance.
    fn kappa(self) -> f64 {
        let excess = self.observed - self.chance;
        let max_excess = 1.0 - self.chance;
        let noise = 2.0 * (self.chance * (1.0 - self.chance) / self.rows).sqrt();
        let min_excess = noise.max(MIN_KAPPA * max_excess).max(ROUNDING_ERROR);
        if excess > min_excess { excess / max_excess } else { 0.0 }
    }

    fn has_enough_rows(&self) -> bool {
        self.rows >= MIN_ROWS as f64
    }
}

/// The statistics of every pair of voters.
pub(super) struct Pairs {
    /// Indexed by two voters. `None` if there is no row that both answered.
    table: Vec<Vec<Option<Pair>>>,
}

impl Pairs {
    pub fn measure(rows: &[&Ballots], voters: usize) -> Self {
        let mut table = Vec::with_capacity(voters);
        for voter in 0..voters {
            table.push((0..voters).map(|other| Pair::measure(rows, voter, other)).collect());
        }
        Self { table }
    }

    fn voters(&self) -> Range<usize> {
        0..self.table.len()
    }

    pub fn observed(&self) -> Vec<Vec<Option<f32>>> {
        let to_share = |pair: &Option<Pair>| pair.map(|pair| pair.observed as f32);
        self.table.iter().map(|pairs| pairs.iter().map(to_share).collect()).collect()
    }

    /// A voter's statistics with each other voter that answered some of its rows.
    pub fn list_partners(&self, voter: usize) -> impl Iterator<Item = Pair> {
        self.voters().filter_map(move |other| self.find(voter, other))
    }

    /// The statistics of two different voters, if they answered some of the same rows.
    pub fn find(&self, voter: usize, other: usize) -> Option<Pair> {
        if voter == other { None } else { self.table[voter][other] }
    }

    /// Whether any other voter gives the same answer as this one on most of their rows.
    pub fn is_mostly_seconded(&self, voter: usize) -> bool {
        self.list_partners(voter).any(|pair| pair.observed > 0.5)
    }

    pub fn kappa(&self, voter: usize, other: usize) -> f64 {
        self.find(voter, other).map_or(0.0, Pair::kappa)
    }

    /// Whether another voter agrees with this one beyond chance.
    pub fn confirmed(&self, voter: usize) -> bool {
        self.voters().any(|other| self.kappa(voter, other) > 0.0)
    }

    /// The pairs of these voters that agree far more with each other than with the rest. Of several voters that are
    /// all alike, each is paired with the first.
    pub fn find_copies(&self, voters: &[usize]) -> Vec<[usize; 2]> {
        let mut copies = Vec::new();
        for (position, &voter) in voters.iter().enumerate() {
            let earlier = &voters[..position];
            if let Some(&original) = earlier.iter().find(|&&other| self.look_like_copies(other, voter, voters)) {
                copies.push([original, voter]);
            }
        }
        copies
    }

    fn look_like_copies(&self, first: usize, second: usize, voters: &[usize]) -> bool {
        let Some(pair) = self.table[first][second].filter(Pair::has_enough_rows) else { return false };
        let min_lead = COPY_LEAD.max(1.0 / pair.rows.sqrt());
        let mut has_outsider = false;
        for &third in voters {
            let with_first = self.kappa(first, third);
            let with_second = self.kappa(second, third);
            let with_both = with_first.min(with_second);
            // If an independent voter comes almost as close to both, the two may agree just because they are right.
            if with_both >= pair.kappa() - min_lead && with_both < NEARLY_IDENTICAL {
                return false;
            }
            let lead = pair.kappa() - with_first.max(with_second);
            let is_equally_far = (with_first - with_second).abs() <= COPY_LIKENESS * lead;
            if with_both > 0.0 && lead > min_lead && is_equally_far {
                has_outsider = true;
            }
        }
        has_outsider
    }
}
