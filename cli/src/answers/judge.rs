//! Grades greedy responses with a language model behind an OpenAI-compatible endpoint.
//! The judge gets the question, without which it cannot know that "B" and "12 cm" are the same answer.

use super::results::Answered;
use crate::runs::runtime::run_interruptibly;
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorum_chat::{Action, Chat, ChatRequest, ChatSettings, Completion, Fields, RETRIES, check_encryption};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::parallel::parallel;
use quorum_data::record::Record;
use quorum_votes::reply::strip_markup;
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Environment variable for the optional bearer token. Not `OPENAI_API_KEY`, which would leak to whatever URL is given.
const KEY_VARIABLE: &str = "QUORUM_JUDGE_KEY";
/// The time limit for one verdict, thinking included.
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
    #[arg(long, value_name = "N", default_value_t = 8, requires = "judge_url")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    judge_calls: u8,
}

impl JudgeOptions {
    pub(crate) fn is_given(&self) -> bool {
        self.judge_url.is_some()
    }
}

/// The judge's prompt, as published in docs/reference/answers.md.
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
    let parse_word = |word: &str| match word.trim_matches(|c: char| !c.is_alphanumeric()) {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    };
    let ending = text.rsplit(['\n', ':']).next()?;
    let beginning = text.split(['\n', ',', '.']).next()?;
    parse_word(ending).or_else(|| parse_word(beginning))
}

/// Why a reachable judge gave no clear reply on a response, e.g. a content filter or a reply in prose.
pub(crate) struct Undecided(pub String);

/// Whether the judge finds a response right, or why it did not say.
pub(crate) type JudgeVerdict = Result<bool, Undecided>;

/// The prompt that asks for a verdict on one row's response.
struct GradingPrompt {
    row: u64,
    text: String,
}

impl GradingPrompt {
    /// Returns `None` if the response or the label is missing.
    fn new(record: &Record, answered: &Answered) -> Option<Self> {
        let tail = answered.greedy_tail.as_ref()?;
        let label = record.answer.as_ref()?;
        let question = record.question.replace("<image>", "");
        Some(Self { row: record.row, text: build_prompt(question.trim(), label, tail) })
    }
}

pub(crate) struct Judge {
    chat: Chat,
    pub model: String,
    /// The number of concurrent requests.
    pub calls: usize,
}

impl Judge {
    /// Returns the judge that the options name, if any, after checking that it can tell a right response from a wrong
    /// one.
    pub fn from_options(options: &JudgeOptions, insecure: bool) -> anyhow::Result<Option<Self>> {
        let Some(url) = &options.judge_url else { return Ok(None) };
        let Some(model) = &options.judge_model else { return Ok(None) };
        Self::connect(url, model.clone(), options.judge_calls, insecure).map(Some)
    }

    /// Creates and checks a judge for `model` at `url`, with up to `calls` concurrent requests.
    pub fn connect(url: &str, model: String, calls: u8, insecure: bool) -> anyhow::Result<Self> {
        ensure!(
            url.starts_with("http://") || url.starts_with("https://"),
            "--judge-url {url}: give it as http://HOST:PORT/v1, or with https"
        );
        check_encryption(url, insecure).map_err(|reason| anyhow!("--judge-url {url}: {reason}"))?;
        let settings = ChatSettings {
            key_variable: KEY_VARIABLE.to_owned(),
            timeout: TIMEOUT,
            fields: Fields::new(None, Map::new()),
            rate_remedy: "repeat the command with lower --judge-calls",
            timeout_remedy: "lower --judge-calls, or take a faster --judge-model",
        };
        let judge = Self { chat: Chat::new(url, &model, settings), model, calls: calls.into() };
        judge.check_on_known_answers()?;
        Ok(judge)
    }

    /// Fails unless the judge accepts a right answer to a trivial question, and rejects a wrong one.
    fn check_on_known_answers(&self) -> anyhow::Result<()> {
        for (tail, right) in [("So there are five.", true), ("So there are six.", false)] {
            let prompt = build_prompt("What is 2 + 3?", "5", tail);
            let verdict = self.ask(&prompt.into(), 1)?;
            let accepted = verdict.map_err(|Undecided(why)| anyhow!(why))?;
            let called = if accepted { "right" } else { "wrong" };
            ensure!(
                accepted == right,
                "--judge-model {} calls {tail:?} a {called} answer to 2 + 3: take a larger model",
                self.model
            );
        }
        Ok(())
    }

    /// Adds the judge's verdicts to `answers`. A few may be left without one, with a warning.
    pub(crate) fn grade(self, questions: &[Record], answers: &mut [Answered]) -> anyhow::Result<()> {
        let by_row: HashMap<u64, &Record> = questions.iter().map(|record| (record.row, record)).collect();
        let make_prompt = |answered: &Answered| GradingPrompt::new(by_row.get(&answered.row)?, answered);
        let prompts: Vec<_> = answers.iter().map(make_prompt).collect();

        let model = self.model.clone();
        notify(&format!("{model} judges {} responses", prompts.len()));
        let verdicts = run_interruptibly(move || self.ask_all(&prompts))?;
        check_undecided(answers, &verdicts)?;

        for (answered, verdict) in answers.iter_mut().zip(verdicts) {
            answered.judged = verdict.ok();
            answered.judge = Some(model.clone());
        }
        Ok(())
    }

    /// Asks for the verdicts concurrently. No further request is sent once one has failed.
    fn ask_all(&self, prompts: &[Option<GradingPrompt>]) -> anyhow::Result<Vec<JudgeVerdict>> {
        let has_failed = AtomicBool::new(false);
        let ask_one = |index: usize| {
            // A question without a response counts as wrong, as in every other metric.
            let Some(GradingPrompt { row, text }) = &prompts[index] else { return Ok(Ok(false)) };
            if has_failed.load(Ordering::Relaxed) {
                // This verdict is never read, because the whole call fails.
                return Ok(Ok(false));
            }
            let outcome = self.ask(&text.as_str().into(), RETRIES);
            if outcome.is_err() {
                has_failed.store(true, Ordering::Relaxed);
            }
            outcome.with_context(|| format!("row {row} is not judged"))
        };
        parallel(self.calls, prompts.len(), |panic| anyhow!(panic), ask_one)
    }

    /// Asks for a yes or no. `prompt` is the message content: text, or a list of parts.
    pub fn ask(&self, prompt: &Value, retries: u32) -> anyhow::Result<JudgeVerdict> {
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

/// Warns if some responses have no verdict, and fails if too many have none.
fn check_undecided(answers: &[Answered], verdicts: &[JudgeVerdict]) -> anyhow::Result<()> {
    let mut undecided = Vec::new();
    for (answered, verdict) in answers.iter().zip(verdicts) {
        if let Err(Undecided(why)) = verdict {
            undecided.push((answered.row, why));
        }
    }
    let Some((row, why)) = undecided.first() else { return Ok(()) };

    let problem = format!("no clear reply on {} of {} responses; row {row}: {why}", undecided.len(), answers.len());
    ensure!(undecided.len() * RESPONSES_PER_UNDECIDED <= answers.len(), "{problem}; take another --judge-model");
    notify(&format!("{problem}; the rules grade these"));
    Ok(())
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
        assert!(include_str!("../../../docs/reference/answers.md").contains(&build_prompt(
            "{question}",
            "{label}",
            "{tail}"
        )));
    }
}
