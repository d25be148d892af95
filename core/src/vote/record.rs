//! The result of a vote.

use super::{Cluster, VoteRule, tally};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The outcome of a group's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The majority is rewarded, and the group has a reward signal.
    Used,
    /// Every sample gave the same answer: all are rewarded, so all advantages are 0.
    ZeroVariance,
    /// Too few responses have an answer, by `min_votes` or by `min_answered`.
    NoMajority,
    /// The agreement is below `band_low`.
    BelowThreshold,
    /// The agreement is above `band_high`.
    AboveBand,
    /// Two clusters tie for the lead, and ties are dropped.
    Tie,
}

impl Outcome {
    /// All outcomes, in the order of the metric's documentation.
    pub const ALL: [Outcome; 6] = [
        Outcome::Used,
        Outcome::ZeroVariance,
        Outcome::NoMajority,
        Outcome::BelowThreshold,
        Outcome::Tie,
        Outcome::AboveBand,
    ];

    /// Label of `quorum_vote_groups_total`.
    pub fn label(self) -> &'static str {
        match self {
            Outcome::Used => "used",
            Outcome::ZeroVariance => "zero_variance",
            Outcome::NoMajority => "no_majority",
            Outcome::BelowThreshold => "below_threshold",
            Outcome::AboveBand => "above_band",
            Outcome::Tie => "tie",
        }
    }

    /// Whether the vote has a winning answer to reward.
    pub fn has_winner(self) -> bool {
        matches!(self, Outcome::Used | Outcome::ZeroVariance)
    }
}

/// One vote, complete enough to be audited and re-scored under another rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VoteRecord {
    /// One cluster for each distinct answer. The largest comes first, and equal ones are sorted by key.
    pub clusters: Vec<Cluster>,
    /// The key of the winning cluster. It is `None` unless the outcome is `Used` or `ZeroVariance`.
    pub majority: Option<String>,
    /// The number of responses with an answer.
    pub answered: u32,
    /// The number of responses without an answer, which never vote (INV-9).
    pub missing: u32,
    /// The largest cluster's share of all responses, including those without an answer.
    pub agreement: f32,
    /// The largest cluster's lead over the second, as a share of all responses.
    pub margin: f32,
    /// The entropy of the distribution of answers, in nats.
    pub entropy_nats: f32,
    /// The number of clusters.
    pub distinct: u32,
    pub outcome: Outcome,
    /// With a schema, the vote on each field or tag, by name. `agreement` and `outcome` then summarise them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, VoteRecord>,
}

impl VoteRecord {
    /// The winning cluster, if the vote has one.
    pub fn winner(&self) -> Option<&Cluster> {
        let key = self.majority.as_ref()?;
        self.clusters.iter().find(|c| c.key == *key)
    }

    /// Each sample's answer, in the shortest form written in its cluster.
    pub fn answers(&self) -> Vec<Option<&str>> {
        let mut answers = vec![None; self.pool() as usize];
        for cluster in &self.clusters {
            for &i in &cluster.samples {
                if let Some(answer) = answers.get_mut(i as usize) {
                    *answer = Some(cluster.example.as_str());
                }
            }
        }
        answers
    }

    /// Recounts the same clusters with another rule's thresholds.
    pub fn recounted(&self, rule: &VoteRule) -> Self {
        tally(self.clusters.clone(), self.pool(), rule)
    }

    /// Number of samples, including those without an answer.
    pub fn pool(&self) -> u32 {
        self.answered + self.missing
    }

    /// Number of votes for the cluster at this rank; 0 is the largest.
    pub fn votes(&self, rank: usize) -> u32 {
        self.clusters.get(rank).map_or(0, |c| c.samples.len() as u32)
    }

    /// Whether the largest cluster leads the second by at least `deviations` standard deviations, assuming that both
    /// answers are equally likely.
    pub fn leads_by(&self, deviations: u32) -> bool {
        let first = u64::from(self.votes(0));
        let second = u64::from(self.votes(1));
        first.abs_diff(second).pow(2) >= u64::from(deviations).pow(2) * (first + second)
    }

    /// Whether this vote's leading answer also leads in `other`.
    /// `None` if no answer leads here, or if `other` is empty (its prompt was given up).
    pub fn stands_in(&self, other: &Self) -> Option<bool> {
        let leader = |vote: &Self| vote.leader().and(vote.clusters.first()).map(Cluster::answer);
        leader(self).filter(|_| other.pool() > 0).map(|ours| leader(other).is_some_and(|theirs| theirs.matches(&ours)))
    }

    /// The answer with more votes than any other, whether or not it is rewarded.
    pub fn leader(&self) -> Option<&str> {
        self.clusters.first().filter(|_| self.margin > 0.0).map(|c| c.key.as_str())
    }
}
