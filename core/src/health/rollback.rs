//! Rollbacks to a good checkpoint. Versions only increase (INV-4), so a rollback is a step that trains nothing and
//! yields an earlier version's weights.
//!
//! Rollback does not work with `run.mirror` or `teacher.every`.

use super::point::{Point, Probe};
use crate::config::RunConfig;
use std::ops::Range;

/// Maximum rollbacks per run; if the sentinel trips again, the run ends.
pub const MOST: usize = 3;

/// Learning-rate factor after `rollbacks` rollbacks, each of which halves it.
pub fn rate_factor(rollbacks: u32) -> f32 {
    (0..rollbacks).fold(1.0, |factor, _| factor / 2.0)
}

/// Minimum agreement of a trained group. From `vote.band_low`, each rollback raises it a third of the way to the
/// highest value with a reward signal.
pub fn gate(config: &RunConfig, rollbacks: u32) -> f32 {
    let all_but_one = 1.0 - 1.0 / config.rollout.group_size as f32;
    let highest = all_but_one.min(config.vote.band_high).max(config.vote.band_low);
    (0..rollbacks).fold(config.vote.band_low, |gate, _| gate + (highest - gate) / 3.0)
}

/// One rollback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    /// The version whose weights are restored.
    pub to: u64,
    /// The steps that the rollback takes up, counted from 0: one step, plus those that were sampled ahead.
    pub steps: Range<u64>,
}

/// A run's rollbacks, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Rollbacks(Vec<Rollback>);

impl Rollbacks {
    /// Collects the rollbacks from all of a run's steps, in order.
    pub fn from_points(points: &[Point]) -> Self {
        let mut all = Self::default();
        (0..).zip(points).filter_map(|(step, p)| Some((step, p.rollback_to?))).for_each(|(step, to)| all.add(step, to));
        all
    }

    pub(super) fn add(&mut self, step: u64, to: u64) {
        match self.0.last_mut() {
            Some(last) if last.steps.end == step => last.steps.end += 1,
            _ => self.0.push(Rollback { to, steps: step..step + 1 }),
        }
    }

    pub fn all(&self) -> &[Rollback] {
        &self.0
    }

    /// The first step after the newest rollback; 0 if there is none.
    pub fn since(&self) -> u64 {
        self.0.last().map_or(0, |last| last.steps.end)
    }

    /// Whether a rollback discarded this version.
    pub(crate) fn abandoned(&self, version: u64) -> bool {
        self.0.iter().any(|rollback| rollback.to < version && version <= rollback.steps.start)
    }

    /// The evaluations of versions that no rollback discarded.
    pub(super) fn standing(&self, probes: &[Probe]) -> Vec<Probe> {
        probes.iter().filter(|probe| !self.abandoned(probe.version)).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Level, Sentinel, assess};

    #[test]
    fn what_was_given_up_is_not_held_against_the_run() {
        let good = Point { groups: Some(128.0), agreement: Some(0.8), answered: Some(1.0), ..Point::default() };
        let bad = Point { answered: Some(0.1), ..good };
        let points =
            [vec![good; 12], vec![bad; 8], vec![Point { rollback_to: Some(10), ..bad }; 2], vec![good; 5]].concat();
        let rollbacks = Rollbacks::from_points(&points);
        assert_eq!(rollbacks.all(), [Rollback { to: 10, steps: 20..22 }]);
        assert_eq!([10, 11, 20, 21].map(|version| rollbacks.abandoned(version)), [false, true, true, false]);

        let probe = |version, greedy| Probe { version, n: 2000.0, greedy, mean: greedy };
        let probes = [probe(0, 0.8), probe(20, 0.1)];
        let config = RunConfig::default();
        let level = |steps: usize| assess(&points[..steps], &probes, &config).level;
        assert!(level(20) >= Level::Collapsing);
        assert_eq!([22, 23, 27].map(level), [Level::Starting, Level::Starting, Level::Healthy]);
        let mut sentinel = Sentinel::default();
        points.iter().for_each(|point| sentinel.add(*point, &probes, &config));
        assert_eq!((sentinel.bad(), sentinel.sound(), sentinel.rollbacks().all()), (None, 10, rollbacks.all()));
    }

    #[test]
    fn a_run_goes_back_to_before_its_fall_unless_it_never_worked() {
        let mut config = RunConfig::default();
        config.checkpoint.every = 10;
        let after = |good: usize| {
            let mut sentinel = Sentinel::default();
            for answered in [vec![1.0; good], vec![0.1; 15]].concat() {
                let point =
                    Point { groups: Some(128.0), agreement: Some(0.8), answered: Some(answered), ..Point::default() };
                sentinel.add(point, &[], &config);
            }
            (sentinel.candidates().to_vec(), sentinel.last_good(), sentinel.incurable(&config))
        };
        assert_eq!(after(45), (vec![20, 30, 40], 30, false));
        assert_eq!(after(8), (vec![0, 10], 0, false));
        assert_eq!(after(0), (vec![0, 10], 0, true));
    }

    #[test]
    fn a_band_that_drops_ever_more_is_a_fall_and_a_lucky_first_step_is_none() {
        let config = RunConfig::default();
        let after = |groups: f64, first: f64, later: f64| {
            let mut sentinel = Sentinel::default();
            for share in [vec![first], vec![later; 30]].concat() {
                let below = Some(share * groups);
                let point = Point { groups: Some(groups), below_band: below, dropped: below, ..Point::default() };
                sentinel.add(point, &[], &config);
            }
            (sentinel.bad().is_some(), sentinel.incurable(&config))
        };
        assert_eq!(after(128.0, 0.6, 0.85), (true, false));
        assert_eq!(after(128.0, 0.95, 0.95), (true, true));
        assert_eq!([after(8.0, 0.25, 0.75), after(32.0, 0.5, 0.72)], [(false, false); 2]);
    }

    #[test]
    fn each_rollback_is_more_careful() {
        assert_eq!([0, 1, 3].map(rate_factor), [1.0, 0.5, 0.125]);
        let gates = |band| {
            let mut config = RunConfig::default();
            config.rollout.group_size = 10;
            (config.vote.band_low, config.vote.band_high) = band;
            [0, 1, 2].map(|n| (100.0 * gate(&config, n)).round())
        };
        assert_eq!(
            [(0.0, 1.0), (0.15, 0.6), (0.95, 1.0)].map(gates),
            [[0.0, 30.0, 50.0], [15.0, 30.0, 40.0], [95.0; 3]]
        );
    }
}
