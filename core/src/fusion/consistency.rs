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
const MOST: f64 = 0.98;
/// A partial voter answers less than this share of the rows.
pub(super) const WHOLE: f64 = 0.9;
/// A partial voter is scored as if it had also answered this many rows by chance, since a few rows can flatter it.
const UNPROVEN_ROWS: f64 = 5.0;
/// Among models, the odds of the mean confidence count too, to the power of this number over the number of rows.
const CONFIDENCE_ROWS: f64 = 200.0;

pub(super) struct Consistency<'a> {
    /// The rows that were compared, and their neighbours under each set of features.
    rows: Vec<&'a Ballots>,
    neighbours: Vec<Vec<Nearest>>,
    /// From 0 for a random or constant voter to 1.
    pub scores: Vec<f64>,
    pub doubt: Option<Doubt>,
}

/// For one voter and one set of features: per row, the share of neighbours with the same answer, minus chance.
type Excess = Vec<Option<f64>>;

fn excess(rows: &[&Ballots], voter: usize, neighbours: &[Nearest], chance: f64, guarded: bool) -> Excess {
    let counts = summed(rows.iter().filter_map(|row| Some((row[voter].answer()?, 1.0))));
    let of = |(row, near): (&&Ballots, &Nearest)| {
        let own = row[voter].answer()?;
        // If two rows have an answer, only one neighbour can agree. Counting more would punish a voter for knowing
        // rare answers, which in a small pool are most of them.
        let could_agree = if guarded { counts[&own] as usize - 1 } else { NEIGHBOURS };
        let answers = near.iter().filter_map(|&(j, _)| rows[j][voter].answer()).take(could_agree);
        mean(answers.map(|answer| f64::from(answer == own) - chance))
    };
    rows.iter().zip(neighbours).map(of).collect()
}

/// Scores each voter; `None` if no voter has features. A large pool is subsampled to evenly spaced rows.
pub(super) fn measure<'a>(
    rows: &[&'a Ballots],
    voters: usize,
    guarded: bool,
    threads: usize,
) -> Option<Consistency<'a>> {
    let rows = Vec::from_iter(rows.iter().copied().step_by(rows.len().div_ceil(BLOCK)));
    let seeing = Vec::from_iter((0..voters).filter(|&v| rows.iter().any(|row| row[v].features.is_some())));
    let near =
        |&v: &usize| nearest(&Vec::from_iter(rows.iter().map(|row| row[v].features.as_ref())), NEIGHBOURS, threads);
    let neighbours = Vec::from_iter(seeing.iter().map(near));
    if neighbours.is_empty() {
        return None;
    }
    let chance = Vec::from_iter((0..voters).map(|v| sameness(rows.iter().filter_map(|row| row[v].answer()))));
    let by_features =
        |v: usize| Vec::from_iter(neighbours.iter().map(|near| excess(&rows, v, near, chance[v], guarded)));
    let excesses = Vec::from_iter((0..voters).map(by_features));
    let by_row = |all: &Vec<Excess>| Vec::from_iter((0..rows.len()).map(|i| mean(all.iter().filter_map(|one| one[i]))));
    let pooled = Vec::from_iter(excesses.iter().map(by_row));
    let mut plain = Vec::from_iter(pooled.iter().map(|rows| mean(rows.iter().flatten().copied()).unwrap_or(0.0)));
    for voter in 0..voters {
        let answered = rows.iter().filter(|row| row[voter].answer().is_some()).count();
        let compared = pooled[voter].iter().flatten().count();
        if guarded && is_partial(answered, rows.len()) {
            plain[voter] *= compared as f64 / (compared as f64 + UNPROVEN_ROWS);
        }
    }
    let max_excess = Vec::from_iter(chance.iter().map(|chance| (1.0 - chance).max(1e-9)));
    let kappas = Vec::from_iter((0..voters).map(|v| plain[v] / max_excess[v]));
    // Kappa favours a voter that distinguishes few answers, and the raw excess favours one that splits an answer.
    // Use their geometric mean.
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
    Some(Consistency { rows, neighbours, scores, doubt })
}

pub(super) fn is_partial(answered: usize, rows: usize) -> bool {
    answered > 0 && (answered as f64) < WHOLE * rows as f64
}

/// Whether the mean is more than two standard errors above 0.
fn is_above_noise(values: &[f64]) -> bool {
    let Some(centre) = mean(values.iter().copied()) else { return false };
    let variance = mean(values.iter().map(|x| (x - centre).powi(2))).unwrap_or(0.0);
    centre > 2.0 * (variance / values.len() as f64).sqrt()
}

impl Consistency<'_> {
    /// The voter's answers to each image and to the most similar one, under every set of features.
    pub fn answers_of_nearest(&self, voter: usize) -> impl Iterator<Item = (usize, usize)> {
        let rows = self.neighbours.iter().flat_map(|neighbours| self.rows.iter().zip(neighbours));
        rows.filter_map(move |(row, near)| row[voter].answer().zip(self.rows[near.first()?.0][voter].answer()))
    }

    /// The odds of the highest consistency, as a multiple of those of the next.
    pub fn measure_lead(&self) -> f64 {
        let first = leader(&self.scores);
        let others = self.scores.iter().enumerate().filter(|(voter, _)| *voter != first);
        odds(self.scores[first]) / others.map(|(_, score)| odds(*score)).fold(f64::MIN_POSITIVE, f64::max)
    }

    pub fn strengths(&self) -> Vec<f64> {
        self.scores.iter().map(|score| odds(*score).powi(POWER)).collect()
    }

    /// Lowers the strength of the models that are less sure than another. In a small pool, consistency is mostly noise,
    /// and of two models that score the same answers, the surer one tends to be the better one.
    pub fn favour_surer(&self, strengths: &mut [f64]) {
        let confidences = Vec::from_iter((0..strengths.len()).map(|voter| self.measure_confidence(voter)));
        let surest = confidences.iter().flatten().copied().fold(0.0, f64::max);
        for (strength, confidence) in strengths.iter_mut().zip(confidences) {
            if let Some(confidence) = confidence {
                *strength *= (odds(confidence) / odds(surest)).powf(CONFIDENCE_ROWS / self.rows.len() as f64);
            }
        }
    }

    /// `None` unless the voter is a local model that scores several answers, and is fairly consistent. A file's
    /// confidence may mean anything.
    fn measure_confidence(&self, voter: usize) -> Option<f64> {
        let ballots = || self.rows.iter().map(|row| &row[voter]);
        let scored = ballots().filter(|ballot| ballot.features.is_some() && ballot.answers.len() > 1).count();
        let is_contender = self.scores[voter] >= 0.5 * self.scores[leader(&self.scores)];
        let confidence = mean(ballots().filter_map(|ballot| Some(f64::from(ballot.answers.first()?.1))));
        confidence.filter(|_| 2 * scored > self.rows.len() && is_contender)
    }
}

fn odds(share: f64) -> f64 {
    share.min(MOST) / (1.0 - share.min(MOST))
}
