//! Follows a run step by step to detect a lasting collapse and the last healthy step. It depends only on the steps, so
//! a resumed run trips at the same step as an uninterrupted one. The coordinator decides how to react.

use super::fields::FieldShares;
use super::point::{Point, Probe, groups, mean};
use super::rollback::Rollbacks;
use super::setup::ANOTHER_MODEL;
use super::trend::FAR;
use super::{Level, NoSignal, Reason, RewardFall, SPREAD, assess_steps, ends, is_early, window};
use crate::config::RunConfig;

/// Rules that can report a run as collapsing or failing.
pub const GRAVE: [&str; 19] = [
    "accuracy",
    "blind",
    "cut_off",
    "drift",
    "dropped",
    "falling_apart",
    "finite",
    "kl",
    "length",
    "mismatch",
    "missing",
    "no_question",
    "noise",
    "nothing_learned",
    "one_answer",
    "reward",
    "scattered",
    "set_aside",
    "unanimous",
];

/// The same for the fields of a schema.
pub const GRAVE_FOR_FIELDS: [&str; 2] = ["absent_field", "one_value"];

/// Shares that are high in a healthy run. However a run collapses, one of them falls before its health level turns bad.
const SIGNS: [fn(&Point) -> Option<f64>; 3] = [|p| p.agreement, |p| p.answered, |p| Some(1.0 - p.common_answer?)];
/// Rules that, at any level, signal a decline that `SIGNS` may miss.
const TURNS: [&str; 7] = ["absent_field", "accuracy", "blind", "kl", "length", "one_value", "reward"];
/// A fall from the best value of up to this size is ignored.
const SLIGHT: f64 = 0.05;

/// Number of steps averaged when locating the start of a fall.
pub(super) const FEW: usize = 3;

/// Tracks a run's health across steps.
#[derive(Debug, Clone, Default)]
pub struct Sentinel {
    rollbacks: Rollbacks,
    /// Steps of the checkpoints that a rollback may choose, ascending: the last two good ones, and the next that may
    /// become good. 0 is the start model.
    candidates: Vec<u64>,
    /// The steps since the newest rollback. The fields below refer to these steps.
    points: Vec<Point>,
    fields: Vec<FieldShares>,
    /// Number of consecutive bad steps up to now.
    held: u32,
    reason: Option<Reason>,
    sound: u64,
    /// The best mean so far of each of `SIGNS`, with the number of groups behind it.
    best: [Option<(f64, f64)>; SIGNS.len()],
}

impl Sentinel {
    /// Adds a committed step. `probes` holds the evaluations that were complete when its groups were sampled, in order
    /// of version.
    pub fn add(&mut self, point: Point, probes: &[Probe], config: &RunConfig) {
        self.add_with_fields(point, FieldShares::default(), probes, config);
    }

    /// As [`Self::add`], with the step's shares by field.
    pub fn add_with_fields(&mut self, point: Point, fields: FieldShares, probes: &[Probe], config: &RunConfig) {
        if let Some(to) = point.rollback_to {
            let mut rollbacks = std::mem::take(&mut self.rollbacks);
            rollbacks.add(rollbacks.since() + self.points.len() as u64, to);
            *self = Self { rollbacks, candidates: vec![to], ..Self::default() };
            return;
        }
        self.fields.push(fields);
        self.judge(point, probes, config);
        if self.rollbacks.all().is_empty() {
            self.choose_candidates(config.checkpoint.every);
        }
    }

    fn choose_candidates(&mut self, every: u64) {
        let version = self.points.len() as u64;
        self.candidates.extend((version == 1).then_some(0));
        self.candidates.extend(version.is_multiple_of(every).then_some(version));
        let good = self.candidates.partition_point(|steps| *steps <= self.sound);
        self.candidates.truncate(good + 1);
        self.candidates.drain(..good.saturating_sub(2));
    }

    fn judge(&mut self, point: Point, probes: &[Probe], config: &RunConfig) {
        self.points.push(point);
        let points = &self.points;
        let w = window(points);
        let (head, tail) = ends(points, w).unwrap_or((points, points));
        if is_early(points, head, tail) {
            self.held = 0;
            self.reason = None;
            return;
        }
        let reasons = assess_steps(points, &self.fields, &self.rollbacks.standing(probes), config).reasons;
        let turned = fell(&mut self.best, tail) || reasons.iter().any(|r| TURNS.contains(&r.rule));
        self.reason = reasons.into_iter().find(|r| r.level >= Level::Collapsing && lasts(r.rule, &point));
        self.held = if self.reason.is_some() { self.held.saturating_add(1) } else { 0 };
        if self.reason.is_none() && !turned {
            self.sound = self.sound.max((points.len() - w) as u64);
        }
    }

    /// For how many steps the run has been collapsing or failing, with the newest reason; `None` if it is neither.
    pub fn bad(&self) -> Option<(u32, &Reason)> {
        self.reason.as_ref().map(|reason| (self.held, reason))
    }

