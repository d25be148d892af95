//! Progress on stderr: a bar on a terminal, plain lines otherwise, or JSON lines on stdout.
//! A closed pipe does not stop the run.

use super::line::{bar, terminal_width, wrapped};
use super::print::print;
use quorum_cluster::logging::{flush, foot, is_json, line};
use quorum_core::TaskKind;
use quorum_core::text::{count, duration, row_rate};
use quorum_core::vote::Outcome;
use quorum_labels::evaluate::EvalMetrics;
use quorum_scheduler::{Phase, Waiting, model_after};
use quorum_store::record::text::{json_line, lost, thousands};
use quorum_store::record::{Event, Observer};
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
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
    /// Committed and total steps.
    pub steps: (u64, u64),
    pub train: u64,
    pub train_aside: u64,
    pub questions: u64,
    pub questions_aside: u64,
    /// Notes on the given and derived settings, one line each.
    pub notes: &'a [String],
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
const QUIET: Duration = Duration::from_secs(15);
/// A phase that takes longer than this shows its progress.
const BRIEF: Duration = Duration::from_secs(5);

/// Waits shorter than this many seconds are not reported, because local processes need a moment to start.
const PATIENT: f64 = 3.0;
/// Minimum interval between redraws of the bar as answers arrive.
const FRAME: Duration = Duration::from_millis(100);

struct Shown {
    /// When the bar was drawn last.
    drawn: Option<Instant>,
    phase: Option<Phase>,
    last_line: Instant,
    phase_began: Instant,
    /// Tasks of the phase: done, all.
    tasks: (usize, usize),
    /// Tasks done before the phase's clock started. `unit` is the number of tasks displayed as one.
    done_before: Option<usize>,
    unit: usize,
    /// Whether a task has finished since the last line.
    is_fresh: bool,
    /// Mean seconds per task in this phase.
    each: Option<f64>,
    /// Committed and total steps. `step_metrics` holds the newest step's formatted metrics.
    steps: (u64, u64),
    step_metrics: Vec<String>,
    waiting: Option<Waiting>,
    /// The URL that members connect to.
    url: String,
}

/// Shows the events of a run.
pub struct Progress {
    style: Style,
    shown: Mutex<Shown>,
}

impl Progress {
    pub fn new(style: Style) -> Self {
        let style = style.resolved();
        let now = Instant::now();
        let shown = Shown {
            drawn: None,
            phase: None,
            last_line: now,
            phase_began: now,
            tasks: (0, 0),
            done_before: None,
            unit: 1,
            is_fresh: false,
            each: None,
            steps: (0, 0),
            step_metrics: Vec::new(),
            waiting: None,
            url: String::new(),
        };
        Self { style, shown: Mutex::new(shown) }
    }

