//! The labels of one pool of rows, given its known labels. A row's own label is never used for that row, so every
//! result is a prediction.
//!
//! A row's sources are mixed, and the row then moves towards the labels of the most similar labelled images.

use super::shares::Shares;
use super::sources::{Label, Sources, merge};
use quorum_cluster::member::cores;
use quorum_core::parallel::parallel;
use quorum_core::pool::{BLOCK, Similarity};
use std::collections::BTreeSet;

/// Number of labelled images that reach a row.
const NEIGHBOURS: usize = 8;
/// Corrections are the exceptions among their look-alikes, so they spread with this share less strength.
const CAUTION: f64 = 0.5;
/// That caution fades for near copies of a labelled image, with its weight to this power, unless another one
/// without the same mistake is as near.
const NEAR_COPY: f64 = 2.5;
/// Labels can spread with full strength if a quarter of the rows have this margin.
const FULL_MARGIN: f64 = 0.7;
/// Rows in one job of a thread.
const CHUNK: usize = 4096;

/// (answer, probability) pairs.
pub(super) type Distribution = Vec<(usize, f64)>;

/// Two images count as e^(SHARPNESS · (cosine − 1)) of the same image.
const SHARPNESS: f64 = 8.0;
/// A row's own answers weigh as much as this many labelled copies of its image.
const OWN_WEIGHT: f64 = 0.1;

/// A row's likeliest answer.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Prediction {
    pub answer: Option<usize>,
    pub confidence: f32,
    /// Its lead over the next answer.
    pub margin: f32,
}

/// A labelled row whose image is like that of another row.
#[derive(Clone, Copy)]
struct Neighbour {
    row: usize,
    /// 1 for the same image, and less the more they differ.
    weight: f64,
}

impl Neighbour {
    /// Ties go to the earlier row.
    fn is_nearer_than(self, other: Self) -> bool {
        self.weight > other.weight || (self.weight == other.weight && self.row < other.row)
    }
}

pub(super) struct Spread {
    pub sources: Sources,
    similarity: Similarity,
    /// The labelled rows that spread.
    spreading: BTreeSet<usize>,
    /// For each row, the most similar of them, the nearest first.
    nearest: Vec<Vec<Neighbour>>,
    /// For a spreading row: what it adds to the rows that it reaches.
    effects: Vec<Distribution>,
    /// For a spreading row: the answer that its label replaced. It reaches a row only as far as that row inclines to
    /// the same mistake.
    corrected: Vec<Option<usize>>,
    pub shares: Shares,
    is_labelled: Vec<bool>,
    /// From 0 to 1: how far spreading is borne out among the labelled rows.
    strength: f64,
    /// Flat scores are far from every label, which makes spreading seem to help, and any neighbour overturns them. So
    /// the strength is limited by the margins of the surer rows.
    most_strength: f64,
    /// The share of that strength that is given up because the labels are corrections.
    caution: f64,
    pub predictions: Vec<Prediction>,
}

/// Sums terms by answer, in time that does not depend on the number of answers. It never branches on whether an answer
/// is new, which is slow.
#[derive(Default)]
struct Sums {
    /// The answers in the order of their terms.
    terms: Distribution,
    by_answer: Vec<f64>,
}

impl Sums {
    #[inline]
    fn add(&mut self, answer: usize, term: f64) {
        if answer >= self.by_answer.len() {
            self.by_answer.resize(answer + 1, 0.0);
        }
        self.by_answer[answer] += term;
        self.terms.push((answer, 0.0));
    }

    /// The sums, each at its answer's first term; later terms are 0. Clear `terms` before adding more.
    fn finish(&mut self) -> &[(usize, f64)] {
        for (answer, sum) in &mut self.terms {
            *sum = std::mem::take(&mut self.by_answer[*answer]);
        }
        &self.terms
    }
}

/// Runs `job` on consecutive ranges of `0..rows` on all cores, and joins the results in order.
fn map_chunks<T: Send>(rows: usize, job: impl Fn(std::ops::Range<usize>) -> Vec<T> + Sync) -> Vec<T> {
    let threads = if rows > CHUNK { cores() } else { 1 };
    let chunk = |at: usize| Ok(job(at * CHUNK..rows.min((at + 1) * CHUNK)));
    // Only a bug can fail here.
    let chunks = parallel(threads, rows.div_ceil(CHUNK), |message| message, chunk).unwrap_or_else(|e| panic!("{e}"));
    chunks.into_iter().flatten().collect()
}

