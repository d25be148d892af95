//! The sentinel as a run keeps it: fed with its committed steps and evaluations. What its word leads to is in `sentinel`.

use quorum_core::config::RunConfig;
use quorum_core::verdict::{Point, Probe, Sentinel};
use quorum_labels::evaluate::Evaluation;
use quorum_labels::material::Material;
use quorum_store::ledger::Recovery;
use std::collections::BTreeMap;

/// The sentinel of a run, and what it did before.
pub(super) struct Guard {
    pub sentinel: Sentinel,
    /// Steps of the checkpoint that it named when it ended the run: it stays, whatever comes later.
    pub named: Option<u64>,
}

impl Guard {
    /// Follows the steps that are committed already.
    pub fn begin(recovery: &Recovery, material: &Material) -> Self {
        let mut guard = Self { sentinel: Sentinel::default(), named: recovery.good_checkpoint };
        let probes = probes(&recovery.evaluations, material);
        recovery.points.iter().zip(0..).for_each(|(point, step)| guard.add(*point, step, &probes, &material.config));
        guard
    }

    /// `step` (counted from 0) is committed. Evaluations of later versions are of no concern: when it was committed first there were none.
    pub fn add(&mut self, point: Point, step: u64, probes: &[Probe], config: &RunConfig) {
        let known: Vec<Probe> = probes.iter().filter(|probe| probe.version <= step).copied().collect();
        self.sentinel.add(point, &known, config);
    }
}

/// The evaluations that count, by version.
pub(super) fn probes(evaluations: &BTreeMap<u64, Evaluation>, material: &Material) -> Vec<Probe> {
    let c = &material.config.eval;
    if !c.enabled || c.every == 0 {
        return Vec::new();
    }
    let figures = evaluations.iter().filter_map(|(version, e)| Some((*version, e.figures(material.questions())?)));
    figures.map(|(version, f)| f.probe(version)).collect()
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
            guard.add(point, step, &all, &RunConfig::default());
            guard.sentinel.bad().is_some()
        };
        assert_eq!((0..30).find(|step| bad(*step)), Some(20));
    }
}