    /// Shows the progress that has not been shown yet.
    /// Call it about once a second: answers arrive in bursts, and only the end of one gives a fair rate.
    pub(crate) fn tick(&self) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = shown.last_line <= shown.phase_began && shown.phase_began.elapsed() > BRIEF;
        if self.style == Style::Plain && shown.is_fresh && (is_first || shown.last_line.elapsed() > QUIET) {
            report(&mut shown);
        }
        if shown.drawn.is_some() {
            self.draw(&mut shown);
        }
    }

    /// Removes the bar, so that what is printed next stands alone.
    pub fn close(&self) {
        self.clear(&mut self.shown.lock().unwrap_or_else(PoisonError::into_inner));
        flush();
    }

    /// Prints the run's directory, addresses and data sizes. Called once.
    pub fn start(&self, start: &Start<'_>) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        let Start {
            run_dir,
            grpc,
            http,
            tls,
            steps,
            train,
            train_aside: train_skipped,
            questions,
            questions_aside: questions_skipped,
            notes,
        } = start;
        shown.steps = *steps;
        shown.url = format!("{}://{grpc}", if *tls { "https" } else { "http" });
        if self.style == Style::Json {
            let line = json!({
                "event": "start", "run_dir": run_dir, "grpc": grpc, "http": http,
                "training_questions": train, "training_set_aside": train_skipped,
                "held_out_questions": questions, "held_out_set_aside": questions_skipped, "notes": notes,
            });
            print(&line.to_string());
            return;
        }
        let scheme = if *tls { "https" } else { "http" };
        self.print(&format!("run directory {run_dir} · workers join at {grpc} · dashboard {scheme}://{http}/"));
        let skipped_note = |n: u64| if n == 0 { String::new() } else { format!(" ({n} skipped)") };
        let held_out = match questions {
            0 => "no held-out questions".to_owned(),
            n => format!("{}{}", count(*n, "held-out question"), skipped_note(*questions_skipped)),
        };
        self.print(&format!("{}{} · {held_out}", count(*train, "training question"), skipped_note(*train_skipped)));
        for note in *notes {
            self.print(note);
        }
    }

    /// As [`Self::start`], for a sample-only run, whose progress is shown in questions of `tasks` tasks each.
    pub(crate) fn start_sampling(&self, start: &Start<'_>, tasks: usize) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        shown.unit = tasks.max(1);
        shown.url = format!("{}://{}", if start.tls { "https" } else { "http" }, start.grpc);
        let questions = count(start.train + start.questions, "question");
        self.print(&match start.train_aside + start.questions_aside {
            0 => questions,
            skipped => format!("{questions} ({skipped} more skipped)"),
        });
        start.notes.iter().for_each(|note| self.print(note));
    }

    fn print(&self, text: &str) {
        let fitted = |text: &str| match self.style {
            Style::Bar => wrapped(text, width()).join("\n"),
            _ => text.to_owned(),
        };
        line(&text.lines().map(fitted).collect::<Vec<_>>().join("\n"));
    }

    fn clear(&self, shown: &mut Shown) {
        if shown.drawn.take().is_some() {
            foot("");
        }
    }

    fn phase(&self, shown: &mut Shown, phase: Phase) {
        shown.phase = Some(phase);
        shown.phase_began = Instant::now();
        shown.tasks = (0, 0);
        shown.done_before = None;
        shown.each = None;
        shown.is_fresh = false;
        if self.style == Style::Plain && phase.asks() {
            line(&format!("{} …", phase.describe()));
        }
        if phase == Phase::Complete {
            self.clear(shown);
        }
        self.draw(shown);
    }

    fn progress(&self, shown: &mut Shown, done: usize, all: usize) {
        shown.tasks = (done, all);
        let before = *shown.done_before.get_or_insert(done.saturating_sub(1));
        if done == all || shown.drawn.is_none_or(|at| at.elapsed() > FRAME) {
            self.draw(shown);
        }
        // Update the estimate after drawing: answers come in batches, and the first of a batch would be charged the
        // time of all.
        shown.each = Some(shown.phase_began.elapsed().as_secs_f64() / done.saturating_sub(before).max(1) as f64);
        shown.is_fresh = true;
        if self.style == Style::Plain && done == all && shown.phase == Some(Phase::Answer) {
            report(shown);
        }
    }

    fn step(&self, shown: &mut Shown, step: u64, steps: u64, step_metrics: Vec<String>) {
        shown.last_line = Instant::now();
        shown.is_fresh = false;
        shown.steps = (step + 1, steps);
        if self.style == Style::Plain {
            line(&format!("step {}/{steps}  {}", step + 1, step_metrics.join("  ")));
        }
        shown.step_metrics = step_metrics;
        self.draw(shown);
    }

    /// Updates what the run is waiting for. A long wait is also printed as a line, repeated periodically.
    fn waiting(&self, shown: &mut Shown, waiting: Option<&Waiting>) {
        let same = waiting.map(|w| &w.whom) == shown.waiting.as_ref().map(|w| &w.whom);
        // The bar is usually too narrow for the instructions to the user.
        if let Some(now) = waiting.filter(|now| self.style == Style::Plain || (self.style == Style::Bar && !now.own)) {
            let reported = shown.waiting.as_ref().is_some_and(|w| same && w.seconds >= PATIENT);
            if now.seconds >= PATIENT && (!reported || shown.last_line.elapsed() > QUIET) {
                shown.last_line = Instant::now();
                line(&format!("{}; {}", now.text(), now.cure(&shown.url)));
            }
        }
        shown.waiting = waiting.cloned();
        self.draw(shown);
    }

    fn draw(&self, shown: &mut Shown) {
        if self.style != Style::Bar || matches!(shown.phase, None | Some(Phase::Complete)) {
            return;
        }
        foot(&drawn(shown, width()));
        shown.drawn = Some(Instant::now());
    }
}

