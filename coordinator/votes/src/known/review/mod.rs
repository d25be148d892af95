//! A generation's pseudo-labels under review: each row's label given the decisions so far, the row to show next, and
//! the errors left.

mod build;
mod conflicts;
mod documents;
mod report;

pub use report::{ChangedLabel, SpotChecks};

use super::disputes::{LabelledPool, SureRows};
use super::estimate::{Counts, Estimate, Finding};
use super::shares::choose_shares;
use super::sources::Label;
use super::spread::{Prediction, Spread};
use super::summary::EarlierLabels;
use super::{KnownLabel, Origin};
use crate::fusion::Fusion;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::lists::CastList;
use crate::table::{Answers, NO_ANSWER, Table, spell};
use crate::teacher_answer::{FinalLabel, TeacherAnswer};
use quorum_core::RunConfig;
use quorum_core::seed::Stream;
use quorum_data::schema::{InputRow, is_ambiguous};
use std::borrow::Borrow;
use std::collections::{BTreeSet, HashMap};

/// A person who skips more than this share of the review's rows may be answering only the wrong ones.
pub const MAX_SKIPPED: f64 = 0.2;

/// The rows of one pool: first its items, then the rows of earlier runs that serve it.
struct ReviewPool {
    answers: Answers,
    spread: Spread,
    /// The labels of those earlier rows.
    earlier: Vec<Label>,
    sure: SureRows,
    /// The label-free weights of [`Review::voters`].
    weights: Vec<f32>,
    /// For each of the run's voters, its answer to each item, or [`NO_ANSWER`].
    votes: Vec<Vec<usize>>,
    has_answers: bool,
    has_lone_voter: bool,
    asks_one_question: bool,
    has_lists: bool,
}

/// What the voters gave for a cell that is a list.
struct ListVotes {
    cast: Vec<CastList>,
    /// The sum of the votes against the cells of the voted list.
    doubt: f32,
}

/// A row, together with its exact repeats.
struct Item {
    row: u64,
    document: InputRow,
    content: String,
    /// The index of its pool.
    pool: usize,
    index_in_pool: usize,
    /// Its answer without any known label.
    label_free: Option<usize>,
    spellings: Vec<(usize, String)>,
    /// Its place in the order of the random draw.
    place: usize,
    /// Its predicted answer before the last call of [`Review::decide`].
    previous: Option<usize>,
    /// Its answer and confidence, if the decisions on other items do not change them.
    fixed: Option<FixedLabel>,
}

#[derive(Clone, Copy)]
struct FixedLabel {
    answer: Option<usize>,
    confidence: f32,
}

/// A person's decision on an item, with the number of its answer.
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

