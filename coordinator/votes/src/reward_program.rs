//! Rewards from the user's own code: sends each group to a program as one line, and parses the rewards that it returns.
//! The program is `rollout.reward_command`, or the one that calls `rollout.reward_functions`.
//!
//! A program's reward for a response without an answer is lowered to at most 0, and to the lowest reward of an answered
//! response in its group. The metric `rewards_lowered` counts these, and the run warns once. The rewards of a function
//! always stand.
//!
//! The `[vote]` filters apply only with `vote.gate_all`. A custom reward cannot be combined with a teacher, and the run
//! is reproducible only if your program is.
//!
//! If a copy exits or exceeds `rollout.reward_seconds`, including its start-up time, another gets the group. A second
//! failure, a list of the wrong length or a non-finite reward ends the run. Fix the program and resume. Standard error
//! goes to `logs/reward-command.log` or `logs/extract-command.log`.

use crate::evaluate::{FunctionScores, average};
use crate::inputs::RunInputs;
use crate::program_client::{ProgramClient, SHOWN, Subject};
use crate::reward::length_penalty;
use crate::reward_code::RewardCode;
use crate::reward_functions::{self, ScoredRows};
use quorum_cluster::foreign::printable;
use quorum_core::Task;
use quorum_core::config::RunConfig;
use quorum_core::group::Group;
use quorum_core::reward::{RewardFunction, RewardSource, bounded};
use quorum_core::task::TaskKind;
use quorum_core::types::Finish;
use quorum_core::vote::VoteRecord;
use quorum_proto::v1::GroupMsg;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The program's log file in RUN_DIR/logs.
const LOG: &str = "reward-command.log";

/// metrics.jsonl has the mean of each named part of a reward as `reward_by_part/NAME`.
pub const REWARD_BY_PART: &str = "reward_by_part";

/// Computes rewards with the user's program. Cheap to clone.
#[derive(Clone)]
pub struct RewardProgram {
    client: ProgramClient,
    /// With reward functions.
    code: Option<RewardCode>,
}

/// What the user's code made of a group, beside its rewards.
#[derive(Debug, Default)]
pub struct RewardDetails {
    /// The mean of each named part of the reward.
    pub parts: BTreeMap<String, f64>,
    /// How many rewards were lowered, because their responses have no answer.
    pub lowered: u32,
}

impl RewardProgram {
    /// `None` unless rewards come from the user's code.
    pub fn from_config(config: &RunConfig, logs: &Path) -> Option<Self> {
        let rollout = &config.rollout;
        match rollout.reward {
            _ if !config.objective.kind.samples() => None,
            RewardSource::Command => {
                let command = &rollout.reward_command;
                let client = ProgramClient::new("rollout.reward_command", command, rollout.reward_seconds, logs, LOG);
                Some(Self { client, code: None })
            }
            RewardSource::Function => {
                let code = RewardCode::from_config(config);
                Some(Self { client: reward_functions::connect(config, &code, logs), code: Some(code) })
            }
            _ => None,
        }
    }

    /// Returns one reward per response of a validated group, by `rollout.reward_command`.
    ///
    /// # Errors
    /// The program gave no valid rewards. This is fatal to the run, and the message gives the fix.
    pub async fn rewards(&self, group: &Group, question: &str) -> Result<Vec<f32>, String> {
        let reply = self.ask(TaskKind::Train, group, request_json(group, question)).await?;
        Ok(bounded(&group.vote, reply.rewards))
    }

    /// Sets the rewards of a validated group, by either kind of program.
    ///
    /// # Errors
    /// As for [`Self::rewards`].
    pub async fn reward(&self, inputs: &RunInputs, group: &mut Group) -> Result<RewardDetails, String> {
        let config = &inputs.config;
        let question = inputs.prompt_record(group.prompt).map_or("", |record| &record.question);
        let mut request = request_json(group, question);
        if config.rollout.reward == RewardSource::Command {
            let given = self.ask(TaskKind::Train, group, request).await?.rewards;
            group.rewards = bounded(&group.vote, given.clone());
            let lowered = given.iter().zip(&group.rewards).filter(|(given, kept)| given > kept).count();
            return Ok(RewardDetails { lowered: lowered as u32, ..RewardDetails::default() });
        }

        if !ScoredRows::for_training(inputs).complete_request(&mut request, group) {
            return Ok(RewardDetails::default());
        }
        let mut reply = self.ask(TaskKind::Train, group, request).await?;
        if let Some(weight) = RewardFunction::find_majority_weight(config) {
            reply.add_majority(&group.vote, weight);
        }
        let penalties = group.completions.iter().map(|response| length_penalty(&config.rollout, response.tokens.len()));
        group.rewards = reply.rewards.iter().zip(penalties).map(|(reward, penalty)| reward - penalty).collect();
        Ok(RewardDetails { parts: reply.parts, lowered: 0 })
    }

