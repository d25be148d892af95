//! The votes on the cells of a group of objects, and their summary.

use super::lists::elect_list;
use quorum_core::vote::{Cluster, Outcome, TiePolicy, VoteRecord, VoteRule, vote};
use quorum_data::schema::{ABSENT, CellLabels, FieldQuestion, Schema};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The vote on each cell, under the vote on the whole objects.
pub(super) fn vote_by_field(schema: &Schema, samples: &[CellLabels], rule: &VoteRule) -> VoteRecord {
    let vote_on_cell = |at: usize| {
        let labels = Vec::from_iter(samples.iter().map(|labels| labels[at].clone()));
        let question = &schema.questions[at];
        let mut vote = vote_by_key(&labels, |label| question.key(label), rule);
        if question.field.rules().counts_spellings {
            vote.clusters.iter_mut().for_each(|cluster| take_commonest_spelling(cluster, &labels));
        }
        match vote_without_null(question, &vote, rule) {
            Some(VoteRecord { majority, outcome, agreement, .. }) => {
                VoteRecord { majority, outcome, agreement, ..vote }
            }
            None => elect_list(question, vote, rule),
        }
    };
    let objects = Vec::from_iter(samples.iter().map(|labels| schema.to_object(labels)));
    let whole = vote_by_key(&objects, str::to_owned, rule);
    summarise(schema, whole, (0..schema.questions.len()).map(vote_on_cell).collect())
}

/// Null gathers all of its samples in one cluster, while unsure readings scatter. So if it leads without a majority,
/// the readings vote among themselves. `None` if the `vote` stands.
pub(super) fn vote_without_null(question: &FieldQuestion, vote: &VoteRecord, rule: &VoteRule) -> Option<VoteRecord> {
    let at = vote.clusters.iter().position(|cluster| cluster.example == ABSENT)?;
    let nulls = vote.votes(at);
    let readings_scatter = vote.clusters.len() > 2;
    let leads_without_majority = nulls == vote.votes(0) && 2 * nulls <= vote.answered && readings_scatter;
    if !question.field.rules().null_needs_majority || !leads_without_majority || !has_quorum(vote, rule) {
        return None;
    }
    let mut readings = vote.clone();
    readings.clusters.remove(at);
    Some(readings.recounted(&VoteRule { min_votes: 1, min_answered: 0.0, ..rule.clone() }))
}

/// Whether enough responses have an answer, whatever they say.
pub(super) fn has_quorum(vote: &VoteRecord, rule: &VoteRule) -> bool {
    let quorum_alone = VoteRule { tie: TiePolicy::First, band_low: 0.0, ..rule.clone() };
    vote.recounted(&quorum_alone).outcome != Outcome::NoMajority
}

/// Votes on answers that are the same if their keys are. The order of the answers does not matter.
fn vote_by_key(answers: &[Option<String>], key: impl Fn(&str) -> String, rule: &VoteRule) -> VoteRecord {
    let mut by_key: BTreeMap<String, Cluster> = BTreeMap::new();
    for (sample, answer) in (0..).zip(answers) {
        let Some(answer) = answer else { continue };
        let cluster = by_key.entry(key(answer)).or_insert_with_key(|key| Cluster {
            key: key.clone(),
            example: answer.clone(),
            samples: Vec::new(),
            unit: String::new(),
        });
        cluster.samples.push(sample);
        // The shortest spelling stands for the cluster, and then the first in the alphabet.
        if (answer.len(), answer) < (cluster.example.len(), &cluster.example) {
            cluster.example.clone_from(answer);
        }
    }

    let mut clusters = Vec::from_iter(by_key.into_values());
    clusters.sort_by_key(|cluster| Reverse(cluster.samples.len()));
    let answered = answers.iter().flatten().count() as u32;
    let missing = answers.len() as u32 - answered;
    VoteRecord { clusters, answered, missing, ..vote(&[], rule) }.recounted(rule)
}

fn take_commonest_spelling(cluster: &mut Cluster, answers: &[Option<String>]) {
    let mut counts = BTreeMap::<&String, usize>::new();
    for spelling in cluster.samples.iter().flat_map(|&sample| &answers[sample as usize]) {
        *counts.entry(spelling).or_default() += 1;
    }
    if let Some((spelling, _)) = counts.into_iter().min_by_key(|&(spelling, count)| (Reverse(count), spelling.len())) {
        cluster.example.clone_from(spelling);
    }
}

/// Adds the votes on the cells to that on the whole objects, which then has their mean agreement. It has a winner if
/// any of them has, because long objects seldom agree as a whole.
pub(super) fn summarise(schema: &Schema, whole: VoteRecord, cells: Vec<VoteRecord>) -> VoteRecord {
    let outcome = if cells.iter().all(|cell| cell.outcome == Outcome::ZeroVariance) {
        Outcome::ZeroVariance
    } else if cells.iter().any(|cell| cell.outcome.has_winner()) {
        Outcome::Used
    } else {
        cells.first().map_or(Outcome::NoMajority, |cell| cell.outcome)
    };
    let winner = if outcome.has_winner() { whole.clusters.first() } else { None };

    let mut agreement_by_field = Vec::new();
    for (_, cells) in schema.by_field(&cells) {
        let agreement_by_cell = Vec::from_iter(cells.iter().map(|cell| cell.agreement));
        agreement_by_field.push(mean(&agreement_by_cell));
    }

    let names = schema.questions.iter().map(|question| question.name());
    VoteRecord {
        outcome,
        agreement: mean(&agreement_by_field),
        majority: winner.map(|cluster| cluster.key.clone()),
        fields: names.zip(cells).collect(),
        ..whole
    }
}

fn mean(values: &[f32]) -> f32 {
    values.iter().sum::<f32>() / values.len() as f32
}