/// The labels of all rows, given a person's decisions so far.
#[derive(Default)]
pub struct Review {
    items: Vec<Item>,
    /// By the index of their item.
    lists: HashMap<usize, ListVotes>,
    by_row: HashMap<u64, usize>,
    by_content: HashMap<String, usize>,
    /// The items in the order of the random draw.
    draw: Vec<usize>,
    pools: Vec<ReviewPool>,
    /// The voters whose ballots are sources, after the pseudo-label.
    voters: Vec<usize>,
    /// The newest decision on each item.
    decided: Vec<Option<Box<Decision>>>,
    /// The undecided item whose likeliest answer has the smallest lead. Ties follow the draw backwards, so that they
    /// leave its start alone.
    most_doubtful: Option<usize>,
    /// Numbers of decisions on rows that were drawn at random, and on doubtful ones.
    shown_at_random: usize,
    shown_in_doubt: usize,
    /// How many of those were skips.
    skipped: usize,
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
        let mut review = Self::default();
        review.add_table(&table, fusion);
        review.shuffle(0);
        review.decide(&[]);
        Ok(review)
    }

    /// Gives rows these labels, exactly as they are spelled. Only a decision on the row itself changes one.
    pub fn fix_labels(&mut self, labels: &HashMap<u64, FinalLabel>) {
        for item in &mut self.items {
            let Some(label) = labels.get(&item.row) else { continue };
            let answer = label.answer.as_deref().map(|name| self.pools[item.pool].answers.number(name));
            item.spellings.splice(..0, answer.zip(label.answer.clone()));
            item.label_free = answer;
            item.fixed = Some(FixedLabel { answer, confidence: label.confidence });
        }
        self.decide(&[]);
    }

    /// Sets the order of the random draw, which more rows leave alone. Call it before [`Self::decide`]; a real review
    /// keeps seed 0.
    pub fn shuffle(&mut self, seed: u64) {
        self.draw = Vec::from_iter(0..self.items.len());
        self.draw.sort_by_cached_key(|&index| Stream::named(&self.items[index].content, &[seed]).bits(0));
        for (place, &index) in self.draw.iter().enumerate() {
            self.items[index].place = place;
        }
    }

    /// Takes all decisions so far, oldest first. Returns how many are about rows that the teacher did not answer.
    pub fn decide(&mut self, labels: &[KnownLabel]) -> usize {
        self.decided = self.items.iter().map(|_| None).collect();
        self.shown_at_random = 0;
        self.shown_in_doubt = 0;
        self.skipped = 0;
        self.drawn = 0;
        for item in &mut self.items {
            let predicted = self.pools[item.pool].spread.predictions.get(item.index_in_pool);
            let predicted = predicted.filter(|_| !self.pools[item.pool].has_lists && item.fixed.is_none());
            item.previous = predicted.map_or(item.label_free, |predicted| predicted.answer);
        }

        let mut unknown_items = BTreeSet::new();
        for label in labels {
            if let Some(&item) = self.by_content.get(&label.item) {
                self.record(item, label);
            } else if !label.skipped {
                unknown_items.insert(&label.item);
            }
        }

        self.spread_labels();
        self.most_doubtful = self.find_most_doubtful();
        unknown_items.len()
    }

    /// Gives each pool its known labels, in the order of the draw.
    fn spread_labels(&mut self) {
        let mut labels_by_pool = vec![Vec::new(); self.pools.len()];
        for &index in &self.draw {
            let Some(decision) = self.label(index) else { continue };
            let item = &self.items[index];
            let label = Label { row: item.index_in_pool, answer: decision.answer, origin: decision.label.origin };
            labels_by_pool[item.pool].push(label);
        }
        let mut labelled = Vec::new();
        for (pool, labels) in self.pools.iter().zip(&mut labels_by_pool) {
            labels.extend(&pool.earlier);
            labelled.push(LabelledPool { sources: &pool.spread.sources, sure: pool.sure, labels });
        }
        let weights = Vec::from_iter(self.pools.iter().map(|pool| &pool.weights[..]));
        let shares = choose_shares(&labelled, &weights, self.skips_much());
        for (pool, (labels, shares)) in self.pools.iter_mut().zip(labels_by_pool.into_iter().zip(shares)) {
            pool.spread.update(labels, shares);
        }
    }

    fn skips_much(&self) -> bool {
        self.skipped as f64 > MAX_SKIPPED * (self.shown_at_random + self.shown_in_doubt) as f64
    }

    fn find_most_doubtful(&self) -> Option<usize> {
        let undecided = (0..self.items.len()).filter(|&index| self.decided[index].is_none());
        undecided.min_by(|&a, &b| {
            let smaller_margin_first = self.prediction(a).margin.total_cmp(&self.prediction(b).margin);
            let later_place_first = self.items[b].place.cmp(&self.items[a].place);
            smaller_margin_first.then(later_place_first)
        })
    }

    fn record(&mut self, item: usize, label: &KnownLabel) {
        match label.origin {
            Origin::Random => {
                self.shown_at_random += 1;
                self.drawn = self.drawn.max(self.items[item].place + 1);
            }
            Origin::Doubtful => self.shown_in_doubt += 1,
            Origin::Given | Origin::Picked | Origin::Alongside => {}
        }
        if label.skipped && label.origin != Origin::Alongside {
            self.skipped += 1;
        }
        // A skip does not replace an earlier decision.
        if !label.skipped || self.decided[item].is_none() {
            let answers = &mut self.pools[self.items[item].pool].answers;
            let answer = label.answer.as_deref().map_or(NO_ANSWER, |name| answers.number(name));
            self.decided[item] = Some(Box::new(Decision { answer, label: label.clone() }));
        }
    }

    /// The decision on an item, unless that was a skip.
    fn label(&self, item: usize) -> Option<&Decision> {
        self.decided[item].as_deref().filter(|decision| !decision.label.skipped)
    }

    /// What the item's label would be without a decision on it.
    fn prediction(&self, item: usize) -> Prediction {
        let item = &self.items[item];
        let mut predicted = self.pools[item.pool].spread.predictions[item.index_in_pool];
        if let Some(FixedLabel { answer, confidence }) = item.fixed {
            predicted = Prediction { answer, confidence, ..predicted };
        }
        if self.pools[item.pool].has_lists {
            // A list with a gap has the confidence 0, and is still the label.
            return Prediction { answer: item.label_free, ..predicted };
        }
        // However sure the voters are, a number or a date that can be read in two ways needs a person.
        let lacks_value = predicted.answer.and_then(|answer| self.name(item, answer)).is_some_and(is_ambiguous);
        if lacks_value { Prediction { margin: 0.0, confidence: 0.0, ..predicted } } else { predicted }
    }

    /// The row to show next, of which the share `random` is drawn at random. So are all, once none is in any doubt.
    pub fn next(&self, random: f64) -> Option<(u64, Origin)> {
        let shown = self.shown_at_random + self.shown_in_doubt;
        let is_random_due = (self.shown_at_random + 1) as f64 <= random * (shown + 1) as f64;
        let lacks_doubt = self.has_lone_voter() && self.prediction(self.most_doubtful?).margin >= 1.0;
        if is_random_due || lacks_doubt {
            let index = self.draw.iter().copied().find(|&index| self.decided[index].is_none())?;
            return Some((self.items[index].row, Origin::Random));
        }
        Some((self.items[self.most_doubtful?].row, Origin::Doubtful))
    }

    /// The errors left, once enough rows have been drawn.
    ///
    /// The population is every row that is no more doubtful than the next one to be shown, whether or not it has a
    /// label. As a row's own label plays no part in that, the drawn rows among them are a random sample, however the
    /// others came to be labelled.
    pub fn estimate(&self) -> Option<Estimate> {
        let least_margin = self.most_doubtful.map_or(f32::INFINITY, |item| self.prediction(item).margin);
        let mut counts = Counts::default();
        for (index, item) in self.items.iter().enumerate() {
            let finding = self.check_prediction(index);
            if self.prediction(index).margin < least_margin {
                counts.add_outside(finding);
                continue;
            }
            counts.add_to_population(finding);
            if item.place < self.drawn {
                counts.add_to_draw(finding);
            }
        }
        Estimate::from_counts(counts)
    }

    fn check_prediction(&self, index: usize) -> Finding {
        match &self.decided[index] {
            None => Finding::Unseen,
            Some(decision) if decision.label.skipped => Finding::Skipped,
            Some(decision) if self.prediction(index).answer == Some(decision.answer) => Finding::Right,
            Some(_) => Finding::Wrong,
        }
    }

    /// A row's label; `None` if the teacher was not asked about the row.
    pub fn guess(&self, row: u64) -> Option<Guess<'_>> {
        let index = *self.by_row.get(&row)?;
        Some(Guess { row, ..self.guess_at(index) })
    }

    /// The label of every row but the repeats.
    pub fn guesses(&self) -> impl Iterator<Item = Guess<'_>> {
        (0..self.items.len()).map(|index| self.guess_at(index))
    }

    fn guess_at(&self, index: usize) -> Guess<'_> {
        let item = &self.items[index];
        let predicted = self.prediction(index);
        let guess = Guess {
            row: item.row,
            pool: item.pool,
            answer: predicted.answer.and_then(|answer| self.name(item, answer)),
            answer_id: predicted.answer,
            confidence: predicted.confidence,
            by_person: false,
            changed: predicted.answer != item.label_free,
        };
        let Some(decision) = self.label(index) else { return guess };
        let answer = decision.label.answer.as_deref();
        let is_free_text = !self.pools[item.pool].answers.is_exact();
        let is_respelled = is_free_text && answer != self.name(item, decision.answer);
        let changed = Some(decision.answer) != item.label_free || is_respelled;
        Guess { answer, answer_id: Some(decision.answer), confidence: 1.0, by_person: true, changed, ..guess }
    }

    fn name<'a>(&'a self, item: &'a Item, answer: usize) -> Option<&'a str> {
        (answer != NO_ANSWER).then(|| spell(answer, &item.spellings, &self.pools[item.pool].answers))
    }

    /// A row's likeliest answers and their confidence, leaving out any decision on the row itself.
    pub fn likeliest(&self, row: u64) -> Vec<(&str, f32)> {
        let Some(item) = self.by_row.get(&row).map(|&index| &self.items[index]) else { return Vec::new() };
        let mut likeliest = Vec::new();
        for (answer, confidence) in self.pools[item.pool].spread.rank_answers(item.index_in_pool) {
            if let Some(name) = self.name(item, answer) {
                likeliest.push((name, confidence.clamp(0.0, 1.0) as f32));
            }
        }
        likeliest
    }

    /// The row that has this [`KnownLabel::item`].
    pub fn row_of(&self, item: &str) -> Option<u64> {
        self.by_content.get(item).map(|&index| self.items[index].row)
    }

    /// Whether any images can be compared.
    pub fn spreads(&self) -> bool {
        self.items.iter().any(|item| self.pools[item.pool].spread.has_features(item.index_in_pool))
    }

    pub(crate) fn count_earlier_labels(&self) -> EarlierLabels {
        let mut counts = EarlierLabels::default();
        for pool in &self.pools {
            counts.labels += pool.earlier.len();
            counts.spreading += pool.earlier.iter().filter(|label| pool.spread.has_features(label.row)).count();
        }
        counts
    }

    /// A pool's voter weights, given its label-free ones. `None` if known labels do not weigh its voters.
    pub(crate) fn weights(&self, pool: usize, label_free: &[f32]) -> Option<Vec<f32>> {
        let spread = &self.pools.get(pool).filter(|pool| !pool.has_lists)?.spread;
        let (&label_free_share, voter_shares) = spread.shares.by_source.split_first()?;
        let mut weights = Vec::from_iter(label_free.iter().map(|weight| weight * label_free_share as f32));
        for (&voter, &share) in self.voters.iter().zip(voter_shares) {
            weights[voter] += share as f32;
        }
        let total: f32 = weights.iter().sum();
        weights.iter_mut().for_each(|weight| *weight /= total);
        let is_reweighed = self.voters.len() > 1 && voter_shares.iter().any(|share| *share != 0.0);
        is_reweighed.then_some(weights)
    }
}
