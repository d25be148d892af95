//! Assesses a run's health as a pure function of its step metrics and held-out evaluations. The dashboard, `status` and
//! reports show the result, with advice that depends on the run's configuration (`advice`). The rules are in `setup`
//! (absolute: can the run learn at all?) and `trend` (relative: has it got worse?); their inputs are in `point`.
//!
//! Absolute rules apply from the first step on, over the newest steps that have [`ENOUGH`] groups. *Failing* means that
//! the run cannot learn as configured: stop it, change the key that the reason names, and start again.
//!
//! - `missing`
//!   - Failing: more than half of the responses have no answer, beyond a standard error.
//!   - Watch: more than half. Neither applies if the user's own code gives the rewards.
//! - `cut_off`
//!   - Failing: more than half are cut off at `rollout.max_new_tokens`, likewise.
//!   - Watch: more than half.
//! - `dropped`
//!   - Failing: more than half of the groups get no reward (too few answers, a tie); if below the band, 9 in 10, or 20
//!     points more than at first and beyond chance.
//!   - Watch: more than half.
//! - `scattered`
//!   - Failing: a group's largest cluster has at most 1.3 votes on average: every response gives a different answer.
//!   - Watch: at most 1.6.
//! - `no_question`
//!   - Failing: half of the prompts or more hold no question.
//! - `set_aside`
//!   - Failing: half of the prompts or more could not be answered.
//! - `one_answer`
//!   - Failing: 95 in 100 groups vote for the same answer, at the start and now, unless pooled pseudo-labels do.
//!   - Watch: 8 in 10.
//! - `unanimous`
//!   - Failing: 95 in 100 groups are unanimous, at the start and now.
//!   - Watch: now.
//! - `nothing_learned`
//!   - Failing: no group of all steps had different rewards.
//!   - Watch: none of the newest steps.
//! - `noise`
//!   - Failing: the policy's token entropy is above 5 nats: its text is random.
//!   - Watch: above 3 nats.
//! - `mismatch`
//!   - Failing: learner and workers differ by 10 nats or more.
//!   - Watch: some groups are beyond `learner.max_mismatch_nats`.
//!
//! Relative rules compare the mean of the first and of the newest [`window`] steps; differences of votes must also be
//! larger than chance explains for the number of groups in these steps.
//!
//! - `accuracy`
//!   - Collapsing: held-out accuracy (greedy or mean) fell by more than 2 points and 2 standard errors.
//!   - Watch: fell by more than 1 point and 1 standard error, or is 0.
//! - `one_answer`
//!   - Collapsing: half of all groups or more vote for one same answer, 30 points more than at the start; or 10 points
//!     more, while agreement rose by 20 points to 90 % or more.
//!   - Watch: 15 points more than at the start, and at least 3 in 10.
//! - `absent_field`, for each field of a schema
//!   - Collapsing: half of its answers or more are null, 30 points more than at the start.
//!   - Watch: 15 points more or fewer than at the start.
//! - `one_value`, likewise
//!   - Collapsing: half of the pairs of images or more get the same value, 30 points more than at the start.
//!   - Watch: 15 points more than at the start.
//! - `valid_json`
//!   - Watch: 5 points fewer responses fit the schema than at the start.
//! - `blind`
//!   - Collapsing: with `rollout.blind_share`: half of the majorities or more are the same without the images, 30
//!     points more than at the start.
//!   - Watch: 15 points more than at the start.
//! - `drift`, which the check of the module `drift` reports
//! - `variety`
//!   - Watch: the groups of a step vote for less than half as many different answers as at the start.
//! - `falling_apart`
//!   - Collapsing: agreement is 20 points below the start and the entropy of votes 0.4 nats above it.
//!   - Watch: agreement is 10 points below the start.
//! - `missing`
//!   - Collapsing: half of all responses or more have no answer, 30 points more than at the start.
//!   - Watch: 10 points more than at the start.
//! - `length`
//!   - Collapsing: responses are shorter than a third of the start, or 30 points more are cut off.
//!   - Watch: shorter than half, or 10 points more are cut off.
//! - `reward`
//!   - Collapsing: the mean reward has lost half of its size at the start, and at least 0.1.
//!   - Watch: a quarter.
//! - `entropy`
//!   - Watch: the policy's token entropy is below a tenth of the start.
//! - `kl`
//!   - Collapsing: above 10 nats.
//!   - Watch: above 1 nat.
//! - `finite`
//!   - Collapsing: a loss or gradient of these steps was not finite.
//!
//! A run is *starting* for its first [`FIRST`] steps, and until both windows hold [`ENOUGH`] groups. Before that, a
//! fifth of the steps is less than one, and chance alone moves the mean vote by more than the 20 points that the rules
//! look for. A rule that fires is still reported at once.

mod advice;
pub mod fields;
mod no_signal;
mod point;
#[cfg(test)]
mod recorded;
mod reward;
pub mod rollback;
mod sentinel;
mod setup;
#[cfg(test)]
mod tests;
mod trend;

