//! The table that labelling works on: the rows of each question, with their answers numbered and their image features
//! decoded. Each of the [`crate::stages`] fills in a column.

mod answers;
mod restore;
mod spellings;
mod values;

pub(crate) use answers::{Answers, NO_ANSWER};

use crate::inputs::{NoSuchTask, RunInputs};
use crate::lists::{CastList, ListReader};
use crate::question_key::QuestionKey;
use crate::teacher_answer::{FinalLabel, TeacherAnswer};
use answers::Sameness;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorum_core::RunConfig;
use quorum_core::config::PoolSection;
use quorum_core::fusion::{Ballot, Suspect, differ};
use quorum_core::pool::{Features, MIN_ROWS, PseudoLabel, Unpooled};
use quorum_data::Record;
use quorum_data::schema::{ItemShares, SchemaField};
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
    /// The voters' weights without any known label.
    pub weights: Vec<f32>,
    /// The share of those weights that voters with image features have, or decide over.
    pub seeing_share: f32,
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
    pub known: Option<RevisedLabel>,
    /// If it is a list: those that the voters gave, and the share of each cell of the voted one.
    pub lists: Vec<CastList>,
    pub item_shares: Option<ItemShares>,
}

/// A row's label, given the known labels.
pub(crate) struct RevisedLabel {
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
        let by_question = group_by_question(inputs, answered)?;

        // The letters of a row's own options mean nothing to a row with other options.
        let asked_earlier: HashSet<&str> = inputs.earlier_rows.iter().map(|row| row.question.as_str()).collect();
        let was_asked =
            |record: &Record| record.choices.is_empty() && asked_earlier.contains(&*record.shared_question());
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

    /// The rows of all pools.
    pub fn rows(&self) -> impl Iterator<Item = &Row<'a>> {
        self.pools.iter().flat_map(|pool| &pool.rows)
    }

    /// How the answers to these rows are compared.
    fn choose_sameness(&self, rows: &[Row], one_question: bool) -> Sameness {
        if let Some(question) = &rows[0].record.field {
            let has_spellings = question.field.is_free_text() || question.field.items().is_some();
            return if has_spellings { Sameness::Text(question.clone()) } else { Sameness::Exact };
        }
        let distinct = if one_question { &rows[..1] } else { rows };
        let all_have_choices = distinct.iter().all(|row| !self.inputs.choices(row.record).is_empty());
        if all_have_choices { Sameness::Exact } else { Sameness::Graded(self.inputs.grader(None)) }
    }

    fn add_pool(&mut self, mut rows: Vec<Row<'a>>, one_question: bool) {
        let mut answers = Answers::new(self.choose_sameness(&rows, one_question));
        let values = ValueReader::new(&rows, self.config);
        let mut support = BTreeMap::<&str, f64>::new();
        for row in &mut rows {
            if let Some(reader) = &values.lists {
                row.read_lists(reader, &mut answers);
                continue;
            }
            row.number_answers(self.inputs, &values, &mut answers);
            for (spelling, probability) in row.stored.ballots.iter().flat_map(|ballot| &ballot.answers) {
                *support.entry(spelling).or_default() += f64::from(*probability);
            }
        }
        if !answers.is_exact() {
            answers.name_by_support(support);
        }
        self.pools.push(Pool {
            rows,
            one_question,
            answers,
            values,
            features_from: None,
            weights: Vec::new(),
            seeing_share: 0.0,
        });
    }
}

/// The rows of each question, with the questions in the order in which they first come.
fn group_by_question<'a>(
    inputs: &'a RunInputs,
    answered: &'a [(u64, impl Borrow<TeacherAnswer>)],
) -> Result<Vec<Vec<Row<'a>>>, NoSuchTask> {
    let mut places = HashMap::new();
    let mut groups: Vec<Vec<Row>> = Vec::new();
    for (row, stored) in answered {
        let missing = || NoSuchTask::new(format!("the training data has no row {row}; give its path with --data"));
        let record = inputs.training_record(*row).ok_or_else(missing)?;
        let place = *places.entry(QuestionKey::new(record)).or_insert(groups.len());
        if place == groups.len() {
            groups.push(Vec::new());
        }
        groups[place].push(Row::new(record, stored.borrow()));
    }
    Ok(groups)
}