    /// Number of steps known to be healthy: those before the newest window whose metrics were still at their best; 0 if
    /// none. Once the run is collapsing or failing, the size of the fall in `SIGNS` is used to locate its start more
    /// precisely.
    pub fn sound(&self) -> u64 {
        // At half the learning rate a second decline is too slow to locate, so no step after a rollback counts as
        // healthy.
        if let Some(last) = self.rollbacks.all().last() {
            return last.to;
        }
        if self.reason.is_none() { self.sound } else { self.sound.min(self.turn()) }
    }

    /// Steps of the checkpoints that must be kept for a future rollback.
    pub fn candidates(&self) -> &[u64] {
        &self.candidates
    }

    /// The checkpoint that a rollback would choose now; the oldest candidate if a slow decline began before all of
    /// them.
    pub fn last_good(&self) -> u64 {
        let sound = self.sound();
        self.candidates.iter().rfind(|steps| **steps <= sound).or(self.candidates.first()).copied().unwrap_or(0)
    }

    /// Whether the run is failing by a rule that already fired at its first step, so that a rollback would not help.
    pub fn incurable(&self, config: &RunConfig) -> bool {
        let Some(reason) = self.reason.as_ref().filter(|r| r.level == Level::Failing) else { return false };
        let first = assess_steps(self.points.get(..1).unwrap_or_default(), &[], &[], config).reasons;
        // The agreement band may drop most groups even in a healthy run.
        first.iter().any(|r| r.rule == reason.rule && (r.rule != "dropped" || r.level == Level::Failing))
    }

    /// Why the steps so far show a collapse, however few they are.
    pub fn find_collapse(&self, config: &RunConfig) -> Option<Reason> {
        let reasons = assess_steps(&self.points, &self.fields, &[], config).reasons;
        reasons.into_iter().find(|reason| reason.level == Level::Collapsing)
    }

    /// Whether no step has had anything to train on. Distillation needs no rewards that differ.
    pub fn has_learned_nothing(&self, config: &RunConfig) -> bool {
        !config.objective.distils() && NoSignal::find(&self.points, config).is_some()
    }

    /// Whether the reward has fallen since the start, by more than chance explains.
    pub fn has_lost_reward(&self) -> bool {
        RewardFall::find(&self.points).is_some()
    }

    /// The rollbacks so far.
    pub fn rollbacks(&self) -> &Rollbacks {
        &self.rollbacks
    }

    /// The last step at which every sign that has since fallen far was still near its best, within a tenth of its fall.
    fn turn(&self) -> u64 {
        let points = &self.points;
        let (_, now) = ends(points, window(points)).unwrap_or_default();
        let held = |metric: &dyn Fn(&[Point]) -> Option<f64>, best: f64| {
            let now = metric(now)?;
            let limit = best - (best - now) / 10.0;
            let good = |end: &usize| {
                let few = points.get(end.saturating_sub(FEW)..*end).unwrap_or_default();
                metric(few).is_some_and(|value| value >= limit)
            };
            (best - now > 2.0 * SLIGHT).then(|| (1..=points.len()).rev().find(good).unwrap_or(0) as u64)
        };
        let signs = SIGNS.iter().zip(self.best).filter_map(|(sign, best)| held(&|steps| mean(steps, sign), best?.0));
        signs.chain(RewardFall::find(points).map(|fall| fall.sound_steps)).min().unwrap_or(u64::MAX)
    }
}

/// Whether any of `SIGNS` is below its best by more than chance explains. Also updates `best`.
fn fell(best: &mut [Option<(f64, f64)>], tail: &[Point]) -> bool {
    let n = groups(tail).max(1.0);
    let mut fell = false;
    for (best, sign) in best.iter_mut().zip(SIGNS) {
        let Some(now) = mean(tail, sign) else { continue };
        match *best {
            Some((then, of)) if now < then => {
                let chance = 2.0 * SPREAD * (1.0 / n + 1.0 / of).sqrt();
                fell |= then - now > chance.max(SLIGHT);
            }
            _ => *best = Some((now, n)),
        }
    }
    fell
}

