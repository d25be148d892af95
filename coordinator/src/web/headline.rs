//! The top of the dashboard: the run's model and method, and what has been measured so far.

use quorum_core::config::{self, ObjectiveKind, RunConfig};
use quorum_core::fusion::voter;
use quorum_core::health::Health;
use quorum_core::reward::RewardSource;
use quorum_store::record::shared::share_settings;
use quorum_store::rundir::START_MODEL;
use quorum_votes::outcome::{Level, Outcome, TestRows};
use serde_json::Value;

const LEARNING_RATE: &str = "optim.learning_rate";

/// A model's hub name or folder. A folder whose name says nothing gets its parent's name too.
pub(super) fn name_model(path: &str) -> String {
    match path.trim_end_matches('/').rsplit_once('/') {
        Some((parent, folder @ ("model" | START_MODEL))) => format!("{}/{folder}", voter::name(parent)),
        _ => voter::name(path),
    }
}

/// Names the training method in a few words.
pub(super) fn describe_method(config: &RunConfig) -> String {
    let reward = config.rollout.reward;
    let is_majority = reward == RewardSource::Majority;
    let signal = if !is_majority {
        format!("the reward {}", reward.rule().name)
    } else if config.teacher.has_voters() {
        "the voters' labels".to_owned()
    } else if config.teacher.votes() {
        "a teacher's majority".to_owned()
    } else if config.view.rotate_options {
        "each group's majority across the orders of the options".to_owned()
    } else if config.view.count > 1 {
        format!("each group's majority across {} views", config.view.count)
    } else {
        "each group's majority".to_owned()
    };
    match config.objective.kind {
        ObjectiveKind::Grpo if is_majority && !config.teacher.votes() => format!("MM-UPT: GRPO on {signal}"),
        ObjectiveKind::Imitation => format!("fine-tuning on {signal}"),
        ObjectiveKind::Sft => "supervised fine-tuning".to_owned(),
        ObjectiveKind::Distillation => "self-distillation".to_owned(),
        other => format!("{} on {signal}", format!("{other:?}").to_uppercase()),
    }
}

/// The settings to look at if training goes wrong, each with its value.
pub(super) fn list_suspect_settings(health: &Health, outcome: &Outcome, config: &RunConfig) -> Vec<String> {
    let mut keys = health.reasons.first().map(|reason| reason.keys.to_vec()).unwrap_or_default();
    if outcome.level == Level::Worse && !keys.contains(&LEARNING_RATE) {
        keys.insert(0, LEARNING_RATE);
    }
    if keys.is_empty() {
        return Vec::new();
    }
    let settings = share_settings(config);
    keys.iter().filter_map(|key| Some(format!("{key} = {}", config::at(&settings, key)?))).collect()
}

/// The outcome while a model only answers questions, for example as a voter before training.
pub(super) fn describe_answering() -> Outcome {
    let finding = "a model is answering questions".to_owned();
    Outcome {
        line: finding.clone(),
        finding,
        evidence: "this stage does not train".to_owned(),
        next: "wait for its answers".to_owned(),
        ..Outcome::default()
    }
}

/// The outcome of the newest of `evaluations`. If the run will evaluate again, it says when.
pub(super) fn summarize_evaluations(evaluations: &Value, config: &RunConfig, trained_on: u64) -> Outcome {
    let mut outcome = Outcome::from_newest(evaluations, trained_on);
    let versions = evaluations.as_object().into_iter().flatten().filter_map(|(version, _)| version.parse::<u64>().ok());
    let newest = versions.max();
    let steps = config.run.steps;
    if !config.eval.enabled || config.data.test.is_empty() || newest >= Some(steps) {
        return outcome;
    }

    let measured_step = newest.unwrap_or(0);
    let next_step = (measured_step + 1).checked_next_multiple_of(config.eval.every).unwrap_or(steps).min(steps);
    if outcome.level != Level::Worse {
        outcome.next = format!("the run measures the model again after step {next_step}");
    }
    if measured_step > 0 {
        return outcome;
    }

    let start = &evaluations["0"];
    if let Some(accuracy) = start["greedy"].as_f64() {
        let score = match start["reward"]["greedy"].as_f64().filter(|_| start["reward"]["decides"] == true) {
            Some(reward) => format!("a reward of {reward:.3}"),
            None => format!("{:.1} %", 100.0 * accuracy),
        };
        outcome.finding = format!("{score} at the start; measured again after step {next_step}");
        let rows = TestRows { count: start["n"].as_u64().unwrap_or(0), trained_on };
        outcome.evidence = format!("the start model's greedy answers to {rows}");
        outcome.is_start_only = true;
        outcome.next = "wait for that measurement".to_owned();
    } else {
        outcome.finding = "the run measures the start model first".to_owned();
        outcome.evidence = "not all held-out rows are answered yet".to_owned();
    }
    outcome.line.clone_from(&outcome.finding);
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn load(settings: &str) -> RunConfig {
        let settings: Vec<String> = settings.split(' ').map(str::to_owned).collect();
        quorum_core::config::load(None, &settings).unwrap()
    }

    #[test]
    fn only_grpo_on_the_groups_own_majority_is_called_mm_upt() {
        for (settings, method) in [
            ("preset=digits-mm-upt", "MM-UPT: GRPO on each group's majority across 8 views"),
            ("preset=digits-mm-upt rollout.reward=random", "GRPO on the reward random"),
            ("preset=digits-taught", "GRPO on a teacher's majority"),
            ("preset=digits", "fine-tuning on a teacher's majority"),
        ] {
            assert_eq!(describe_method(&load(settings)), method);
        }
    }

    #[test]
    fn a_run_that_measures_itself_says_when() {
        let start = json!({"0": {"greedy": 0.797, "n": 64}});
        for (every, next) in [(0, 50), (20, 20), (80, 50)] {
            let outcome = summarize_evaluations(&start, &load(&format!("run.steps=50 eval.every={every}")), 0);
            assert_eq!(outcome.finding, format!("79.7 % at the start; measured again after step {next}"));
        }
        assert!(!summarize_evaluations(&json!({}), &load("run.steps=50"), 0).lines().concat().contains("compare"));
        assert_eq!(summarize_evaluations(&json!({}), &load("eval.enabled=false"), 0), Outcome::default());
    }
}
