//! `quorum vote`: applies a run's majority vote to user-supplied groups of responses.

use crate::show::json_lines::transform_file;
use anyhow::{Context, bail};
use quorum_core::answer::grader_of_line;
use quorum_core::vote::{VoteRule, vote_with};
use serde_json::Value;
use std::path::Path;

/// Prints each group with its extracted answers and vote record.
pub(crate) fn run(file: &Path, rule: &VoteRule) -> anyhow::Result<()> {
    transform_file(file, |line| add_vote(line, rule))
}

/// Adds `extracted` (one entry per response, null if it has no answer) and `vote` to the line.
fn add_vote(line: &Value, rule: &VoteRule) -> anyhow::Result<Value> {
    let mut group =
        line.as_object().context("the line is not a JSON object; write one object with \"responses\" a line")?.clone();
    let responses = match group.get("responses") {
        Some(Value::Array(responses)) => responses,
        Some(_) => bail!("key \"responses\" is not a list; write the responses to one prompt as a list of strings"),
        None => bail!("key \"responses\" is missing; write the responses to one prompt as a list of strings"),
    };

    let mut answers = Vec::with_capacity(responses.len());
    for (index, response) in responses.iter().enumerate() {
        answers.push(match response {
            Value::String(text) => rule.answer(text),
            Value::Null => None,
            _ => bail!("response {} is neither a string nor null; a response is the model's whole text", index + 1),
        });
    }

    let record = serde_json::to_value(vote_with(&answers, rule, &grader_of_line(line, rule)?))?;
    group.insert("extracted".into(), answers.into());
    group.insert("vote".into(), record);
    Ok(Value::Object(group))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_group_gets_its_answers_and_the_record() {
        let line =
            json!({ "id": 3, "responses": ["\\boxed{60^\\circ}", "so \\boxed{60°}", "\\boxed{120}", "no idea", null] });
        let group = add_vote(&line, &VoteRule::default()).unwrap();
        assert_eq!(group["id"], 3);
        assert_eq!(group["extracted"], json!(["60^\\circ", "60°", "120", null, null]));
        assert_eq!(group["vote"]["majority"], "60");
        assert_eq!((&group["vote"]["answered"], &group["vote"]["missing"]), (&json!(3), &json!(2)));
        assert_eq!(group["vote"]["clusters"][0]["samples"], json!([0, 1]));
        assert_eq!(group["vote"]["outcome"], "used");
    }

    #[test]
    fn what_is_wrong_with_a_group_is_named() {
        let error = |line: Value| format!("{:#}", add_vote(&line, &VoteRule::default()).unwrap_err());
        assert!(error(json!([])).contains("one object with \"responses\""));
        assert!(error(json!({ "a": 1 })).contains("\"responses\" is missing"));
        assert!(error(json!({ "responses": "5" })).contains("not a list"));
        assert!(error(json!({ "responses": ["5", 5] })).contains("response 2 is neither"));
    }
}