impl<'a> Pool<'a> {
    /// The schema's field that its rows ask for, if that has no list. Its label is what a voter read in that very
    /// image, so similar images have no say in it.
    pub fn open_field(&self) -> Option<&'a SchemaField> {
        let question = self.rows[0].record.field.as_ref()?;
        question.field.is_open().then_some(&*question.field)
    }

    /// Gives each row the image features of its most trusted voter, and its own spellings.
    pub fn follow_trusted_voters(&mut self, weights: &[f32], suspects: &[Suspect<String>]) {
        let counts_voters = self.open_field().is_some();
        self.weights = weights.to_vec();
        self.seeing_share = self.sum_seeing_weights(weights, suspects);
        self.features_from = self.choose_feature_source(weights);
        for row in &mut self.rows {
            row.features = self.features_from.and_then(|voter| row.ballots.get_mut(voter)?.features.take());
            if !self.answers.is_exact() && self.values.lists.is_none() {
                row.choose_spellings(weights, &self.answers, counts_voters);
            }
        }
    }

    /// An overruled coarse voter's vote is divided by the scores of the finer one, so it has their bias.
    fn sum_seeing_weights(&self, weights: &[f32], suspects: &[Suspect<String>]) -> f32 {
        let mut sees = Vec::from_iter((0..weights.len()).map(|voter| self.has_features(voter)));
        for suspect in suspects {
            if let Suspect::Coarse { voter, finer, overruled: true, .. } = *suspect {
                sees[voter] |= self.has_features(finer);
            }
        }
        weights.iter().zip(sees).filter(|(_, sees)| *sees).map(|(weight, _)| weight).sum()
    }

    /// Whether all rows ask the same, even if they are too few for the question to count as recurring.
    pub fn asks_one_question(&self) -> bool {
        let first = QuestionKey::new(self.rows[0].record);
        self.one_question || self.rows.iter().all(|row| QuestionKey::new(row.record) == first)
    }

    /// The most trusted voter that has image features. An open field uses none.
    fn choose_feature_source(&self, weights: &[f32]) -> Option<usize> {
        if self.open_field().is_some() {
            return None;
        }
        let mut by_trust = Vec::from_iter(0..weights.len());
        by_trust.sort_by(|&a, &b| weights[b].total_cmp(&weights[a]));
        by_trust.into_iter().find(|&voter| self.has_features(voter))
    }

    fn has_features(&self, voter: usize) -> bool {
        self.rows.iter().filter_map(|row| row.ballots.get(voter)).any(|ballot| ballot.features.is_some())
    }

    /// Whether only one voter answers, with neither scores nor samples that could show a doubt.
    pub fn has_lone_voter(&self) -> bool {
        let list_ballots = |voter: usize| self.rows.iter().filter_map(move |row| row.ballots.get(voter));
        let votes = |&voter: &usize| list_ballots(voter).any(|one| one.answer().is_some());
        let [voter] = Vec::from_iter((0..self.weights.len()).filter(votes))[..] else { return false };
        // A local model has image features, and may be sure of every row.
        self.seeing_share == 0.0 && list_ballots(voter).flat_map(|ballot| &ballot.answers).all(|&(_, p)| p == 1.0)
    }

    /// The settings of the pool's steps for these rows. The prior correction removes a bias from a model's scores, and
    /// needs its image features to check the result. On other votes, it would turn false alarms into labels.
    pub fn choose_steps(&self, config: &RunConfig) -> PoolSection {
        let skips_prior = config.teacher.has_voters() && self.seeing_share <= 0.5;
        PoolSection { prior: if skips_prior { 0.0 } else { config.pool.prior }, ..config.pool.clone() }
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
            lists: Vec::new(),
            item_shares: None,
        }
    }

    /// The whole lists are numbered only to count how often the voters agree.
    fn read_lists(&mut self, reader: &ListReader, answers: &mut Answers) {
        for (voter, ballot) in self.stored.ballots.iter().enumerate() {
            let lists = reader.read(voter, ballot);
            let labels = lists.iter().map(|list| answers.number(&list.write_label(&reader.schema)));
            let probabilities = ballot.answers.iter().map(|(_, probability)| *probability);
            self.ballots.push(Ballot { answers: labels.zip(probabilities).collect(), features: None });
            self.lists.extend(lists);
        }
    }

    fn number_answers(&mut self, inputs: &RunInputs, values: &ValueReader, answers: &mut Answers) {
        for (ballot, labels) in self.stored.ballots.iter().zip(values.read_all(&self.stored.ballots)) {
            let features = decode_features(&ballot.features);
            self.ballots.push(Ballot { answers: answers.number_all(&labels), features });
        }
        if let Some(scores) = &self.stored.scores {
            self.own = answers.number_all(&scores.answers);
            return;
        }
        let vote = &self.stored.vote;
        for cluster in &vote.clusters {
            let listed_name =
                if answers.is_exact() { inputs.grader(Some(self.record)).choice(&cluster.example) } else { None };
            let key = listed_name.as_ref().unwrap_or(&cluster.key);
            let answer = answers.number_by_key(key, &cluster.example);
            self.own.push((answer, cluster.samples.len() as f32 / vote.pool() as f32));
            self.spellings.push((answer, cluster.example.clone()));
        }
    }

    /// Whether its answers are shares of sampled responses rather than probabilities.
    pub fn is_voted(&self) -> bool {
        self.stored.scores.is_none() && self.ballots.is_empty()
    }

    /// Whether its voters give different answers.
    pub fn is_disputed(&self) -> bool {
        differ(self.ballots.iter().filter_map(Ballot::answer))
    }

    /// Whether a person labelled this very row.
    pub fn is_by_person(&self) -> bool {
        self.known.as_ref().is_some_and(|known| known.label.by_person)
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
    let bytes = BASE64_STANDARD.decode(features.as_ref()?).ok()?;
    Features::from_bytes(&bytes)
}
