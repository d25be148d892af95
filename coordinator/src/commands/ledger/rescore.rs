//! `quorum ledger … rescore`: recomputes the recorded groups' rewards under another rule, or verifies them under the
//! run's own.

use super::books::Books;
use super::entry::GroupEntry;
use super::pseudo_labels::Relabelled;
use super::tally::{Right, Tally, rewarded_answer};
use anyhow::{bail, ensure};
use clap::Args;
use quorum_core::RunConfig;
use quorum_core::answer::Grader;
use quorum_core::reward::RewardSource;
use quorum_core::task::TaskKind;
use quorum_core::text::count;
use quorum_core::vote::{self, VoteRecord};
use quorum_labels::reward::{Due, blanks, group_rewards, teacher_rewards, use_of};
use quorum_labels::teacher::Votes;
use quorum_store::rundir::CONFIG;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::fmt::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct RescoreOptions {
    /// Reward to use (rollout.reward).
    #[arg(long, value_name = "NAME")]
    pub reward: Option<String>,
    /// Measure pseudo-label accuracy against these JSON lines, each with `row` or `id`, and `answer`.
    #[arg(long, value_name = "FILE")]
    pub labels: Option<PathBuf>,
    /// Inclusive range of steps, e.g. 10..20.
    #[arg(long, value_name = "A..B", value_parser = steps)]
    pub steps: Option<Range<u64>>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Parses a one-based inclusive range (`10..20` or `7`) into the ledger's zero-based, half-open range.
pub(super) fn steps(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let number = |part: &str| part.trim_start_matches('=').trim().parse::<u64>().ok();
    match (number(from), number(to)) {
        (Some(from), Some(to)) if from >= 1 && from <= to => Ok(from - 1..to),
        _ => Err("give the first and the last step, counted from 1, e.g. 10..20".into()),
    }
}

/// The run's configuration with the requested reward, vote and pool settings applied.
pub(super) fn rule(run_dir: &Path, set: &[String], options: &RescoreOptions) -> anyhow::Result<RunConfig> {
    for item in set {
        let key = item.split('=').next().unwrap_or_default().trim();
        let affects_rewards = key.starts_with("vote.")
            || key.starts_with("pool.")
            || ["teacher.weights", "rollout.reward", "rollout.truncated"].contains(&key);
        ensure!(
            affects_rewards,
            "--set {item}: only vote.…, pool.…, teacher.weights, rollout.reward and rollout.truncated affect the \
             rewards of recorded groups"
        );
    }
    let text = |key: &str, value: &str| format!("{key}={}", toml::Value::from(value));
    let reward = options.reward.as_deref().map(|name| text("rollout.reward", name));
    let labels = options.labels.as_ref().map(|path| text("data.train_labels", &path.to_string_lossy()));
    let set: Vec<String> = set.iter().cloned().chain(reward).chain(labels).collect();
    let rule = quorum_core::config::load_resolved(&run_dir.join(CONFIG), &set)?;
    ensure!(
        rule.rollout.reward != RewardSource::Command,
        "rollout.reward_command is not run again: `show` and `export` give its recorded rewards, and `rescore \
         --reward NAME` tries another reward"
    );
    Ok(rule)
}

/// Totals under the recorded rule (`was`) and the requested one (`would`).
#[derive(Default)]
struct Sums {
    was: Tally,
    would: Tally,
    /// Number of responses whose reward changes.
    changed: u64,
    /// Number of groups that cannot be rescored because their responses were pruned.
    pruned: u64,
    /// Groups whose question has a label.
    labelled: u64,
}

/// Returns whether the requested rule needs answers to be extracted again.
/// Fails if the ledger lacks what the rule needs.
fn answerable(own: &RunConfig, requested: &RunConfig) -> anyhow::Result<bool> {
    let read = |c: &RunConfig| {
        let vote = &c.vote;
        (
            vote.extract.clone(),
            vote.extract_command.clone(),
            vote.notation,
            vote.rules,
            vote.open_thought,
            c.rollout.truncated,
        )
    };
    let reads_anew = read(own) != read(requested);
    ensure!(
        !(reads_anew && own.teacher.votes()),
        "of the teacher's answers only the votes are kept: vote.rules, vote.extract, vote.notation and \
         rollout.truncated cannot be changed for this run"
    );
    ensure!(
        !reads_anew || !(own.vote.by_program() || requested.vote.by_program()),
        "rescore does not run vote.extract_command: vote.extract…, vote.rules, vote.notation and rollout.truncated \
         cannot be changed"
    );
    ensure!(
        own.data.choices.is_empty() || own.vote.notation == requested.vote.notation,
        "vote.notation cannot be changed for a run with data.choices"
    );
    let reward = requested.rollout.reward.rule();
    ensure!(
        !(requested.imitates() && reward.reads_responses),
        "rollout.reward = \"{}\" needs all responses, but the run keeps only one teacher response per question: \
         `show` and `export` give the recorded rewards",
        reward.name
    );
    ensure!(
        reward.judged.is_none() || own.rollout.reward == requested.rollout.reward && !reads_anew,
        "the policy did not score all of these responses: rollout.reward = \"{}\" cannot be computed",
        reward.name
    );
    Ok(reads_anew)
}

pub(super) fn rescore(books: &Books, requested: &RunConfig, options: &RescoreOptions) -> anyhow::Result<String> {
    let own = &books.inputs.config;
    ensure!(
        own.data.schema.is_empty(),
        "a run with a schema cannot be rescored; `show` and `export` give its recorded rewards"
    );
    let reads_anew = answerable(own, requested)?;
    let reward = requested.rollout.reward.rule();
    let needs_texts = reads_anew || reward.reads_responses || requested.rollout.overlong_buffer > 0;
    let same = (&requested.vote, &requested.rollout, &requested.pool) == (&own.vote, &own.rollout, &own.pool)
        && requested.teacher == own.teacher;
    let relabelled =
        (own.pools() || requested.pools()).then(|| Relabelled::recompute(books, requested, same)).transpose()?;
    let all = &books.steps;
    let steps = options.steps.as_ref().map_or(all.clone(), |s| s.start.min(all.end)..s.end.min(all.end));
    let mut sums = Sums::default();
    for step in steps.clone() {
        let third = (step - steps.start) * 3 / (steps.end - steps.start);
        for entry in books.groups(step)? {
            if needs_texts && entry.responses.is_none() {
                sums.pruned += 1;
                continue;
            }
            let (vote, rewards) =
                rescore_group(books, requested, &entry, reads_anew, relabelled.as_ref().map(|r| &r.votes))?;
            if same {
                verify(&entry, &rewards)?;
            }
            let judge = |config, vote: &VoteRecord, rewards: &[f32], tally: &mut Tally| {
                let right = right(&grader(books, config, entry.row), books.label(entry.row), vote, rewards);
                tally.add(third as usize, use_of(config, vote, rewards), rewards, vote.pool(), right);
            };
            judge(own, &entry.vote, &entry.rewards, &mut sums.was);
            judge(requested, &vote, &rewards, &mut sums.would);
            let other = |i: &usize| rewards.get(*i).copied().unwrap_or(0.0) != entry.reward(*i);
            sums.labelled += u64::from(books.label(entry.row).is_some());
            sums.changed += (0..vote.pool() as usize).filter(other).count() as u64;
        }
    }
    match (sums.was.groups, sums.pruned) {
        (0, 0) if relabelled.is_some() && options.steps.is_none() => {}
        (0, 0) => bail!("the run has no groups of these steps; those it has are of {}", count(all.end, "step")),
        (0, _) => bail!("the responses of these groups were dropped (checkpoint.texts_mb), and this rule reads them"),
        _ => {}
    }
    if options.json {
        let pseudo_labels = relabelled.as_ref().map(Relabelled::to_json);
        let all =
            json!({ "was": tally_json(&sums.was), "would": tally_json(&sums.would), "pseudo_labels": pseudo_labels });
        return Ok(all.to_string() + "\n");
    }
    let groups = (sums.was.groups > 0).then(|| text(&sums, &steps, same, requested));
    Ok(relabelled.map(|r| r.text(same)).into_iter().chain(groups).collect())
}

/// The totals as JSON, with null for unknown values.
fn tally_json(tally: &Tally) -> Value {
    json!({
        "groups": tally.groups,
        "teaching": tally.share(tally.teaching),
        "dropped": tally.share(tally.dropped),
        "mean_reward": tally.mean_reward(),
        "paying_right": tally.rewarded_right.share(),
        "teaching_right": tally.teaching_right.share(),
        "teaching_right_by_thirds": tally.thirds.map(Right::share),
    })
}

/// The grader for a row's answers under `rule`.
fn grader(books: &Books, rule: &RunConfig, row: u64) -> Grader {
    let choices = books.inputs.training_record(row).map(|record| books.inputs.choices(record));
    rule.vote.grader().with_choices(choices.unwrap_or_default())
}

/// Computes a group's vote and rewards under `rule`, using that rule's `pooled` pseudo-labels if given.
fn rescore_group(
    books: &Books,
    rule: &RunConfig,
    entry: &GroupEntry,
    reads_anew: bool,
    pooled: Option<&Votes>,
) -> anyhow::Result<(VoteRecord, Vec<f32>)> {
    let grader = grader(books, rule, entry.row);
    let label = books.label(entry.row).map(|label| grader.resolve_label(label));
    let label = label.as_deref();
    if rule.rollout.reward.rule().needs_labels && label.is_none() {
        bail!("row {} has no label, and this reward needs labels; name the file with --labels FILE", entry.row);
    }
    let teacher = pooled.unwrap_or(&books.inputs.teacher).get(entry.step, entry.row);
    if let Some(teacher_answer) = teacher.as_ref().filter(|_| pooled.is_some() && rule.imitates()) {
        let rewarded = teacher_answer.response.as_ref().map_or(0, |response| response.sample);
        let rewards = (0..teacher_answer.vote.pool())
            .filter(|_| teacher_answer.is_trained_on())
            .map(|i| f32::from(i == rewarded));
        return Ok((teacher_answer.vote.clone(), rewards.collect()));
    }
    if rule.imitates() {
        return Ok(imitated(books, rule, entry, label));
    }
    // Without the data, only the recorded clusters know a question's choices.
    let readable =
        reads_anew || !rule.vote.behaviours().resolves_choices || books.inputs.training_record(entry.row).is_some();
    let vote = match &entry.responses {
        Some(responses) if readable && !rule.vote.by_program() => {
            vote::vote_with(&vote::answers(responses, &rule.vote, rule.rollout.truncated), &rule.vote, &grader)
        }
        _ => entry.vote.recounted(&rule.vote),
    };
    let teacher = teacher.map(|t| if pooled.is_some() { t.vote.clone() } else { t.vote.recounted(&rule.vote) });
    let blank = || Cow::Owned(blanks(rule, TaskKind::Train, vote.pool()));
    let responses = entry.responses.as_deref().map_or_else(blank, Cow::Borrowed);
    let due =
        Due { step: entry.step, row: entry.row, responses: &responses, vote: &vote, taught: teacher.as_ref(), label };
    let rewards = group_rewards(rule, &due);
    Ok((vote, rewards))
}

/// Vote and rewards of a self-training group.
/// At most one response is rewarded: the stored one if it is among the best, else the first best.
fn imitated(books: &Books, rule: &RunConfig, entry: &GroupEntry, label: Option<&str>) -> (VoteRecord, Vec<f32>) {
    let vote = entry.vote.recounted(&rule.vote);
    let responses = blanks(rule, TaskKind::Teach, vote.pool());
    // Rewards were computed at the version at which the teacher answered.
    let step = entry.version;
    let row = entry.row;
    let due = Due { step, row, responses: &responses, vote: &vote, taught: None, label };
    let same = rule.rollout.reward == books.inputs.config.rollout.reward;
    if same && entry.rewards.is_empty() && entry.vote.outcome.has_winner() {
        // Every response with the winning answer was truncated.
        return (vote, Vec::new());
    }
    let amounts = teacher_rewards(rule, &due);
    let most = amounts.iter().copied().fold(0.0, f32::max);
    let best = |i: &usize| most > 0.0 && amounts.get(*i) == Some(&most);
    let stored = (0..amounts.len()).find(|i| entry.response(*i).is_some() || entry.reward(*i) > 0.0);
    let chosen = stored.filter(best).or_else(|| (0..amounts.len()).find(best));
    let rewards =
        chosen.map_or_else(Vec::new, |rewarded| (0..amounts.len()).map(|i| f32::from(i == rewarded)).collect());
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

/// Whether the rewarded answer matches the label; `None` if either is missing.
fn right(grader: &Grader, label: Option<&str>, vote: &VoteRecord, rewards: &[f32]) -> Option<bool> {
    let truth = grader.label(label?)?;
    let key = rewarded_answer(vote, rewards)?;
    Some(vote.clusters.iter().any(|cluster| cluster.key == key && truth.accepts_cluster(cluster)))
}

/// The totals as a table: the recorded values, and the recomputed ones if the rule differs.
fn text(sums: &Sums, steps: &Range<u64>, same: bool, requested: &RunConfig) -> String {
    let was = &sums.was;
    let would = &sums.would;
    let percent = |share: f64| format!("{:.1} %", 100.0 * share);
    let mut out = format!(
        "{} of steps {} to {}, {}\n",
        count(was.groups, "group"),
        steps.start + 1,
        steps.end,
        count(was.responses, "response")
    );
    // Writing to a String cannot fail.
    if !same {
        let _ = writeln!(out, "{:<42}{:>12}{:>12}", "", "recorded", "would be");
    }
    let mut row = |name: &str, of: &dyn Fn(&Tally) -> String| {
        let last = if same { String::new() } else { format!("{:>12}", of(would)) };
        let _ = writeln!(out, "{name:<42}{:>12}{last}", of(was));
    };
    row("groups with non-zero advantage", &|t| percent(t.share(t.teaching)));
    row("groups dropped (no reward)", &|t| percent(t.share(t.dropped)));
    row("mean reward", &|t| format!("{:.4}", t.mean_reward()));
    if was.rewarded_right.of + would.rewarded_right.of > 0 {
        let share = |right: Right| right.share().map_or("-".to_owned(), percent);
        row("pseudo-label accuracy: all", &|t| share(t.rewarded_right));
        row("  with non-zero advantage", &|t| share(t.teaching_right));
        for (i, name) in ["first", "second", "last"].into_iter().enumerate() {
            row(&format!("    {name} third of the steps"), &|t| t.thirds.get(i).map_or(String::new(), |r| share(*r)));
        }
    }
    remarks(&mut out, sums, same, requested);
    out
}

/// Appends the notes below the table.
fn remarks(out: &mut String, sums: &Sums, same: bool, requested: &RunConfig) {
    let _ = match same {
        true => writeln!(out, "rescored by the run's own rule: every reward matches the ledger"),
        false => writeln!(
            out,
            "{:.1} % of the responses would get a different reward (rollout.reward = \"{}\")",
            100.0 * sums.changed as f64 / sums.was.responses.max(1) as f64,
            requested.rollout.reward.rule().name
        ),
    };
    if sums.pruned > 0 {
        let groups = count(sums.pruned, "group");
        let _ = writeln!(
            out,
            "left out: {groups} whose responses were dropped (checkpoint.texts_mb), which this rule reads"
        );
    }
    let labels = &requested.data.train_labels;
    if sums.labelled == 0 && !labels.is_empty() {
        let _ = writeln!(out, "no question of these groups has a label in {labels}, or the training data is not there");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::VoteRule;
    use quorum_labels::reward::answers;

    #[test]
    fn a_program_is_not_asked_again_but_compared_with() {
        let dir = tempfile::tempdir().unwrap();
        let set = ["preset=digits-grpo", "rollout.reward=command", "rollout.reward_command=./pay"].map(str::to_owned);
        let own = quorum_core::config::load(None, &set).unwrap();
        std::fs::write(dir.path().join(CONFIG), quorum_core::config::to_toml(&own).unwrap()).unwrap();
        let options = |reward: Option<&str>| RescoreOptions {
            reward: reward.map(str::to_owned),
            labels: None,
            steps: None,
            json: false,
        };
        let e = rule(dir.path(), &[], &options(None)).unwrap_err().to_string();
        assert!(e.contains("rollout.reward_command") && e.contains("--reward NAME"), "{e}");
        assert_eq!(rule(dir.path(), &[], &options(Some("soft"))).unwrap().rollout.reward, RewardSource::Soft);
    }

    #[test]
    fn a_vote_is_taken_again_from_its_record() {
        let extracted = ["0.50", "", "1/2", "3", "0.5"].map(|a| (!a.is_empty()).then(|| a.to_owned()));
        let record = vote::vote(&extracted, &VoteRule::default());
        assert_eq!(answers(&record), ["0.5", "", "0.5", "3", "0.5"].map(|a| (!a.is_empty()).then(|| a.to_owned())));
        assert_eq!(vote::vote(&answers(&record), &VoteRule::default()), record);
    }
}
