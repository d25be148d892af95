//! What is known of each row without a person: its label-free pseudo-label, and each voter's ballot. Known labels
//! decide in which shares these *sources* are mixed.

use super::Origin;
use std::collections::BTreeSet;

/// The source that holds the label-free pseudo-labels. The voters follow it.
pub(super) const LABEL_FREE: usize = 0;
/// Number of a source's answers that count.
const LIKELIEST: usize = 4;

/// A known label of one of a pool's rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Label {
    pub row: usize,
    pub answer: usize,
    pub origin: Origin,
}

/// What a source says of one answer.
pub(super) struct Entry {
    pub answer: usize,
    /// The index of its share. A voter may have a second share, after all others, for saying that a field is absent.
    pub source: usize,
    pub probability: f32,
}

pub(super) struct Sources {
    /// By row.
    entries: Vec<Vec<Entry>>,
    /// By source and row: the likeliest answer.
    pub leaders: Vec<Vec<Option<usize>>>,
    /// The answers that any source considers for any row.
    pub offered: BTreeSet<usize>,
    /// The answer that says that a field is absent, if the voters have a second share for it.
    absent: Option<usize>,
}

impl Sources {
    pub fn new(voters: usize, absent: Option<usize>) -> Self {
        Self { entries: Vec::new(), leaders: vec![Vec::new(); 1 + voters], offered: BTreeSet::new(), absent }
    }

    pub fn voters(&self) -> usize {
        self.leaders.len() - 1
    }

    pub fn entries(&self, row: usize) -> &[Entry] {
        &self.entries[row]
    }

    pub fn add_row<'a>(&mut self, label_free: &'a [(usize, f32)], ballots: impl Iterator<Item = &'a [(usize, f32)]>) {
        let mut entries = Vec::new();
        for (source, answers) in std::iter::once(label_free).chain(ballots).enumerate() {
            self.leaders[source].push(answers.first().map(|&(answer, _)| answer));
            self.offered.extend(answers.iter().map(|&(answer, _)| answer));
            for &(answer, probability) in answers.iter().take(LIKELIEST) {
                let has_second_share = source != LABEL_FREE && Some(answer) == self.absent;
                let source = if has_second_share { source + self.voters() } else { source };
                entries.push(Entry { answer, source, probability });
            }
        }
        entries.shrink_to_fit();
        self.entries.push(entries);
    }

    pub fn rows(&self) -> usize {
        self.entries.len()
    }

    pub fn label_free(&self, row: usize) -> Option<usize> {
        self.leaders[LABEL_FREE][row]
    }

    /// A row's label-free answers, the likeliest first.
    fn list_label_free(&self, row: usize) -> impl Iterator<Item = &Entry> {
        self.entries[row].iter().take_while(|entry| entry.source == LABEL_FREE)
    }

    /// The lead of a row's label-free pseudo-label over the next answer.
    fn measure_margin(&self, row: usize) -> f32 {
        let mut shares = self.list_label_free(row).map(|entry| entry.probability);
        shares.next().unwrap_or_default() - shares.next().unwrap_or_default()
    }

    /// The margin that a quarter of the rows with a pseudo-label reach; 1 if there are none.
    pub fn find_wide_margin(&self) -> f32 {
        let labelled = (0..self.rows()).filter(|&row| self.label_free(row).is_some());
        let mut margins = Vec::from_iter(labelled.map(|row| self.measure_margin(row)));
        margins.sort_by(f32::total_cmp);
        margins.get(margins.len() * 3 / 4).copied().unwrap_or(1.0)
    }

    /// A row's margin, plus its pseudo-label's share of an unweighted vote.
    /// Without that share, all rows would look alike if one voter has all of the weight.
    pub fn measure_sureness(&self, row: usize) -> f32 {
        let backs = |entry: &&Entry| entry.source != LABEL_FREE && Some(entry.answer) == self.label_free(row);
        let votes: f32 = self.entries[row].iter().filter(backs).map(|entry| entry.probability).sum();
        self.measure_margin(row) + votes / self.voters().max(1) as f32
    }

    /// An answer's label-free confidence in a row, as a share of the likeliest answer's; 1 if the row has no answer.
    pub fn closeness(&self, row: usize, answer: usize) -> f64 {
        let mut entries = self.list_label_free(row).peekable();
        let Some(likeliest) = entries.peek() else { return 1.0 };
        let highest = likeliest.probability.max(f32::MIN_POSITIVE);
        match entries.find(|entry| entry.answer == answer) {
            Some(entry) => f64::from(entry.probability / highest),
            None => 0.0,
        }
    }

    /// The terms of a row's mixture. An answer may have several. A voter's share is added to its weight in the
    /// label-free vote, and may be negative.
    pub fn mix(&self, row: usize, shares: &[f64]) -> impl Iterator<Item = (usize, f64)> {
        let entries = &self.entries[row];
        let weigh = |entry: &Entry| shares[entry.source] * f64::from(entry.probability);
        // The row keeps its total, which is below 1 if some voters gave no answer.
        let before: f64 = self.list_label_free(row).map(weigh).sum();
        let after: f64 = entries.iter().map(weigh).sum();
        let scale = if after > 0.0 { before / after } else { 1.0 };
        entries.iter().map(move |entry| (entry.answer, scale * weigh(entry)))
    }

    /// The answer that leads a row's mixture. The earlier answer wins a tie.
    pub fn find_likeliest(&self, row: usize, shares: &[f64]) -> Option<usize> {
        let mixture = merge(self.mix(row, shares));
        mixture.into_iter().rev().max_by(|(_, a), (_, b)| a.total_cmp(b)).map(|(answer, _)| answer)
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
