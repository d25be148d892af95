//! Measures how often a voter gives similar images the same answer, beyond chance. Each voter is scored under every available set of image features.

use super::{Doubt, Row, leader, mean};
use crate::pool::{BLOCK, MIN_KAPPA, Nearest, nearest, sameness};

/// Number of similar images that a row is compared with.
const NEIGHBOURS: usize = 5;
/// A voter's weight is the odds of its consistency to this power. Weak voters are confidently wrong, so the weight must fall steeply.
const POWER: i32 = 6;
/// Cap on a voter's consistency, which keeps its odds finite.
const MOST: f64 = 0.98;

pub(super) struct Consistency {
    /// From 0 for a random or constant voter to 1.
    pub scores: Vec<f64>,
    pub doubt: Option<Doubt>,
}

/// For one voter and one set of features: per row, the share of neighbours with the same answer, minus chance.
type Excess = Vec<Option<f64>>;

fn excess(rows: &[&Row], voter: usize, neighbours: &[Nearest], chance: f64) -> Excess {
    let of = |(row, near): (&&Row, &Nearest)| {
        let own = row[voter].answer()?;
        mean(near.iter().filter_map(|&(j, _)| Some(f64::from(rows[j][voter].answer()? == own) - chance)))
    };
    rows.iter().zip(neighbours).map(of).collect()
}

/// Scores each voter; `None` if no voter has features. A large pool is subsampled to evenly spaced rows.
pub(super) fn of(rows: &[&Row], voters: usize, threads: usize) -> Option<Consistency> {
    let rows = Vec::from_iter(rows.iter().copied().step_by(rows.len().div_ceil(BLOCK)));
    let seeing = Vec::from_iter((0..voters).filter(|&v| rows.iter().any(|row| row[v].features.is_some())));
    let near =
        |&v: &usize| nearest(&Vec::from_iter(rows.iter().map(|row| row[v].features.as_ref())), NEIGHBOURS, threads);
    let neighbours = Vec::from_iter(seeing.iter().map(near));
    if neighbours.is_empty() {
        return None;
    }
    let chance = Vec::from_iter((0..voters).map(|v| sameness(rows.iter().filter_map(|row| row[v].answer()))));
    let by_features = |v: usize| Vec::from_iter(neighbours.iter().map(|near| excess(&rows, v, near, chance[v])));
    let excesses = Vec::from_iter((0..voters).map(by_features));
    let by_row = |all: &Vec<Excess>| Vec::from_iter((0..rows.len()).map(|i| mean(all.iter().filter_map(|one| one[i]))));
    let pooled = Vec::from_iter(excesses.iter().map(by_row));
    let plain = Vec::from_iter(pooled.iter().map(|rows| mean(rows.iter().flatten().copied()).unwrap_or(0.0)));
    let max_excess = Vec::from_iter(chance.iter().map(|chance| (1.0 - chance).max(1e-9)));
    let kappas = Vec::from_iter((0..voters).map(|v| plain[v] / max_excess[v]));
    // Kappa favours a voter that distinguishes few answers, and the raw excess favours one that splits an answer. Use their geometric mean.
    let widest = (0..voters).filter(|&v| kappas[v] >= MIN_KAPPA).map(|v| max_excess[v]).reduce(f64::max).unwrap_or(1.0);
    let scale = Vec::from_iter(max_excess.iter().map(|max_excess| 1.0 / (max_excess * widest.max(*max_excess)).sqrt()));
    let scores = Vec::from_iter((0..voters).map(|v| (plain[v] * scale[v]).clamp(0.0, 1.0)));

    let first = leader(&scores);
    let lead = |other: usize, ours: &Excess, theirs: &Excess| {
        Vec::from_iter(ours.iter().zip(theirs).filter_map(|(&a, &b)| Some(a? * scale[first] - b? * scale[other])))
    };
    let rivals = || (0..voters).filter(|&v| v != first);
    let close = rivals().any(|v| !is_above_noise(&lead(v, &pooled[first], &pooled[v])));
    let leads_by = |features: usize, v: usize| {
        lead(v, &excesses[first][features], &excesses[v][features]).iter().sum::<f64>() > 0.0
    };
    let elsewhere = (0..seeing.len()).any(|s| seeing[s] != first && rivals().all(|v| leads_by(s, v)));
    let doubt = match () {
        () if close || leader(&kappas) != first || leader(&plain) != first => Some(Doubt::Close),
        () if !elsewhere => Some(Doubt::OwnFeatures),
        () => None,
    };
    Some(Consistency { scores, doubt })
}

/// Whether the mean is more than two standard errors above 0.
fn is_above_noise(values: &[f64]) -> bool {
    let Some(centre) = mean(values.iter().copied()) else { return false };
    let variance = mean(values.iter().map(|x| (x - centre).powi(2))).unwrap_or(0.0);
    centre > 2.0 * (variance / values.len() as f64).sqrt()
}

impl Consistency {
    pub fn strengths(&self) -> Vec<f64> {
        self.scores.iter().map(|score| (score.min(MOST) / (1.0 - score.min(MOST))).powi(POWER)).collect()
    }
}
