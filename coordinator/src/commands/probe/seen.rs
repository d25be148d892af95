//! What the rehearsal's ledger says, judged.

use super::rehearsal::Rehearsal;
use crate::ledger::Browser;
use crate::questions::pay::{Use, use_of};
use crate::record::step_metrics::{self, Responses};
use crate::rundir::LEDGER;
use anyhow::{Context, anyhow, ensure};
use prost::Message;
use quorum_core::anchor::Anchors;
use quorum_core::answer::canonical_in;
use quorum_core::group::Group;
use quorum_core::probe::{Forecast, Sampled, forecast};
use quorum_core::verdict::Point;
use quorum_proto::v1;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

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
    let anchors = Anchors::of(real, rehearsal.questions as usize).of_run(steps);
    let asks_blind = real.objective.kind.samples() && !blind.is_empty();
    let blinded = if asks_blind { steps * u64::from(real.prompts_of_share(real.rollout.blind_share)) } else { 0 };
    let seconds = seconds + sampling * (anchors + blinded) as f64;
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
    let (mut sampled, mut dropped) = (Vec::new(), 0.0);
    for (question, (group, label)) in seen.iter().filter(|(_, (group, _))| !group.completions.is_empty()) {
        let used = use_of(config, &group.vote, &group.rewards);
        dropped += f64::from(u8::from(used == Use::Dropped));
        let teaches = used == Use::Teaches || (used == Use::Flat && rehearsal.real.imitates());
        let truth = label.and_then(|label| canonical_in(label, config.vote.notation));
        let right = truth.zip(group.vote.winner()).filter(|_| teaches).map(|(t, winner)| t.as_str() == winner.key);
        sampled.push(Sampled { vote: &group.vote, teaches, blind: blind.get(question).map(|g| &g.vote), right });
    }
    ensure!(!sampled.is_empty(), "no question could be answered");
    let teaching = sampled.iter().filter(|s| s.teaches).count() as f64;
    let learner = HashMap::from([("groups_used".to_owned(), teaching), ("groups_dropped".to_owned(), dropped)]);
    let groups: Vec<Group> = seen.values().map(|(group, _)| group.clone()).collect();
    let line = step_metrics::line(0, 0, "", &groups, Responses::Rollouts, rehearsal.wordless, &learner);
    let step = Point::of(&serde_json::from_str(&line)?);
    let right: Vec<bool> = sampled.iter().filter_map(|s| s.right).collect();
    let share = right.iter().filter(|r| **r).count() as f64 / right.len().max(1) as f64;
    // The advice is for the run, whose reward may be another.
    Ok((forecast(&step, &sampled, &rehearsal.real), (!right.is_empty()).then_some(share)))
}