/// Whether the newest step also violates `rule`.
/// One outlier in an unbounded metric can dominate a window's mean, which is not a collapse.
fn lasts(rule: &str, newest: &Point) -> bool {
    match rule {
        "finite" => newest.nonfinite.is_some_and(|batches| batches > 0.0),
        "kl" => newest.kl.is_some_and(|nats| nats > FAR),
        "mismatch" => newest.mismatch.is_some_and(|nats| nats >= ANOTHER_MODEL),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::super::recorded::{DocumentedRun, curve, documented, hard, votes};
    use super::super::tests::{line, nothing_answered, start, with};
    use super::*;
    use crate::config::SentinelSection;

    /// Returns the step and rule at which a run trips with the default `sentinel.patience`, if it does, and the last
    /// healthy step.
    fn follow(points: &[Point], probes: &[Probe]) -> (Option<(usize, &'static str)>, u64) {
        let config = RunConfig::default();
        let patience = SentinelSection::default().patience;
        let mut sentinel = Sentinel::default();
        for (i, point) in points.iter().enumerate() {
            sentinel.add(*point, probes, &config);
            if let Some((_, reason)) = sentinel.bad().filter(|(held, _)| *held == patience) {
                assert!(GRAVE.contains(&reason.rule), "{}", reason.rule);
                return (Some((i + 1, reason.rule)), sentinel.sound());
            }
        }
        (None, sentinel.sound())
    }

    #[test]
    fn the_documented_runs_trip_if_they_collapsed() {
        for DocumentedRun { name, points, level, .. } in documented() {
            let (trip, sound) = follow(&points, &[]);
            match name {
                // Votes for one answer from step 7 on.
                "greedy" => assert!(matches!(trip, Some((16..=26, "one_answer"))) && sound <= 10, "{trip:?} {sound}"),
                // Worse from its first step on, and slowly.
                "random" => {
                    assert!(matches!(trip, Some((40..=52, "falling_apart"))) && sound <= 20, "{trip:?} {sound}")
                }
                _ => assert!(trip.is_none() && level == Level::Healthy, "{name}: {trip:?}"),
            }
        }
    }

    #[test]
    fn agreement_on_what_to_say_whatever_is_asked_trips_early() {
        let (trip, sound) = follow(&hard(), &[]);
        // A quarter of the accuracy was lost after ten steps, so that checkpoint must not count as healthy.
        assert!(matches!(trip, Some((22..=28, "one_answer"))), "{trip:?} {sound}");
        assert!(sound < 10, "{trip:?} {sound}");
    }

    #[test]
    fn a_collapse_in_the_middle_trips_within_a_fifth_of_the_run_and_what_was_before_is_known() {
        let a = votes(128.0, [0.74, 0.65, 0.27, 0.24, 0.12], 0.05, Some(0.0));
        let peak = votes(128.0, [0.87, 0.29, 0.53, 0.10, 0.11], 0.015, Some(0.04));
        let one_answer = votes(128.0, [1.0, 0.0, 1.0, 0.0, 0.63], 0.001, Some(0.04));
        let apart = votes(128.0, [0.48, 1.25, 0.05, 0.4, 0.16], 0.1, Some(0.16));
        for (end, rule) in [(one_answer, "one_answer"), (apart, "falling_apart")] {
            for steps in [5, 10, 20] {
                let points =
                    curve(&[(0, a.clone()), (60, peak.clone()), (60 + steps, end.clone()), (140, end.clone())]);
                let (trip, sound) = follow(&points, &[]);
                let (at, why) = trip.unwrap();
                assert!(why == rule, "{rule} within {steps} steps: {trip:?}");
                assert!(at <= 60 + 140 / 5, "{rule} within {steps} steps: {trip:?}");
                assert!((45..=60).contains(&sound), "{rule} within {steps} steps: sound until {sound}");
            }
        }
    }

    #[test]
    fn a_program_needs_no_answers_that_quorum_can_read_but_it_needs_rewards_that_differ() {
        let mut config = RunConfig::default();
        config.rollout.reward = crate::reward::RewardSource::Function;
        let trip = |used: f64| {
            let unread = Point { groups: Some(32.0), answered: Some(0.0), used: Some(used), ..Point::default() };
            let mut sentinel = Sentinel::default();
            (0..12).for_each(|_| sentinel.add(unread, &[], &config));
            (sentinel.bad().map(|(_, reason)| reason.rule), sentinel.has_learned_nothing(&config))
        };
        assert_eq!(trip(20.0), (None, false));
        assert_eq!(trip(0.0), (Some("nothing_learned"), true));
    }

    #[test]
    fn one_wild_step_is_no_collapse_and_many_are() {
        let healthy = line(60, &start(), &start());
        assert_eq!(follow(&healthy, &[]), (None, 50));
        let mut wild = healthy.clone();
        wild[30].nonfinite = Some(1.0);
        wild[30].kl = Some(900.0);
        wild[30].mismatch = Some(40.0);
        assert_eq!(follow(&wild, &[]).0, None);
        let mut broken = healthy;
        broken[30..].iter_mut().for_each(|p| p.nonfinite = Some(1.0));
        assert_eq!(follow(&broken, &[]).0, Some((35, "finite")));
    }

    #[test]
    fn the_starting_phase_does_not_count_and_labels_do_where_there_are_some() {
        let silent = with(nothing_answered());
        // The first four steps are the starting phase; the fifth is the first of five bad steps.
        assert_eq!(follow(&line(20, &silent, &silent), &[]), (Some((9, "missing")), 0));
        let probe = |greedy: f64| Probe { version: 0, n: 2000.0, greedy, mean: greedy };
        let healthy = line(20, &start(), &start());
        assert_eq!(follow(&healthy, &[probe(0.8), probe(0.6)]), (Some((9, "accuracy")), 0));
        assert_eq!(follow(&healthy, &[probe(0.6), probe(0.8)]).0, None);
    }
}
