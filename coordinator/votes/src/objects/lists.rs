//! Whole lists seldom agree. So a group's lists are voted item by item, and each is rewarded by its F1 with the result.

use super::vote::has_quorum;
use crate::lists::{CastList, VotedList, measure_f1};
use crate::reward::{Due, subtract_length_penalties};
use quorum_core::RunConfig;
use quorum_core::vote::{Cluster, Outcome, VoteRecord, VoteRule};
use quorum_data::schema::{FieldQuestion, ItemSchema};

/// Makes the voted list the majority of a `vote` on whole lists, even if no response has it. The agreement is the
/// responses' mean F1 with it.
pub(super) fn elect_list(question: &FieldQuestion, mut vote: VoteRecord, rule: &VoteRule) -> VoteRecord {
    let Some(schema) = question.field.items().filter(|_| vote.clusters.len() > 1) else { return vote };
    let responses = vote.pool() as f32;
    let cast = |one: &Cluster| CastList::from_label(schema, &one.example, one.samples.len() as f32 / responses);
    let lists = Vec::from_iter(vote.clusters.iter().map(cast));
    let Some(voted) = VotedList::new(schema, &lists) else { return vote };
    let label = voted.write_label();

    vote.agreement = score_responses(schema, &vote, &label).iter().sum::<f32>() / responses;
    vote.outcome = if !has_quorum(&vote, rule) || !voted.has_winner {
        Outcome::NoMajority
    } else if vote.agreement < rule.band_low {
        Outcome::BelowThreshold
    } else if vote.agreement > rule.band_high {
        Outcome::AboveBand
    } else {
        Outcome::Used
    };
    let key = question.key(&label);
    vote.majority = vote.outcome.has_winner().then(|| key.clone());
    if vote.clusters.iter().all(|cluster| cluster.key != key) {
        vote.clusters.push(Cluster { key, example: label, samples: Vec::new(), unit: String::new() });
    }
    vote
}

fn score_responses(schema: &ItemSchema, vote: &VoteRecord, target: &str) -> Vec<f32> {
    let mut scores = vec![0.0; vote.pool() as usize];
    for cluster in &vote.clusters {
        let score = measure_f1(schema, Some(&cluster.example), target) as f32;
        cluster.samples.iter().for_each(|&sample| scores[sample as usize] = score);
    }
    scores
}

/// Each response's F1 with the voters' list, or else with the group's. There are no rewards without such a list.
pub(super) fn reward_list(config: &RunConfig, schema: &ItemSchema, due: &Due) -> Vec<f32> {
    let deciding = if config.teacher.votes() { due.taught } else { Some(due.vote) };
    let Some(target) = deciding.and_then(VoteRecord::winner) else { return Vec::new() };
    subtract_length_penalties(config, due, score_responses(schema, due.vote, &target.example))
}
