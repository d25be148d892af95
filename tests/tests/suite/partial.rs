//! Partial rollouts with real processes: no bits are promised, but counts and the bound on lag are, whoever is killed.

use quorum_tests::{Cluster, coordinator};
use std::time::Duration;

#[test]
fn every_prompt_is_trained_once_and_no_token_is_older_than_the_lag() {
    // Whether new weights arrive in the middle of a response depends on timing, so one run may have no such response.
    assert!((0..3).any(|_| check_partial_run() > 0), "no response went on by newer weights");
}

/// Checks the counts and the lag of a run that is killed. Returns how often a response went on by newer weights.
fn check_partial_run() -> usize {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    // Leases of 4 in steps of 10 hold prompts of two versions, and groups so large are still being sampled when the
    // newer has been fetched. Little is trained, so that the next version is there by then.
    let slow = ["rollout.group_size=128", "rollout.train_size=2", "rollout.max_new_tokens=48"];
    let mixed = ["cluster.prompts_per_lease=4", "rollout.temperature=1.5", "rollout.max_lag=2", "rollout.partial=true"];
    let set = [&slow[..], &mixed, &["run.steps=12", "eval.every=6"]].concat();
    let report = Cluster::killed_three_ways(&dir, &set, Duration::from_secs(120));
    assert_eq!((&report["steps"], &report["samples"]), (&12.into(), &(12 * 10 * 128).into()));
    let mut spans = 0;
    for (step, prompt_index) in (1..=12u64).flat_map(|step| (0..10).map(move |prompt_index| (step, prompt_index))) {
        let line = ["ledger", dir.to_str().unwrap(), "show", &step.to_string(), &prompt_index.to_string()];
        let shown = String::from_utf8(coordinator(&line).output().unwrap().stdout).unwrap();
        let shown = shown.replacen("answered by the start model", "version 0", 1);
        let shown = shown.replacen("answered by the model of step", "version", 1);
        let number = |rest: &str| rest.split([' ', ',', '\n']).next().unwrap().parse::<u64>().unwrap();
        let versions: Vec<u64> = shown.split(", version ").skip(1).map(number).collect();
        let oldest = step.saturating_sub(3);
        assert!(versions[0] == oldest, "{shown}");
        assert!(versions[1..].iter().all(|v| (oldest + 1..step).contains(v)), "{shown}");
        spans += versions.len() - 1;
    }
    spans
}
