//! Is a run healthy? One pure function of the figures of its steps and its held-out evaluations, shown by the page, `status` and reports. Its advice
//! follows the run's configuration (`advice`).
//! What the rules are is in `setup` (absolute: does it work at all?) and `trend` (relative: has it changed?); what they look at, in `point`.
//!
//! Absolute rules hold from the first step on, over the newest steps that have [`ENOUGH`] groups. *Failing* means that the run as it is set
//! up cannot learn: stop, change the key that the reason names, start again.
//!
//! | id | failing | watch |
//! |---|---|---|
//! | `missing` | more than half of the responses have no answer, beyond a standard error | more than half |
//! | `cut_off` | more than half are cut off at `rollout.max_new_tokens`, likewise | more than half |
//! | `dropped` | more than half of the groups pay nobody: too few answers, a tie; below the band 9 in 10, or 20 points more than at first and beyond chance | more than half |
//! | `scattered` | agreement is within 1.3 votes of a group: every response says something else | within 1.6 |
//! | `no_question` | half of the prompts or more hold no question | |
//! | `set_aside` | half of the prompts or more could not be answered | |
//! | `one_answer` | 95 in 100 groups vote for one same answer, at the start and now | 8 in 10 |
//! | `unanimous` | 95 in 100 groups agree whole, at the start and now | now |
//! | `nothing_learned` | no group of all steps had different rewards | none of the newest steps |
//! | `noise` | the policy's token entropy is above 5 nats: its text is random | above 3 nats |
//! | `mismatch` | learner and workers differ by 10 nats or more | some groups are beyond `learner.max_mismatch_nats` |
//!
//! Relative rules compare the mean of the first and of the newest [`window`] steps; differences of votes must also be larger than chance
//! explains for the number of groups in these steps.
//!
//! | id | collapsing | watch |
//! |---|---|---|
//! | `accuracy` | held-out accuracy (greedy or mean) fell by more than 2 points and 2 standard errors | fell by more than 1 point and 1 standard error, or is 0 |
//! | `one_answer` | half of all groups or more vote for one same answer, 30 points more than at the start; or 10 points more, while agreement rose by 20 points to 90 % or more | 15 points more than at the start, and at least 3 in 10 |
//! | `blind` | with `rollout.blind_share`: half of the majorities or more are the same without the images, 30 points more than at the start | 15 points more than at the start |
//! | `drift` | with `rollout.anchor_share`: 20 points fewer of the start model's clear majorities stand than at the start (taken as 75 % at least), and 3 standard errors | 10 points and 2 standard errors; neither where labels, a program or another run teach |
//! | `variety` | | the groups of a step vote for less than half as many different answers as at the start |
//! | `falling_apart` | agreement is 20 points below the start and the entropy of votes 0.4 nats above it | agreement is 10 points below the start |
//! | `missing` | half of all responses or more have no answer, 30 points more than at the start | 10 points more than at the start |
//! | `length` | responses are shorter than a third of the start, or 30 points more are cut off | shorter than half, or 10 points more are cut off |
//! | `entropy` | | the policy's token entropy is below a tenth of the start |
//! | `kl` | above 10 nats | above 1 nat |
//! | `finite` | a loss or gradient of these steps was not finite | |
//!
//! A run is *starting* for its first [`FIRST`] steps, and until both ends of it hold [`ENOUGH`] groups: before that, a fifth of the steps is
//! less than one, and chance alone moves the mean of votes by more than the 20 points that the rules look for. A rule that fires is told at once.

mod advice;
mod point;
#[cfg(test)]
mod recorded;
pub mod rollback;
mod sentinel;
mod setup;
#[cfg(test)]
mod tests;
mod trend;

use crate::config::RunConfig;
use crate::words::count;
pub use point::{Point, Probe};
use point::{groups, mean};
pub use sentinel::{GRAVE, Sentinel};
use serde::Serialize;
pub use setup::ANOTHER_MODEL;

/// How a run is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Too few steps or groups to say.
    #[default]
    Starting,
    Healthy,
    Watch,
    /// It worked, and gets worse.
    Collapsing,
    /// It cannot learn as it is set up.
    Failing,
}

impl Level {
    /// In one word.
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
    /// What was seen, with figures, its likely cause, and what to change.
    pub text: String,
    /// Configuration keys to change, the likeliest first.
    pub keys: &'static [&'static str],
}

impl Reason {
    /// The same where a teacher alone answers: its settings take the place of those of rollouts.
    fn of_teacher(&mut self) {
        self.text = self.text.replace("rollout.group_size", "teacher.samples");
        self.text = self.text.replace("rollout.temperature", "teacher.temperature");
        if self.keys.contains(&"rollout.group_size") {
            self.keys = &["teacher.samples", "vote.band_low"];
        } else if self.keys.contains(&"rollout.temperature") {
            self.keys = &["teacher.temperature", "data.train"];
        }
    }
}

