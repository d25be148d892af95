//! Progress on stderr: a bar on a terminal, plain lines otherwise, or JSON lines on stdout.
//! A closed pipe does not stop the run.

mod state;

use super::line::{terminal_width, wrap_words};
use super::metric_lines::{StepPace, format_evaluation, format_step_metrics};
use super::print::print;
use super::stages::{self, Stage};
use quorum_cluster::logging::{flush, foot, is_json, line};
use quorum_core::text::count;
use quorum_scheduler::{Phase, Waiting};
use quorum_store::record::text::{json_line, lost};
use quorum_store::record::{Event, Observer, Repeat};
use quorum_votes::sample_only::SampleOnly;
use serde_json::{Value, json};
use state::ProgressState;
use std::io::IsTerminal;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How progress is shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    #[default]
    Auto,
    Bar,
    Plain,
    Json,
}

/// The information printed when a run starts.
#[derive(Debug, Clone)]
pub struct Start<'a> {
    pub run_dir: &'a str,
    pub grpc: &'a str,
    pub http: &'a str,
    /// Whether the dashboard uses HTTPS.
    pub tls: bool,
    /// The URL that members dial. `grpc` and `http` are the addresses that the sockets are bound to.
    pub url: &'a str,
    /// The dashboard's `HOST:PORT` for a browser.
    pub dashboard: &'a str,
    /// The file with the join lines, if the run has any.
    pub join_file: Option<&'a Path>,
    /// Committed and total steps.
    pub steps: (u64, u64),
    pub train: u64,
    pub train_skipped: u64,
    pub questions: u64,
    pub questions_skipped: u64,
    /// Notes on the given and derived settings, one line each.
    pub notes: &'a [String],
}

impl Start<'_> {
    fn format_dashboard_url(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}/", self.dashboard)
    }

    fn describe_data(&self) -> String {
        let describe = |rows: u64, noun: &str, skipped: u64| match skipped {
            0 => count(rows, noun),
            _ => format!("{} ({skipped} skipped)", count(rows, noun)),
        };
        let training = describe(self.train, "training row", self.train_skipped);
        let held_out = match self.questions {
            0 => "no test of accuracy".to_owned(),
            rows => describe(rows, "held-out row", self.questions_skipped),
        };
        format!("{training} · {held_out}")
    }

    fn to_json(&self) -> Value {
        json!({
            "event": "start",
            "run_dir": self.run_dir,
            "grpc": self.grpc,
            "http": self.http,
            "training_questions": self.train,
            "training_set_aside": self.train_skipped,
            "held_out_questions": self.questions,
            "held_out_set_aside": self.questions_skipped,
            "notes": self.notes,
            "url": self.url,
            "dashboard_url": self.format_dashboard_url(),
            "join_file": self.join_file.map(Path::to_string_lossy),
        })
    }
}

impl Style {
    /// Resolves the style for the current output. A bar needs a terminal, and JSON logs make `Auto` JSON too.
    pub fn resolved(self) -> Self {
        match self {
            Style::Auto if is_json() => Style::Json,
            Style::Auto | Style::Bar if std::io::stderr().is_terminal() => Style::Bar,
            Style::Auto | Style::Bar => Style::Plain,
            Style::Plain | Style::Json => self,
        }
    }
}

/// Minimum interval between plain progress lines in a long phase.
const LINE_INTERVAL: Duration = Duration::from_secs(15);
/// A phase that takes longer than this shows its progress.
const FIRST_LINE_DELAY: Duration = Duration::from_secs(5);

/// Waits shorter than this many seconds are not reported, because local processes need a moment to start.
const LONG_WAIT_SECONDS: f64 = 3.0;
/// Minimum interval between redraws of the bar as answers arrive.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// Shows the events of a run.
pub struct Progress {
    style: Style,
    state: Mutex<ProgressState>,
}

impl Progress {
    pub fn new(style: Style) -> Self {
        Self { style: style.resolved(), state: Mutex::new(ProgressState::new()) }
    }