/// Prints how far the phase is.
fn report(shown: &mut Shown) {
    shown.last_line = Instant::now();
    shown.is_fresh = false;
    line(&format!("{}: {}", shown.phase.map(Phase::describe).unwrap_or_default(), pace(shown).join(", ")));
}

/// The line at the foot of the terminal.
fn drawn(shown: &Shown, width: usize) -> String {
    if let Some(waiting) = &shown.waiting {
        return bar(&waiting.text(), 0, 0, &[waiting.cure(&shown.url)], width);
    }
    let done = shown.tasks.0 as u64;
    let all = shown.tasks.1 as u64;
    match shown.phase {
        Some(phase) if phase.asks() => {
            let parts = pace(shown);
            let shown = if done > 0 { &parts[..] } else { &[] };
            bar(&phase.describe(), done, all, shown, width)
        }
        _ => {
            let doing = match shown.phase {
                Some(Phase::Sample { step }) if all > 0 => {
                    format!("sampling step {}: {}", step + 1, pace(shown).join(", "))
                }
                Some(Phase::Train { step }) => format!("training step {}", step + 1),
                _ => String::new(),
            };
            let parts = if shown.step_metrics.is_empty() { vec![doing] } else { shown.step_metrics.clone() };
            bar(&format!("step {}/{}", shown.steps.0, shown.steps.1), shown.steps.0, shown.steps.1, &parts, width)
        }
    }
}

/// How far the phase is, the time left and the rate.
fn pace(shown: &Shown) -> Vec<String> {
    // An evaluation has several tasks for each question.
    let unit =
        if matches!(shown.phase, Some(Phase::Evaluate { .. })) { TaskKind::EVALUATION.len() } else { shown.unit };
    let (done, all) = shown.tasks;
    let left = |each: f64| format!("{} left", duration(each * all.saturating_sub(done) as f64));
    let estimates = shown.each.into_iter().flat_map(|each| [left(each), row_rate(1.0, each * unit as f64)]);
    std::iter::once(format!("{} of {}", done / unit, all / unit)).chain(estimates).collect()
}

/// The terminal width minus one, because some terminals wrap on writing to the last column.
fn width() -> usize {
    terminal_width(&console::Term::stderr()).saturating_sub(1)
}

impl Observer for Progress {
    fn event(&self, event: &Event) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        if self.style == Style::Json {
            if let Event::Waiting(now) = event {
                let new = now.as_ref().filter(|w| w.seconds >= PATIENT);
                if new.map(|w| &w.whom) == shown.waiting.as_ref().map(|w| &w.whom) {
                    return;
                }
                shown.waiting = new.cloned();
            }
            if let Some(line) = json_line(event) {
                print(&line.to_string());
            }
            return;
        }
        match event {
            Event::Phase(phase) => self.phase(&mut shown, *phase),
            Event::Progress { done, all, .. } => self.progress(&mut shown, *done, *all),
            Event::Step { step, steps, metrics, seconds, tokens_per_second, seconds_left, .. } => {
                self.step(
                    &mut shown,
                    *step,
                    *steps,
                    step_metrics(metrics, [*seconds, *seconds_left], *tokens_per_second),
                );
            }
            Event::Waiting(waiting) => self.waiting(&mut shown, waiting.as_ref()),
            Event::Evaluated { version, figures: eval_metrics } => self.print(&evaluated(*version, eval_metrics)),
            Event::Lost { id, pid, seconds } => self.print(&lost(id, *pid, *seconds)),
            Event::Checkpoint(_) | Event::Leased { .. } | Event::LeaseEnded { .. } | Event::Published { .. } => {}
            Event::Note(text) => self.print(text),
        }
    }
}

