//! Measures how often a voter gives similar images the same answer, beyond chance.
//! Each voter is scored under every available set of image features.

use super::{Ballots, Doubt, leader, mean};
use crate::pool::{BLOCK, MIN_KAPPA, Nearest, nearest, sameness, summed};

/// Number of similar images that a row is compared with.
const NEIGHBOURS: usize = 5;
/// A voter's weight is the odds of its consistency to this power.
/// Weak voters are confidently wrong, so the weight must fall steeply.
const POWER: i32 = 6;
/// Cap on a voter's consistency, which keeps its odds finite.
const MAX_CONSISTENCY: f64 = 0.98;
/// Keeps a divisor above 0 for a constant voter, which cannot exceed chance.
const MIN_HEADROOM: f64 = 1e-9;
/// A partial voter answers less than this share of the rows.
pub(super) const WHOLE: f64 = 0.9;
/// A partial voter is scored as if it had also answered this many rows by chance, since a few rows can flatter it.
const UNPROVEN_ROWS: f64 = 5.0;

pub(super) struct Consistency<'a> {
    /// The rows that were compared, and their neighbours under each set of features.
    rows: Vec<&'a Ballots>,
    neighbours: Vec<Vec<Nearest>>,
    /// From 0 for a random or constant voter to 1.
    pub scores: Vec<f64>,
    pub doubt: Option<Doubt>,
}

/// For each row, the share of its neighbours that got the same answer from a voter, minus the share expected by chance.
/// `None` where there are no answers to compare.
type Excess = Vec<Option<f64>>;

/// How far one voter's consistency exceeds chance.
struct VoterExcess {
    /// One entry for each set of features.
    by_features: Vec<Excess>,
    /// Averaged over the sets of features.
    by_row: Excess,
    /// Averaged over the rows too.
    overall: f64,
    /// The largest excess that chance leaves room for.
    headroom: f64,
}

impl VoterExcess {
    fn measure(rows: &[&Ballots], voter: usize, neighbours: &[Vec<Nearest>]) -> Self {
        let answers = rows.iter().filter_map(|row| row[voter].answer());
        let chance = sameness(answers.clone());
        let by_features = Vec::from_iter(neighbours.iter().map(|near| measure_excess(rows, voter, near, chance)));
        let mut by_row = Vec::with_capacity(rows.len());
        for row in 0..rows.len() {
            by_row.push(mean(by_features.iter().filter_map(|excess| excess[row])));
        }
        let mut overall = mean(by_row.iter().flatten().copied()).unwrap_or(0.0);
        if is_partial(answers.count(), rows.len()) {
            let compared = by_row.iter().flatten().count() as f64;
            overall *= compared / (compared + UNPROVEN_ROWS);
        }
        Self { by_features, by_row, overall, headroom: (1.0 - chance).max(MIN_HEADROOM) }
    }

    fn kappa(&self) -> f64 {
        self.overall / self.headroom
    }
}

fn measure_excess(rows: &[&Ballots], voter: usize, neighbours: &[Nearest], chance: f64) -> Excess {
    let counts = summed(rows.iter().filter_map(|row| row[voter].answer()).map(|answer| (answer, 1.0)));
    let mut excess = vec![None; rows.len()];
    for (row, near) in neighbours.iter().enumerate() {
        let Some(own) = rows[row][voter].answer() else { continue };
        // If only two rows have this answer, only one neighbour can agree. Counting more would punish a voter for
        // knowing rare answers, which in a small pool are most of them.
        let could_agree = counts[&own] as usize - 1;
        let answers = near.iter().filter_map(|&(neighbour, _)| rows[neighbour][voter].answer()).take(could_agree);
        excess[row] = mean(answers.map(|answer| f64::from(answer == own) - chance));
    }
    excess
}

/// Scores each voter; `None` if no voter has features. A large pool is subsampled to evenly spaced rows.
pub(super) fn measure<'a>(rows: &[&'a Ballots], voters: usize, threads: usize) -> Option<Consistency<'a>> {
    let rows = Vec::from_iter(rows.iter().copied().step_by(rows.len().div_ceil(BLOCK)));
    let mut feature_owners = Vec::new();
    let mut neighbours = Vec::new();
    for voter in 0..voters {
        let features = Vec::from_iter(rows.iter().map(|row| row[voter].features.as_ref()));
        if features.iter().any(Option::is_some) {
            feature_owners.push(voter);
            neighbours.push(nearest(&features, NEIGHBOURS, threads));
        }
    }
    if neighbours.is_empty() {
        return None;
    }
    let excesses = (0..voters).map(|voter| VoterExcess::measure(&rows, voter, &neighbours)).collect();
    let ranking = VoterRanking::new(excesses);
    let doubt = ranking.find_doubt(&feature_owners);
    Some(Consistency { rows, neighbours, scores: ranking.scores, doubt })
}

