//! Feeds the sentinel with the run's committed steps and evaluations. The module `sentinel` acts on its assessment.

use quorum_core::config::RunConfig;
use quorum_core::health::fields::FieldShares;
use quorum_core::health::{Point, Probe, Sentinel};
use quorum_store::ledger::Recovery;
use quorum_votes::evaluate::Evaluation;
use quorum_votes::inputs::RunInputs;
use std::collections::BTreeMap;

/// A run's sentinel, and the checkpoint it chose earlier.
pub(super) struct Guard {
    pub sentinel: Sentinel,
    /// The step count of the checkpoint that the sentinel recommended when it halted the run.
    /// That checkpoint is never pruned.
    pub named: Option<u64>,
}

impl Guard {
    /// Replays the committed steps into a new sentinel.
    pub fn begin(recovery: &Recovery, inputs: &RunInputs) -> Self {
        let mut guard = Self { sentinel: Sentinel::default(), named: recovery.good_checkpoint };
        let probes = probes(&recovery.evaluations, inputs);
        for (step, point) in recovery.points.iter().enumerate() {
            let fields = recovery.field_shares.get(step).cloned().unwrap_or_default();
            guard.add(*point, fields, step as u64, &probes, &inputs.config);
        }
        guard
    }

    /// Adds the committed `step` (from 0). Evaluations of later versions are ignored, as they did not exist when it was
    /// first committed.
    pub fn add(&mut self, point: Point, fields: FieldShares, step: u64, probes: &[Probe], config: &RunConfig) {
        let known: Vec<Probe> = probes.iter().filter(|probe| probe.version <= step).copied().collect();
        self.sentinel.add_with_fields(point, fields, &known, config);
    }
}

/// The complete evaluations by version; empty unless evaluation is periodic.
pub(super) fn probes(evaluations: &BTreeMap<u64, Evaluation>, inputs: &RunInputs) -> Vec<Probe> {
    let c = &inputs.config.eval;
    if !c.enabled || c.every == 0 {
        return Vec::new();
    }
    let metrics = evaluations.iter().filter_map(|(version, e)| Some((*version, e.metrics(inputs.questions())?)));
    metrics.map(|(version, f)| f.probe(version)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evaluation_counts_from_the_step_that_follows_it_also_when_the_run_is_resumed() {
        let point = Point { groups: Some(128.0), agreement: Some(0.8), answered: Some(1.0), ..Point::default() };
        let probe = |version, greedy: f64| Probe { version, n: 2000.0, greedy, mean: greedy };
        let all = [probe(0, 0.8), probe(20, 0.5)];
        let mut guard = Guard { sentinel: Sentinel::default(), named: None };
        let mut bad = |step| {
            guard.add(point, FieldShares::default(), step, &all, &RunConfig::default());
            guard.sentinel.bad().is_some()
        };
        assert_eq!((0..30).find(|step| bad(*step)), Some(20));
    }
}