use crate::config::RunConfig;
use crate::drift::Drift;
use crate::text::count;
use fields::FieldShares;
pub use no_signal::NoSignal;
pub use point::{Point, Probe};
use point::{groups, mean};
pub use reward::RewardFall;
pub use sentinel::{GRAVE, GRAVE_FOR_FIELDS, Sentinel};
use serde::Serialize;
pub use setup::ANOTHER_MODEL;

/// A run's health level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Too few steps or groups to assess.
    #[default]
    Starting,
    Healthy,
    Watch,
    /// The run was working and is getting worse.
    Collapsing,
    /// The run cannot learn as configured.
    Failing,
}

impl Level {
    /// The level's lowercase name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Watch => "watch",
            Self::Collapsing => "collapsing",
            Self::Failing => "failing",
        }
    }
}

/// A rule that fired.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Reason {
    /// Id of the rule.
    pub rule: &'static str,
    pub level: Level,
    /// The observation with its values, the likely cause, and what to change.
    pub text: String,
    /// Configuration keys to change, the likeliest first.
    pub keys: &'static [&'static str],
}

impl Reason {
    /// Adapts the reason to self-training, replacing rollout settings with the teacher's.
    fn adapt_to_teacher(&mut self) {
        self.text = self.text.replace("rollout.group_size", "teacher.samples");
        self.text = self.text.replace("rollout.temperature", "teacher.temperature");
        if self.keys.contains(&"rollout.group_size") {
            self.keys = &["teacher.samples", "vote.band_low"];
        } else if self.keys.contains(&"rollout.temperature") {
            self.keys = &["teacher.temperature", "data.train"];
        }
    }
}

/// A run's health, with the reasons sorted worst first.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Health {
    pub level: Level,
    /// A one-line summary for users.
    pub line: String,
    pub reasons: Vec<Reason>,
}

impl Health {
    /// Adds the result of the check for drift. It leads unless the run is failing.
    #[must_use]
    pub fn with_drift(mut self, drift: Option<&Drift>) -> Self {
        let Some(reason) = drift.and_then(Drift::to_reason) else { return self };
        if reason.level >= self.level {
            self.level = reason.level;
            self.line.clone_from(&reason.text);
        }
        self.reasons.retain(|other| other.rule != reason.rule);
        let graver = self.reasons.partition_point(|other| other.level > reason.level);
        self.reasons.insert(graver, reason);
        self
    }
}

/// Assumed standard deviation of a per-group metric, used to estimate the noise of its mean.
const SPREAD: f64 = 0.35;
/// Minimum steps before a run is called healthy. With fewer, a fifth of the steps is less than one.
pub const FIRST: usize = 5;
/// Minimum groups in each window before a run is called healthy.
/// With this many, chance moves the means apart by at most 20 points.
pub const ENOUGH: f64 = 25.0;

/// Number of steps per comparison window: a fifth of all steps, from 1 to 10; extended to at most half if that holds
/// too few groups.
pub fn window(points: &[Point]) -> usize {
    let fifth = (points.len() / 5).clamp(1, 10);
    let enough = |w: &usize| ends(points, *w).is_some_and(|(head, tail)| groups(head).min(groups(tail)) >= ENOUGH);
    let votes = points.iter().any(|p| p.groups.is_some());
    let half = (points.len() / 2).max(1);
    if votes { (fifth..=half).find(enough).unwrap_or(half) } else { fifth.min(half) }
}

/// The first and the newest `w` steps.
fn ends(points: &[Point], w: usize) -> Option<(&[Point], &[Point])> {
    points.get(..w).zip(points.get(points.len().checked_sub(w)?..))
}

/// The newest steps, at least `w`, that together hold enough groups; all steps if there are too few groups.
fn recent(points: &[Point], w: usize) -> &[Point] {
    let mut from = points.len().saturating_sub(w);
    while from > 0 && groups(points.get(from..).unwrap_or_default()) < ENOUGH {
        from -= 1;
    }
    points.get(from..).unwrap_or_default()
}

/// Reasons found so far.
#[derive(Debug, Default)]
struct Reasons(Vec<Reason>);