    fn lock_state(&self) -> MutexGuard<'_, ProgressState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows the progress that has not been shown yet.
    /// Call it about once a second: answers arrive in bursts, and only the end of one gives a fair rate.
    pub(crate) fn tick(&self) {
        let mut state = self.lock_state();
        let is_first_line_due = state.printed_at <= state.phase_began && state.phase_began.elapsed() > FIRST_LINE_DELAY;
        let is_line_due = is_first_line_due || state.printed_at.elapsed() > LINE_INTERVAL;
        state.update_estimate();
        let is_held_up = state.waiting.is_some() || state.repeating.is_some();
        let is_silent = state.tasks_done == 0 && state.phase.is_some_and(Phase::asks) && !is_held_up;
        let is_silence_long = is_silent && state.printed_at.max(state.phase_began).elapsed() > 2 * LINE_INTERVAL;
        if self.style == Style::Plain && (state.has_unprinted_progress && is_line_due || is_silence_long) {
            state.print_pace();
        }
        if state.drawn_at.is_some() {
            self.draw(&mut state);
        }
    }

    /// Removes the bar, so that what is printed next stands alone.
    pub fn close(&self) {
        self.lock_state().clear_bar();
        flush();
    }

    /// Prints the run's directory, addresses and data sizes. Called once.
    pub fn start(&self, start: &Start<'_>) {
        let mut state = self.lock_state();
        (state.steps_done, state.steps_total) = start.steps;
        start.url.clone_into(&mut state.url);
        state.join_file = start.join_file.map(Path::to_owned);
        if self.style == Style::Json {
            print(&start.to_json().to_string());
            return;
        }

        let address = start.url.trim_start_matches("http://");
        let dashboard = start.format_dashboard_url();
        self.print(&format!("run directory {} · workers join at {address} · dashboard {dashboard}", start.run_dir));
        self.print(&start.describe_data());
        for note in start.notes {
            self.print(note);
        }
    }

    /// As [`Self::start`], for a sample-only run. `noun` is what it answers.
    pub(crate) fn start_sampling(&self, start: &Start<'_>, kind: SampleOnly, noun: &'static str) {
        let mut state = self.lock_state();
        state.tasks_per_question = kind.task_kinds().len().max(1);
        start.url.clone_into(&mut state.url);
        state.join_file = start.join_file.map(Path::to_owned);
        state.is_voter = kind.votes();
        state.noun = noun;

        let mut rows = start.train + start.questions;
        if matches!(kind, SampleOnly::Probe | SampleOnly::Views) {
            // Its groups are further tasks on the same questions.
            rows = start.questions;
            state.tasks_per_question += start.train.div_ceil(rows.max(1)) as usize;
        }
        let questions = count(rows, noun);
        match start.train_skipped + start.questions_skipped {
            0 if state.is_voter => {}
            0 => self.print(&format!("answering {questions} …")),
            skipped => self.print(&format!("answering {questions} ({skipped} more skipped) …")),
        }
        for note in start.notes {
            self.print(note);
        }
    }

    fn print(&self, text: &str) {
        let fit = |text: &str| match self.style {
            Style::Bar => wrap_words(text, usable_width()).join("\n"),
            _ => text.to_owned(),
        };
        line(&text.lines().map(fit).collect::<Vec<_>>().join("\n"));
    }

    fn show_phase(&self, state: &mut ProgressState, phase: Phase) {
        state.begin_phase(phase);
        let stage = match phase {
            Phase::Evaluate { version: 0 } => Some(Stage::StartAnswers),
            Phase::Evaluate { version } if version == state.steps_total => Some(Stage::TrainedAnswers),
            Phase::Teach { version: 0 } => Some(Stage::Teacher),
            Phase::Sample { .. } | Phase::Train { .. } => Some(Stage::Training),
            _ => None,
        };
        if stage.is_some_and(stages::enter) {
            let work = if phase.asks() { phase.describe() } else { "training".to_owned() };
            stages::announce(&format!("{work} …"));
        } else if self.style == Style::Plain
            && phase.asks()
            && !matches!(phase, Phase::Answer | Phase::Spell | Phase::CheckDrift { version: 1.. })
            && !state.is_voter
        {
            line(&format!("{} …", phase.describe()));
        }
        if phase == Phase::Complete {
            state.clear_bar();
        }
        self.draw(state);
    }

