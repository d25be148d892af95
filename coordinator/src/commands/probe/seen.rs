//! Reads the probe run's ledger and computes the forecast.

use super::rehearsal::Rehearsal;
use anyhow::{Context, anyhow, ensure};
use prost::Message;
use quorum_core::anchor::Anchors;
use quorum_core::group::Group;
use quorum_core::health::Point;
use quorum_core::probe::{Forecast, Sampled, forecast};
use quorum_labels::reward::{Use, use_of};
use quorum_proto::v1;
use quorum_store::ledger::{Browser, Ledger, SAMPLING_SECONDS};
use quorum_store::record::step_metrics::{self, Responses};
use quorum_store::rundir::LEDGER;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// Assumed time to train on a group, as a multiple of the time to sample it.
/// Nothing is trained here, so it cannot be measured.
const TRAINING_COST: f64 = 2.0;

/// The result, as it is printed.
#[derive(Debug, Serialize)]
pub(super) struct ProbeResult {
    #[serde(flatten)]
    pub forecast: Forecast,
    pub group_size: u32,
    /// Accuracy of the majority answer in labelled groups with non-zero advantage.
    pub right: Option<f64>,
    /// Number of steps in a real run on all of the data.
    pub steps: u64,
    pub prompts_per_step: u32,
    /// Rough estimate of the real run's duration on this machine, excluding evaluation.
    pub seconds: f64,
    /// The part of `seconds` spent sampling, extrapolated from the measured rate.
    pub sampling_seconds: f64,
}

pub(super) fn read(run_dir: &Path, rehearsal: &Rehearsal) -> anyhow::Result<ProbeResult> {
    let browser = Browser::new(&run_dir.join(LEDGER));
    let mut seen = BTreeMap::new();
    let mut blind = BTreeMap::new();
    let mut groups = 0u32;
    for step in 0..rehearsal.config.run.steps {
        for row in browser.whole_groups(step)? {
            groups += 1;
            let body = row.body.context("the rehearsal's ledger lacks its responses")?;
            let group = Group::try_from(v1::GroupMsg::decode(&*body)?).map_err(|e| anyhow!("{e}"))?;
            let prompt = usize::try_from(row.prompt).ok().and_then(|row| rehearsal.prompts.get(row));
            let prompt =
                prompt.with_context(|| format!("the rehearsal asked row {}, which it does not have", row.prompt))?;
            let of = if prompt.blind { &mut blind } else { &mut seen };
            of.entry(prompt.question).or_insert((group, prompt.label.as_deref()));
        }
    }
    let meta = Ledger::inspect(&run_dir.join(LEDGER))?.meta;
    let measured: f64 = meta.get(SAMPLING_SECONDS).context("the probe's sampling time was not recorded")?.parse()?;
    let per_group = measured / f64::from(groups.max(1));
    let (sampled, trained) = workload(rehearsal, !blind.is_empty());
    let sampling_seconds = per_group * sampled;
    let seconds = per_group * (sampled + TRAINING_COST * trained);
    let steps = rehearsal.real.run.steps;
    let prompts_per_step = rehearsal.real.rollout.prompts_per_step;
    let blind = blind.into_iter().map(|(question, (group, _))| (question, group)).collect();
    let (forecast, right) = judged(&seen, &blind, rehearsal)?;
    Ok(ProbeResult {
        forecast,
        group_size: rehearsal.config.rollout.group_size,
        right,
        steps,
        prompts_per_step,
        seconds,
        sampling_seconds,
    })
}

/// Returns how many groups the real run would sample and how many it would train on.
fn workload(rehearsal: &Rehearsal, images: bool) -> (f64, f64) {
    let real = &rehearsal.real;
    let steps = real.run.steps;
    let per_step = u64::from(real.rollout.prompts_per_step);
    let anchors = Anchors::from_config(real, rehearsal.questions as usize).count_in_run(steps);
    let asks_blind = real.objective.kind.samples() && images;
    let blinded = if asks_blind { steps * u64::from(real.prompts_of_share(real.rollout.blind_share)) } else { 0 };
    let trained = steps as f64 * per_step as f64;
    let beside = (anchors + blinded) as f64;
    if !real.imitates() {
        return (trained + beside, trained);
    }
    // Each teacher generation answers the prompts trained on until the next one.
    // Only one response per group is trained on.
    let teacher_prompts: u64 = real.teacher_rounds().into_iter().map(|s| (s.end - s.start) * per_step).sum();
    let teacher_prompts = teacher_prompts.min(real.teacher_rounds().len() as u64 * rehearsal.questions);
    (teacher_prompts as f64 + beside, trained / f64::from(real.teacher.samples.max(1)))
}

/// Returns the forecast, and the majority's accuracy in groups that give a training signal.
fn judged(
    seen: &BTreeMap<usize, (Group, Option<&str>)>,
    blind: &BTreeMap<usize, Group>,
    rehearsal: &Rehearsal,
) -> anyhow::Result<(Forecast, Option<f64>)> {
    let config = &rehearsal.config;
    let mut sampled = Vec::new();
    let mut dropped = 0.0;
    for (question, (group, label)) in seen.iter().filter(|(_, (group, _))| !group.completions.is_empty()) {
        let used = use_of(config, &group.vote, &group.rewards);
        dropped += f64::from(u8::from(used == Use::Dropped));
        let teaches = used == Use::Teaches || (used == Use::Flat && rehearsal.real.imitates());
        let truth = label.and_then(|label| config.vote.grader().label(label));
        let right = truth.zip(group.vote.winner()).filter(|_| teaches).map(|(t, winner)| t.accepts_cluster(winner));
        sampled.push(Sampled { vote: &group.vote, teaches, blind: blind.get(question).map(|g| &g.vote), right });
    }
    ensure!(!sampled.is_empty(), "no question could be answered");
    let teaching = sampled.iter().filter(|s| s.teaches).count() as f64;
    let learner = HashMap::from([("groups_used".to_owned(), teaching), ("groups_dropped".to_owned(), dropped)]);
    let groups: Vec<Group> = seen.values().map(|(group, _)| group.clone()).collect();
    let line = step_metrics::line(0, 0, "", &groups, Responses::Rollouts, rehearsal.wordless, &learner);
    let step = Point::from_metrics(&serde_json::from_str(&line)?);
    let right: Vec<bool> = sampled.iter().filter_map(|s| s.right).collect();
    let share = right.iter().filter(|r| **r).count() as f64 / right.len().max(1) as f64;
    // Base the advice on the real run's configuration, whose reward may differ from the probe's.
    Ok((forecast(&step, &sampled, &rehearsal.real), (!right.is_empty()).then_some(share)))
}
