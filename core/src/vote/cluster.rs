//! Sorts the answers of a group into clusters.

use crate::answer::{Answer, Grader, covers};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// Samples whose answers are equivalent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// Canonical key; followed by ` [unit]` if the group has that key with several units.
    pub key: String,
    /// The shortest (then alphabetically first) way the answer was written.
    pub example: String,
    /// The indices of its responses in the group, in ascending order.
    pub samples: Vec<u32>,
    /// The [`Answer::unit`] of the samples that state a unit.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
}

impl Cluster {
    /// The cluster's answer, for comparison with a label or with a cluster of another vote.
    pub fn answer(&self) -> Answer {
        let key = self.key.strip_suffix(&format!(" [{}]", self.unit)).unwrap_or(&self.key);
        Answer { key: key.to_owned(), unit: self.unit.clone() }
    }
}

/// Maximum bytes of an answer stored in full. Longer answers are free text (`vote.extract.whole`).
const QUOTED: usize = 1000;

/// Abbreviates a long text to its beginning and its hash, so that the vote record stays small.
fn short(text: String) -> String {
    if text.len() <= QUOTED {
        return text;
    }
    let hash = blake3::hash(text.as_bytes()).to_hex();
    format!("{}… ({hash})", &text[..text.floor_char_boundary(QUOTED / 4)])
}

/// Clusters equivalent answers. The result is sorted by count, largest first, then by key.
pub(super) fn cluster(answers: &[Option<String>], grader: &Grader) -> Vec<Cluster> {
    let mut read: HashMap<&str, Option<Answer>> = HashMap::new();
    let mut by_key: BTreeMap<String, BTreeMap<String, Vec<u32>>> = BTreeMap::new();
    for (sample, text) in (0..).zip(answers) {
        let Some(text) = text else { continue };
        let Some(answer) = read.entry(text).or_insert_with(|| grader.read(text)).clone() else { continue };
        by_key.entry(short(answer.key)).or_default().entry(short(answer.unit)).or_default().push(sample);
    }
    let mut clusters = Vec::new();
    for (key, by_unit) in by_key {
        let parts = with_vague_units_joined(&by_unit);
        let split = parts.len() > 1;
        for (unit, mut samples) in parts {
            samples.sort_unstable();
            // If a key is split by unit, take each example from the samples that state the unit, so that the examples
            // differ.
            let named = by_unit.get(unit).filter(|_| split).unwrap_or(&samples);
            let written = named.iter().filter_map(|i| answers.get(*i as usize)?.clone()).map(short);
            let example = written.min_by(|a, b| (a.len(), a).cmp(&(b.len(), b))).unwrap_or_default();
            let key = if split && !unit.is_empty() { format!("{key} [{unit}]") } else { key.clone() };
            clusters.push(Cluster { key, example, samples, unit: unit.to_owned() });
        }
    }
    // Stable: equal counts stay in key order.
    clusters.sort_by_key(|c| std::cmp::Reverse(c.samples.len()));
    clusters
}

/// Samples without a unit, or with a vague one, join the most frequent unit that they may mean.
/// In a tie they stay apart.
fn with_vague_units_joined(by_unit: &BTreeMap<String, Vec<u32>>) -> BTreeMap<&str, Vec<u32>> {
    let is_exact = |unit: &str| !by_unit.keys().any(|other| other != unit && covers(unit, other));
    let exact: Vec<(&str, usize)> =
        by_unit.iter().filter(|(unit, _)| is_exact(unit)).map(|(unit, s)| (unit.as_str(), s.len())).collect();
    let mut joined: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for (unit, samples) in by_unit {
        let meant = || exact.iter().filter(|(other, _)| covers(unit, other));
        let most = meant().map(|(_, votes)| *votes).max();
        let leaders: Vec<&str> = meant().filter(|(_, votes)| Some(*votes) == most).map(|(other, _)| *other).collect();
        joined.entry(if let [one] = leaders[..] { one } else { unit }).or_default().extend(samples);
    }
    joined
}