    fn show_progress(&self, state: &mut ProgressState, done: usize, all: usize) {
        state.tasks_done = done;
        state.tasks_total = all;
        state.untimed_tasks.get_or_insert(done.saturating_sub(1));
        state.burst_began.get_or_insert_with(Instant::now);
        state.answered_at = Instant::now();
        state.update_estimate();
        if done == all || state.drawn_at.is_none_or(|at| at.elapsed() > REDRAW_INTERVAL) {
            self.draw(state);
        }
        state.has_unprinted_progress = true;
        if self.style == Style::Plain && done == all && state.phase == Some(Phase::Answer) && !state.is_voter {
            state.print_pace();
        }
    }

    fn show_step(&self, state: &mut ProgressState, step: u64, steps: u64, step_metrics: Vec<String>) {
        state.printed_at = Instant::now();
        state.has_unprinted_progress = false;
        state.steps_done = step + 1;
        state.steps_total = steps;
        if self.style == Style::Plain {
            line(&format!("step {}/{steps}  {}", step + 1, step_metrics.join("  ")));
        }
        state.step_metrics = step_metrics;
        self.draw(state);
    }

    fn show_repeat(&self, state: &mut ProgressState, repeat: Option<Repeat>) {
        state.repeating = repeat;
        if state.tasks_done == 0 {
            state.phase_began = Instant::now();
        }
        if let Some(repeat) = repeat
            && self.style == Style::Plain
        {
            line(&repeat.to_string());
        }
        self.draw(state);
    }

    /// Updates what the run is waiting for. A long wait is also printed as a line, repeated periodically.
    fn show_waiting(&self, state: &mut ProgressState, waiting: Option<&Waiting>) {
        if let Some(waiting) = waiting
            && self.is_wait_line_due(state, waiting)
        {
            state.printed_at = Instant::now();
            line(&format!("{}; {}", waiting.text(), state.advise_on(waiting)));
        }
        state.waiting = waiting.cloned();
        self.draw(state);
    }

    fn is_wait_line_due(&self, state: &ProgressState, waiting: &Waiting) -> bool {
        // The bar is usually too narrow for the instructions to the user.
        let needs_line = self.style == Style::Plain || (self.style == Style::Bar && !waiting.own);
        // The run's own processes are expected to take a while to load the model.
        let is_expected = waiting.own && waiting.whom != Waiting::DISK_SPACE;
        let long_seconds = if is_expected { LINE_INTERVAL.as_secs_f64() } else { LONG_WAIT_SECONDS };
        let is_long = waiting.seconds >= long_seconds;
        let was_reported = state
            .waiting
            .as_ref()
            .is_some_and(|previous| previous.whom == waiting.whom && previous.seconds >= long_seconds);
        needs_line && is_long && (!was_reported || state.printed_at.elapsed() > LINE_INTERVAL)
    }

    fn draw(&self, state: &mut ProgressState) {
        if self.style != Style::Bar || matches!(state.phase, None | Some(Phase::Complete)) {
            return;
        }
        foot(&state.render(usable_width()));
        state.drawn_at = Some(Instant::now());
    }
}

/// The terminal width minus one, because some terminals wrap on writing to the last column.
fn usable_width() -> usize {
    terminal_width(&console::Term::stderr()).saturating_sub(1)
}

impl Observer for Progress {
    fn event(&self, event: &Event) {
        let mut state = self.lock_state();
        if self.style == Style::Json {
            print_json_event(&mut state, event);
            return;
        }
        match event {
            Event::Phase(phase) => self.show_phase(&mut state, *phase),
            Event::Progress { done, all, .. } => self.show_progress(&mut state, *done, *all),
            Event::Step { step, steps, metrics, seconds, tokens_per_second, seconds_left, .. } => {
                let pace =
                    StepPace { seconds: *seconds, seconds_left: *seconds_left, tokens_per_second: *tokens_per_second };
                self.show_step(&mut state, *step, *steps, format_step_metrics(metrics, pace));
            }
            Event::Waiting(waiting) => self.show_waiting(&mut state, waiting.as_ref()),
            Event::Evaluated { version, figures: eval_metrics } => {
                self.print(&format_evaluation(*version, eval_metrics))
            }
            Event::Lost { id, pid, seconds } => self.print(&lost(id, *pid, *seconds)),
            Event::Checkpoint(_) | Event::Leased { .. } | Event::LeaseEnded { .. } | Event::Published { .. } => {}
            Event::Note(text) => self.print(text),
            Event::Repeating(repeat) => self.show_repeat(&mut state, *repeat),
        }
    }
}