/// Formats a step's line of metrics.jsonl, most important metric first, with its seconds, the run's seconds left and
/// its tokens a second.
pub(super) fn step_metrics(metrics: &Value, [seconds, left]: [f64; 2], tokens: f64) -> Vec<String> {
    // A step may have no value for a metric.
    let value = |key: &str| metrics.get(key).and_then(Value::as_f64);
    let number = |key: &str, digits: usize| value(key).map_or("–".into(), |value| format!("{value:.digits$}"));
    let left = format!("{} left", duration(left));
    // Only a step that samples has rewards and votes of its own.
    if metrics.get("entropy_sampled").is_none() {
        return vec![format!("loss {}", number("loss", 4)), left, row_rate(value("samples").unwrap_or(0.0), seconds)];
    }
    let rows = Outcome::ALL.iter().filter_map(|outcome| value(&format!("votes_{}", outcome.label()))).sum();
    let reward = number("reward_mean", 3);
    let agreement = number("agreement_mean", 3);
    vec![
        format!("reward {reward}"),
        format!("agreement {agreement}"),
        left,
        row_rate(rows, seconds),
        format!("{} tok/s", thousands(tokens)),
    ]
}

/// Formats the breakdown of a step's seconds; `[sampling, waiting, training]` sum to `step`.
pub(super) fn spent(step: f64, [sampling, waiting, training]: [f64; 3]) -> String {
    format!("newest step {step:.1} s = sampling {sampling:.1} s + waiting {waiting:.1} s + training {training:.1} s")
}

pub(super) fn evaluated(version: u64, f: &EvalMetrics) -> String {
    let percent =
        |value: f64, [low, high]: [f64; 2]| format!("{:.1} % [{:.1}, {:.1}]", 100.0 * value, 100.0 * low, 100.0 * high);
    format!(
        "{} on {} held-out questions: greedy {}  mean {}  mean at low temperature {}  vote {}",
        model_after(version),
        f.n,
        percent(f.greedy, f.greedy_interval),
        percent(f.mean, f.mean_interval),
        percent(f.mean_cool, f.mean_cool_interval),
        percent(f.vote, f.vote_interval)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_there_is_said_instead_of_a_full_bar() {
        let progress = Progress::new(Style::Plain);
        let mut shown = progress.shown.lock().unwrap();
        shown.phase = Some(Phase::Evaluate { version: 0 });
        shown.url = "http://127.0.0.1:7070".into();
        shown.waiting =
            Some(Waiting { whom: "a learner and rollout workers".into(), seconds: 12.4, limit: 600.0, own: false });
        let text = drawn(&shown, 240);
        assert!(text.starts_with("waiting for a learner and rollout workers: 12 s of at most 10 min 0 s"), "{text}");
        assert!(text.contains("learner --coordinator http://127.0.0.1:7070") && !text.contains('━'), "{text}");
        assert!(measure(&drawn(&shown, 79)) <= 79);
        shown.waiting = None;
        assert_eq!(drawn(&shown, 79), "evaluating the start model");
        shown.tasks = (9, 12);
        assert!(drawn(&shown, 79).contains("━╌") && drawn(&shown, 79).contains("3 of 4"), "{}", drawn(&shown, 79));
        shown.phase = Some(Phase::Sample { step: 0 });
        shown.steps = (0, 20);
        shown.tasks = (3, 4);
        assert!(drawn(&shown, 79).starts_with("step 0/20 ╌") && drawn(&shown, 79).ends_with("sampling step 1: 3 of 4"));
        shown.step_metrics =
            step_metrics(&json!({"agreement_mean": 0.75, "reward_mean": 0.25}), [2.0, 7300.0], 12_345.0);
        for width in [40, 60, 79, 200] {
            assert!(measure(&drawn(&shown, width)) <= width);
        }
    }

    #[test]
    fn a_step_shows_only_what_its_method_did() {
        let mut metrics = json!({"agreement_mean": 0.9, "reward_mean": 1.0, "loss": 0.25, "samples": 4, "votes_used": 3, "votes_tie": 1});
        assert_eq!(step_metrics(&metrics, [8.0, 70.0], 2.0), ["loss 0.2500", "1 min 10 s left", "30 rows/min"]);
        metrics["entropy_sampled"] = 1.0.into();
        metrics["samples"] = 40.into();
        let expected = ["reward 1.000", "agreement 0.900", "1 min 10 s left", "2.0 rows/s", "80 tok/s"];
        assert_eq!(step_metrics(&metrics, [2.0, 70.0], 80.0), expected);
    }

    fn measure(text: &str) -> usize {
        console::measure_text_width(text)
    }
}
