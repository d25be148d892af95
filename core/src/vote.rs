//! The majority vote over one group: cluster by equivalence, then count.
//! A pure function of the answers; `reward` computes the rewards.

mod cluster;

pub use cluster::Cluster;

use crate::answer::{ExtractRule, Grader, Notation, RULES, closes_thought, extract_by};
use crate::rules::VoteRules;
use crate::types::{Completion, Finish};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a response that hit the length limit counts for in training.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Truncated {
    /// Like any other response.
    #[default]
    AsVoted,
    /// As having no answer.
    Punish,
    /// It votes and is rewarded, but its tokens are masked from the loss.
    Mask,
}

/// What happens when two clusters lead with the same count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TiePolicy {
    /// Drop the group.
    #[default]
    Drop,
    /// The first answer in canonical order wins.
    First,
}

/// `[vote]`: which votes count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct VoteRule {
    /// Minimum number of responses with an answer.
    pub min_votes: u32,
    /// Drop groups in which a smaller share of the responses has an answer.
    pub min_answered: f32,
    /// What happens when two answers lead with the same count.
    pub tie: TiePolicy,
    /// Drop groups whose agreement (the majority's share) is below this.
    pub band_low: f32,
    /// Drop groups whose agreement is above this.
    pub band_high: f32,
    /// Also apply these filters to rewards that do not use the vote: "expected", "entropy", "self_certainty", "judge",
    /// "command", "function" and the baselines.
    pub gate_all: bool,
    /// Exponent of the "soft" reward, above 0. EvoLMM uses 0.7.
    pub soft_power: f32,
    /// For the "margin" reward: τ, the minimum share of a rewarded majority.
    pub margin_share: f32,
    /// For the "margin" reward: δ, the share that its lead must exceed.
    pub margin_lead: f32,
    /// How answers are compared. Try it with `quorum grade`.
    pub notation: Notation,
    /// Version of the rules by which answers are extracted and compared, 1 or 2.
    /// A run keeps the version that it began with.
    pub rules: u32,
    /// Responses begin inside a thought, and have no answer until `</think>`.
    /// A run takes this from the model's chat template; set it for `grade` and `vote`.
    pub open_thought: bool,
    /// Shell command that extracts answers instead of `vote.extract`. It reads one JSON line per group and replies
    /// `{"answers": [...]}` within `rollout.reward_seconds` (docs/recipes.md).
    pub extract_command: String,
    /// Where an answer may stand if there is no `\boxed{…}`.
    pub extract: ExtractRule,
}

impl VoteRule {
    /// What this version of the rules does.
    pub fn behaviours(&self) -> VoteRules {
        VoteRules::new(self.rules)
    }

    /// The final answer of a response.
    pub fn answer(&self, text: &str) -> Option<String> {
        extract_by(text, &self.extract, self.rules).filter(|_| !self.open_thought || closes_thought(text))
    }

    /// Compares the answers to a question without choices.
    pub fn grader(&self) -> Grader {
        Grader::new(self.notation, self.rules)
    }

    /// Whether a user program (`extract_command`) extracts the answers.
    pub fn by_program(&self) -> bool {
        !self.extract_command.trim().is_empty()
    }
}

impl Default for VoteRule {
    fn default() -> Self {
        Self {
            min_votes: 2,
            min_answered: 0.5,
            tie: TiePolicy::Drop,
            band_low: 0.0,
            band_high: 1.0,
            gate_all: false,
            soft_power: 1.0,
            margin_share: 0.375,
            margin_lead: 0.125,
            notation: Notation::default(),
            rules: RULES,
            open_thought: false,
            extract_command: String::new(),
            extract: ExtractRule::default(),
        }
    }
}