/// Prints an event as a JSON line. A wait is printed once when it has become long, and once when it ends.
fn print_json_event(state: &mut ProgressState, event: &Event) {
    if let Event::Waiting(waiting) = event {
        let long_wait = waiting.as_ref().filter(|wait| wait.seconds >= LONG_WAIT_SECONDS);
        let is_unchanged = long_wait.map(|wait| &wait.whom) == state.waiting.as_ref().map(|wait| &wait.whom);
        if is_unchanged {
            return;
        }
        state.waiting = long_wait.cloned();
    }
    if let Some(line) = json_line(event) {
        print(&line.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_there_is_said_instead_of_a_full_bar() {
        let progress = Progress::new(Style::Plain);
        let mut state = progress.state.lock().unwrap();
        state.phase = Some(Phase::Evaluate { version: 0 });
        state.url = "http://127.0.0.1:7070".into();
        state.waiting = Some(Waiting {
            whom: "a learner and rollout workers".into(),
            seconds: 12.4,
            limit: 600.0,
            lost: None,
            own: false,
        });
        let text = state.render(240);
        assert!(text.starts_with("waiting for a learner and rollout workers: 12 s of at most 10 min 0 s"), "{text}");
        assert!(text.contains("learner --coordinator http://127.0.0.1:7070") && !text.contains('━'), "{text}");
        assert!(measure(&state.render(79)) <= 79);
        state.waiting = None;
        assert!(state.render(79).contains("no answer yet after"), "{}", state.render(79));
        state.tasks_done = 9;
        state.tasks_total = 12;
        assert!(state.render(79).contains("━╌") && state.render(79).contains("3 of 4"), "{}", state.render(79));
        state.phase = Some(Phase::Sample { step: 0 });
        state.steps_done = 0;
        state.steps_total = 20;
        state.tasks_done = 3;
        state.tasks_total = 4;
        assert!(state.render(79).starts_with("step 0/20 ╌") && state.render(79).ends_with("sampling step 1: 3 of 4"));
        state.step_metrics = format_step_metrics(
            &json!({"agreement_mean": 0.75, "reward_mean": 0.25}),
            make_pace(2.0, 7300.0, 12_345.0),
        );
        for width in [40, 60, 79, 200] {
            assert!(measure(&state.render(width)) <= width);
        }
    }

    #[test]
    fn the_first_answer_of_a_batch_is_not_charged_the_time_of_all() {
        let progress = Progress::new(Style::Plain);
        let mut state = progress.lock_state();
        state.begin_phase(Phase::Answer);
        state.phase_began -= Duration::from_secs(22);
        progress.show_progress(&mut state, 1, 24);
        assert_eq!(state.seconds_per_task, None);

        state.tasks_done = 20;
        state.answered_at = state.phase_began + Duration::from_secs(20);
        state.update_estimate();
        assert_eq!(state.seconds_per_task, Some(1.0));
    }

    #[test]
    fn a_step_shows_only_what_its_method_did() {
        let mut metrics = json!({
            "agreement_mean": 0.9, "reward_mean": 1.0, "loss": 0.25, "samples": 4, "votes_used": 3, "votes_tie": 1,
        });
        assert_eq!(
            format_step_metrics(&metrics, make_pace(8.0, 70.0, 2.0)),
            ["loss 0.2500", "1 min 10 s left", "30 rows/min"]
        );
        metrics["entropy_sampled"] = 1.0.into();
        metrics["samples"] = 40.into();
        let expected = ["reward 1.000", "agreement 0.900", "1 min 10 s left", "2.0 rows/s", "80 tok/s"];
        assert_eq!(format_step_metrics(&metrics, make_pace(2.0, 70.0, 80.0)), expected);
    }

    fn make_pace(seconds: f64, seconds_left: f64, tokens_per_second: f64) -> StepPace {
        StepPace { seconds, seconds_left, tokens_per_second }
    }

    fn measure(text: &str) -> usize {
        console::measure_text_width(text)
    }
}
