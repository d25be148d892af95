//! A generation's pseudo-labels under review: each row's label given the decisions so far, the row to show next, and
//! the errors left.

mod build;

use super::estimate::{Counts, Estimate};
use super::sources::Label;
use super::spread::{Best, Spread};
use super::summary::EarlierLabels;
use super::{KnownLabel, Origin};
use crate::fusion::Fusion;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::table::{Answers, NO_ANSWER, Table, spell};
use crate::teacher_answer::TeacherAnswer;
use quorum_core::RunConfig;
use quorum_core::seed::Stream;
use std::borrow::Borrow;
use std::collections::{BTreeSet, HashMap};

/// The rows of one pool: first its items, then the rows of earlier runs that serve it.
struct Question {
    answers: Answers,
    spread: Spread,
    /// The labels of those earlier rows.
    earlier: Vec<Label>,
}

/// A row, together with its exact repeats.
struct Item {
    row: u64,
    content: String,
    /// Its pool, and its index there.
    pool: usize,
    at: usize,
    label_free: Option<usize>,
    spellings: Vec<(usize, String)>,
    /// Its place in the order of the random draw.
    place: usize,
}

struct Decision {
    answer: usize,
    label: KnownLabel,
}

/// A row's label.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Guess<'a> {
    pub row: u64,
    /// The index of its pool of rows, as in [`Fusion::questions`].
    pub pool: usize,
    pub answer: Option<&'a str>,
    /// The same for all spellings of the answer in its pool.
    pub answer_id: Option<usize>,
    pub confidence: f32,
    pub by_person: bool,
    /// Whether it differs from the label-free pseudo-label.
    pub changed: bool,
}

#[derive(Default)]
pub struct Review {
    items: Vec<Item>,
    by_row: HashMap<u64, usize>,
    by_content: HashMap<String, usize>,
    /// The items in the order of the random draw.
    draw: Vec<usize>,
    pools: Vec<Question>,
    /// The voters whose ballots are sources, after the pseudo-label.
    voters: Vec<usize>,
    keeps_spellings: bool,
    /// The newest decision on each item.
    decided: Vec<Option<Box<Decision>>>,
    /// The undecided item whose likeliest answer has the smallest lead. Ties follow the draw backwards, so that they
    /// leave its start alone.
    most_doubtful: Option<usize>,
    /// Numbers of decisions on rows that were drawn at random, and on doubtful ones.
    shown_at_random: usize,
    shown_in_doubt: usize,
    /// Number of places in the draw that have been reached.
    drawn: usize,
}

impl Review {
    /// `answered` has the teacher's answers in row order, and `pooled` the pool stage's result for the same rows.
    ///
    /// # Errors
    /// A row is not in the data.
    pub fn new(
        inputs: &RunInputs,
        config: &RunConfig,
        answered: &[(u64, impl Borrow<TeacherAnswer>)],
        pooled: &[(u64, impl Borrow<TeacherAnswer>)],
        fusion: Option<&Fusion>,
    ) -> Result<Self, NoSuchTask> {
        let mut table = Table::new(inputs, config, answered)?;
        table.restore(pooled, fusion);
        let mut review = Self::from_table(&table, fusion);
        review.decide(&[]);
        Ok(review)
    }

    /// Sets the order of the random draw, which more rows leave alone. Call it before [`Self::decide`]; a real review
    /// keeps seed 0.
    pub fn shuffle(&mut self, seed: u64) {
        self.draw = Vec::from_iter(0..self.items.len());
        self.draw.sort_by_cached_key(|&i| Stream::named(&self.items[i].content, &[seed]).bits(0));
        self.draw.iter().enumerate().for_each(|(place, &i)| self.items[i].place = place);
    }

    /// Takes all decisions so far, oldest first. Returns how many are about rows that the teacher did not answer.
    pub fn decide(&mut self, labels: &[KnownLabel]) -> usize {
        self.decided = self.items.iter().map(|_| None).collect();
        self.shown_at_random = 0;
        self.shown_in_doubt = 0;
        self.drawn = 0;
        let mut foreign = BTreeSet::new();
        for label in labels {
            match self.by_content.get(&label.item) {
                Some(&item) => self.record(item, label),
                None => foreign.extend((!label.skipped).then_some(&label.item)),
            }
        }
        let mut known = vec![Vec::new(); self.pools.len()];
        for &i in &self.draw {
            let Some(decision) = self.label(i) else { continue };
            let item = &self.items[i];
            known[item.pool].push(Label { row: item.at, answer: decision.answer, origin: decision.label.origin });
        }
        for (pool, mut labels) in self.pools.iter_mut().zip(known) {
            labels.extend(&pool.earlier);
            pool.spread.update(labels);
        }
        let open = (0..self.items.len()).filter(|&i| self.decided[i].is_none());
        let doubts = open.map(|i| (self.predicted(i).margin, self.items[i].place, i));
        self.most_doubtful = doubts.min_by(|a, b| a.0.total_cmp(&b.0).then(b.1.cmp(&a.1))).map(|(.., i)| i);
        foreign.len()
    }

    fn record(&mut self, item: usize, label: &KnownLabel) {
        match label.origin {
            Origin::Random => {
                self.shown_at_random += 1;
                self.drawn = self.drawn.max(self.items[item].place + 1);
            }
            Origin::Doubtful => self.shown_in_doubt += 1,
            Origin::Given | Origin::Picked => {}
        }
        if !label.skipped || self.decided[item].is_none() {
            let answers = &mut self.pools[self.items[item].pool].answers;
            let answer = label.answer.as_deref().map_or(NO_ANSWER, |name| answers.number(name));
            self.decided[item] = Some(Box::new(Decision { answer, label: label.clone() }));
        }
    }

