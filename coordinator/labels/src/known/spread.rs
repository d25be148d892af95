//! The labels of one pool of rows, given its known labels. A row's own label is never used for that row, so every
//! result is a prediction.
//!
//! A row's sources are mixed, and the row then moves towards the labels of the most similar labelled images.

use super::sources::{Label, Sources, merge};
use super::takeover::choose_shares;
use quorum_cluster::member::cores;
use quorum_core::parallel::parallel;
use quorum_core::pool::{BLOCK, Similarity};
use std::collections::BTreeSet;

/// Number of labelled images that reach a row.
const REACHING: usize = 8;
/// Corrections are the exceptions among their look-alikes, so they spread with this share less strength.
const CAUTION: f64 = 0.5;
/// That caution fades for near copies of a labelled image, with its weight to this power, unless another one
/// without the same mistake is as near.
const NEAR_COPY: f64 = 2.5;
/// Rows in one job of a thread.
const CHUNK: usize = 4096;

/// (answer, probability) pairs.
pub(super) type Distribution = Vec<(usize, f64)>;

/// How far a label reaches, and what it does there.
struct Kernel {
    /// Two images count as e^(sharpness · (cosine − 1)) of the same image.
    sharpness: f64,
    /// A row's own answers weigh as much as this many labelled copies of its image.
    own: f64,
    /// The share of a neighbour's effect that is the error that the sources made on it, which they probably repeat.
    /// The rest is its label.
    error_share: f64,
}

/// For rules that expect corrections, and for older ones.
const NARROW: Kernel = Kernel { sharpness: 8.0, own: 0.1, error_share: 1.0 };
const WIDE: Kernel = Kernel { sharpness: 4.0, own: 0.5, error_share: 0.5 };

/// A row's likeliest answer.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Best {
    pub answer: Option<usize>,
    pub confidence: f32,
    /// Its lead over the next answer.
    pub margin: f32,
}

pub(super) struct Spread {
    sources: Sources,
    expects_corrections: bool,
    kernel: Kernel,
    similarity: Similarity,
    /// The labelled rows that spread, and for each row the (weight, row) of the nearest of them.
    spreading: BTreeSet<usize>,
    nearest: Vec<Vec<(f64, usize)>>,
    /// For a spreading row: what it adds to the rows that it reaches.
    pulls: Vec<Distribution>,
    /// For a spreading row: the answer that its label replaced. It reaches a row only as far as that row inclines to
    /// the same mistake.
    corrected: Vec<Option<usize>>,
    /// Each source's share.
    pub shares: Vec<f64>,
    /// From 0 to 1: how far spreading is borne out among the labelled rows.
    strength: f64,
    /// The share of that strength that is given up because the labels are corrections.
    caution: f64,
    pub best: Vec<Best>,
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
        self.terms.iter_mut().for_each(|(answer, sum)| *sum = std::mem::take(&mut self.by_answer[*answer]));
        &self.terms
    }
}

/// Runs `job` on consecutive ranges of `0..rows` on all cores, and joins the results in order.
fn by_chunks<T: Send>(rows: usize, job: impl Fn(std::ops::Range<usize>) -> Vec<T> + Sync) -> Vec<T> {
    let threads = if rows > CHUNK { cores() } else { 1 };
    let chunk = |at: usize| Ok(job(at * CHUNK..rows.min((at + 1) * CHUNK)));
    // Only a bug can fail here.
    let chunks = parallel(threads, rows.div_ceil(CHUNK), |message| message, chunk).unwrap_or_else(|e| panic!("{e}"));
    chunks.into_iter().flatten().collect()
}

impl Spread {
    /// It has no results until [`Self::update`] is called.
    pub fn new(sources: Sources, similarity: Similarity, expects_corrections: bool) -> Self {
        Self {
            nearest: vec![Vec::new(); sources.rows()],
            pulls: vec![Vec::new(); sources.rows()],
            corrected: vec![None; sources.rows()],
            sources,
            similarity,
            expects_corrections,
            kernel: if expects_corrections { NARROW } else { WIDE },
            spreading: BTreeSet::new(),
            shares: Vec::new(),
            strength: 1.0,
            caution: 0.0,
            best: Vec::new(),
        }
    }

    pub fn sees(&self, row: usize) -> bool {
        self.similarity.sees(row)
    }

    /// Takes all known labels, in random order. The result does not depend on earlier calls, which only save time.
    pub fn update(&mut self, mut labels: Vec<Label>) {
        // A random part of a great many labels spreads as well as all, and keeps the time linear.
        let spreading = Vec::from_iter(labels.iter().copied().filter(|label| self.sees(label.row)).take(BLOCK));
        self.find_nearest(spreading.iter().map(|label| label.row).collect());
        labels.sort_by_key(|label| label.row);
        if self.expects_corrections {
            self.shares = choose_shares(&self.sources, &labels);
            let caution: f64 = labels.iter().map(|label| self.caution_for(label)).sum();
            self.caution = caution / labels.len().max(1) as f64;
        } else {
            self.shares = self.sources.fit_mixture(&labels);
        }
        for label in spreading {
            let replaced = self.sources.label_free(label.row).filter(|&answer| answer != label.answer);
            self.corrected[label.row] = replaced.filter(|_| self.expects_corrections);
            let own = self.mixed(label.row).map(|(answer, p)| (answer, -self.kernel.error_share * p));
            self.pulls[label.row] = merge(std::iter::once((label.answer, 1.0)).chain(own));
        }
        self.strength = self.fit_strength(&labels);
        self.best = by_chunks(self.sources.rows(), |rows| {
            let mut sums = Sums::default();
            Vec::from_iter(rows.map(|row| best(self.sum(row, 1.0, self.strength_at(row), &mut sums))))
        });
    }