    /// Whether the program scores the responses of this kind of evaluation.
    pub fn validates(inputs: &RunInputs, kind: TaskKind) -> bool {
        matches!(kind, TaskKind::EvalGreedy | TaskKind::EvalSampled) && ScoredRows::for_validation(inputs).is_some()
    }

    /// The functions' scores for a validated group of an evaluation, without any length penalty.
    ///
    /// # Errors
    /// As for [`Self::rewards`].
    pub async fn score(
        &self,
        inputs: &RunInputs,
        kind: TaskKind,
        group: &Group,
    ) -> Result<Option<FunctionScores>, String> {
        let Some(rows) = ScoredRows::for_validation(inputs) else { return Ok(None) };
        let mut request = request_json(group, rows.find_record(group.prompt).map_or("", |record| &record.question));
        rows.complete_request(&mut request, group);
        let samples = self.ask(kind, group, request).await?.rewards;
        Ok(Some(FunctionScores { samples, decides: inputs.config.is_judged_by_function() }))
    }

    async fn ask(&self, purpose: TaskKind, group: &Group, request: Value) -> Result<GroupRewards, String> {
        let task = Task { purpose, step: group.step, slot: group.slot };
        let subject = Subject { task, row: group.prompt };
        let parse = |reply: &str| parse_reply(reply, group.completions.len());
        let rewards = self.client.ask(subject, request.to_string(), parse).await;
        if let Some(code) = self.code.as_ref().filter(|_| rewards.is_err()) {
            code.mark_failed();
        }
        rewards
    }
}

/// A step's metrics from the [`RewardDetails`] that were recorded with its groups.
pub fn measure_user_rewards(groups: &[GroupMsg], config: &RunConfig) -> Vec<(String, f64)> {
    if config.rollout.reward == RewardSource::Command {
        return vec![("rewards_lowered".to_owned(), groups.iter().map(|group| f64::from(group.rewards_lowered)).sum())];
    }
    let mut by_part: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    for group in groups {
        let parts: BTreeMap<String, f64> = serde_json::from_str(&group.reward_parts_json).unwrap_or_default();
        for (name, value) in parts {
            by_part.entry(name).or_default().push(value);
        }
    }
    by_part.iter().map(|(name, values)| (format!("{REWARD_BY_PART}/{name}"), average(values))).collect()
}

struct GroupRewards {
    rewards: Vec<f32>,
    parts: BTreeMap<String, f64>,
}

impl GroupRewards {
    fn add_majority(&mut self, vote: &VoteRecord, weight: f64) {
        let winners = vote.winner().map_or(&[][..], |winner| &winner.samples);
        for &sample in winners {
            if let Some(reward) = self.rewards.get_mut(sample as usize) {
                *reward += weight as f32;
            }
        }
        self.parts.insert("majority".to_owned(), winners.len() as f64 / self.rewards.len().max(1) as f64);
    }
}

/// Parses a program's reply. Only the program that calls Python functions adds parts, or reports an error instead.
fn parse_reply(reply: &str, responses: usize) -> Result<GroupRewards, String> {
    let object: Value = serde_json::from_str(reply).unwrap_or_default();
    if let Some(error) = object["function_error"].as_str() {
        return Err(printable(error, 3 * SHOWN));
    }
    let parts = BTreeMap::deserialize(&object["parts"]).unwrap_or_default();
    Ok(GroupRewards { rewards: parse_rewards(reply, responses)?, parts })
}

/// The JSON request for a group, which depends on nothing else. Steps are counted from 1.
fn request_json(group: &Group, question: &str) -> Value {
    let mut responses = Vec::new();
    for (response, answer) in group.completions.iter().zip(group.vote.answers()) {
        responses.push(json!({
            "text": response.text,
            "answer": answer,
            "tokens": response.tokens.len(),
            "mean_logprob": response.mean_logprob(),
            "truncated": response.finish == Finish::Length,
        }));
    }
    let votes = group.vote.clusters.iter().map(|c| json!({"answer": c.example, "count": c.samples.len()}));
    json!({
        "question": question,
        "step": group.step + 1,
        "row": group.prompt,
        "responses": responses,
        "vote": votes.collect::<Vec<_>>(),
    })
}

