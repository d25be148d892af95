//! The rules for a model that writes an object. One of its fields can collapse while whole objects still differ.

use super::point::{Point, groups};
use super::trend::{SLOWER, pair};
use super::{Level, Reasons, level, percent};
use crate::text::count;
use serde_json::Value;
use std::collections::BTreeMap;

/// In metrics.jsonl, before a field's name: the share of its answers that are null, or an empty list.
pub const ABSENT_BY_FIELD: &str = "absent_by_field/";
/// Likewise, how often two responses to different images have the same value.
pub const ALIKE_BY_FIELD: &str = "alike_by_field/";
/// The ids of these rules.
pub const FIELD_RULES: [&str; 3] = ["absent_field", "one_value", "valid_json"];

/// Many fields are looked at after every step, so two standard errors would often be reached by chance.
const STANDARD_ERRORS: f64 = 3.0;
const NOTABLE_CHANGE: f64 = 0.15;
/// A smaller change is notable if the share has grown or shrunk by this factor. A value that is sampled in a quarter
/// of the responses makes only 6 % of the pairs alike, yet it can be the greedy answer for every image.
const NOTABLE_FACTOR: f64 = 3.0;
const SMALLEST_NOTABLE_CHANGE: f64 = 0.05;
const GRAVE_CHANGE: f64 = 0.3;
const NOTABLE_LOSS_OF_FORMAT: f64 = 0.05;
/// Fewer steps do not show how much a share varies.
const MIN_STEPS: f64 = 4.0;
const MAX_NAMED: usize = 8;

/// One step's shares by field, under their names in metrics.jsonl.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct FieldShares(Vec<(String, f64)>);

impl FieldShares {
    pub fn from_metrics(metrics: &Value) -> Self {
        let all = metrics.as_object().into_iter().flatten();
        let own = all.filter(|(name, _)| name.starts_with(ABSENT_BY_FIELD) || name.starts_with(ALIKE_BY_FIELD));
        Self(own.filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))).collect())
    }
}

/// The mean of a share over some steps.
#[derive(Clone, Copy, Default)]
struct MeasuredShare {
    share: f64,
    groups: f64,
    steps: f64,
    /// The sum of the steps' squared deviations from the mean, each weighted by its groups.
    squared_deviations: f64,
}

impl MeasuredShare {
    fn add_step(&mut self, share: f64, groups: f64) {
        let deviation = share - self.share;
        self.steps += 1.0;
        self.groups += groups;
        self.share += deviation * (groups / self.groups);
        self.squared_deviations += groups * deviation * (share - self.share);
    }

    /// The variance of the mean, from the scatter of the steps. It is raised for a small sample, so that three standard
    /// errors are about as rare as Student's t makes them.
    fn estimate_variance(self) -> f64 {
        if self.steps < MIN_STEPS {
            return f64::INFINITY;
        }
        let degrees_of_freedom = self.steps - 1.0;
        let caution = (1.0 + 3.0 / degrees_of_freedom).powi(2);
        caution * self.squared_deviations / degrees_of_freedom / self.groups
    }
}

/// A share at the start and now.
#[derive(Clone, Copy)]
struct ShareChange {
    start: MeasuredShare,
    now: MeasuredShare,
}

impl ShareChange {
    /// The change, or 0 if chance explains it. At worst, the responses of one group count as one. Guesses are
    /// independent of each other, so their steps scatter much less than that.
    fn measure_rise(self, standard_errors: f64) -> f64 {
        let rise = self.now.share - self.start.share;
        let mean = self.start.share.midpoint(self.now.share);
        let at_worst = mean * (1.0 - mean) * (1.0 / self.start.groups + 1.0 / self.now.groups);
        let observed = self.start.estimate_variance() + self.now.estimate_variance();
        if rise.abs() >= standard_errors * at_worst.min(observed).sqrt() { rise } else { 0.0 }
    }