    /// A row's answers, the likeliest first.
    pub fn ranked(&self, row: usize) -> Distribution {
        let mut all = merge(self.sum(row, 1.0, self.strength_at(row), &mut Sums::default()).to_vec());
        all.sort_by(|a, b| b.1.total_cmp(&a.1));
        all
    }

    fn find_nearest(&mut self, spreading: BTreeSet<usize>) {
        let added = Vec::from_iter(spreading.difference(&self.spreading).copied());
        let all = Vec::from_iter(spreading.clone());
        let removed = BTreeSet::from_iter(self.spreading.difference(&spreading).copied());
        let changed = |row: usize| {
            let is_stale = self.nearest[row].iter().any(|(_, other)| removed.contains(other));
            let (mut new, candidates) = if is_stale { (Some(Vec::new()), &all) } else { (None, &added) };
            for &other in candidates.iter().filter(|&&other| other != row) {
                let Some(cosine) = self.similarity.cosine(row, other) else { continue };
                let weight = (self.kernel.sharpness * (f64::from(cosine) - 1.0)).exp();
                let is_nearer = |&(w, at): &(f64, usize)| w > weight || w == weight && at < other;
                let at = new.as_ref().unwrap_or(&self.nearest[row]).partition_point(is_nearer);
                if at < REACHING {
                    let list = new.get_or_insert_with(|| self.nearest[row].clone());
                    list.insert(at, (weight, other));
                    list.truncate(REACHING);
                }
            }
            Some((row, new?))
        };
        for (row, list) in by_chunks(self.sources.rows(), |rows| rows.filter_map(changed).collect()) {
            self.nearest[row] = list;
        }
        self.spreading = spreading;
    }

    fn caution_for(&self, label: &Label) -> f64 {
        if self.sources.label_free(label.row) == Some(label.answer) {
            return 0.0;
        }
        // An answer that no voter knows is less likely to be an exception: they miss it on every image.
        if self.sources.offered.contains(&label.answer) { CAUTION } else { CAUTION / 2.0 }
    }

    fn strength_at(&self, row: usize) -> f64 {
        let Some(&(weight, nearest)) = self.nearest[row].first() else { return self.strength };
        let dissenting = self.nearest[row].iter().find(|&&(_, other)| self.corrected[other] != self.corrected[nearest]);
        let copy = weight.powf(NEAR_COPY) - dissenting.map_or(0.0, |(weight, _)| weight.powf(NEAR_COPY));
        self.strength * (1.0 - self.caution * (1.0 - copy))
    }

    /// The strength with the least squared error on the labelled rows, shrunk towards 1.
    fn fit_strength(&self, labels: &[Label]) -> f64 {
        let mut along = 1.0;
        let mut length = 1.0;
        let mut sums = Sums::default();
        for &Label { row, answer: label, .. } in labels {
            for &(answer, shift) in self.sum(row, 0.0, 1.0, &mut sums) {
                let own: f64 = self.mixed(row).filter(|(other, _)| *other == answer).map(|(_, p)| p).sum();
                along += shift * (f64::from(answer == label) - own);
                length += shift * shift;
            }
        }
        (along / length).clamp(0.0, 1.0)
    }

    fn mixed(&self, row: usize) -> impl Iterator<Item = (usize, f64)> {
        self.sources.mix(row, &self.shares)
    }

    /// `own` times the row's mixture, plus `strength` times the shift towards its labelled neighbours.
    fn sum<'a>(&self, row: usize, own: f64, strength: f64, sums: &'a mut Sums) -> &'a [(usize, f64)] {
        sums.terms.clear();
        let reached: f64 = self.nearest[row].iter().map(|(weight, _)| weight).sum();
        let scale = strength / (self.kernel.own + reached);
        self.mixed(row)
            .for_each(|(answer, p)| sums.add(answer, p * (own - (1.0 - self.kernel.error_share) * scale * reached)));
        for &(weight, other) in &self.nearest[row] {
            let weight = weight * self.corrected[other].map_or(1.0, |wrong| self.sources.closeness(row, wrong));
            self.pulls[other].iter().for_each(|&(answer, pull)| sums.add(answer, scale * weight * pull));
        }
        sums.finish()
    }
}

/// Ties go to the earlier answer.
fn best(terms: &[(usize, f64)]) -> Best {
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
    Best { answer, confidence: first.min(1.0) as f32, margin: (first - second) as f32 }
}
