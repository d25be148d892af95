//! The table that labelling works on: the rows of each question, with their answers numbered and their image features
//! decoded. Each of the [`crate::stages`] fills in a column.

mod answers;
mod restore;
mod values;

pub(crate) use answers::{Answers, NO_ANSWER};

use crate::ballot::question;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::teacher_answer::{FinalLabel, TeacherAnswer};
use answers::Sameness;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorum_core::RunConfig;
use quorum_core::fusion::Ballot;
use quorum_core::pool::{Features, MIN_ROWS, PseudoLabel, Unpooled};
use quorum_data::Record;
use quorum_data::schema::{FieldKind, SchemaField};
use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use values::ValueReader;

pub(crate) struct Table<'a> {
    pub inputs: &'a RunInputs,
    /// The settings of the stages. When a run is rescored, they differ from those of `inputs`.
    pub config: &'a RunConfig,
    /// One for each recurring question, the most frequent first, and then one for all other rows.
    pub pools: Vec<Pool<'a>>,
}

/// Rows that are labelled together.
pub(crate) struct Pool<'a> {
    /// Never empty.
    pub rows: Vec<Row<'a>>,
    /// Whether they all ask one recurring question.
    pub one_question: bool,
    pub answers: Answers,
    pub values: ValueReader,
    /// The voter whose features the rows have. Only features of one kind can be compared.
    pub features_from: Option<usize>,
}

pub(crate) struct Row<'a> {
    pub record: &'a Record,
    /// What the teacher or the voters answered, as it is stored.
    pub stored: &'a TeacherAnswer,
    /// One for each voter, with its answers in the order of the stored ballot.
    pub ballots: Vec<Ballot>,
    pub features: Option<Features>,
    /// How this row's own voters or responses spell their answers, where that may differ from the rest of the pool.
    pub spellings: Vec<(usize, String)>,
    /// The teacher's answers or the fused ballots, the likeliest first.
    pub own: Vec<(usize, f32)>,
    /// The evidence of the pool's steps; `None` if they are all off.
    pub pooled: Option<Result<PseudoLabel, Unpooled>>,
    /// The likeliest answers after those steps.
    pub label_free: Vec<(usize, f32)>,
    /// Whether they applied to it.
    pub is_pooled: bool,
    pub known: Option<Known>,
}

/// A row's label, given the known labels.
pub(crate) struct Known {
    pub label: FinalLabel,
    pub answer: Option<usize>,
    /// Whether it differs from the label-free one.
    pub changed: bool,
}

impl<'a> Table<'a> {
    /// # Errors
    /// A row is not in the data.
    pub fn new(
        inputs: &'a RunInputs,
        config: &'a RunConfig,
        answered: &'a [(u64, impl Borrow<TeacherAnswer>)],
    ) -> Result<Self, NoSuchTask> {
        let mut places = HashMap::new();
        let mut by_question: Vec<Vec<Row>> = Vec::new();
        for (row, stored) in answered {
            let missing = || NoSuchTask::new(format!("the training data has no row {row}; give its path with --data"));
            let record = inputs.training_record(*row).ok_or_else(missing)?;
            let place = *places.entry(question(record)).or_insert(by_question.len());
            by_question.resize_with(places.len(), Vec::new);
            by_question[place].push(Row::new(record, stored.borrow()));
        }

        // The letters of a row's own options mean nothing to a row with other options.
        let asked_earlier: HashSet<&String> = inputs.earlier_rows.iter().map(|row| &row.question).collect();
        let was_asked = |record: &Record| record.choices.is_empty() && asked_earlier.contains(&record.question);
        let recurs =
            |rows: &Vec<Row>| rows.len() >= MIN_ROWS || rows[0].record.field.is_some() || was_asked(rows[0].record);
        let (mut recurring, rare): (Vec<_>, Vec<_>) = by_question.into_iter().partition(recurs);
        recurring.sort_by_key(|rows| Reverse(rows.len()));

        let mut table = Self { inputs, config, pools: Vec::new() };
        for rows in recurring {
            table.add_pool(rows, true);
        }
        if !rare.is_empty() {
            table.add_pool(rare.into_iter().flatten().collect(), false);
        }
        Ok(table)
    }

    fn add_pool(&mut self, mut rows: Vec<Row<'a>>, one_question: bool) {
        let distinct = if one_question { &rows[..1] } else { &rows[..] };
        let is_listed = distinct.iter().all(|row| !self.inputs.choices(row.record).is_empty());
        let is_exact = is_listed && self.config.pool.keeps_spellings();
        let mut answers = Answers::new(match rows[0].record.field.as_ref().map(|question| &question.field.kind) {
            Some(FieldKind::Text) => Sameness::Text,
            Some(_) => Sameness::Exact,
            None if is_exact => Sameness::Exact,
            None => Sameness::Graded(self.inputs.grader(None)),
        });
        let values = ValueReader::new(&rows);
        let mut support = BTreeMap::<&str, f64>::new();
        for row in &mut rows {
            row.number_answers(self.inputs, &values, &mut answers);
            for (spelling, probability) in row.stored.ballots.iter().flat_map(|ballot| &ballot.answers) {
                *support.entry(spelling).or_default() += f64::from(*probability);
            }
        }
        if !answers.is_exact() {
            answers.name_by_support(support);
        }
        self.pools.push(Pool { rows, one_question, answers, values, features_from: None });
    }
}