/// The outcome of a group's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The majority is rewarded, and the group has a reward signal.
    Used,
    /// Every sample gave the same answer: all are rewarded, so all advantages are 0.
    ZeroVariance,
    /// Fewer answers than `min_votes`, or than the share `min_answered`.
    NoMajority,
    /// Agreement below `band_low`.
    BelowThreshold,
    /// Agreement above `band_high`.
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
    /// Sorted by count, largest first, then by key.
    pub clusters: Vec<Cluster>,
    /// Key of the winning cluster; `None` unless the outcome is `Used` or `ZeroVariance`.
    pub majority: Option<String>,
    /// Samples with an answer.
    pub answered: u32,
    /// Samples without an answer, which never vote (INV-9).
    pub missing: u32,
    /// Share of the pool, missing answers included, in the largest cluster.
    pub agreement: f32,
    /// Share of the pool by which the largest cluster leads the second.
    pub margin: f32,
    /// Entropy of the clusters among the answered samples, nats.
    pub entropy_nats: f32,
    /// Number of clusters.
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

/// Extracts each completion's answer according to `rule`. With `Truncated::Punish`, a truncated response has none.
pub fn answers(completions: &[Completion], rule: &VoteRule, truncated: Truncated) -> Vec<Option<String>> {
    answers_after(None, completions, rule, truncated)
}

/// As [`answers`], for responses that continue `prefill`. It may have opened their answer, as `\boxed{` does.
#[doc(hidden)]
pub fn answers_after(
    prefill: Option<&str>,
    completions: &[Completion],
    rule: &VoteRule,
    truncated: Truncated,
) -> Vec<Option<String>> {
    let extract = |text: &str| rule.answer(text).or_else(|| rule.answer(&format!("{}{text}", prefill?)));
    counted(completions, completions.iter().map(|c| extract(&c.text)).collect(), truncated)
}

/// Returns the extracted `answers`, with those of truncated responses set to `None` under `Truncated::Punish`.
pub fn counted(completions: &[Completion], answers: Vec<Option<String>>, truncated: Truncated) -> Vec<Option<String>> {
    let punished = |c: &Completion| truncated == Truncated::Punish && c.finish == Finish::Length;
    answers.into_iter().zip(completions).map(|(answer, c)| answer.filter(|_| !punished(c))).collect()
}

/// Votes over `answers` (one per sample; `None` = no answer). The outcome does not depend on the order of the samples.
pub fn vote(answers: &[Option<String>], rule: &VoteRule) -> VoteRecord {
    vote_with(answers, rule, &rule.grader())
}

/// As [`vote`], with the grader of a question that may have choices.
pub fn vote_with(answers: &[Option<String>], rule: &VoteRule, grader: &Grader) -> VoteRecord {
    tally(cluster::cluster(answers, grader), answers.len() as u32, rule)
}

fn tally(clusters: Vec<Cluster>, pool: u32, rule: &VoteRule) -> VoteRecord {
    let answered: u32 = clusters.iter().map(|c| c.samples.len() as u32).sum();
    let count = |i: usize| clusters.get(i).map_or(0, |c| c.samples.len() as u32);
    let share = |n: u32| if pool == 0 { 0.0 } else { (f64::from(n) / f64::from(pool)) as f32 };
    let agreement = share(count(0));
    let outcome = if answered == 0 || answered < rule.min_votes {
        Outcome::NoMajority
    } else if count(0) == count(1) && rule.tie == TiePolicy::Drop {
        Outcome::Tie
    } else if agreement < rule.band_low {
        Outcome::BelowThreshold
    } else if share(answered) < rule.min_answered {
        // Checked after `band_low`, so that groups below the band keep that outcome.
        Outcome::NoMajority
    } else if agreement > rule.band_high {
        Outcome::AboveBand
    } else if count(0) == pool {
        Outcome::ZeroVariance
    } else {
        Outcome::Used
    };
    VoteRecord {
        majority: outcome.has_winner().then(|| clusters.first().map(|c| c.key.clone())).flatten(),
        answered,
        missing: pool - answered,
        agreement,
        margin: share(count(0) - count(1)),
        entropy_nats: entropy(&clusters, answered),
        distinct: clusters.len() as u32,
        outcome,
        clusters,
        fields: BTreeMap::new(),
    }
}

fn entropy(clusters: &[Cluster], answered: u32) -> f32 {
    let terms = clusters.iter().map(|c| {
        let p = c.samples.len() as f64 / f64::from(answered);
        -p * p.ln()
    });
    (terms.sum::<f64>() as f32).max(0.0)
}
