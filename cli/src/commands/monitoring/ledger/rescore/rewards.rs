//! Recomputes the votes and rewards of recorded groups.

use super::totals::RescoreTotals;
use crate::commands::monitoring::ledger::entry::{GroupEntry, reward_only};
use crate::commands::monitoring::ledger::recorded_run::RecordedRun;
use crate::commands::monitoring::ledger::tally::find_rewarded_answer;
use anyhow::bail;
use quorum_core::RunConfig;
use quorum_core::answer::Grader;
use quorum_core::task::TaskKind;
use quorum_core::vote::{self, VoteRecord};
use quorum_votes::reward::{Due, blanks, group_rewards, teacher_rewards, use_of};
use quorum_votes::teacher::Votes;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::borrow::Cow;
use std::ops::Range;

pub(super) struct Rescorer<'a> {
    pub run: &'a RecordedRun,
    pub rule: &'a RunConfig,
    /// Whether `rule` is the run's own, so that the rewards must match the recorded ones.
    pub is_own_rule: bool,
    /// Whether `rule` extracts answers in another way than the run did.
    pub extracts_again: bool,
    /// The pseudo-labels under `rule`, if it or the run has a pool stage.
    pub pooled: Option<&'a Votes>,
}

impl Rescorer<'_> {
    pub fn rescore_steps(&self, steps: &Range<u64>) -> anyhow::Result<RescoreTotals> {
        let rollout = &self.rule.rollout;
        let pays_for_format = rollout.reward.rule().needs_labels && rollout.label_reward != Default::default();
        let needs_texts = self.extracts_again
            || pays_for_format
            || rollout.reward.rule().reads_responses
            || rollout.overlong_buffer > 0;
        let mut totals = RescoreTotals::default();
        for step in steps.clone() {
            let third = (step - steps.start) * 3 / (steps.end - steps.start);
            for entry in self.run.read_groups(step)? {
                if needs_texts && entry.responses.is_none() {
                    totals.pruned += 1;
                } else {
                    self.add_group(&mut totals, third as usize, &entry)?;
                }
            }
        }
        Ok(totals)
    }

    /// Counts a group from the given `third` of the steps under both rules.
    fn add_group(&self, totals: &mut RescoreTotals, third: usize, entry: &GroupEntry) -> anyhow::Result<()> {
        let Self { run, rule, .. } = *self;
        let (vote, rewards) = self.rescore_group(entry)?;
        if self.is_own_rule {
            verify(entry, &rewards)?;
        }

        let label = run.label(entry.row);
        let own = &run.inputs.config;
        let was_right = grade_rewarded_answer(&make_grader(run, own, entry.row), label, &entry.vote, &entry.rewards);
        let recorded_use = use_of(own, &entry.vote, &entry.rewards);
        totals.recorded.add(third, recorded_use, &entry.rewards, entry.vote.pool(), was_right);

        let is_right = grade_rewarded_answer(&make_grader(run, rule, entry.row), label, &vote, &rewards);
        totals.recomputed.add(third, use_of(rule, &vote, &rewards), &rewards, vote.pool(), is_right);

        if label.is_some() {
            totals.labelled += 1;
        }
        for sample in 0..vote.pool() as usize {
            if rewards.get(sample).copied().unwrap_or(0.0) != entry.reward(sample) {
                totals.changed += 1;
            }
        }
        Ok(())
    }

    /// Computes a group's vote and rewards.
    fn rescore_group(&self, entry: &GroupEntry) -> anyhow::Result<(VoteRecord, Vec<f32>)> {
        let Self { run, rule, pooled, .. } = *self;
        let grader = make_grader(run, rule, entry.row);
        let label = run.label(entry.row).map(|label| grader.resolve_label(label));
        let label = label.as_deref();
        if rule.rollout.reward.rule().needs_labels && label.is_none() {
            bail!("row {} has no label, and this reward needs labels; name the file with --labels FILE", entry.row);
        }

        let teacher = pooled.unwrap_or(&run.inputs.teacher).get(entry.step, entry.row);
        if rule.imitates() {
            return Ok(match teacher {
                Some(answer) if pooled.is_some() => (answer.vote.clone(), reward_pseudo_label(&answer)),
                _ => rescore_self_training(run, rule, entry, label),
            });
        }

        let vote = self.vote_again(entry, &grader);
        let teacher_vote = match teacher {
            // Recomputed pseudo-labels already follow the rule.
            Some(answer) if pooled.is_some() => Some(answer.vote.clone()),
            Some(answer) => Some(answer.vote.recounted(&rule.vote)),
            None => None,
        };
        let responses = match entry.responses.as_deref() {
            Some(responses) => Cow::Borrowed(responses),
            None => Cow::Owned(blanks(rule, TaskKind::Train, vote.pool())),
        };
        let due = Due {
            step: entry.step,
            row: entry.row,
            responses: &responses,
            vote: &vote,
            taught: teacher_vote.as_ref(),
            label,
            source: run.inputs.training_record(entry.row).and_then(|record| record.data_source.as_deref()),
        };
        let rewards = group_rewards(rule, &due);
        Ok((vote, rewards))
    }

    /// Takes the group's vote again: from its responses where they can be read, and otherwise from its record.
    fn vote_again(&self, entry: &GroupEntry, grader: &Grader) -> VoteRecord {
        let rule = &self.rule.vote;
        // Without the data, only the recorded clusters know a question's choices.
        let lacks_choices = self.run.inputs.training_record(entry.row).is_none();
        let lacks_orders = lacks_choices && self.run.inputs.config.view.rotate_options;
        let is_readable = (self.extracts_again && !lacks_orders) || !lacks_choices;
        match &entry.responses {
            Some(responses) if is_readable && !rule.by_program() => {
                let record = self.run.inputs.prompt_record(entry.row);
                let prefill = record.and_then(|record| record.prefill.as_deref());
                let mut answers = vote::answers_after(prefill, responses, rule, self.rule.rollout.truncated);
                if let Some(record) = record {
                    self.run.inputs.restore_answers(TaskKind::Train, record, responses, &mut answers);
                }
                vote::vote_with(&answers, rule, grader)
            }
            _ => entry.vote.recounted(rule),
        }
    }
}

