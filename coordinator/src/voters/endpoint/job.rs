//! Asks an endpoint all questions that have no stored reply: a few alone, as a trial, and then the rest side by side.

use super::request::Prompt;
use super::stored::{Replies, StoredReply};
use anyhow::{anyhow, bail};
use quorum_chat::{Action, Chat, Completion, Failure, RETRIES, Usage};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::parallel::parallel;
use quorum_core::text::{count, progress};
use quorum_data::Record;
use quorum_labels::ballot::Ballot;
use quorum_labels::reply::strip_markup;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The trial has this many rows if one of them gives a vote.
const SHORTEST_TRIAL: usize = 3;
/// If this many rows give no vote, the endpoint is at fault rather than the rows.
const LONGEST_TRIAL: usize = 5;
/// So is it if this many questions in a row bring no reply.
const LONGEST_STREAK: usize = 20;
/// How many skipped rows are named as they occur.
const NAMED_ROWS: usize = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// One request, for all rows with the same content.
pub(super) struct Question<'a> {
    pub key: String,
    pub prompt: Prompt<'a>,
    /// The ballot of its stored reply.
    pub stored: Option<Ballot>,
}

/// What asking a question has brought.
struct Outcome {
    ballot: Ballot,
    /// The reply, if it has a text.
    text: Option<String>,
    /// Why it was skipped, unless that was decided before it was sent.
    failure: Option<Failure>,
}

pub(super) struct EndpointJob<'a> {
    chat: &'a Chat,
    model: &'a str,
    /// In the order in which they are asked.
    questions: Vec<Question<'a>>,
    began: Instant,
    state: Mutex<State>,
}

struct State {
    replies: Replies,
    /// Of the questions that have been asked, by their index.
    ballots: HashMap<usize, Ballot>,
    /// The questions that brought no reply, by their index, and whether the server may have been down.
    skipped: BTreeMap<usize, bool>,
    next_progress: Instant,
}

