//! `quorum ledger … rescore`: recomputes the recorded groups' rewards under another rule, or verifies them under the
//! run's own.

mod rewards;
mod totals;

use super::pseudo_labels::Relabelled;
use super::recorded_run::RecordedRun;
use anyhow::{bail, ensure};
use clap::Args;
use quorum_core::RunConfig;
use quorum_core::reward::RewardSource;
use quorum_core::text::count;
use quorum_store::rundir::CONFIG;
use quorum_store::settings::LOADER;
use rewards::Rescorer;
use serde_json::json;
use std::ops::Range;
use std::path::{Path, PathBuf};
use totals::{format_totals, tally_to_json};

#[derive(Debug, Clone, Args)]
pub struct RescoreOptions {
    /// Reward to use (rollout.reward).
    #[arg(long, value_name = "NAME")]
    pub reward: Option<String>,
    /// Measure pseudo-label accuracy against these JSON lines, each with `row` or `id`, and `answer`.
    #[arg(long, value_name = "FILE")]
    pub labels: Option<PathBuf>,
    /// Inclusive range of steps, e.g. 10..20.
    #[arg(long, value_name = "A..B", value_parser = parse_steps)]
    pub steps: Option<Range<u64>>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Parses a one-based inclusive range (`10..20` or `7`) into the ledger's zero-based, half-open range.
pub(super) fn parse_steps(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let number = |part: &str| part.trim_start_matches('=').trim().parse::<u64>().ok();
    match (number(from), number(to)) {
        (Some(from), Some(to)) if from >= 1 && from <= to => Ok(from - 1..to),
        _ => Err("give the first and the last step, counted from 1, e.g. 10..20".into()),
    }
}

/// The run's configuration with the requested reward, vote and pool settings applied.
pub(super) fn load_rule(run_dir: &Path, set: &[String], options: &RescoreOptions) -> anyhow::Result<RunConfig> {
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

    let mut set = set.to_vec();
    let format_setting = |key: &str, value: &str| format!("{key}={}", toml::Value::from(value));
    if let Some(name) = &options.reward {
        set.push(format_setting("rollout.reward", name));
    }
    if let Some(path) = &options.labels {
        set.push(format_setting("data.train_labels", &path.to_string_lossy()));
    }
    let rule = LOADER.load_resolved(&run_dir.join(CONFIG), &set)?;
    ensure!(
        !matches!(rule.rollout.reward, RewardSource::Command | RewardSource::Function),
        "a reward function or rollout.reward_command is not run again: `show` and `export` give its recorded rewards, \
         and `rescore --reward NAME` tries another reward"
    );
    Ok(rule)
}

/// Whether two configurations extract the same answer from a response.
fn has_same_extraction(a: &RunConfig, b: &RunConfig) -> bool {
    a.vote.extract == b.vote.extract
        && a.vote.extract_command == b.vote.extract_command
        && a.vote.notation == b.vote.notation
        && a.vote.open_thought == b.vote.open_thought
        && a.rollout.truncated == b.rollout.truncated
}

pub(super) fn refuse_schema(own: &RunConfig) -> anyhow::Result<()> {
    ensure!(
        own.data.schema.is_empty(),
        "a run with a schema cannot be rescored; `show` and `export` give its recorded rewards"
    );
    Ok(())
}

/// Fails if the ledger lacks what the requested rule needs.
fn check_rescorable(own: &RunConfig, requested: &RunConfig, extracts_again: bool) -> anyhow::Result<()> {
    refuse_schema(own)?;
    ensure!(
        !(extracts_again && own.teacher.votes()),
        "of the teacher's answers only the votes are kept: vote.extract, vote.notation and \
         rollout.truncated cannot be changed for this run"
    );
    let uses_program = own.vote.by_program() || requested.vote.by_program();
    ensure!(
        !(extracts_again && uses_program),
        "rescore does not run vote.extract_command: vote.extract…, vote.notation and rollout.truncated \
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
        reward.judged.is_none() || own.rollout.reward == requested.rollout.reward && !extracts_again,
        "the policy did not score all of these responses: rollout.reward = \"{}\" cannot be computed",
        reward.name
    );
    Ok(())
}

/// Returns the text or JSON to print.
pub(super) fn rescore(run: &RecordedRun, requested: &RunConfig, options: &RescoreOptions) -> anyhow::Result<String> {
    let own = &run.inputs.config;
    let extracts_again = !has_same_extraction(own, requested);
    check_rescorable(own, requested, extracts_again)?;
    let is_own_rule = requested.vote == own.vote
        && requested.rollout == own.rollout
        && requested.pool == own.pool
        && requested.teacher == own.teacher;
    let uses_pool = own.pools() || requested.pools();
    let relabelled = if uses_pool { Some(Relabelled::recompute(run, requested, is_own_rule)?) } else { None };

    let end = run.steps.end;
    let steps = match &options.steps {
        Some(steps) => steps.start.min(end)..steps.end.min(end),
        None => run.steps.clone(),
    };
    let pooled = relabelled.as_ref().map(|relabelled| &relabelled.votes);
    let rescorer = Rescorer { run, rule: requested, is_own_rule, extracts_again, pooled };
    let totals = rescorer.rescore_steps(&steps)?;
    if totals.recorded.groups == 0 {
        if totals.pruned > 0 {
            bail!("the responses of these groups were dropped (checkpoint.texts_mb), and this rule reads them");
        }
        if relabelled.is_none() || options.steps.is_some() {
            bail!("the run has no groups of these steps; those it has are of {}", count(end, "step"));
        }
    }

    if options.json {
        let result = json!({
            "was": tally_to_json(&totals.recorded),
            "would": tally_to_json(&totals.recomputed),
            "pseudo_labels": relabelled.as_ref().map(Relabelled::to_json),
        });
        return Ok(result.to_string() + "\n");
    }
    let mut out = String::new();
    if let Some(relabelled) = &relabelled {
        out += &relabelled.to_text(is_own_rule);
    }
    if totals.recorded.groups > 0 {
        out += &format_totals(&totals, &steps, is_own_rule, requested);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{self, VoteRule};
    use quorum_votes::reward::answers;

    #[test]
    fn a_program_is_not_asked_again_but_compared_with() {
        let dir = tempfile::tempdir().unwrap();
        let set =
            ["preset=digits-grpo", "rollout.reward=command", "rollout.reward_command=./reward"].map(str::to_owned);
        let own = quorum_core::config::load(None, &set).unwrap();
        std::fs::write(dir.path().join(CONFIG), quorum_core::config::to_toml(&own).unwrap()).unwrap();
        let options = |reward: Option<&str>| RescoreOptions {
            reward: reward.map(str::to_owned),
            labels: None,
            steps: None,
            json: false,
        };
        let e = load_rule(dir.path(), &[], &options(None)).unwrap_err().to_string();
        assert!(e.contains("rollout.reward_command") && e.contains("--reward NAME"), "{e}");
        assert_eq!(load_rule(dir.path(), &[], &options(Some("soft"))).unwrap().rollout.reward, RewardSource::Soft);
    }

    #[test]
    fn a_vote_is_taken_again_from_its_record() {
        let extracted = ["0.50", "", "1/2", "3", "0.5"].map(|a| (!a.is_empty()).then(|| a.to_owned()));
        let record = vote::vote(&extracted, &VoteRule::default());
        assert_eq!(answers(&record), ["0.5", "", "0.5", "3", "0.5"].map(|a| (!a.is_empty()).then(|| a.to_owned())));
        assert_eq!(vote::vote(&answers(&record), &VoteRule::default()), record);
    }
}
