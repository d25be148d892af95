//! Metrics of leases, submissions and groups.
//! Every counter is initialised to zero, because one that first appears with an event hides that event from rates.

use quorum_core::group::Group;
use quorum_core::health::{GRAVE, GRAVE_FOR_FIELDS};
use quorum_core::metric;
use quorum_core::vote::{Outcome, VoteRecord};
use quorum_proto::v1::SubmitOutcome;
use quorum_store::rundir::RunDir;
use quorum_votes::inputs::RunInputs;
use std::time::UNIX_EPOCH;

/// The metric label value for the training set.
const TRAIN: &str = "train";
/// The label value for votes and rewards while a teacher labels that set.
const TEACHER: &str = "teacher";

/// Initialises the metrics at the start of a run.
pub(super) fn begin(inputs: &RunInputs, dir: &RunDir, newest_checkpoint: Option<&str>) {
    let zero = |counter: metrics::Counter| counter.increment(0);
    for outcome in ["accepted", "duplicate", "stale_fence", "stale_version", "invalid"] {
        zero(metric::COORDINATOR_SUBMISSIONS.with([outcome]));
    }
    for reason in ["deadline", "worker_lost", "drain"] {
        zero(metric::COORDINATOR_LEASES_EXPIRED.with([reason]));
    }
    for reason in ["unauthenticated", "revoked", "forbidden", "rate", "too_large", "malformed"] {
        zero(metric::COORDINATOR_RPC_REJECTED.with([reason]));
    }
    for outcome in Outcome::ALL {
        zero(metric::VOTE_GROUPS.with([TRAIN, outcome.label()]));
    }
    for rule in GRAVE.into_iter().chain(GRAVE_FOR_FIELDS) {
        zero(metric::COORDINATOR_SENTINEL_TRIPS.with([rule]));
    }
    zero(metric::COORDINATOR_LEASES_GRANTED.with([]));
    zero(metric::VOTE_UNPARSED_ANSWERS.with([TRAIN]));
    zero(metric::WEIGHT_SYNC_FAILURES.with(["checksum"]));
    for reason in ["bad_json", "missing_field", "image_decode", "too_long", "unfit"] {
        zero(metric::DATA_RECORDS_REJECTED.with([TRAIN, reason]));
    }
    for (set, kind, count) in inputs.skipped_by_kind() {
        metric::DATA_RECORDS_REJECTED.with([set, kind]).increment(count);
    }
    let written = newest_checkpoint.and_then(|name| std::fs::metadata(dir.checkpoint(name)).ok()?.modified().ok());
    if let Some(unix) = written.and_then(|time| time.duration_since(UNIX_EPOCH).ok()) {
        metric::CHECKPOINT_LAST_SUCCESS_TIMESTAMP_SECONDS.with([]).set(unix.as_secs_f64());
    }
}

/// Counts a submission by outcome.
pub(super) fn submission(outcome: SubmitOutcome) {
    let label = match outcome {
        SubmitOutcome::Accepted => "accepted",
        SubmitOutcome::Duplicate => "duplicate",
        SubmitOutcome::StaleFence => "stale_fence",
        SubmitOutcome::StaleVersion => "stale_version",
        SubmitOutcome::Invalid | SubmitOutcome::Unspecified => "invalid",
    };
    metric::COORDINATOR_SUBMISSIONS.with([label]).increment(1);
}

/// Counts expired leases.
pub(super) fn expired(reason: &'static str, leases: u64) {
    metric::COORDINATOR_LEASES_EXPIRED.with([reason]).increment(leases);
}

/// Records the metrics of an accepted training group. `source` names the reward.
pub(super) fn group(group: &Group, source: &'static str) {
    record_vote(&group.vote, TRAIN);
    record_rewards(&group.rewards, source);
    metric::VOTE_UNPARSED_ANSWERS.with([TRAIN]).increment(u64::from(group.vote.missing));
    metric::REWARD_GROUP_STD.with([]).record(deviation(&group.rewards));
}

/// Records a teacher's vote. Its responses have a reward of 1 if they give the accepted majority, and 0 otherwise.
pub(super) fn record_teacher_vote(vote: &VoteRecord) {
    let mut rewards = vec![1.0; count_rewarded(vote)];
    rewards.resize(vote.pool() as usize, 0.0);
    record_vote(vote, TEACHER);
    record_rewards(&rewards, TEACHER);
    metric::VOTE_UNPARSED_ANSWERS.with([TEACHER]).increment(u64::from(vote.missing));
}

/// How many of a teacher's responses give the accepted majority.
pub(super) fn count_rewarded(vote: &VoteRecord) -> usize {
    vote.winner().map_or(0, |winner| winner.samples.len())
}

/// Records a step of self-training as metrics.jsonl does. Each row has the vote that made its pseudo-label, and a
/// reward of 1 if it is trained on.
pub(super) fn record_pseudo_labels(groups: &[Group]) {
    for group in groups.iter().filter(|group| !group.completions.is_empty()) {
        record_vote(&group.vote, TRAIN);
        record_rewards(&[group.rewards.first().copied().unwrap_or(0.0)], "pseudo_label");
    }
}

fn record_vote(vote: &VoteRecord, dataset: &'static str) {
    metric::VOTE_MAJORITY_FRACTION.with([dataset]).record(f64::from(vote.agreement));
    metric::VOTE_DISTINCT_ANSWERS.with([dataset]).record(f64::from(vote.distinct));
    metric::VOTE_ENTROPY_NATS.with([dataset]).record(f64::from(vote.entropy_nats));
    metric::VOTE_GROUPS.with([dataset, vote.outcome.label()]).increment(1);
}

fn record_rewards(rewards: &[f32], source: &'static str) {
    let histogram = metric::REWARD_VALUE.with([source]);
    for &reward in rewards {
        histogram.record(f64::from(reward));
    }
}

/// Population standard deviation.
fn deviation(rewards: &[f32]) -> f64 {
    let n = rewards.len().max(1) as f64;
    let mean = rewards.iter().map(|r| f64::from(*r)).sum::<f64>() / n;
    (rewards.iter().map(|r| (f64::from(*r) - mean).powi(2)).sum::<f64>() / n).sqrt()
}
