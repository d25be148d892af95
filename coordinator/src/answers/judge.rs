//! Grades greedy responses with a language model behind an OpenAI-compatible endpoint.
//! The judge gets the question, without which it cannot know that "B" and "12 cm" are the same answer.

use super::results::Answered;
use crate::runs::runtime::run_interruptibly;
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorum_chat::{Action, Chat, ChatRequest, ChatSettings, Completion, Fields, RETRIES};
use quorum_cluster::foreign::printable;
use quorum_core::parallel::parallel;
use quorum_data::record::Record;
use quorum_labels::reply::strip_markup;
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Environment variable for the optional bearer token. Not `OPENAI_API_KEY`, which would leak to whatever URL is given.
const KEY: &str = "QUORUM_JUDGE_KEY";
/// For one verdict, thinking included.
const TIMEOUT: Duration = Duration::from_secs(600);
/// At most one in this many responses may be left without a verdict.
pub(crate) const RESPONSES_PER_UNDECIDED: usize = 10;

#[derive(Debug, Clone, Args)]
pub struct JudgeOptions {
    /// Also grade greedy responses with a model at this OpenAI-compatible URL.
    /// It receives questions, labels and the ends of responses. API key: QUORUM_JUDGE_KEY.
    #[arg(long, value_name = "URL", requires = "judge_model")]
    judge_url: Option<String>,
    /// Name of the judge model.
    #[arg(long, value_name = "NAME", requires = "judge_url")]
    judge_model: Option<String>,
    /// Concurrent requests to the judge.
    #[arg(long, value_name = "N", default_value_t = 8, requires = "judge_url", value_parser = clap::value_parser!(u8).range(1..))]
    judge_calls: u8,
}

impl JudgeOptions {
    pub(crate) fn is_given(&self) -> bool {
        self.judge_url.is_some()
    }
}

/// The judge's prompt, as published in docs/evaluation.md.
/// Changing it makes metrics incomparable across Quorum versions.
pub(crate) fn build_prompt(question: &str, label: &str, tail: &str) -> String {
    format!(
        "Grade a response against the reference answer. Do not solve the question yourself.

Question:
{question}

Reference answer:
{label}

End of the response:
{tail}

Does the final answer of the response mean the same as the reference answer?
The letter of an option and its text are the same answer. A response without a final answer is wrong.
Reply with one word: Yes or No."
    )
}

/// Parses yes or no after any thinking: a lone word at the end (`Answer: Yes`), or else at the start (`No, it …`, not
/// `No unit is …`).
fn parse_judgement(reply: &str) -> Option<bool> {
    let text = strip_markup(reply).to_lowercase();
    let of = |word: &str| match word.trim_matches(|c: char| !c.is_alphanumeric()) {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    };
    of(text.rsplit(['\n', ':']).next()?).or_else(|| of(text.split(['\n', ',', '.']).next()?))
}

/// Why a reachable judge gave no clear reply on a response, e.g. a content filter or a reply in prose.
pub(crate) struct Undecided(pub String);

pub(crate) struct Judge {
    chat: Chat,
    pub model: String,
    pub calls: usize,
}

impl Judge {
    /// Returns the judge that the options name, if any, after checking that it can tell a right response from a wrong
    /// one.
    pub fn from_options(options: &JudgeOptions) -> anyhow::Result<Option<Self>> {
        let named = options.judge_url.as_ref().zip(options.judge_model.clone());
        named.map(|(url, model)| Self::connect(url, model, options.judge_calls)).transpose()
    }

    /// Creates and checks a judge for `model` at `url`, with up to `calls` concurrent requests.
    pub fn connect(url: &str, model: String, calls: u8) -> anyhow::Result<Self> {
        ensure!(
            url.starts_with("http://") || url.starts_with("https://"),
            "--judge-url {url}: give it as http://HOST:PORT/v1, or with https"
        );
        let settings = ChatSettings {
            key_variable: KEY.to_owned(),
            timeout: TIMEOUT,
            fields: Fields::new(None, Map::new()),
            rate_remedy: "repeat the command with lower --judge-calls",
            timeout_remedy: "lower --judge-calls, or take a faster --judge-model",
        };
        let judge = Self { chat: Chat::new(url, &model, settings), model, calls: calls.into() };
        for (tail, right) in [("So there are five.", true), ("So there are six.", false)] {
            let accepted = judge
                .ask(&build_prompt("What is 2 + 3?", "5", tail).into(), 1)?
                .map_err(|Undecided(why)| anyhow!(why))?;
            let called = if accepted { "right" } else { "wrong" };
            ensure!(
                accepted == right,
                "--judge-model {} calls {tail:?} a {called} answer to 2 + 3: take a larger model",
                judge.model
            );
        }
        Ok(judge)
    }