/// The rewards of a self-training group whose pseudo-label comes from the pool stage.
fn reward_pseudo_label(teacher_answer: &TeacherAnswer) -> Vec<f32> {
    if !teacher_answer.is_trained_on() {
        return Vec::new();
    }
    let rewarded = teacher_answer.response.as_ref().map_or(0, |response| response.sample);
    reward_only(rewarded, teacher_answer.vote.pool())
}

/// Vote and rewards of a self-training group.
/// At most one response is rewarded: the stored one if it is among the best, else the first best.
fn rescore_self_training(
    run: &RecordedRun,
    rule: &RunConfig,
    entry: &GroupEntry,
    label: Option<&str>,
) -> (VoteRecord, Vec<f32>) {
    let vote = entry.vote.recounted(&rule.vote);

    let is_own_reward = rule.rollout.reward == run.inputs.config.rollout.reward;
    if is_own_reward && entry.rewards.is_empty() && entry.vote.outcome.has_winner() {
        // Every response with the winning answer was truncated.
        return (vote, Vec::new());
    }

    let responses = blanks(rule, TaskKind::Teach, vote.pool());
    // Rewards were computed at the version at which the teacher answered.
    let step = entry.version;
    let row = entry.row;
    let due = Due { source: None, step, row, responses: &responses, vote: &vote, taught: None, label };
    let amounts = teacher_rewards(rule, &due);

    let highest = amounts.iter().copied().fold(0.0, f32::max);
    let is_best = |i: &usize| highest > 0.0 && amounts.get(*i) == Some(&highest);
    let stored = (0..amounts.len()).find(|i| entry.response(*i).is_some() || entry.reward(*i) > 0.0);
    let chosen = stored.filter(is_best).or_else(|| (0..amounts.len()).find(is_best));
    let rewards = match chosen {
        Some(rewarded) => reward_only(rewarded as u32, amounts.len() as u32),
        None => Vec::new(),
    };
    (vote, rewards)
}

/// Checks that the recomputed `rewards` match the recorded ones.
fn verify(entry: &GroupEntry, rewards: &[f32]) -> anyhow::Result<()> {
    // Round-trip through JSON, as the ledger's values did.
    let rewards: Vec<f32> = serde_json::from_str(&serde_json::to_string(rewards)?)?;
    if rewards == entry.rewards {
        return Ok(());
    }

    let location = format!("step {}, slot {} (row {})", entry.step + 1, entry.prompt_index, entry.row);
    let why = "the ledger is of another version of Quorum, or labels changed since";
    match rewards.iter().zip(&entry.rewards).position(|(a, b)| a != b) {
        Some(i) => {
            let now = rewards.get(i).copied().unwrap_or(0.0);
            let then = entry.reward(i);
            bail!("{location}: response {i} has reward {then}, and the run's own rule gives {now}: {why}")
        }
        None => bail!(
            "{location}: {} rewards were recorded, and the run's own rule gives {}: {why}",
            entry.rewards.len(),
            rewards.len()
        ),
    }
}

/// The grader for a row's answers under `rule`.
fn make_grader(run: &RecordedRun, rule: &RunConfig, row: u64) -> Grader {
    let choices = run.inputs.training_record(row).map(|record| run.inputs.choices(record));
    rule.vote.grader().with_choices(choices.unwrap_or_default())
}

/// Whether the rewarded answer matches the label; `None` if either is missing.
fn grade_rewarded_answer(grader: &Grader, label: Option<&str>, vote: &VoteRecord, rewards: &[f32]) -> Option<bool> {
    let truth = grader.label(label?)?;
    let key = find_rewarded_answer(vote, rewards)?;
    Some(vote.clusters.iter().any(|cluster| cluster.key == key && truth.accepts_cluster(cluster)))
}
