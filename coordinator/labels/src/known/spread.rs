//! The labels of one pool of rows, given its known labels. A row's own label is never used for that row, so every result is a prediction.
//!
//! A row has several *sources*: its label-free pseudo-label, then each voter's ballot. They are mixed in the proportions that explain the known
//! labels best. Each row then moves towards the labels of the most similar labelled images.

use quorum_cluster::member::cores;
use quorum_core::parallel::parallel;
use quorum_core::pool::Similarity;
use std::collections::{BTreeMap, BTreeSet};

/// Number of labelled images that reach a row.
const REACHING: usize = 8;
/// Two images count as e^(SHARPNESS · (cosine − 1)) of the same image.
const SHARPNESS: f64 = 4.0;
/// A row's own answers weigh as much as this many labelled copies of its image.
const OWN: f64 = 0.5;
/// The label-free pseudo-labels start with the credit of this many known labels.
const HEAD_START: f64 = 5.0;
/// Added to a source's probability of a known label, so that a label that no source foresaw favours none.
const FLOOR: f64 = 0.01;
const ROUNDS: usize = 30;
/// Rows in one job of a thread.
const CHUNK: usize = 4096;

/// (answer, probability) pairs.
pub(super) type Distribution = Vec<(usize, f64)>;

/// What a source says of one answer.
pub(super) struct Entry {
    pub answer: usize,
    pub source: usize,
    pub probability: f32,
}

/// A row's likeliest answer.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Best {
    pub answer: Option<usize>,
    pub confidence: f32,
    /// Its lead over the next answer.
    pub margin: f32,
}

pub(super) struct Spread {
    /// By row.
    entries: Vec<Vec<Entry>>,
    similarity: Similarity,
    /// The labelled rows that spread, and for each row the (weight, row) of the nearest of them.
    spreading: BTreeSet<usize>,
    nearest: Vec<Vec<(f64, usize)>>,
    /// For a spreading row: what it adds to the rows that it reaches.
    pulls: Vec<Distribution>,
    /// Each source's share.
    pub shares: Vec<f64>,
    /// From 0 to 1: how far spreading is borne out among the labelled rows.
    strength: f64,
    pub best: Vec<Best>,
}

/// Sums terms by answer, in time that does not depend on the number of answers. It never branches on whether an answer is new, which is slow.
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

