//! Reads the probe run's ledger and computes the forecast.

use super::setup::ProbeSetup;
use anyhow::{Context, anyhow, ensure};
use prost::Message;
use quorum_core::group::Group;
use quorum_core::health::Point;
use quorum_core::probe::votes::VoteKnowledge;
use quorum_core::probe::{Forecast, Sampled, forecast};
use quorum_preflight::prepare::decisions::Decision;
use quorum_proto::v1;
use quorum_store::ledger::{Browser, Ledger, SAMPLING_SECONDS};
use quorum_store::record::step_metrics::{self, Responses};
use quorum_store::rundir::LEDGER;
use quorum_votes::reward::{Use, use_of};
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
    /// What `train` would choose.
    pub choices: Vec<Decision>,
    pub group_size: u32,
    /// Accuracy of the majority answer in labelled groups with non-zero advantage.
    pub right: Option<f64>,
    pub votes: VoteKnowledge,
    /// Number of steps in a real run on all of the data.
    pub steps: u64,
    pub prompts_per_step: u32,
    /// Rough estimate of the real run's duration on this machine, excluding evaluation.
    pub seconds: f64,
    /// The part of `seconds` spent sampling, extrapolated from the measured rate.
    pub sampling_seconds: f64,
}

/// A group sampled with the question's real images, and the question's reference answer, if any.
struct OriginalGroup<'a> {
    group: Group,
    label: Option<&'a str>,
}

/// The first group that was sampled for each question, by the question's index.
#[derive(Default)]
struct ProbeGroups<'a> {
    original: BTreeMap<usize, OriginalGroup<'a>>,
    /// The groups sampled with blank images.
    blind: BTreeMap<usize, Group>,
    /// The number of all sampled groups, including repeats.
    total: u32,
}

/// How many groups the real run would sample, and how many it would train on.
struct GroupWorkload {
    sampled: f64,
    trained: f64,
}

pub(super) fn read(run_dir: &Path, setup: &ProbeSetup) -> anyhow::Result<ProbeResult> {
    let ledger = run_dir.join(LEDGER);
    let browser = Browser::new(&ledger);
    let groups = read_groups(&browser, setup)?;
    let history = Ledger::inspect(&ledger)?;
    let measured = history.meta.get(SAMPLING_SECONDS).context("the probe's sampling time was not recorded")?;
    // Each question was voted on twice more. Its greedy answer shares the work of a vote.
    let sampled_groups = groups.total as usize + 2 * groups.original.len();
    let seconds_per_group = measured.parse::<f64>()? / sampled_groups.max(1) as f64;

    let workload = estimate_workload(setup, !groups.blind.is_empty());
    let (mut forecast, right) = compute_forecast(&groups, setup)?;
    let votes = super::votes::compare_with_greedy(&history, setup)?;
    votes.amend(&mut forecast, &setup.real);
    Ok(ProbeResult {
        choices: Vec::new(),
        votes,
        forecast,
        group_size: setup.config.rollout.group_size,
        right,
        steps: setup.real.run.steps,
        prompts_per_step: setup.real.rollout.prompts_per_step,
        seconds: seconds_per_group * (workload.sampled + TRAINING_COST * workload.trained),
        sampling_seconds: seconds_per_group * workload.sampled,
    })
}

fn read_groups<'a>(browser: &Browser, setup: &'a ProbeSetup) -> anyhow::Result<ProbeGroups<'a>> {
    let mut groups = ProbeGroups::default();
    for step in 0..setup.config.run.steps {
        for row in browser.whole_groups(step)? {
            let body = row.body.context("the rehearsal's ledger lacks its responses")?;
            let group = Group::try_from(v1::GroupMsg::decode(&*body)?).map_err(|e| anyhow!("{e}"))?;
            let prompt = usize::try_from(row.prompt).ok().and_then(|row| setup.prompts.get(row));
            let prompt =
                prompt.with_context(|| format!("the rehearsal asked row {}, which it does not have", row.prompt))?;

            groups.total += 1;
            if prompt.blind {
                groups.blind.entry(prompt.question).or_insert(group);
            } else {
                let label = prompt.label.as_deref();
                groups.original.entry(prompt.question).or_insert(OriginalGroup { group, label });
            }
        }
    }
    Ok(groups)
}

fn estimate_workload(setup: &ProbeSetup, has_images: bool) -> GroupWorkload {
    let real = &setup.real;
    let steps = real.run.steps;
    let per_step = u64::from(real.rollout.prompts_per_step);
    let asks_blind = real.objective.kind.samples() && has_images;
    let blinded = if asks_blind { steps * u64::from(real.prompts_of_share(real.rollout.blind_share)) } else { 0 };
    let trained = steps as f64 * per_step as f64;
    let extra_groups = blinded as f64;
    if !real.imitates() {
        return GroupWorkload { sampled: trained + extra_groups, trained };
    }

    // Each teacher generation answers the prompts trained on until the next one.
    // Only one response per group is trained on.
    let rounds = real.teacher_rounds();
    let trained_prompts: u64 = rounds.iter().map(|steps| (steps.end - steps.start) * per_step).sum();
    let teacher_prompts = trained_prompts.min(rounds.len() as u64 * setup.questions);
    GroupWorkload {
        sampled: teacher_prompts as f64 + extra_groups,
        trained: trained / f64::from(real.teacher.samples.max(1)),
    }
}

/// Returns the forecast, and the majority's accuracy in groups that give a training signal.
fn compute_forecast(groups: &ProbeGroups<'_>, setup: &ProbeSetup) -> anyhow::Result<(Forecast, Option<f64>)> {
    let config = &setup.config;
    let mut sampled = Vec::new();
    let mut dropped = 0.0;
    for (question, OriginalGroup { group, label }) in &groups.original {
        if group.completions.is_empty() {
            continue;
        }
        let used = use_of(config, &group.vote, &group.rewards);
        if used == Use::Dropped {
            dropped += 1.0;
        }
        let teaches = used == Use::Teaches || (used == Use::Flat && setup.real.imitates());
        let truth = label.and_then(|label| config.vote.grader().label(label));
        let right = match (truth, group.vote.winner()) {
            (Some(truth), Some(winner)) if teaches => Some(truth.accepts_cluster(winner)),
            _ => None,
        };
        let blind = groups.blind.get(question).map(|blind| &blind.vote);
        sampled.push(Sampled { vote: &group.vote, teaches, blind, right });
    }
    ensure!(!sampled.is_empty(), "no question could be answered");

    let teaching = sampled.iter().filter(|s| s.teaches).count() as f64;
    let learner_metrics = HashMap::from([("groups_used".to_owned(), teaching), ("groups_dropped".to_owned(), dropped)]);
    let originals: Vec<Group> = groups.original.values().map(|original| original.group.clone()).collect();
    let line = step_metrics::line(0, 0, "", &originals, Responses::Rollouts, setup.wordless, &learner_metrics);
    let step = Point::from_metrics(&serde_json::from_str(&line)?);
    // Base the advice on the real run's configuration, whose reward may differ from the probe's.
    Ok((forecast(&step, &sampled, &setup.real), measure_accuracy(&sampled)))
}

/// The share of correct majorities among the graded groups, if there are any.
fn measure_accuracy(sampled: &[Sampled<'_>]) -> Option<f64> {
    let graded = sampled.iter().filter(|group| group.right.is_some()).count();
    let correct = sampled.iter().filter(|group| group.right == Some(true)).count();
    (graded > 0).then(|| correct as f64 / graded as f64)
}
