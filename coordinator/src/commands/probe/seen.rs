//! What the rehearsal's ledger says, judged.

use super::rehearsal::Rehearsal;
use crate::ledger::Browser;
use crate::questions::pay::{Use, use_of};
use crate::record::step_metrics::{self, Responses};
use crate::rundir::LEDGER;
use anyhow::{Context, anyhow, ensure};
use prost::Message;
use quorum_core::answer::canonical_in;
use quorum_core::group::Group;
use quorum_core::probe::{Forecast, Outlook, Sampled, forecast};
use quorum_core::verdict::{Level, Point, Reason};
use quorum_proto::v1;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// Fewest labelled majorities that give a reason.
const LABELLED: usize = 8;

/// The result, as it is printed.
#[derive(Debug, Serialize)]
pub(super) struct Seen {
    #[serde(flatten)]
    pub forecast: Forecast,
    pub group_size: u32,
    /// Share of majorities in groups that teach that are right, where labels are known.
    pub right: Option<f64>,
    /// Of a run on all of the data.
    pub steps: u64,
    pub prompts_per_step: u32,
    /// What it would take here, without evaluation.
    pub seconds: f64,
}

pub(super) fn read(run_dir: &Path, rehearsal: &Rehearsal) -> anyhow::Result<Seen> {
    let browser = Browser::new(&run_dir.join(LEDGER));
    let (mut seen, mut blind) = (BTreeMap::new(), BTreeMap::new());
    for step in 0..rehearsal.steps() {
        for row in browser.whole_groups(step)? {
            let body = row.body.context("the rehearsal's ledger lacks its responses")?;
            let group = Group::try_from(v1::GroupMsg::decode(&*body)?).map_err(|e| anyhow!("{e}"))?;
            let asked = usize::try_from(row.prompt).ok().and_then(|row| rehearsal.asked.get(row));
            let asked =
                asked.with_context(|| format!("the rehearsal asked row {}, which it does not have", row.prompt))?;
            let of = if asked.blind { &mut blind } else { &mut seen };
            of.entry(asked.question).or_insert((group, asked.label.as_deref()));
        }
    }
    let timings = browser.steps(0, 1)?.pop().context("the rehearsal has learned no step")?.timings;
    let timings: Value = serde_json::from_str(&timings)?;
    let part = |key: &str| timings.get(key).and_then(Value::as_f64).unwrap_or(0.0);
    let real = &rehearsal.real;
    let part_of = |key: &str| part(key) / f64::from(rehearsal.config.rollout.prompts_per_step);
    let (steps, prompts_per_step) = (real.run.steps, real.rollout.prompts_per_step);
    let trained = f64::from(prompts_per_step) * steps as f64;
    let (sampling, training) = (part_of("sample_seconds"), part_of("train_seconds"));
    let seconds = match real.imitates() {
        // Each generation answers what is trained until the next; of a group one response is learned.
        true => {
            let asked: u64 = real.lessons().into_iter().map(|s| (s.end - s.start) * u64::from(prompts_per_step)).sum();
            let asked = asked.min(real.lessons().len() as u64 * rehearsal.questions);
            sampling * asked as f64 + training / f64::from(real.teacher.samples.max(1)) * trained
        }
        false => (sampling + training) * trained,
    };
    let blind = blind.into_iter().map(|(question, (group, _))| (question, group)).collect();
    let (forecast, right) = judged(&seen, &blind, rehearsal)?;
    Ok(Seen { forecast, group_size: rehearsal.config.rollout.group_size, right, steps, prompts_per_step, seconds })
}

/// The forecast, and how often the majorities that teach are right.
fn judged(
    seen: &BTreeMap<usize, (Group, Option<&str>)>,
    blind: &BTreeMap<usize, Group>,
    rehearsal: &Rehearsal,
) -> anyhow::Result<(Forecast, Option<f64>)> {
    let config = &rehearsal.config;
    let (mut sampled, mut right, mut dropped) = (Vec::new(), Vec::new(), 0.0);
    for (question, (group, label)) in seen.iter().filter(|(_, (group, _))| !group.completions.is_empty()) {
        let used = use_of(config, &group.vote, &group.rewards);
        dropped += f64::from(u8::from(used == Use::Dropped));
        let teaches = used == Use::Teaches || (used == Use::Flat && rehearsal.real.imitates());
        sampled.push(Sampled { vote: &group.vote, teaches, blind: blind.get(question).map(|g| &g.vote) });
        let truth = label.and_then(|label| canonical_in(label, config.vote.notation));
        right.extend(truth.zip(group.vote.winner()).filter(|_| teaches).map(|(t, winner)| t.as_str() == winner.key));
    }
    ensure!(!sampled.is_empty(), "no question could be answered");
    let teaching = sampled.iter().filter(|s| s.teaches).count() as f64;
    let learner = HashMap::from([("groups_used".to_owned(), teaching), ("groups_dropped".to_owned(), dropped)]);
    let groups: Vec<Group> = seen.values().map(|(group, _)| group.clone()).collect();
    let line = step_metrics::line(0, 0, "", &groups, Responses::Rollouts, rehearsal.wordless, &learner);
    let step = Point::of(&serde_json::from_str(&line)?);
    let share = right.iter().filter(|r| **r).count() as f64 / right.len().max(1) as f64;
    // The advice is for the run, whose reward may be another.
    let mut forecast = forecast(&step, &sampled, &rehearsal.real);
    // A run that is paid by the labels is not misled by its votes.
    if !rehearsal.real.rollout.reward.rule().needs_labels {
        doubt(&mut forecast, &right);
    }
    Ok((forecast, (!right.is_empty()).then_some(share)))
}

/// Adds what votes alone cannot tell: that most majorities that would teach are wrong. `right` has one entry for each of them with a label.
fn doubt(forecast: &mut Forecast, right: &[bool]) {
    let wrong = right.iter().filter(|right| !**right).count();
    if right.len() < LABELLED || 2 * wrong <= right.len() {
        return;
    }
    let text = format!(
        "{wrong} of {} majorities that would teach are wrong by the labels: a run would learn these errors, and look healthy; take easier questions or a stronger model, or watch it with eval.every",
        right.len()
    );
    let keys = &["data.train", "model.path", "eval.every"];
    let graver = forecast.reasons.partition_point(|reason| reason.level > Level::Watch);
    forecast.reasons.insert(graver, Reason { rule: "wrong", level: Level::Watch, text, keys });
    if forecast.verdict == Outlook::Good {
        forecast.verdict = Outlook::Doubtful;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_raise_doubt_where_most_of_enough_majorities_are_wrong() {
        let told = |verdict, right: usize, wrong: usize| {
            let mut f =
                Forecast { verdict, reasons: Vec::new(), ..forecast(&Point::default(), &[], &Default::default()) };
            doubt(&mut f, &[vec![true; right], vec![false; wrong]].concat());
            (f.verdict, f.reasons.first().and_then(|r| r.text.split(" majorities").next().map(str::to_owned)))
        };
        assert_eq!(told(Outlook::Good, 3, 5), (Outlook::Doubtful, Some("5 of 8".into())));
        assert_eq!(told(Outlook::Hopeless, 3, 5).0, Outlook::Hopeless);
        assert_eq!(told(Outlook::Good, 4, 4), (Outlook::Good, None));
        assert_eq!(told(Outlook::Good, 0, 7), (Outlook::Good, None), "too few to say");
    }
}