/// One term for each answer.
fn merged(terms: impl IntoIterator<Item = (usize, f64)>) -> Distribution {
    let mut all = Distribution::new();
    for (answer, term) in terms {
        match all.iter_mut().find(|(there, _)| *there == answer) {
            Some((_, sum)) => *sum += term,
            None => all.push((answer, term)),
        }
    }
    all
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
    pub fn new(entries: Vec<Vec<Entry>>, sources: usize, similarity: Similarity) -> Self {
        let (rows, shares) = (entries.len(), vec![0.0; sources]);
        let (spreading, best) = Default::default();
        let (nearest, pulls) = (vec![Vec::new(); rows], vec![Vec::new(); rows]);
        let mut this = Self { entries, similarity, spreading, nearest, pulls, shares, strength: 1.0, best };
        this.update(&BTreeMap::new(), BTreeSet::new());
        this
    }

    pub fn sees(&self, row: usize) -> bool {
        self.similarity.sees(row)
    }

    /// Takes the answer of each labelled row, and those of them that spread. The result does not depend on earlier calls, which only save time.
    pub fn update(&mut self, known: &BTreeMap<usize, usize>, spreading: BTreeSet<usize>) {
        self.find_nearest(spreading);
        self.shares = self.fitted_shares(known);
        // Half a neighbour's effect is its label, and half is the error that the sources made on it, which they probably repeat.
        for &row in &self.spreading {
            let own = self.mixed(row).map(|(answer, p)| (answer, -0.5 * p));
            self.pulls[row] = merged(std::iter::once((known[&row], 1.0)).chain(own));
        }
        self.strength = self.fitted_strength(known);
        self.best = by_chunks(self.entries.len(), |rows| {
            let mut sums = Sums::default();
            Vec::from_iter(rows.map(|row| best(self.sum(row, 1.0, self.strength, &mut sums))))
        });
    }

    /// A row's answers, the likeliest first.
    pub fn ranked(&self, row: usize) -> Distribution {
        let mut all = merged(self.sum(row, 1.0, self.strength, &mut Sums::default()).to_vec());
        all.sort_by(|a, b| b.1.total_cmp(&a.1));
        all
    }

    fn find_nearest(&mut self, spreading: BTreeSet<usize>) {
        let (added, all) =
            (Vec::from_iter(spreading.difference(&self.spreading).copied()), Vec::from_iter(spreading.clone()));
        let removed = BTreeSet::from_iter(self.spreading.difference(&spreading).copied());
        let changed = |row: usize| {
            let is_stale = self.nearest[row].iter().any(|(_, other)| removed.contains(other));
            let (mut new, candidates) = if is_stale { (Some(Vec::new()), &all) } else { (None, &added) };
            for &other in candidates.iter().filter(|&&other| other != row) {
                let Some(cosine) = self.similarity.cosine(row, other) else { continue };
                let weight = (SHARPNESS * (f64::from(cosine) - 1.0)).exp();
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
        for (row, list) in by_chunks(self.entries.len(), |rows| rows.filter_map(changed).collect()) {
            self.nearest[row] = list;
        }
        self.spreading = spreading;
    }

    /// The likeliest mixture of the sources, by expectation maximisation. It is not misled by labels on rows where one source was unsure,
    /// because an unsure source loses little by being wrong.
    fn fitted_shares(&self, known: &BTreeMap<usize, usize>) -> Vec<f64> {
        let sources = self.shares.len();
        let foreseen = |(&row, &answer): (&usize, &usize)| {
            let mut of = vec![FLOOR; sources];
            self.entries[row]
                .iter()
                .filter(|e| e.answer == answer)
                .for_each(|e| of[e.source] += f64::from(e.probability));
            of
        };
        let (foreseen, mut shares) = (Vec::from_iter(known.iter().map(foreseen)), vec![1.0; sources]);
        for _ in 0..ROUNDS {
            let mut credit = Vec::from_iter((0..sources).map(|source| if source == 0 { HEAD_START } else { 0.0 }));
            for of in &foreseen {
                let all: f64 = of.iter().zip(&shares).map(|(p, share)| p * share).sum();
                (0..sources).for_each(|source| credit[source] += of[source] * shares[source] / all);
            }
            shares = credit.iter().map(|credit| credit / (HEAD_START + known.len() as f64)).collect();
        }
        shares
    }

    /// The strength with the least squared error on the labelled rows, shrunk towards 1.
    fn fitted_strength(&self, known: &BTreeMap<usize, usize>) -> f64 {
        let (mut along, mut length, mut sums) = (1.0, 1.0, Sums::default());
        for (&row, &label) in known {
            for &(answer, shift) in self.sum(row, 0.0, 1.0, &mut sums) {
                let own: f64 = self.mixed(row).filter(|(other, _)| *other == answer).map(|(_, p)| p).sum();
                along += shift * (f64::from(answer == label) - own);
                length += shift * shift;
            }
        }
        (along / length).clamp(0.0, 1.0)
    }

    fn mixed(&self, row: usize) -> impl Iterator<Item = (usize, f64)> {
        self.entries[row].iter().map(|e| (e.answer, self.shares[e.source] * f64::from(e.probability)))
    }

    /// `own` times the row's mixture, plus `strength` times the shift towards its labelled neighbours.
    fn sum<'a>(&self, row: usize, own: f64, strength: f64, sums: &'a mut Sums) -> &'a [(usize, f64)] {
        sums.terms.clear();
        let reached: f64 = self.nearest[row].iter().map(|(weight, _)| weight).sum();
        let scale = strength / (OWN + reached);
        self.mixed(row).for_each(|(answer, p)| sums.add(answer, p * (own - 0.5 * scale * reached)));
        for &(weight, other) in &self.nearest[row] {
            self.pulls[other].iter().for_each(|&(answer, pull)| sums.add(answer, scale * weight * pull));
        }
        sums.finish()
    }
}

/// Ties go to the earlier answer.
fn best(terms: &[(usize, f64)]) -> Best {
    let (mut answer, mut first, mut second) = (None, 0.0, 0.0);
    for &(candidate, p) in terms {
        if p > first {
            (answer, first, second) = (Some(candidate), p, first);
        } else if p > second {
            second = p;
        }
    }
    Best { answer, confidence: first.min(1.0) as f32, margin: (first - second) as f32 }
}
