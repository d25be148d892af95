//! The votes on the cells of a group of objects, and their summary.

use super::lists::elect_list;
use quorum_core::vote::{Cluster, Outcome, TiePolicy, VoteRecord, VoteRule, vote};
use quorum_data::schema::{ABSENT, CellLabels, Schema};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The vote on each cell, under the vote on the whole objects.
pub(super) fn vote_by_field(schema: &Schema, samples: &[CellLabels], rule: &VoteRule) -> VoteRecord {
    let vote_on_cell = |at: usize| {
        let labels = Vec::from_iter(samples.iter().map(|labels| labels[at].clone()));
        let question = &schema.questions[at];
        let vote = vote_by_key(&labels, |label| question.key(label), find_commonest_spelling, rule);
        match vote_without_null(&vote, rule) {
            Some(VoteRecord { majority, outcome, agreement, .. }) => {
                VoteRecord { majority, outcome, agreement, ..vote }
            }
            None => elect_list(question, vote, rule),
        }
    };
    let objects = Vec::from_iter(samples.iter().map(|labels| schema.to_object(labels)));
    let whole = vote_by_key(&objects, str::to_owned, find_shortest_spelling, rule);
    summarise(schema, whole, (0..schema.questions.len()).map(vote_on_cell).collect())
}

/// Null gathers all of its samples in one cluster, while unsure readings scatter. So if it leads without a majority,
/// the readings vote among themselves. `None` if the `vote` stands.
pub(super) fn vote_without_null(vote: &VoteRecord, rule: &VoteRule) -> Option<VoteRecord> {
    let at = vote.clusters.iter().position(|cluster| cluster.example == ABSENT)?;
    let nulls = vote.votes(at);
    let readings_scatter = vote.clusters.len() > 2;
    let leads_without_majority = nulls == vote.votes(0) && 2 * nulls <= vote.answered && readings_scatter;
    if !leads_without_majority || !has_quorum(vote, rule) {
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

/// Votes on answers that are the same if their keys are. `spell` picks the one that stands for them. The order of the
/// answers does not matter.
fn vote_by_key(
    answers: &[Option<String>],
    key: impl Fn(&str) -> String,
    spell: fn(&[&String]) -> String,
    rule: &VoteRule,
) -> VoteRecord {
    let mut samples_by_key = BTreeMap::<String, Vec<u32>>::new();
    for (sample, answer) in (0..).zip(answers) {
        if let Some(answer) = answer {
            samples_by_key.entry(key(answer)).or_default().push(sample);
        }
    }

    let mut clusters = Vec::new();
    for (key, samples) in samples_by_key {
        let spellings = Vec::from_iter(samples.iter().flat_map(|&sample| &answers[sample as usize]));
        clusters.push(Cluster { key, example: spell(&spellings), samples, unit: String::new() });
    }
    clusters.sort_by_key(|cluster| Reverse(cluster.samples.len()));
    let answered = answers.iter().flatten().count() as u32;
    let missing = answers.len() as u32 - answered;
    VoteRecord { clusters, answered, missing, ..vote(&[], rule) }.recounted(rule)
}

/// The alphabet breaks ties.
fn find_shortest_spelling(spellings: &[&String]) -> String {
    spellings.iter().copied().min_by_key(|&spelling| (spelling.len(), spelling)).cloned().unwrap_or_default()
}

fn find_commonest_spelling(spellings: &[&String]) -> String {
    let count = |spelling: &&String| spellings.iter().filter(|other| *other == spelling).count();
    let most = spellings.iter().map(count).max();
    let commonest = spellings.iter().copied().filter(|spelling| Some(count(spelling)) == most);
    find_shortest_spelling(&Vec::from_iter(commonest))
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
