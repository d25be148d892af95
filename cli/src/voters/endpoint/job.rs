//! Asks an endpoint all questions that have no stored reply: a few alone, as a trial, and then the rest side by side.

use super::request::Prompt;
use super::stored::{ReplyCache, StoredReply};
use anyhow::{anyhow, bail};
use quorum_chat::{Action, Chat, Completion, Failure, RETRIES, Usage};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::parallel::parallel;
use quorum_core::text::{count, progress};
use quorum_data::Record;
use quorum_votes::ballot::Ballot;
use quorum_votes::reply::strip_markup;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The trial has this many rows if one of them gives a vote.
const SHORTEST_TRIAL: usize = 3;
/// If this many rows give no vote, the endpoint is at fault rather than the rows.
const LONGEST_TRIAL: usize = 5;
/// The job stops if this many consecutive questions bring no reply.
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
struct RequestOutcome {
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
    state: Mutex<EndpointJobState>,
}

struct EndpointJobState {
    replies: ReplyCache,
    /// The ballots of the questions that have been asked, by their index.
    ballots: HashMap<usize, Ballot>,
    /// The questions that brought no reply, by their index, and whether the server may have been down.
    skipped: BTreeMap<usize, bool>,
    /// The remedies that the user has been given.
    remedies: HashSet<String>,
    next_progress: Instant,
}

impl EndpointJobState {
    /// Counts the consecutive skipped questions that include this one.
    fn count_streak_around(&self, index: usize) -> usize {
        let is_skipped = |other: &usize| self.skipped.contains_key(other);
        let before = (0..index).rev().take_while(is_skipped).count();
        let from_here = (index..).take_while(is_skipped).count();
        before + from_here
    }

    /// Whether the server may have been down for each of the job's last few questions.
    fn ends_in_outage(&self, questions: usize) -> bool {
        let mut last_few = questions.saturating_sub(LONGEST_TRIAL)..questions;
        last_few.all(|index| self.skipped.get(&index) == Some(&true))
    }
}