    fn label(&self, item: usize) -> Option<&Decision> {
        self.decided[item].as_deref().filter(|decision| !decision.label.skipped)
    }

    /// What the item's label would be without a decision on it.
    fn predicted(&self, item: usize) -> Best {
        self.pools[self.items[item].pool].spread.best[self.items[item].at]
    }

    /// The row to show next, of which the share `random` is drawn at random.
    pub fn next(&self, random: f64) -> Option<(u64, Origin)> {
        let shown = self.shown_at_random + self.shown_in_doubt;
        let (item, origin) = match (self.shown_at_random + 1) as f64 <= random * (shown + 1) as f64 {
            true => (self.draw.iter().copied().find(|&i| self.decided[i].is_none())?, Origin::Random),
            false => (self.most_doubtful?, Origin::Doubtful),
        };
        Some((self.items[item].row, origin))
    }

    /// The errors left, once enough rows have been drawn.
    ///
    /// The population is every row that is no more doubtful than the next one to be shown, whether or not it has a
    /// label. As a row's own label plays no part in that, the drawn rows among them are a random sample, however the
    /// others came to be labelled.
    pub fn estimate(&self) -> Option<Estimate> {
        let least = self.most_doubtful.map_or(f32::INFINITY, |item| self.predicted(item).margin);
        let mut c = Counts::default();
        for (i, item) in self.items.iter().enumerate() {
            let predicted = self.predicted(i);
            let wrong = self.label(i).map(|decision| predicted.answer != Some(decision.answer));
            if predicted.margin < least {
                c.outside += usize::from(wrong.is_none());
                continue;
            }
            c.rows += 1;
            c.labelled += usize::from(wrong.is_some());
            c.found += usize::from(wrong == Some(true));
            match wrong {
                _ if item.place >= self.drawn => {}
                Some(true) => c.wrong += 1,
                Some(false) => c.right += 1,
                None => {
                    c.unknown += 1;
                    c.unseen += usize::from(self.decided[i].is_none());
                }
            }
        }
        Estimate::of(c)
    }

    /// A row's label; `None` if the teacher was not asked about the row.
    pub fn guess(&self, row: u64) -> Option<Guess<'_>> {
        Some(Guess { row, ..self.guess_at(*self.by_row.get(&row)?) })
    }

    /// The label of every row but the repeats.
    pub fn guesses(&self) -> impl Iterator<Item = Guess<'_>> {
        (0..self.items.len()).map(|i| self.guess_at(i))
    }

    fn guess_at(&self, i: usize) -> Guess<'_> {
        let item = &self.items[i];
        let predicted = self.predicted(i);
        let guess = Guess {
            row: item.row,
            pool: item.pool,
            answer: predicted.answer.and_then(|answer| self.name(item, answer)),
            answer_id: predicted.answer,
            confidence: predicted.confidence,
            by_person: false,
            changed: predicted.answer != item.label_free,
        };
        let Some(decision) = self.label(i) else { return guess };
        let answer = decision.label.answer.as_deref();
        let is_free_text = self.keeps_spellings && !self.pools[item.pool].answers.is_exact();
        let is_respelled = is_free_text && answer != self.name(item, decision.answer);
        let changed = Some(decision.answer) != item.label_free || is_respelled;
        Guess { answer, answer_id: Some(decision.answer), confidence: 1.0, by_person: true, changed, ..guess }
    }

    fn name<'a>(&'a self, item: &'a Item, answer: usize) -> Option<&'a str> {
        (answer != NO_ANSWER).then(|| spell(answer, &item.spellings, &self.pools[item.pool].answers))
    }

    /// A row's likeliest answers and their confidence, leaving out any decision on the row itself.
    pub fn likeliest(&self, row: u64) -> Vec<(&str, f32)> {
        let Some(item) = self.by_row.get(&row).map(|&i| &self.items[i]) else { return Vec::new() };
        let named = |(answer, p): (usize, f64)| Some((self.name(item, answer)?, p.clamp(0.0, 1.0) as f32));
        self.pools[item.pool].spread.ranked(item.at).into_iter().filter_map(named).collect()
    }

    /// The row that has this [`KnownLabel::item`].
    pub fn row_of(&self, item: &str) -> Option<u64> {
        self.by_content.get(item).map(|&i| self.items[i].row)
    }

    /// Whether any images can be compared.
    pub fn spreads(&self) -> bool {
        self.items.iter().any(|item| self.pools[item.pool].spread.sees(item.at))
    }

    pub(crate) fn count_earlier_labels(&self) -> EarlierLabels {
        let mut counts = EarlierLabels::default();
        for pool in &self.pools {
            counts.labels += pool.earlier.len();
            counts.spreading += pool.earlier.iter().filter(|label| pool.spread.sees(label.row)).count();
        }
        counts
    }

    /// A pool's voter weights, given its label-free ones. `None` if known labels do not weigh its voters.
    pub(crate) fn weights(&self, pool: usize, label_free: &[f32]) -> Option<Vec<f32>> {
        let (first, shares) = self.pools.get(pool)?.spread.shares.split_first()?;
        let mut weights = Vec::from_iter(label_free.iter().map(|weight| weight * *first as f32));
        self.voters.iter().zip(shares).for_each(|(&v, share)| weights[v] += *share as f32);
        (self.voters.len() > 1 && *first < 1.0).then_some(weights)
    }
}