    /// Adds the judge's verdicts to `answers`. A few may be left without one, with a warning.
    pub(crate) fn grade(self, questions: &[Record], answers: &mut [Answered]) -> anyhow::Result<()> {
        let by_row: HashMap<u64, &Record> = questions.iter().map(|record| (record.row, record)).collect();
        let of = |answered: &Answered| {
            let record = by_row.get(&answered.row)?;
            let tail = answered.greedy_tail.as_ref()?;
            Some((
                record.row,
                build_prompt(record.question.replace("<image>", "").trim(), record.answer.as_ref()?, tail),
            ))
        };
        let prompts = answers.iter().map(of).collect::<Vec<_>>();
        let model = self.model.clone();
        quorum_cluster::logging::notify(&format!("{model} judges {} responses", prompts.len()));
        let judgements = run_interruptibly(move || {
            let failed = AtomicBool::new(false);
            let one = |i: usize| {
                // A question without a response counts as wrong, as in every other metric.
                let Some((row, prompt)) = prompts[i].as_ref().filter(|_| !failed.load(Ordering::Relaxed)) else {
                    return Ok(Ok(false));
                };
                let outcome =
                    self.ask(&prompt.as_str().into(), RETRIES).with_context(|| format!("row {row} is not judged"));
                outcome.inspect_err(|_| failed.store(true, Ordering::Relaxed))
            };
            parallel(self.calls, prompts.len(), |panic| anyhow!(panic), one)
        })?;
        let undecided: Vec<_> =
            answers.iter().zip(&judgements).filter_map(|(a, v)| Some((a.row, v.as_ref().err()?))).collect();
        if let Some((row, Undecided(why))) = undecided.first() {
            let outcome =
                format!("no clear reply on {} of {} responses; row {row}: {why}", undecided.len(), answers.len());
            ensure!(
                undecided.len() * RESPONSES_PER_UNDECIDED <= answers.len(),
                "{outcome}; take another --judge-model"
            );
            quorum_cluster::logging::notify(&format!("{outcome}; the rules grade these"));
        }
        for (answered, judgement) in answers.iter_mut().zip(judgements) {
            answered.judged = judgement.ok();
            answered.judge = Some(model.clone());
        }
        Ok(())
    }

    /// Asks for a yes or no. `prompt` is the message content: text, or a list of parts.
    pub fn ask(&self, prompt: &Value, retries: u32) -> anyhow::Result<Result<bool, Undecided>> {
        let request = ChatRequest { messages: json!([{"role": "user", "content": prompt}]), schema: None };
        let judge = format!("judge at {}", self.chat.url());
        let undecided = match self.chat.ask(&request, retries) {
            Ok(Completion::Text(reply)) => match parse_judgement(&reply) {
                Some(verdict) => return Ok(Ok(verdict)),
                None => format!("answers `{}`, neither Yes nor No", printable(&reply, 300)),
            },
            Ok(Completion::Refusal(why)) => format!("refuses: {why}"),
            // A verdict that is missing because of an outage would bias the result.
            Err(failure) if failure.action() == Action::Stop || failure.may_be_outage() => {
                bail!("{judge} {}; {}", failure.description, self.chat.remedy(&failure))
            }
            Err(failure) => failure.description,
        };
        Ok(Err(Undecided(format!("{judge} {undecided}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_is_a_whole_word() {
        for yes in
            ["Yes", " **yes.**", "Yes, no doubt", "<think>No…</think>\n\nYes", "No unit, but equal.\nAnswer: Yes."]
        {
            assert_eq!(parse_judgement(yes), Some(true), "{yes}");
        }
        assert_eq!(
            ["No.", "", "No doubt", "Yesterday", "It says yes"].map(parse_judgement),
            [Some(false), None, None, None, None]
        );
    }

    #[test]
    fn the_prompt_is_the_published_one() {
        assert!(include_str!("../../../docs/evaluation.md").contains(&build_prompt("{question}", "{label}", "{tail}")));
    }
}