impl<'a> Pool<'a> {
    /// The schema's field that its rows ask for, if that has no list. Its label is what a voter read in that very
    /// image, so similar images have no say in it.
    pub fn open_field(&self) -> Option<&'a SchemaField> {
        self.rows[0].record.field.as_ref().map(|question| &*question.field).filter(|field| field.is_open())
    }

    /// Gives each row the image features and, with `keeps_spellings`, the spellings of its most trusted voters.
    pub fn follow_trusted_voters(&mut self, weights: &[f32], keeps_spellings: bool) {
        let mut trusted = Vec::from_iter(0..weights.len());
        trusted.sort_by(|&a, &b| weights[b].total_cmp(&weights[a]));
        let sees = |row: &Row, voter: usize| row.ballots.get(voter).is_some_and(|ballot| ballot.features.is_some());
        let seeing = trusted.into_iter().find(|&voter| self.rows.iter().any(|row| sees(row, voter)));
        self.features_from = seeing.filter(|_| self.open_field().is_none());
        for row in &mut self.rows {
            row.features = self.features_from.and_then(|voter| row.ballots.get_mut(voter)?.features.take());
            if keeps_spellings && !self.answers.is_exact() {
                row.choose_spellings(weights, &self.answers);
            }
        }
    }
}

impl<'a> Row<'a> {
    fn new(record: &'a Record, stored: &'a TeacherAnswer) -> Self {
        Self {
            record,
            stored,
            ballots: Vec::new(),
            features: decode_features(&stored.features),
            spellings: Vec::new(),
            own: Vec::new(),
            pooled: None,
            label_free: Vec::new(),
            is_pooled: false,
            known: None,
        }
    }

    fn number_answers(&mut self, inputs: &RunInputs, values: &ValueReader, answers: &mut Answers) {
        for (voter, ballot) in self.stored.ballots.iter().enumerate() {
            let features = decode_features(&ballot.features);
            self.ballots.push(Ballot { answers: answers.number_all(&values.read(voter, ballot)), features });
        }
        if let Some(scores) = &self.stored.scores {
            self.own = answers.number_all(&scores.answers);
            return;
        }
        let vote = &self.stored.vote;
        for cluster in &vote.clusters {
            let listed = answers.is_exact().then(|| inputs.grader(Some(self.record)).choice(&cluster.example));
            let answer = answers.number_by_key(listed.flatten().as_ref().unwrap_or(&cluster.key), &cluster.example);
            self.own.push((answer, cluster.samples.len() as f32 / vote.pool() as f32));
            self.spellings.push((answer, cluster.example.clone()));
        }
    }

    /// Of each answer, takes the spelling with the most weighted support in this row.
    fn choose_spellings(&mut self, weights: &[f32], answers: &Answers) {
        let mut support = BTreeMap::<usize, BTreeMap<&str, f32>>::new();
        for ((ballot, stored), weight) in self.ballots.iter().zip(&self.stored.ballots).zip(weights) {
            for (&(answer, probability), (spelling, _)) in ballot.answers.iter().zip(&stored.answers) {
                *support.entry(answer).or_default().entry(spelling).or_default() += weight * probability;
            }
        }
        for (answer, spellings) in support {
            if let Some((best, _)) = spellings.into_iter().max_by(|a, b| a.1.total_cmp(&b.1))
                && best != answers.name(answer)
            {
                self.spellings.push((answer, best.to_owned()));
            }
        }
    }

    /// Whether its answers are shares of sampled responses rather than probabilities.
    pub fn is_voted(&self) -> bool {
        self.stored.scores.is_none() && self.ballots.is_empty()
    }

    pub fn pseudo_label(&self) -> Option<&PseudoLabel> {
        self.pooled.as_ref()?.as_ref().ok()
    }
}

/// An answer as a row with these [`Row::spellings`] spells it.
pub(crate) fn spell<'a>(answer: usize, spellings: &'a [(usize, String)], answers: &'a Answers) -> &'a str {
    spellings.iter().find(|(own, _)| *own == answer).map_or(answers.name(answer), |(_, spelling)| spelling)
}

pub(crate) fn decode_features(features: &Option<String>) -> Option<Features> {
    Features::from_bytes(&BASE64_STANDARD.decode(features.as_ref()?).ok()?)
}
