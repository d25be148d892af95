//! A generation's pseudo-labels under review: each row's label given the decisions so far, the row to show next, and the errors left.

use super::estimate::{Counts, Estimate};
use super::spread::{Best, Entry, Spread};
use super::{KnownLabel, Origin};
use crate::fusion::{Fusion, pools, seeing};
use crate::inputs::{NoSuchTask, RunInputs};
use crate::pool::{decoded, number, training_record};
use crate::teacher_answer::TeacherAnswer;
use quorum_core::RunConfig;
use quorum_core::answer::Grader;
use quorum_core::pool::{BLOCK, Similarity};
use quorum_core::seed::Stream;
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Number of a source's answers that count.
const LIKELIEST: usize = 4;
/// The id of "none of these", which spreads like any answer.
const NO_ANSWER: usize = 0;

/// Numbers the answers, so that spellings of one answer share a number.
struct Answers {
    grader: Grader,
    by_spelling: HashMap<String, usize>,
    by_key: HashMap<Option<String>, usize>,
    /// The first spelling of each.
    names: Vec<Option<String>>,
}

impl Answers {
    fn id(&mut self, name: Option<&str>) -> usize {
        let Some(name) = name else { return NO_ANSWER };
        if let Some(&id) = self.by_spelling.get(name) {
            return id;
        }
        let id =
            number(&mut self.by_key, Some(self.grader.read(name).map_or_else(|| name.to_owned(), |read| read.key)));
        if id == self.names.len() {
            self.names.push(Some(name.to_owned()));
        }
        self.by_spelling.insert(name.to_owned(), id);
        id
    }
}

/// A row, together with its exact repeats.
struct Item {
    row: u64,
    content: String,
    /// Its pool, and its index there.
    pool: usize,
    at: usize,
    label_free: Option<usize>,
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
    /// The same for all spellings of the answer.
    pub answer_id: Option<usize>,
    pub confidence: f32,
    pub by_person: bool,
    /// Whether it differs from the label-free pseudo-label.
    pub changed: bool,
}

