//! The majority vote over one group of responses, which stands in for a label in MM-UPT.
//!
//! [`answers`] extracts each response's final answer. [`vote`] sorts equivalent answers, such as `0.5` and `1/2`, into
//! *clusters*, and the largest cluster is the majority. [`crate::reward`] turns that result into rewards.

mod cluster;
mod record;
mod rule;

pub use cluster::Cluster;
pub use record::{Outcome, VoteRecord};
pub use rule::{TiePolicy, Truncated, VoteRule};

use crate::answer::{ExtractRule, Grader};
use crate::types::{Completion, Finish};
use std::collections::BTreeMap;

/// Counts the vote of a group. `answers` has one entry for each response, which is `None` if that has no answer.
/// The outcome does not depend on the order of the responses.
pub fn vote(answers: &[Option<String>], rule: &VoteRule) -> VoteRecord {
    vote_with(answers, rule, &rule.grader())
}

/// As [`vote`], but `grader` decides which answers are equivalent. It may know the options of the question.
pub fn vote_with(answers: &[Option<String>], rule: &VoteRule, grader: &Grader) -> VoteRecord {
    tally(cluster::cluster(answers, grader), answers.len() as u32, rule)
}

/// Decides whether the largest cluster is a majority that may be rewarded. The largest cluster must come first.
fn tally(clusters: Vec<Cluster>, responses: u32, rule: &VoteRule) -> VoteRecord {
    let count_votes = |cluster: &Cluster| cluster.samples.len() as u32;
    let answered: u32 = clusters.iter().map(count_votes).sum();
    let leader_votes = clusters.first().map_or(0, count_votes);
    let runner_up_votes = clusters.get(1).map_or(0, count_votes);
    let share = |votes: u32| if responses == 0 { 0.0 } else { (f64::from(votes) / f64::from(responses)) as f32 };
    let agreement = share(leader_votes);

    let outcome = if answered == 0 || answered < rule.min_votes {
        Outcome::NoMajority
    } else if leader_votes == runner_up_votes && rule.tie == TiePolicy::Drop {
        Outcome::Tie
    } else if agreement < rule.band_low {
        Outcome::BelowThreshold
    } else if share(answered) < rule.min_answered {
        // This is checked after `band_low`, so a group that fails both tests is reported as below the threshold.
        Outcome::NoMajority
    } else if agreement > rule.band_high {
        Outcome::AboveBand
    } else if leader_votes == responses {
        Outcome::ZeroVariance
    } else {
        Outcome::Used
    };

    let winner = clusters.first().filter(|_| outcome.has_winner());
    VoteRecord {
        majority: winner.map(|cluster| cluster.key.clone()),
        answered,
        missing: responses - answered,
        agreement,
        margin: share(leader_votes - runner_up_votes),
        entropy_nats: measure_entropy(&clusters, answered),
        distinct: clusters.len() as u32,
        outcome,
        clusters,
        fields: BTreeMap::new(),
    }
}

/// Returns the entropy of the distribution of answers, in nats.
fn measure_entropy(clusters: &[Cluster], answered: u32) -> f32 {
    let terms = clusters.iter().map(|cluster| {
        let p = cluster.samples.len() as f64 / f64::from(answered);
        -p * p.ln()
    });
    (terms.sum::<f64>() as f32).max(0.0)
}

/// Extracts each completion's answer according to `rule`. With `Truncated::Punish`, a truncated response has none.
pub fn answers(completions: &[Completion], rule: &VoteRule, truncated: Truncated) -> Vec<Option<String>> {
    answers_after(None, completions, rule, truncated)
}

/// As [`answers`], for responses that continue a `prefill`. A prefill such as `\boxed{` is a part of the answer's
/// markup, so a response that has no answer by itself is read again with the prefill in front.
///
/// A truncated response is never an answer as a whole, since that answer would lack its end.
pub fn answers_after(
    prefill: Option<&str>,
    completions: &[Completion],
    rule: &VoteRule,
    truncated: Truncated,
) -> Vec<Option<String>> {
    let for_truncated = VoteRule { extract: ExtractRule { whole: false, ..rule.extract }, ..rule.clone() };
    let extract = |response: &Completion| {
        let rule = if response.finish == Finish::Length { &for_truncated } else { rule };
        rule.answer(&response.text).or_else(|| rule.answer(&format!("{}{}", prefill?, response.text)))
    };
    counted(completions, completions.iter().map(extract).collect(), truncated)
}

/// Returns the extracted `answers`, with those of truncated responses set to `None` under `Truncated::Punish`.
pub fn counted(completions: &[Completion], answers: Vec<Option<String>>, truncated: Truncated) -> Vec<Option<String>> {
    let punished = |c: &Completion| truncated == Truncated::Punish && c.finish == Finish::Length;
    answers.into_iter().zip(completions).map(|(answer, c)| answer.filter(|_| !punished(c))).collect()
}