impl Reasons {
    /// Adds a reason unless `level` is `None`.
    fn add(&mut self, rule: &'static str, level: Option<Level>, keys: &'static [&'static str], text: String) {
        if let Some(level) = level {
            self.0.push(Reason { rule, level, text, keys });
        }
    }

    fn has(&self, rule: &str) -> bool {
        self.0.iter().any(|r| r.rule == rule)
    }
}

/// Returns `worse` if `is_worse`, else `Watch` if `is_watch`, else `None`.
fn level(worse: Level, is_worse: bool, is_watch: bool) -> Option<Level> {
    if is_worse {
        Some(worse)
    } else if is_watch {
        Some(Level::Watch)
    } else {
        None
    }
}

fn percent(share: f64) -> String {
    format!("{:.0} %", 100.0 * share)
}

/// Assesses a run's health from all its steps, in order, and its evaluations, in order of version.
/// The advice depends on `config`. After a rollback, only the steps since then count.
pub fn assess(points: &[Point], probes: &[Probe], config: &RunConfig) -> Health {
    assess_with_fields(points, &[], probes, config)
}

/// As [`assess`], with each step's shares by field.
pub fn assess_with_fields(points: &[Point], fields: &[FieldShares], probes: &[Probe], config: &RunConfig) -> Health {
    let rollbacks = rollback::Rollbacks::from_points(points);
    let since = points.get(rollbacks.since() as usize..).unwrap_or_default();
    let fields = fields.get(rollbacks.since() as usize..).unwrap_or_default();
    let mut health = assess_steps(since, fields, &rollbacks.standing(probes), config);
    if let Some(last) = rollbacks.all().last() {
        health.line += &format!(" (since step {} rolled back to version {})", last.steps.end, last.to);
    }
    health
}

/// Assesses a sequence of steps that contains no rollback.
fn assess_steps(points: &[Point], fields: &[FieldShares], probes: &[Probe], config: &RunConfig) -> Health {
    if points.is_empty() {
        return Health { line: "no step is done yet".into(), ..Health::default() };
    }
    let w = window(points);
    let (head, tail) = ends(points, w).unwrap_or((points, points));
    let mut found = Reasons::default();
    fields::judge(head, tail, fields, &mut found);
    trend::judge(head, tail, probes, &mut found);
    reward::judge(points, &mut found);
    trend::blind(head, tail, config.rollout.blind_share.into(), &mut found);
    setup::judge(points, recent(points, w), config, &mut found);
    let mut reasons = found.0;
    if config.objective.distils() {
        // Distillation uses no vote, so unanswered, truncated or identical responses still train.
        // Its KL is to a teacher that sees another augmentation.
        let votes = ["missing", "dropped", "scattered", "unanimous", "nothing_learned", "falling_apart", "one_answer"];
        reasons.retain(|r| !votes.contains(&r.rule) && !["cut_off", "kl", "reward", "variety"].contains(&r.rule));
    }
    let reward = config.rollout.reward.rule();
    if reward.judged.is_some() || reward.between_views {
        // These rewards compare free-form texts, so answers need not agree.
        reasons.retain(|r| !["scattered", "unanimous", "falling_apart", "one_answer", "variety"].contains(&r.rule));
    }
    if config.is_judged_by_function() && probes.first().is_some_and(|start| start.greedy == 0.0) {
        // Only the functions can read these answers.
        reasons.retain(|r| r.rule != "accuracy");
    }
    if config.rewards_by_program() && point::sum(recent(points, w), |point| point.used) > Some(0.0) {
        // The user's code tells the responses apart, whatever Quorum reads in them.
        reasons.retain(|r| !["dropped", "scattered", "unanimous"].contains(&r.rule));
        for reason in
            reasons.iter_mut().filter(|r| r.level == Level::Failing && ["cut_off", "one_answer"].contains(&r.rule))
        {
            reason.level = Level::Watch;
        }
    }
    if config.imitates() {
        // Self-training learns from unanimous teacher votes like any others.
        reasons.retain(|r| r.rule != "unanimous");
        reasons.iter_mut().for_each(Reason::adapt_to_teacher);
    }
    reasons.sort_by_key(|r| std::cmp::Reverse(r.level));
    let good = good_news(head, tail, config);
    let (level, line) = match reasons.first() {
        Some(first) => (first.level, first.text.clone()),
        None if is_early(points, head, tail) => (Level::Starting, early(points, good)),
        None => (Level::Healthy, good.unwrap_or_else(|| "all metrics are in their usual range".into())),
    };
    Health { level, line, reasons }
}

fn is_early(points: &[Point], head: &[Point], tail: &[Point]) -> bool {
    let votes = points.iter().any(|p| p.groups.is_some());
    points.len() < FIRST || (votes && groups(head).min(groups(tail)) < ENOUGH)
}

fn early(points: &[Point], summary: Option<String>) -> String {
    let steps = count(points.len() as u64, "step");
    let of = match groups(points) {
        0.0 => String::new(),
        groups => format!(" with {}", count(groups as u64, "group")),
    };
    let summary = summary.map(|f| format!(": {f}")).unwrap_or_default();
    format!("too early to judge after {steps}{of}{summary}")
}

/// Summarises the change in agreement in one line. Accuracy is reported with the run's outcome instead.
fn good_news(head: &[Point], tail: &[Point], config: &RunConfig) -> Option<String> {
    // In self-training, the votes were cast beforehand and say nothing about the steps.
    match trend::pair(head, tail, |p| p.agreement).filter(|_| !config.imitates()) {
        Some((a, b)) => Some(format!("agreement {} → {}", percent(a), percent(b))),
        None => mean(tail, |p| p.length).map(|length| format!("responses of {length:.0} tokens")),
    }
}