impl Spread {
    /// It has no results until [`Self::update`] is called.
    pub fn new(sources: Sources, similarity: Similarity) -> Self {
        let wide_margin = sources.find_wide_margin();
        Self {
            most_strength: (f64::from(wide_margin) / FULL_MARGIN).clamp(0.0, 1.0),
            is_labelled: vec![false; sources.rows()],
            nearest: vec![Vec::new(); sources.rows()],
            effects: vec![Vec::new(); sources.rows()],
            corrected: vec![None; sources.rows()],
            sources,
            similarity,
            spreading: BTreeSet::new(),
            shares: Shares::default(),
            strength: 1.0,
            caution: 0.0,
            predictions: Vec::new(),
        }
    }

    pub fn has_features(&self, row: usize) -> bool {
        self.similarity.sees(row)
    }

    /// Takes all known labels, in random order. The result does not depend on earlier calls, which only save time.
    pub fn update(&mut self, mut labels: Vec<Label>, shares: Shares) {
        // A random part of a great many labels spreads as well as all, and keeps the time linear.
        let spreading = Vec::from_iter(labels.iter().copied().filter(|label| self.has_features(label.row)).take(BLOCK));
        self.find_nearest(spreading.iter().map(|label| label.row).collect());

        labels.sort_by_key(|label| label.row);
        self.shares = shares;
        self.is_labelled.fill(false);
        for label in &labels {
            self.is_labelled[label.row] = true;
        }
        let caution: f64 = labels.iter().map(|label| self.caution_for(label)).sum();
        self.caution = caution / labels.len().max(1) as f64;

        for label in spreading {
            self.set_effect(label);
        }
        self.strength = self.fit_strength(&labels);
        self.predictions = map_chunks(self.sources.rows(), |rows| {
            let mut sums = Sums::default();
            Vec::from_iter(rows.map(|row| find_likeliest(self.sum_confidences(row, &mut sums))))
        });
    }

    /// Works out what a label does to the rows that it reaches: it undoes the error that the sources made on its own.
    fn set_effect(&mut self, label: Label) {
        self.corrected[label.row] = self.sources.label_free(label.row).filter(|&answer| answer != label.answer);
        let towards_label = std::iter::once((label.answer, 1.0));
        let away_from_sources = self.mix_sources(label.row).map(|(answer, p)| (answer, -p));
        self.effects[label.row] = merge(towards_label.chain(away_from_sources));
    }

    /// A row's answers, the likeliest first.
    pub fn rank_answers(&self, row: usize) -> Distribution {
        let mut sums = Sums::default();
        let mut answers = merge(self.sum_confidences(row, &mut sums).iter().copied());
        answers.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        answers
    }

    /// Brings each row's neighbours up to date with a new set of spreading rows.
    fn find_nearest(&mut self, spreading: BTreeSet<usize>) {
        let all = Vec::from_iter(spreading.iter().copied());
        let added = Vec::from_iter(spreading.difference(&self.spreading).copied());
        let removed = &self.spreading - &spreading;
        let find_change = |row: usize| {
            let has_lost_neighbour = self.nearest[row].iter().any(|neighbour| removed.contains(&neighbour.row));
            let nearest = if has_lost_neighbour {
                self.insert_neighbours(row, &[], &all).unwrap_or_default()
            } else {
                self.insert_neighbours(row, &self.nearest[row], &added)?
            };
            Some((row, nearest))
        };

        let changes = map_chunks(self.sources.rows(), |rows| rows.filter_map(find_change).collect());
        for (row, nearest) in changes {
            self.nearest[row] = nearest;
        }
        self.spreading = spreading;
    }