impl<'a> EndpointJob<'a> {
    /// After the first few, the questions are asked in the order of their keys. That scatters a folder of bad images,
    /// so that only a fault of the endpoint makes a long streak of failures, in this command and in a repeated one.
    pub fn new(chat: &'a Chat, model: &'a str, mut questions: Vec<Question<'a>>, replies: ReplyCache) -> Self {
        if let Some(rest) = questions.get_mut(LONGEST_TRIAL..) {
            rest.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let began = Instant::now();
        let next_progress = began + PROGRESS_INTERVAL / 3;
        let state = EndpointJobState {
            replies,
            ballots: HashMap::new(),
            skipped: BTreeMap::new(),
            remedies: HashSet::new(),
            next_progress,
        };
        Self { chat, model, questions, began, state: Mutex::new(state) }
    }

    /// Returns every question's ballot by its key, with up to `requests` under way at once.
    pub fn run(self, requests: u32) -> anyhow::Result<HashMap<String, Ballot>> {
        let mut unsent: VecDeque<usize> = (0..self.questions.len()).collect();
        unsent.retain(|&index| self.questions[index].stored.is_none());
        let total = unsent.len();
        let result = self.run_trial(&mut unsent).and_then(|()| self.ask_the_rest(&unsent, total, requests));
        self.report_cost();
        result?;

        let mut new_ballots = std::mem::take(&mut self.lock_state().ballots);
        let mut by_key = HashMap::new();
        for (index, question) in self.questions.into_iter().enumerate() {
            if let Some(ballot) = question.stored.or_else(|| new_ballots.remove(&index)) {
                by_key.insert(question.key, ballot);
            }
        }
        Ok(by_key)
    }

    fn lock_state(&self) -> MutexGuard<'_, EndpointJobState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks a few questions one at a time. Shows the first vote and what the whole job will take, or fails if there is
    /// no vote.
    fn run_trial(&self, unsent: &mut VecDeque<usize>) -> anyhow::Result<()> {
        let is_vote = |ballot: &Ballot| ballot.answer().is_some();
        let mut has_vote = self.questions.iter().filter_map(|question| question.stored.as_ref()).any(is_vote);
        let mut tried = Vec::<RequestOutcome>::new();
        let mut has_shown = false;

        loop {
            let trial_length = if has_vote { SHORTEST_TRIAL } else { LONGEST_TRIAL };
            if tried.len() >= trial_length {
                break;
            }
            // The first rows of a data set are often alike, so after a miss the trial looks elsewhere.
            let next = if has_vote || tried.is_empty() { unsent.pop_front() } else { unsent.pop_back() };
            let Some(index) = next else { break };

            let outcome = self.ask(index)?;
            if !has_shown
                && let Some(text) = &outcome.text
                && let Some(answer) = outcome.ballot.answer()
            {
                self.show_vote(index, text, answer);
                has_shown = true;
            }
            has_vote |= is_vote(&outcome.ballot);
            tried.push(outcome);
        }

        if !has_vote && !tried.is_empty() {
            bail!(self.describe_failed_trial(&tried, unsent.len()));
        }
        if has_shown && !unsent.is_empty() {
            let replied = tried.iter().filter(|outcome| outcome.failure.is_none()).count();
            self.announce_estimate(replied, unsent.len());
        }
        Ok(())
    }

    /// Shows how a reply is read, so that the user can stop a job that misreads them.
    fn show_vote(&self, index: usize, reply: &str, answer: &str) {
        let row = name_row(self.questions[index].prompt.record);
        let reply = printable(&strip_markup(reply), 200);
        self.say(&format!("replies `{reply}` to {row}, which is a vote for `{}`", printable(answer, 80)));
    }

    /// Names the commonest cause, or the earliest of several that are equally common.
    fn describe_failed_trial(&self, tried: &[RequestOutcome], unsent: usize) -> String {
        let remedy = |outcome: &RequestOutcome| outcome.failure.as_ref().map(|failure| self.chat.remedy(failure));
        let count_alike =
            |outcome: &&RequestOutcome| tried.iter().filter(|other| remedy(other) == remedy(outcome)).count();
        let commonest = tried.iter().rev().max_by_key(count_alike);

        let cause = commonest.and_then(|outcome| outcome.ballot.error.as_deref()).unwrap_or_default();
        let advice =
            commonest.and_then(remedy).unwrap_or_else(|| "reword the question, or choose another model".into());
        let rows = count(tried.len() as u64, "row");
        match unsent {
            0 => format!("it answered none of the rows: {cause}; {advice}"),
            _ => format!("a trial on {rows} gave no vote, so the other {unsent} were not sent: {cause}; {advice}"),
        }
    }

    fn announce_estimate(&self, replied: usize, unsent: usize) {
        let used = self.chat.usage();
        if used == Usage::default() {
            return self.say("does not report its tokens, so they cannot be estimated");
        }
        let scale = |tokens: u64| (tokens as f64 * (replied + unsent) as f64 / replied as f64).round() as u64;
        let whole = Usage { input: scale(used.input), output: scale(used.output) };
        self.say(&format!("will use about {} for the whole job", describe_usage(whole)));
    }

    /// Asks the questions in parallel. After an error, no further request is sent.
    fn ask_the_rest(&self, unsent: &VecDeque<usize>, total: usize, requests: u32) -> anyhow::Result<()> {
        let has_stopped = AtomicBool::new(false);
        let ask_one = |position: usize| {
            if has_stopped.load(Ordering::Relaxed) {
                return Ok(());
            }
            let index = unsent[position];
            let result = self.ask(index).and_then(|outcome| self.check_streak(index, &outcome));
            self.show_progress(total);
            if result.is_err() {
                has_stopped.store(true, Ordering::Relaxed);
            }
            result
        };
        parallel(requests as usize, unsent.len(), |panic| anyhow!(panic), ask_one)?;
        Ok(())
    }

    /// Asks one question, and stores a finished reply at once. Fails if the job must stop.
    fn ask(&self, index: usize) -> anyhow::Result<RequestOutcome> {
        let Question { key, prompt, .. } = &self.questions[index];
        let chat = self.chat;
        let request = match prompt.build_request() {
            Ok(request) => request,
            Err(error) => return Ok(self.skip(index, format!("{error:#}"), None)),
        };

        let (reply, text) = match chat.ask(&request, RETRIES) {
            Ok(Completion::Text(text)) => (StoredReply::Response(text.clone()), Some(text)),
            Ok(Completion::Refusal(why)) => (StoredReply::refusal(&why), None),
            Err(failure) if failure.action() == Action::Stop => {
                bail!("it {}; {}", failure.description, chat.remedy(&failure))
            }
            Err(failure) => return Ok(self.skip(index, format!("it {}", failure.description), Some(failure))),
        };

        let ballot = reply.to_ballot(prompt);
        let mut state = self.lock_state();
        state.replies.put(key, reply)?;
        state.ballots.insert(index, ballot.clone());
        Ok(RequestOutcome { ballot, text, failure: None })
    }

    fn skip(&self, index: usize, why: String, failure: Option<Failure>) -> RequestOutcome {
        let mut state = self.lock_state();
        state.skipped.insert(index, failure.as_ref().is_some_and(Failure::may_be_outage));
        let row = name_row(self.questions[index].prompt.record);
        if let Some(remedy) = failure.as_ref().map(|failure| self.chat.remedy(failure))
            && state.remedies.insert(remedy.clone())
        {
            self.say(&format!("skips {row}: {why}; {remedy}"));
        } else if state.skipped.len() <= NAMED_ROWS {
            self.say(&format!("skips {row}: {why}"));
        }
        let ballot = Ballot::abstention(why);
        state.ballots.insert(index, ballot.clone());
        RequestOutcome { ballot, text: None, failure }
    }

    /// Fails if this question is one of a long streak without a reply, or of an outage that lasts to the job's end.
    fn check_streak(&self, index: usize, outcome: &RequestOutcome) -> anyhow::Result<()> {
        let Some(failure) = &outcome.failure else { return Ok(()) };
        let state = self.lock_state();
        let streak = state.count_streak_around(index);
        let is_lasting_outage = streak >= LONGEST_TRIAL && state.ends_in_outage(self.questions.len());
        if streak >= LONGEST_STREAK || is_lasting_outage {
            let remedy = self.chat.remedy(failure);
            bail!("{streak} requests in a row have failed: it {}; {remedy}", failure.description);
        }
        Ok(())
    }

    fn show_progress(&self, total: usize) {
        let mut state = self.lock_state();
        if Instant::now() >= state.next_progress {
            state.next_progress = Instant::now() + PROGRESS_INTERVAL;
            let line = progress(state.ballots.len() as u64, total as u64, self.began.elapsed().as_secs_f64());
            notify(&format!("{}: {line}", self.model));
        }
    }

    /// Says what the job has cost, whether or not it has finished.
    fn report_cost(&self) {
        let used = self.chat.usage();
        if used != Usage::default() {
            self.say(&format!("used {}", describe_usage(used)));
        }
        let skipped = self.lock_state().skipped.len() as u64;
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