impl<'a> EndpointJob<'a> {
    /// After the first few, the questions are asked in the order of their keys. That scatters a folder of bad images,
    /// so that only a fault of the endpoint makes a long streak of failures, in this command and in a repeated one.
    pub fn new(chat: &'a Chat, model: &'a str, mut questions: Vec<Question<'a>>, replies: Replies) -> Self {
        if let Some(rest) = questions.get_mut(LONGEST_TRIAL..) {
            rest.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let began = Instant::now();
        let next_progress = began + PROGRESS_INTERVAL / 3;
        let state = State { replies, ballots: HashMap::new(), skipped: BTreeMap::new(), next_progress };
        Self { chat, model, questions, began, state: Mutex::new(state) }
    }

    /// Returns every question's ballot by its key, with up to `requests` under way at once.
    pub fn run(self, requests: u32) -> anyhow::Result<HashMap<String, Ballot>> {
        let mut open = VecDeque::from_iter((0..self.questions.len()).filter(|&at| self.questions[at].stored.is_none()));
        let all = open.len();
        let asked = self.run_trial(&mut open).and_then(|()| self.ask_the_rest(&open, all, requests));
        self.report();
        asked?;
        let mut ballots = std::mem::take(&mut self.state().ballots);
        let with_ballot =
            |(at, question): (usize, Question)| Some((question.key, question.stored.or_else(|| ballots.remove(&at))?));
        Ok(self.questions.into_iter().enumerate().filter_map(with_ballot).collect())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks a few questions one at a time. Shows the first vote and what the whole job will take, or fails if there is
    /// no vote.
    fn run_trial(&self, open: &mut VecDeque<usize>) -> anyhow::Result<()> {
        let is_vote = |ballot: &Ballot| ballot.answer().is_some();
        let mut has_vote = self.questions.iter().filter_map(|question| question.stored.as_ref()).any(is_vote);
        let mut tried = Vec::<Outcome>::new();
        let mut has_shown = false;
        while tried.len() < if has_vote { SHORTEST_TRIAL } else { LONGEST_TRIAL } {
            // The first rows of a data set are often alike, so after a miss the trial looks elsewhere.
            let next = if has_vote || tried.is_empty() { open.pop_front() } else { open.pop_back() };
            let Some(at) = next else { break };
            let outcome = self.ask(at)?;
            if let (Some(text), Some(answer), false) = (&outcome.text, outcome.ballot.answer(), has_shown) {
                let row = name_row(self.questions[at].prompt.record);
                let reply = printable(&strip_markup(text), 200);
                self.say(&format!("replies `{reply}` to {row}, which is a vote for `{}`", printable(answer, 80)));
                has_shown = true;
            }
            has_vote |= is_vote(&outcome.ballot);
            tried.push(outcome);
        }
        if !has_vote && !tried.is_empty() {
            bail!(self.describe_failed_trial(&tried, open.len()));
        }
        if has_shown && !open.is_empty() {
            let replied = tried.iter().filter(|outcome| outcome.failure.is_none()).count();
            self.estimate(replied, open.len());
        }
        Ok(())
    }

    /// Names the commonest cause.
    fn describe_failed_trial(&self, tried: &[Outcome], unsent: usize) -> String {
        let remedy = |outcome: &Outcome| outcome.failure.as_ref().map(|failure| self.chat.remedy(failure));
        let count_alike = |outcome: &&Outcome| tried.iter().filter(|other| remedy(other) == remedy(outcome)).count();
        let usual = tried.iter().rev().max_by_key(count_alike);
        let cause = usual.and_then(|outcome| outcome.ballot.error.as_deref()).unwrap_or_default();
        let advice = usual.and_then(remedy).unwrap_or_else(|| "reword the question, or choose another model".into());
        let rows = count(tried.len() as u64, "row");
        match unsent {
            0 => format!("it answered none of the rows: {cause}; {advice}"),
            _ => format!("a trial on {rows} gave no vote, so the other {unsent} were not sent: {cause}; {advice}"),
        }
    }

    fn estimate(&self, replied: usize, unsent: usize) {
        let used = self.chat.usage();
        if used == Usage::default() {
            return self.say("does not report its tokens, so they cannot be estimated");
        }
        let scale = |tokens: u64| (tokens as f64 * (replied + unsent) as f64 / replied as f64).round() as u64;
        let whole = Usage { input: scale(used.input), output: scale(used.output) };
        self.say(&format!("will use about {} for the whole job", describe_usage(whole)));
    }

    fn ask_the_rest(&self, open: &VecDeque<usize>, all: usize, requests: u32) -> anyhow::Result<()> {
        let has_stopped = AtomicBool::new(false);
        let ask_one = |index: usize| {
            if has_stopped.load(Ordering::Relaxed) {
                return Ok(());
            }
            let at = open[index];
            let asked = self.ask(at).and_then(|outcome| self.check_streak(at, &outcome));
            self.show_progress(all);
            asked.inspect_err(|_| has_stopped.store(true, Ordering::Relaxed))
        };
        parallel(requests as usize, open.len(), |panic| anyhow!(panic), ask_one).map(drop)
    }

    /// Asks one question, and stores a finished reply at once. Fails if the job must stop.
    fn ask(&self, at: usize) -> anyhow::Result<Outcome> {
        let Question { key, prompt, .. } = &self.questions[at];
        let chat = self.chat;
        let request = match prompt.build_request() {
            Ok(request) => request,
            Err(error) => return Ok(self.skip(at, format!("{error:#}"), None)),
        };
        let (reply, text) = match chat.ask(&request, RETRIES) {
            Ok(Completion::Text(text)) => (StoredReply::Response(text.clone()), Some(text)),
            Ok(Completion::Refusal(why)) => (StoredReply::refusal(&why), None),
            Err(failure) if failure.action() == Action::Stop => {
                bail!("it {}; {}", failure.description, chat.remedy(&failure))
            }
            Err(failure) => return Ok(self.skip(at, format!("it {}", failure.description), Some(failure))),
        };
        let ballot = reply.to_ballot(prompt);
        let mut state = self.state();
        state.replies.put(key, reply)?;
        state.ballots.insert(at, ballot.clone());
        Ok(Outcome { ballot, text, failure: None })
    }

    fn skip(&self, at: usize, why: String, failure: Option<Failure>) -> Outcome {
        let mut state = self.state();
        state.skipped.insert(at, failure.as_ref().is_some_and(Failure::may_be_outage));
        if state.skipped.len() <= NAMED_ROWS {
            self.say(&format!("skips {}: {why}", name_row(self.questions[at].prompt.record)));
        }
        let ballot = Ballot::abstention(why);
        state.ballots.insert(at, ballot.clone());
        Outcome { ballot, text: None, failure }
    }

    /// Fails if this question is one of a long streak without a reply, or of an outage that lasts to the job's end.
    fn check_streak(&self, at: usize, outcome: &Outcome) -> anyhow::Result<()> {
        let Some(failure) = &outcome.failure else { return Ok(()) };
        let state = self.state();
        let before = (0..at).rev().take_while(|other| state.skipped.contains_key(other)).count();
        let from_here = (at..).take_while(|other| state.skipped.contains_key(other)).count();
        let streak = before + from_here;
        let mut last_few = (0..self.questions.len()).rev().take(LONGEST_TRIAL);
        let ends_in_outage = last_few.all(|other| state.skipped.get(&other) == Some(&true));
        if streak >= LONGEST_STREAK || streak >= LONGEST_TRIAL && ends_in_outage {
            let remedy = self.chat.remedy(failure);
            bail!("{streak} requests in a row have failed: it {}; {remedy}", failure.description);
        }
        Ok(())
    }

    fn show_progress(&self, all: usize) {
        let mut state = self.state();
        if Instant::now() >= state.next_progress {
            state.next_progress = Instant::now() + PROGRESS_INTERVAL;
            let line = progress(state.ballots.len() as u64, all as u64, self.began.elapsed().as_secs_f64());
            notify(&format!("{}: {line}", self.model));
        }
    }

    /// Says what the job has cost, whether or not it has finished.
    fn report(&self) {
        let used = self.chat.usage();
        if used != Usage::default() {
            self.say(&format!("used {}", describe_usage(used)));
        }
        let skipped = self.state().skipped.len() as u64;
        if skipped > 0 {
            self.say(&format!(
                "gave no reply to {}, which the next command will send again",
                count(skipped, "request")
            ));
        }
    }

    fn say(&self, what: &str) {
        notify(&format!("{} {what}", self.model));
    }
}

fn describe_usage(usage: Usage) -> String {
    format!("{} input and {} output tokens", usage.input, usage.output)
}

/// `row 3 (pears/7.jpg)`, or `row 3` if it has neither a named image nor an id.
fn name_row(record: &Record) -> String {
    let name = record.images.first().and_then(|image| image.path.as_ref()).or(record.id.as_ref());
    match name {
        Some(name) => format!("row {} ({})", record.row, printable(name, 200)),
        None => format!("row {}", record.row),
    }
}