/// The verdict with its reasons, the worst first.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Verdict {
    pub level: Level,
    /// One line for people.
    pub line: String,
    pub reasons: Vec<Reason>,
}

/// Standard deviation of a group's figure, taken for the noise of a mean.
const SPREAD: f64 = 0.35;
/// Steps before a run is called healthy: of fewer, a fifth is less than one.
pub const FIRST: usize = 5;
/// Groups at both ends of a run before it is called healthy: of these the means differ by at most 20 points by chance.
pub const ENOUGH: f64 = 25.0;

/// Steps whose mean is compared: a fifth of those done, 1 to 10; more, up to half, where steps are so small that these hold too few groups.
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

/// The newest steps that hold enough groups, at least `w`; all, if they do not.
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
    /// Adds a reason unless `level` is none.
    fn add(&mut self, rule: &'static str, level: Option<Level>, keys: &'static [&'static str], text: String) {
        if let Some(level) = level {
            self.0.push(Reason { rule, level, text, keys });
        }
    }

    fn has(&self, rule: &str) -> bool {
        self.0.iter().any(|r| r.rule == rule)
    }
}

/// The worse level whose condition holds.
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

/// Judges a run from all its steps in order and its evaluations in order of version; what it advises follows the run's configuration.
/// After a rollback the steps since then count.
pub fn verdict(points: &[Point], probes: &[Probe], config: &RunConfig) -> Verdict {
    let rollbacks = rollback::Rollbacks::of(points);
    let since = points.get(rollbacks.since() as usize..).unwrap_or_default();
    let mut verdict = of_stretch(since, &rollbacks.standing(probes), config);
    if let Some(last) = rollbacks.all().last() {
        verdict.line += &format!(" (since step {} rolled back to version {})", last.steps.end, last.to);
    }
    verdict
}

/// Judges steps without a rollback among them.
fn of_stretch(points: &[Point], probes: &[Probe], config: &RunConfig) -> Verdict {
    if points.is_empty() {
        return Verdict { line: "no step is done yet".into(), ..Verdict::default() };
    }
    let w = window(points);
    let (head, tail) = ends(points, w).unwrap_or((points, points));
    let mut found = Reasons::default();
    trend::judge(head, tail, probes, &mut found);
    trend::blind(head, tail, config.rollout.blind_share.into(), &mut found);
    trend::drift(head, tail, config, &mut found);
    setup::judge(points, recent(points, w), config, &mut found);
    let mut reasons = found.0;
    if config.objective.distils() {
        // Nobody is paid by a vote: responses without an answer, cut off or all alike, teach as well. The KL is that to a teacher with another look.
        let votes = ["missing", "dropped", "scattered", "unanimous", "nothing_learned", "falling_apart", "one_answer"];
        reasons.retain(|r| !votes.contains(&r.rule) && !["cut_off", "kl", "variety"].contains(&r.rule));
    }
    let reward = config.rollout.reward.rule();
    if reward.judged.is_some() || reward.between_views {
        // Texts differ, and no answer of theirs has to agree with another.
        reasons.retain(|r| !["scattered", "unanimous", "falling_apart", "one_answer", "variety"].contains(&r.rule));
    }
    if config.imitates() {
        // What a teacher agrees on whole is learned like anything else.
        reasons.retain(|r| r.rule != "unanimous");
        reasons.iter_mut().for_each(Reason::of_teacher);
    }
    reasons.sort_by_key(|r| std::cmp::Reverse(r.level));
    let good = good_news(head, tail, config);
    let (level, line) = match reasons.first() {
        Some(first) => (first.level, first.text.clone()),
        None if is_early(points, head, tail) => (Level::Starting, early(points, good)),
        None => (Level::Healthy, good.unwrap_or_else(|| "all metrics are in their usual range".into())),
    };
    Verdict { level, line, reasons }
}

fn is_early(points: &[Point], head: &[Point], tail: &[Point]) -> bool {
    let votes = points.iter().any(|p| p.groups.is_some());
    points.len() < FIRST || (votes && groups(head).min(groups(tail)) < ENOUGH)
}

fn early(points: &[Point], figures: Option<String>) -> String {
    let steps = count(points.len() as u64, "step");
    let of = match groups(points) {
        0.0 => String::new(),
        groups => format!(" with {}", count(groups as u64, "group")),
    };
    let figures = figures.map(|f| format!(": {f}")).unwrap_or_default();
    format!("too early to judge after {steps}{of}{figures}")
}

/// How agreement went, in one line. Accuracy is the outcome's business.
fn good_news(head: &[Point], tail: &[Point], config: &RunConfig) -> Option<String> {
    let whose = if config.imitates() { "the teacher's agreement" } else { "agreement" };
    match trend::pair(head, tail, |p| p.agreement) {
        Some((a, b)) => Some(format!("{whose} {} → {}", percent(a), percent(b))),
        None => mean(tail, |p| p.length).map(|length| format!("responses of {length:.0} tokens")),
    }
}