pub struct Review {
    items: Vec<Item>,
    by_row: HashMap<u64, usize>,
    by_content: HashMap<String, usize>,
    /// The items in the order of the random draw.
    draw: Vec<usize>,
    pools: Vec<Spread>,
    /// The voters whose ballots are sources, after the pseudo-label.
    voters: Vec<usize>,
    answers: Answers,
    /// The newest decision on each item.
    decided: Vec<Option<Box<Decision>>>,
    /// The undecided item whose likeliest answer has the smallest lead. Ties follow the draw backwards, so that they leave its start alone.
    most_doubtful: Option<usize>,
    /// Numbers of decisions on rows that were drawn at random, and on doubtful ones.
    shown: [usize; 2],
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
        let records = answered.iter().map(|(row, _)| training_record(inputs, *row)).collect::<Result<Vec<_>, _>>()?;
        let (by_spelling, by_key) = (HashMap::new(), HashMap::from([(None, NO_ANSWER)]));
        let answers = Answers { grader: inputs.grader(None), by_spelling, by_key, names: vec![None] };
        let (items, by_row, by_content, draw, decided, most_doubtful, shown, drawn) = Default::default();
        let voters = fusion.map(free_voters).unwrap_or_default();
        let mut this = Self {
            items,
            by_row,
            by_content,
            draw,
            pools: Vec::new(),
            voters,
            answers,
            decided,
            most_doubtful,
            shown,
            drawn,
        };
        for (pool, members) in pools(records.iter().copied()).0.into_iter().enumerate() {
            let ballots = |i: usize| &answered[i].1.borrow().ballots;
            let has_features =
                |v: usize| members.iter().any(|&i| ballots(i).get(v).is_some_and(|b| b.features.is_some()));
            let seeing = fusion.and_then(|fusion| seeing(&fusion.questions.get(pool)?.weighing.weights, has_features));
            let (mut entries, mut features) = (Vec::new(), Vec::new());
            for &i in &members {
                let (row, raw, pooled) = (answered[i].0, answered[i].1.borrow(), pooled[i].1.borrow());
                let content = records[i].content();
                let item = number(&mut this.by_content, content.clone());
                this.by_row.insert(row, item);
                if item < this.items.len() {
                    continue;
                }
                let label_free = pooled.label_free().first().map(|(name, _)| this.answers.id(Some(name)));
                this.items.push(Item { row, content, pool, at: entries.len(), label_free, place: 0 });
                entries.push(this.entries(raw, pooled));
                let encoded = seeing.and_then(|v| raw.ballots.get(v)).map_or(&raw.features, |ballot| &ballot.features);
                features
                    .push(decoded(encoded).filter(|_| config.pool.neighbours > 0 && pooled.pseudo_label().is_some()));
            }
            let similarity = Similarity::of(&Vec::from_iter(features.iter().map(Option::as_ref)));
            this.pools.push(Spread::new(entries, 1 + this.voters.len(), similarity));
        }
        this.shuffle(0);
        this.decide(&[]);
        Ok(this)
    }

    fn entries(&mut self, raw: &TeacherAnswer, pooled: &TeacherAnswer) -> Vec<Entry> {
        let ballot =
            |&v: &usize| raw.ballots.get(v).into_iter().flat_map(|b| &b.answers).map(|(name, p)| (&**name, *p));
        let ballots = self.voters.iter().map(|v| Vec::from_iter(ballot(v)));
        let mut entries = Vec::new();
        for (source, answers) in std::iter::once(pooled.label_free()).chain(ballots).enumerate() {
            let entry = |(name, probability)| Entry { answer: self.answers.id(Some(name)), source, probability };
            entries.extend(answers.into_iter().take(LIKELIEST).map(entry));
        }
        entries
    }

    /// Sets the order of the random draw, which more rows leave alone. Call it before [`Self::decide`]; a real review keeps seed 0.
    pub fn shuffle(&mut self, seed: u64) {
        self.draw = Vec::from_iter(0..self.items.len());
        self.draw.sort_by_cached_key(|&i| Stream::named(&self.items[i].content, &[seed]).bits(0));
        self.draw.iter().enumerate().for_each(|(place, &i)| self.items[i].place = place);
    }

    /// Takes all decisions so far, oldest first. Returns how many are about rows that the teacher did not answer.
    pub fn decide(&mut self, labels: &[KnownLabel]) -> usize {
        (self.decided, self.shown, self.drawn) = (Vec::from_iter(self.items.iter().map(|_| None)), [0; 2], 0);
        let mut foreign = BTreeSet::new();
        for label in labels {
            let Some(&i) = self.by_content.get(&label.item) else {
                foreign.extend((!label.skipped).then_some(&label.item));
                continue;
            };
            self.shown[0] += usize::from(label.origin == Origin::Random);
            self.shown[1] += usize::from(label.origin == Origin::Doubtful);
            self.drawn = self.drawn.max(if label.origin == Origin::Random { self.items[i].place + 1 } else { 0 });
            if !label.skipped || self.decided[i].is_none() {
                self.decided[i] =
                    Some(Box::new(Decision { answer: self.answers.id(label.answer.as_deref()), label: label.clone() }));
            }
        }
        let mut known = vec![(BTreeMap::new(), BTreeSet::new()); self.pools.len()];
        for &i in &self.draw {
            let (Some(decision), Item { pool, at, .. }) = (self.label(i), &self.items[i]) else { continue };
            let (answers, spreading) = &mut known[*pool];
            answers.insert(*at, decision.answer);
            // A random part of a great many labels spreads as well as all, and keeps the time linear.
            spreading.extend((spreading.len() < BLOCK && self.pools[*pool].sees(*at)).then_some(*at));
        }
        self.pools.iter_mut().zip(known).for_each(|(pool, (answers, spreading))| pool.update(&answers, spreading));
        let open = (0..self.items.len()).filter(|&i| self.decided[i].is_none());
        let doubts = open.map(|i| (self.predicted(i).margin, self.items[i].place, i));
        self.most_doubtful = doubts.min_by(|a, b| a.0.total_cmp(&b.0).then(b.1.cmp(&a.1))).map(|(.., i)| i);
        foreign.len()
    }

    fn label(&self, item: usize) -> Option<&Decision> {
        self.decided[item].as_deref().filter(|decision| !decision.label.skipped)
    }

    /// What the item's label would be without a decision on it.
    fn predicted(&self, item: usize) -> Best {
        self.pools[self.items[item].pool].best[self.items[item].at]
    }

    /// The row to show next, of which the share `random` is drawn at random.
    pub fn next(&self, random: f64) -> Option<(u64, Origin)> {
        let [drawn, doubtful] = self.shown;
        let (item, origin) = match (drawn + 1) as f64 <= random * (drawn + doubtful + 1) as f64 {
            true => (self.draw.iter().copied().find(|&i| self.decided[i].is_none())?, Origin::Random),
            false => (self.most_doubtful?, Origin::Doubtful),
        };
        Some((self.items[item].row, origin))
    }

    /// The errors left, once enough rows have been drawn.
    ///
    /// The population is every row that is no more doubtful than the next one to be shown, whether or not it has a label. As a row's own label
    /// plays no part in that, the drawn rows among them are a random sample, however the others came to be labelled.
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
                None => c.unknown += 1,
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
        let (Item { row, pool, label_free, .. }, predicted, decision) =
            (&self.items[i], self.predicted(i), self.label(i));
        let (answer_id, answer, confidence) = match decision {
            Some(decision) => (Some(decision.answer), decision.label.answer.as_deref(), 1.0),
            None => (predicted.answer, predicted.answer.and_then(|id| self.name(id)), predicted.confidence),
        };
        let (by_person, changed) = (decision.is_some(), answer_id != *label_free);
        Guess { row: *row, pool: *pool, answer, answer_id, confidence, by_person, changed }
    }

    fn name(&self, answer: usize) -> Option<&str> {
        self.answers.names[answer].as_deref()
    }

    /// A row's likeliest answers and their confidence, leaving out any decision on the row itself.
    pub fn likeliest(&self, row: u64) -> Vec<(&str, f32)> {
        let Some(Item { pool, at, .. }) = self.by_row.get(&row).map(|&i| &self.items[i]) else { return Vec::new() };
        let named = |(answer, p): (usize, f64)| Some((self.name(answer)?, p.clamp(0.0, 1.0) as f32));
        self.pools[*pool].ranked(*at).into_iter().filter_map(named).collect()
    }

    /// The row that has this [`KnownLabel::item`].
    pub fn row_of(&self, item: &str) -> Option<u64> {
        self.by_content.get(item).map(|&i| self.items[i].row)
    }

    /// Whether any images can be compared.
    pub fn spreads(&self) -> bool {
        self.items.iter().any(|item| self.pools[item.pool].sees(item.at))
    }

    /// A pool's voter weights, given its label-free ones. `None` if known labels do not weigh its voters.
    pub(super) fn weights(&self, pool: usize, label_free: &[f32]) -> Option<Vec<f32>> {
        let (first, shares) = self.pools.get(pool)?.shares.split_first()?;
        let mut weights = Vec::from_iter(label_free.iter().map(|weight| weight * *first as f32));
        self.voters.iter().zip(shares).for_each(|(&v, share)| weights[v] += *share as f32);
        (self.voters.len() > 1 && *first < 1.0).then_some(weights)
    }
}

/// The voters whose weight the known labels may change. A share that was set by hand must stay as it is.
fn free_voters(fusion: &Fusion) -> Vec<usize> {
    let has_share = |v: usize| fusion.questions.iter().any(|weighed| weighed.weighing.weights[v] > 0.0);
    let (fixed, free): (Vec<usize>, Vec<usize>) = (0..fusion.voters.len()).partition(|&v| fusion.by_hand[v]);
    if fixed.into_iter().any(has_share) { Vec::new() } else { free }
}
