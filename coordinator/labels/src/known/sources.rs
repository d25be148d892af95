//! What is known of each row without a person: its label-free pseudo-label, and each voter's ballot. Known labels
//! decide in which shares these *sources* are mixed.

use super::Origin;
use std::collections::BTreeSet;

/// The source that holds the label-free pseudo-labels. The voters follow it.
pub(super) const LABEL_FREE: usize = 0;
/// Number of a source's answers that count.
const LIKELIEST: usize = 4;
/// In a fitted mixture, the label-free pseudo-labels start with the credit of this many known labels.
const HEAD_START: f64 = 5.0;
/// Added to a source's probability of a known label, so that a label that no source foresaw favours none.
const FLOOR: f64 = 0.01;
/// Iterations of expectation maximisation.
const ROUNDS: usize = 30;

/// A known label of one of a pool's rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Label {
    pub row: usize,
    pub answer: usize,
    pub origin: Origin,
}

/// What a source says of one answer.
struct Entry {
    answer: usize,
    source: usize,
    probability: f32,
}

pub(super) struct Sources {
    /// By row.
    entries: Vec<Vec<Entry>>,
    /// By source and row: the likeliest answer.
    pub leaders: Vec<Vec<Option<usize>>>,
    /// The answers that any source considers for any row.
    pub offered: BTreeSet<usize>,
    /// Whether the share of a voter without an answer goes back to the label-free pseudo-label.
    fills_gaps: bool,
}

impl Sources {
    pub fn new(voters: usize, fills_gaps: bool) -> Self {
        Self { entries: Vec::new(), leaders: vec![Vec::new(); 1 + voters], offered: BTreeSet::new(), fills_gaps }
    }

    pub fn add_row<'a>(&mut self, label_free: &'a [(usize, f32)], ballots: impl Iterator<Item = &'a [(usize, f32)]>) {
        let mut entries = Vec::new();
        for (source, answers) in std::iter::once(label_free).chain(ballots).enumerate() {
            self.leaders[source].push(answers.first().map(|&(answer, _)| answer));
            self.offered.extend(answers.iter().map(|&(answer, _)| answer));
            let answers = if answers.is_empty() && self.fills_gaps { label_free } else { answers };
            for &(answer, probability) in answers.iter().take(LIKELIEST) {
                entries.push(Entry { answer, source, probability });
            }
        }
        self.entries.push(entries);
    }

    pub fn rows(&self) -> usize {
        self.entries.len()
    }

    pub fn label_free(&self, row: usize) -> Option<usize> {
        self.leaders[LABEL_FREE][row]
    }

    /// An answer's label-free confidence in a row, as a share of the likeliest answer's; 1 if the row has no answer.
    pub fn closeness(&self, row: usize, answer: usize) -> f64 {
        let mut entries = self.entries[row].iter().take_while(|entry| entry.source == LABEL_FREE).peekable();
        let Some(likeliest) = entries.peek() else { return 1.0 };
        let highest = likeliest.probability.max(f32::MIN_POSITIVE);
        match entries.find(|entry| entry.answer == answer) {
            Some(entry) => f64::from(entry.probability / highest),
            None => 0.0,
        }
    }

    /// The terms of a row's mixture. An answer may have several.
    pub fn mix(&self, row: usize, shares: &[f64]) -> impl Iterator<Item = (usize, f64)> {
        self.entries[row].iter().map(|entry| (entry.answer, shares[entry.source] * f64::from(entry.probability)))
    }

    /// The likeliest mixture, by expectation maximisation. It takes the labelled rows for a fair sample, which
    /// corrections are not, so it serves only runs under older rules.
    pub fn fit_mixture(&self, labels: &[Label]) -> Vec<f64> {
        let sources = self.leaders.len();
        let likelihoods = Vec::from_iter(labels.iter().map(|label| self.list_likelihoods(label)));
        let mut shares = vec![1.0; sources];
        for _ in 0..ROUNDS {
            let mut credit = vec![0.0; sources];
            credit[LABEL_FREE] = HEAD_START;
            for by_source in &likelihoods {
                let mixed: f64 = by_source.iter().zip(&shares).map(|(p, share)| p * share).sum();
                for source in 0..sources {
                    credit[source] += by_source[source] * shares[source] / mixed;
                }
            }
            shares = credit.iter().map(|credit| credit / (HEAD_START + labels.len() as f64)).collect();
        }
        shares
    }

    /// The probability that each source gave a known label.
    fn list_likelihoods(&self, label: &Label) -> Vec<f64> {
        let mut by_source = vec![FLOOR; self.leaders.len()];
        for entry in self.entries[label.row].iter().filter(|entry| entry.answer == label.answer) {
            by_source[entry.source] += f64::from(entry.probability);
        }
        by_source
    }
}

/// One term for each answer, in the order of their first terms.
pub(super) fn merge(terms: impl IntoIterator<Item = (usize, f64)>) -> Vec<(usize, f64)> {
    let mut all: Vec<(usize, f64)> = Vec::new();
    for (answer, term) in terms {
        match all.iter_mut().find(|(seen, _)| *seen == answer) {
            Some((_, sum)) => *sum += term,
            None => all.push((answer, term)),
        }
    }
    all
}
