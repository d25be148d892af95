//! `vote.extract_command`: the user's program extracts the answers, given the question and the response texts.
//! Answer matching, voting and rewards work as usual.

use crate::program_client::{ProgramClient, SHOWN, Subject};
use quorum_cluster::foreign::printable;
use quorum_core::Task;
use quorum_core::config::RunConfig;
use quorum_core::types::{Completion, Finish};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::Path;

const LOG: &str = "extract-command.log";

/// Extracts answers with the user's program. Cheap to clone.
#[derive(Clone)]
pub struct Reader(ProgramClient);

impl Reader {
    /// `None` if Quorum extracts the answers itself.
    pub fn from_config(config: &RunConfig, logs: &Path) -> Option<Self> {
        if !config.vote.by_program() {
            return None;
        }
        let command = &config.vote.extract_command;
        let seconds = config.rollout.reward_seconds;
        Some(Self(ProgramClient::new("vote.extract_command", command, seconds, logs, LOG)))
    }

    /// Returns each response's answer, in order. `row` is the question's row.
    ///
    /// # Errors
    /// The program gave no valid answers. This is fatal to the run, and the message gives the fix.
    pub async fn answers(
        &self,
        task: Task,
        row: u64,
        question: &str,
        responses: &[Completion],
    ) -> Result<Vec<Option<String>>, String> {
        let line = request_json(question, responses).to_string();
        self.0.ask(Subject { task, row }, line, |reply| parse_answers(reply, responses.len())).await
    }
}

/// The JSON request, which depends only on the question and its responses.
fn request_json(question: &str, responses: &[Completion]) -> Value {
    let response = |c: &Completion| json!({ "text": c.text, "truncated": c.finish == Finish::Length });
    json!({ "question": question, "responses": responses.iter().map(response).collect::<Vec<_>>() })
}

/// Parses the answers in the program's reply. Numbers become text, and a blank string is a missing answer.
fn parse_answers(reply: &str, responses: usize) -> Result<Vec<Option<String>>, String> {
    #[derive(Deserialize)]
    struct AnswersReply {
        answers: Vec<Value>,
    }
    let shown = || printable(reply, SHOWN);
    let Ok(AnswersReply { answers }) = serde_json::from_str(reply) else {
        return Err(format!(
            "answered `{}`, not {{\"answers\": [...]}} with a text or null for each response",
            shown()
        ));
    };
    if answers.len() != responses {
        return Err(format!("gave {} answers for {responses} responses", answers.len()));
    }
    let parse_one = |value: Value| match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text).filter(|text| !text.trim().is_empty())),
        Value::Number(number) => Ok(Some(number.to_string())),
        _ => Err(format!("answered `{}`, in which something is neither a text nor null", shown())),
    };
    answers.into_iter().map(parse_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::task::TaskKind;

    const TASK: Task = Task { purpose: TaskKind::Train, step: 4, slot: 0 };

    fn responses() -> Vec<Completion> {
        let response = |(sample, text): (u32, &str)| Completion { text: text.into(), ..Completion::blank(sample) };
        [(0, "I say red"), (1, "red or blue"), (2, "")].map(response).to_vec()
    }

    fn reader(dir: &Path, command: &str) -> Reader {
        let config = quorum_core::config::load(None, &[format!("vote.extract_command={command:?}")]).unwrap();
        Reader::from_config(&config, dir).unwrap()
    }

    #[test]
    fn it_is_told_the_question_and_the_texts() {
        let request = request_json("What colour?", &responses());
        assert_eq!(
            (&request["question"], &request["responses"][0]["text"]),
            (&json!("What colour?"), &json!("I say red"))
        );
        assert_eq!(request["responses"].as_array().unwrap().len(), 3);
    }

    #[tokio::test]
    async fn texts_numbers_and_nothing_are_answers() {
        let dir = tempfile::tempdir().unwrap();
        let reader = reader(dir.path(), "while read -r l; do echo '{\"answers\": [\"red\", 12, \" \"]}'; done");
        let answers = reader.answers(TASK, 17, "What colour?", &responses()).await.unwrap();
        assert_eq!(answers, [Some("red".to_owned()), Some("12".to_owned()), None]);
    }

    #[tokio::test]
    async fn whoever_does_not_say_is_named_with_what_it_did() {
        let dir = tempfile::tempdir().unwrap();
        let wrong = [
            ("read -r l; echo '{\"answers\": [\"red\"]}'", "gave 1 answers for 3 responses"),
            ("read -r l; echo '{\"answers\": [\"red\", [], null]}'", "neither a text nor null"),
            ("read -r l; echo red", "answered `red`"),
            ("echo 'no colours.json here' >&2; exit 1", "extract-command.log ends with `no colours.json here`"),
        ];
        for (command, what) in wrong {
            let error = reader(dir.path(), command).answers(TASK, 17, "What colour?", &responses()).await.unwrap_err();
            assert!(
                error.contains("vote.extract_command") && error.contains("row 17") && error.contains("step 5"),
                "{error}"
            );
            assert!(error.contains(what), "{what}: {error}");
        }
    }
}