    /// A row's nearest neighbours among the `present` ones and the `candidates`. `None` if no candidate gets in.
    fn insert_neighbours(&self, row: usize, present: &[Neighbour], candidates: &[usize]) -> Option<Vec<Neighbour>> {
        let mut changed: Option<Vec<Neighbour>> = None;
        for &other in candidates.iter().filter(|&&other| other != row) {
            let Some(cosine) = self.similarity.cosine(row, other) else { continue };
            let weight = (SHARPNESS * (f64::from(cosine) - 1.0)).exp();
            let candidate = Neighbour { row: other, weight };
            let so_far = changed.as_deref().unwrap_or(present);
            let rank = so_far.partition_point(|neighbour| neighbour.is_nearer_than(candidate));
            if rank < NEIGHBOURS {
                let nearest = changed.get_or_insert_with(|| present.to_vec());
                nearest.insert(rank, candidate);
                nearest.truncate(NEIGHBOURS);
            }
        }
        changed
    }

    fn caution_for(&self, label: &Label) -> f64 {
        if self.sources.label_free(label.row) == Some(label.answer) {
            return 0.0;
        }
        // An answer that no voter knows is less likely to be an exception: they miss it on every image.
        if self.sources.offered.contains(&label.answer) { CAUTION } else { CAUTION / 2.0 }
    }

    /// How strongly labels spread to this row. See [`NEAR_COPY`].
    fn strength_at(&self, row: usize) -> f64 {
        let neighbours = &self.nearest[row];
        let Some(nearest) = neighbours.first() else { return self.strength };
        let mistake = self.corrected[nearest.row];
        let mut likeness = nearest.weight.powf(NEAR_COPY);
        if let Some(dissenter) = neighbours.iter().find(|other| self.corrected[other.row] != mistake) {
            likeness -= dissenter.weight.powf(NEAR_COPY);
        }
        self.strength * (1.0 - self.caution * (1.0 - likeness))
    }

    /// The strength with the least squared error on the labelled rows, as the other labels reach them. It is shrunk
    /// towards 0, so that nothing spreads without evidence.
    fn fit_strength(&self, labels: &[Label]) -> f64 {
        let mut shift_times_error: f64 = 0.0;
        let mut shift_squared = 1.0;
        let mut sums = Sums::default();
        for label in labels {
            for &(answer, shift) in self.sum(label.row, 0.0, 1.0, &mut sums) {
                let own_terms = self.mix_sources(label.row).filter(|(other, _)| *other == answer);
                let own_probability: f64 = own_terms.map(|(_, p)| p).sum();
                let error = f64::from(answer == label.answer) - own_probability;
                shift_times_error += shift * error;
                shift_squared += shift * shift;
            }
        }
        (shift_times_error / shift_squared).max(0.0).min(self.most_strength)
    }

    fn mix_sources(&self, row: usize) -> impl Iterator<Item = (usize, f64)> {
        let shares = if self.is_labelled[row] { self.shares.hold_out(row) } else { &self.shares.by_source };
        self.sources.mix(row, shares)
    }

    /// The confidence in each of a row's answers, in the form of [`Sums::finish`].
    fn sum_confidences<'a>(&self, row: usize, sums: &'a mut Sums) -> &'a [(usize, f64)] {
        self.sum(row, 1.0, self.strength_at(row), sums)
    }

    /// `own` times the row's mixture, plus `strength` times the shift towards its labelled neighbours.
    fn sum<'a>(&self, row: usize, own: f64, strength: f64, sums: &'a mut Sums) -> &'a [(usize, f64)] {
        sums.terms.clear();
        let total_weight: f64 = self.nearest[row].iter().map(|neighbour| neighbour.weight).sum();
        let scale = strength / (OWN_WEIGHT + total_weight);

        for (answer, probability) in self.mix_sources(row) {
            sums.add(answer, probability * own);
        }

        for neighbour in &self.nearest[row] {
            let mut weight = neighbour.weight;
            if let Some(mistake) = self.corrected[neighbour.row] {
                weight *= self.sources.closeness(row, mistake);
            }
            for &(answer, effect) in &self.effects[neighbour.row] {
                sums.add(answer, scale * weight * effect);
            }
        }
        sums.finish()
    }
}

/// Ties go to the earlier answer.
fn find_likeliest(terms: &[(usize, f64)]) -> Prediction {
    let mut answer = None;
    let mut first = 0.0;
    let mut second = 0.0;
    for &(candidate, p) in terms {
        if p > first {
            answer = Some(candidate);
            second = first;
            first = p;
        } else if p > second {
            second = p;
        }
    }
    Prediction { answer, confidence: first.min(1.0) as f32, margin: (first - second) as f32 }
}