/// The voters' excesses on a common scale. Each list has one entry for each voter.
struct VoterRanking {
    excesses: Vec<VoterExcess>,
    /// The factors that turn an excess into a score.
    scales: Vec<f64>,
    scores: Vec<f64>,
    /// The voter with the highest score.
    best: usize,
}

impl VoterRanking {
    fn new(excesses: Vec<VoterExcess>) -> Self {
        let above_chance = excesses.iter().filter(|excess| excess.kappa() >= MIN_KAPPA);
        let max_headroom = above_chance.map(|excess| excess.headroom).reduce(f64::max).unwrap_or(1.0);
        let mut scales = Vec::new();
        let mut scores = Vec::new();
        for excess in &excesses {
            // Kappa favours a voter that distinguishes few answers, and the raw excess favours one that splits an
            // answer. Use their geometric mean.
            let scale = 1.0 / (excess.headroom * max_headroom.max(excess.headroom)).sqrt();
            scales.push(scale);
            scores.push((excess.overall * scale).clamp(0.0, 1.0));
        }
        let best = leader(&scores);
        Self { excesses, scales, scores, best }
    }

    /// `feature_owners` holds the voter that each set of features came from.
    fn find_doubt(&self, feature_owners: &[usize]) -> Option<Doubt> {
        if !self.has_clear_lead() || !self.leads_by_kappa_and_excess() {
            return Some(Doubt::Close);
        }
        // A voter's own features can flatter it, so it must also lead under those of another voter.
        for (feature_set, &owner) in feature_owners.iter().enumerate() {
            if owner != self.best && self.leads_under(feature_set) {
                return None;
            }
        }
        Some(Doubt::OwnFeatures)
    }

    fn has_clear_lead(&self) -> bool {
        self.list_rivals().all(|rival| {
            let leads = self.list_leads(rival, |excess| &excess.by_row);
            is_above_noise(&leads)
        })
    }

    fn leads_by_kappa_and_excess(&self) -> bool {
        let kappas = Vec::from_iter(self.excesses.iter().map(VoterExcess::kappa));
        let raw_excesses = Vec::from_iter(self.excesses.iter().map(|excess| excess.overall));
        leader(&kappas) == self.best && leader(&raw_excesses) == self.best
    }

    fn leads_under(&self, feature_set: usize) -> bool {
        self.list_rivals().all(|rival| {
            let leads = self.list_leads(rival, |excess| &excess.by_features[feature_set]);
            leads.iter().sum::<f64>() > 0.0
        })
    }

    fn list_rivals(&self) -> impl Iterator<Item = usize> {
        (0..self.scores.len()).filter(|&voter| voter != self.best)
    }

    /// How far the best voter is ahead of `rival` on each row where both have the excess that `pick` chooses.
    fn list_leads(&self, rival: usize, pick: impl Fn(&VoterExcess) -> &Excess) -> Vec<f64> {
        let best_rows = pick(&self.excesses[self.best]);
        let rival_rows = pick(&self.excesses[rival]);
        let mut leads = Vec::new();
        for row in best_rows.iter().zip(rival_rows) {
            if let (Some(ours), Some(theirs)) = row {
                leads.push(ours * self.scales[self.best] - theirs * self.scales[rival]);
            }
        }
        leads
    }
}

pub(super) fn is_partial(answered: usize, rows: usize) -> bool {
    answered > 0 && (answered as f64) < WHOLE * rows as f64
}

/// Whether the mean is more than two standard errors above 0.
fn is_above_noise(values: &[f64]) -> bool {
    let Some(centre) = mean(values.iter().copied()) else { return false };
    let variance = mean(values.iter().map(|value| (value - centre).powi(2))).unwrap_or(0.0);
    centre > 2.0 * (variance / values.len() as f64).sqrt()
}

impl Consistency<'_> {
    /// The voter's answers to each image and to the most similar one, under every set of features.
    pub fn answers_of_nearest(&self, voter: usize) -> impl Iterator<Item = (usize, usize)> {
        let rows = self.neighbours.iter().flat_map(|neighbours| self.rows.iter().zip(neighbours));
        rows.filter_map(move |(row, near)| {
            let &(most_similar, _) = near.first()?;
            row[voter].answer().zip(self.rows[most_similar][voter].answer())
        })
    }

    /// The odds of the highest consistency, as a multiple of those of the next.
    pub fn measure_lead(&self) -> f64 {
        let best = leader(&self.scores);
        let rivals = (0..self.scores.len()).filter(|&voter| voter != best);
        let runner_up_odds = rivals.map(|rival| odds(self.scores[rival])).fold(f64::MIN_POSITIVE, f64::max);
        odds(self.scores[best]) / runner_up_odds
    }

    pub fn strengths(&self) -> Vec<f64> {
        self.scores.iter().map(|score| odds(*score).powi(POWER)).collect()
    }
}

fn odds(share: f64) -> f64 {
    let capped = share.min(MAX_CONSISTENCY);
    capped / (1.0 - capped)
}