    fn judge_rise(self) -> Option<Level> {
        let rise = self.measure_rise(STANDARD_ERRORS);
        let has_multiplied = self.now.share >= NOTABLE_FACTOR * self.start.share;
        let notable = if has_multiplied { SMALLEST_NOTABLE_CHANGE } else { NOTABLE_CHANGE };
        level(Level::Collapsing, rise >= GRAVE_CHANGE && self.now.share >= 0.5, rise >= notable)
    }

    fn judge_fall(self) -> Option<Level> {
        let reversed = Self { start: self.now, now: self.start };
        reversed.judge_rise().and(Some(Level::Watch))
    }
}

struct FieldRule {
    id: &'static str,
    metric: &'static str,
    judge: fn(ShareChange) -> Option<Level>,
    finding: &'static str,
    /// What the share is of.
    whole: &'static str,
}

const RULES: [FieldRule; 3] = [
    FieldRule {
        id: "absent_field",
        metric: ABSENT_BY_FIELD,
        judge: ShareChange::judge_rise,
        finding: "the model is learning to leave out",
        whole: "the responses",
    },
    FieldRule {
        id: "one_value",
        metric: ALIKE_BY_FIELD,
        judge: ShareChange::judge_rise,
        finding: "different images are getting the same value for",
        whole: "the pairs of images",
    },
    FieldRule {
        id: "absent_field",
        metric: ABSENT_BY_FIELD,
        judge: ShareChange::judge_fall,
        finding: "the model may be inventing values, as it less often leaves out",
        whole: "the responses",
    },
];

/// Compares the newest steps (`tail`) with the first (`head`). `fields` has the shares of all steps, or of none.
pub(super) fn judge(head: &[Point], tail: &[Point], fields: &[FieldShares], found: &mut Reasons) {
    let at_start = average_shares(head.iter().zip(fields));
    let at_end = average_shares(tail.iter().rev().zip(fields.iter().rev()));
    for rule in RULES {
        let mut changed = Vec::new();
        for (metric, &start) in &at_start {
            if let Some(name) = metric.strip_prefix(rule.metric)
                && let Some(&now) = at_end.get(metric)
                && let Some(level) = (rule.judge)(ShareChange { start, now })
            {
                let shares = format!("{} of {}, {} at the start", percent(now.share), rule.whole, percent(start.share));
                changed.push((level, format!("`{name}` ({shares})")));
            }
        }
        changed.sort_by_key(|(level, _)| std::cmp::Reverse(*level));
        let named = Vec::from_iter(changed.iter().take(MAX_NAMED).map(|(_, text)| text.as_str()));
        let mut text = format!("{} {}", rule.finding, named.join(", "));
        if changed.len() > MAX_NAMED {
            text += &format!(" and {}", count((changed.len() - MAX_NAMED) as u64, "other field"));
        }
        found.add(rule.id, changed.first().map(|(level, _)| *level), SLOWER, text);
    }
    judge_format(head, tail, found);
}

fn average_shares<'a>(steps: impl Iterator<Item = (&'a Point, &'a FieldShares)>) -> BTreeMap<&'a str, MeasuredShare> {
    let mut means = BTreeMap::<&str, MeasuredShare>::new();
    for (point, fields) in steps {
        let Some(groups) = point.groups else { continue };
        for (metric, share) in &fields.0 {
            means.entry(metric).or_default().add_step(*share, groups);
        }
    }
    means
}

fn judge_format(head: &[Point], tail: &[Point], found: &mut Reasons) {
    let Some((start, now)) = pair(head, tail, |point| point.valid) else { return };
    let change = ShareChange {
        start: MeasuredShare { share: start, groups: groups(head), ..MeasuredShare::default() },
        now: MeasuredShare { share: now, groups: groups(tail), ..MeasuredShare::default() },
    };
    let has_fallen = change.measure_rise(2.0) <= -NOTABLE_LOSS_OF_FORMAT;
    let text = format!("valid JSON has fallen from {} to {} of the sampled responses", percent(start), percent(now));
    found.add("valid_json", has_fallen.then_some(Level::Watch), SLOWER, text);
}