/// Parses the rewards in the program's reply.
fn parse_rewards(reply: &str, responses: usize) -> Result<Vec<f32>, String> {
    #[derive(Deserialize)]
    struct RewardsReply {
        rewards: Vec<f64>,
    }
    let Ok(RewardsReply { rewards }) = serde_json::from_str(reply) else {
        let shown = printable(reply, SHOWN);
        return Err(format!("answered `{shown}`, not {{\"rewards\": [...]}} with a finite number for each response"));
    };
    if rewards.len() != responses {
        return Err(format!("answered {} rewards for {responses} responses", rewards.len()));
    }
    let rewards: Vec<f32> = rewards.into_iter().map(|reward| reward as f32).collect();
    match rewards.iter().position(|reward| !reward.is_finite()) {
        Some(i) => Err(format!("answered a reward for response {i} that is out of range")),
        None => Ok(rewards),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::types::Completion;
    use quorum_core::vote::{VoteRule, vote};

    fn group() -> Group {
        let extracted = [Some("1/2"), None, Some("0.5"), Some("3")];
        let completion = |(i, answer): (usize, &Option<&str>)| Completion {
            sample: i as u32,
            view: 0,
            tokens: vec![5, 6],
            logprobs: vec![-0.5, -1.0],
            finish: if answer.is_none() { Finish::Length } else { Finish::Stop },
            text: format!("it is {answer:?}"),
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        };
        let answers: Vec<_> = extracted.iter().map(|a| a.map(str::to_owned)).collect();
        Group {
            step: 4,
            slot: 0,
            prompt: 17,
            version: 4,
            completions: extracted.iter().enumerate().map(completion).collect(),
            vote: vote(&answers, &VoteRule::default()),
            rewards: vec![0.0; 4],
        }
    }

    fn reward_program(dir: &Path, command: &str) -> RewardProgram {
        let command = format!("rollout.reward_command={command:?}");
        let set = ["preset=digits-grpo".to_owned(), "rollout.reward=command".to_owned(), command];
        RewardProgram::from_config(&quorum_core::config::load(None, &set).unwrap(), dir).unwrap()
    }

    #[test]
    fn a_program_is_told_texts_answers_and_votes() {
        let request = request_json(&group(), "How much?");
        assert_eq!(
            (&request["question"], &request["step"], &request["row"]),
            (&json!("How much?"), &json!(5), &json!(17))
        );
        assert_eq!(request["vote"], json!([{"answer": "0.5", "count": 2}, {"answer": "3", "count": 1}]));
        let answers: Vec<&Value> = request["responses"].as_array().unwrap().iter().map(|r| &r["answer"]).collect();
        assert_eq!(answers, [&json!("0.5"), &Value::Null, &json!("0.5"), &json!("3")]);
        let cut = json!({"text": "it is None", "answer": null, "tokens": 2, "mean_logprob": -0.75, "truncated": true});
        assert_eq!(request["responses"][1], cut);
    }

    #[tokio::test]
    async fn a_group_is_rewarded_once_whoever_brings_it() {
        let dir = tempfile::tempdir().unwrap();
        let command = "while read -r line; do echo \"$line\" >&2; echo '{\"rewards\": [1, 5, 0.25, -1]}'; done";
        let program = reward_program(dir.path(), command);
        for _ in 0..2 {
            assert_eq!(program.rewards(&group(), "How much?").await.unwrap(), [1.0, -1.0, 0.25, -1.0]);
        }
        let log = std::fs::read_to_string(dir.path().join(LOG)).unwrap();
        let line: Value = serde_json::from_str(&log).unwrap();
        assert_eq!(line, request_json(&group(), "How much?"), "it was asked once");
    }

    #[tokio::test]
    async fn a_program_that_fails_is_named_with_what_it_did() {
        let dir = tempfile::tempdir().unwrap();
        let wrong = [
            ("read -r l; echo '{\"rewards\": [1, 2]}'", "2 rewards for 4 responses"),
            ("read -r l; echo '{\"rewards\": [1, 2, NaN, 4]}'", "[1, 2, NaN, 4]"),
            ("read -r l; echo '{\"rewards\": [1, 2, 1e300, 4]}'", "response 2"),
            ("read -r l; echo loading", "answered `loading`"),
            ("echo 'no judge.py here' >&2; exit 1", "ends with `no judge.py here`"),
        ];
        for (command, what) in wrong {
            let error = reward_program(dir.path(), command).rewards(&group(), "How much?").await.unwrap_err();
            let named =
                error.contains("rollout.reward_command") && error.contains("row 17") && error.contains("step 5");
            assert!(named, "{what}: {error}");
            assert!(error.contains(what), "{what}: {error}");
        }
    }
}
