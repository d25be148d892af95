//! Works out which of a person's decisions on labels stand. Pure.

use quorum_votes::known::KnownLabel;
use std::collections::{BTreeMap, HashSet};

/// The last decision on each item, leaving out skips.
pub fn last_decisions(labels: &[KnownLabel]) -> BTreeMap<&str, &KnownLabel> {
    labels.iter().filter(|label| !label.skipped).map(|label| (label.item.as_str(), label)).collect()
}

/// What a decision and its copies have in common.
fn identity(label: &KnownLabel) -> impl Eq + std::hash::Hash {
    (&label.item, label.decided, &label.answer, label.skipped)
}

/// The `decisions` and those `copies` that were not `undone`, oldest first and each once.
pub fn merge_decisions(copies: &[KnownLabel], decisions: &[KnownLabel], undone: &[KnownLabel]) -> Vec<KnownLabel> {
    let undone: HashSet<_> = undone.iter().map(identity).collect();
    let all = copies.iter().filter(|copy| !undone.contains(&identity(copy))).chain(decisions);
    let mut seen = HashSet::new();
    let mut merged = Vec::from_iter(all.rev().filter(|label| seen.insert(identity(label))).cloned());
    merged.reverse();
    merged.sort_by_key(|label| label.decided);
    merged
}
