//! The step metrics that show whether one field of the sampled objects collapses. Pure.

use quorum_core::group::Group;
use quorum_core::health::fields::{ABSENT_BY_FIELD, ALIKE_BY_FIELD};
use quorum_core::vote::{Cluster, VoteRecord};
use quorum_data::schema::{ABSENT, EMPTY_LIST};
use std::collections::{BTreeMap, HashMap};

/// Adds nothing without a schema. A share of nothing is NaN.
pub(super) fn measure_fields(groups: &[&Group], put: &mut dyn FnMut(&str, f64)) {
    let mut by_field = BTreeMap::<&str, Vec<&VoteRecord>>::new();
    for (name, vote) in groups.iter().flat_map(|group| &group.vote.fields) {
        by_field.entry(name).or_default().push(vote);
    }
    if by_field.is_empty() {
        return;
    }
    for (name, votes) in by_field {
        put(&format!("{ABSENT_BY_FIELD}{name}"), measure_absent(&votes));
        put(&format!("{ALIKE_BY_FIELD}{name}"), measure_alike(&votes));
    }
    let valid: usize = groups.iter().map(|group| count_valid(&group.vote)).sum();
    let responses: u32 = groups.iter().map(|group| group.vote.pool()).sum();
    put("valid_ratio", valid as f64 / f64::from(responses));
}

fn is_absent(cluster: &Cluster) -> bool {
    [ABSENT, EMPTY_LIST].contains(&cluster.example.as_str())
}

fn measure_absent(votes: &[&VoteRecord]) -> f64 {
    let clusters = votes.iter().flat_map(|vote| &vote.clusters);
    let absent: usize = clusters.filter(|cluster| is_absent(cluster)).map(|cluster| cluster.samples.len()).sum();
    let answered: u32 = votes.iter().map(|vote| vote.answered).sum();
    absent as f64 / f64::from(answered)
}

/// Counts pairs, since the share of the commonest value would depend on the size of a step.
fn measure_alike(votes: &[&VoteRecord]) -> f64 {
    let mut earlier_by_value = HashMap::<&str, usize>::new();
    let mut earlier = 0;
    let mut pairs = 0;
    let mut alike = 0;
    for vote in votes {
        for cluster in vote.clusters.iter().filter(|cluster| !is_absent(cluster)) {
            let same = earlier_by_value.entry(&cluster.key).or_default();
            alike += *same * cluster.samples.len();
            *same += cluster.samples.len();
        }
        pairs += earlier * vote.answered as usize;
        earlier += vote.answered as usize;
    }
    alike as f64 / pairs as f64
}

fn count_valid(vote: &VoteRecord) -> usize {
    let fields = Vec::from_iter(vote.fields.values().map(VoteRecord::answers));
    let is_valid = |&sample: &usize| fields.iter().all(|answers| answers.get(sample).is_some_and(Option::is_some));
    (0..vote.pool() as usize).filter(is_valid).count()
}
