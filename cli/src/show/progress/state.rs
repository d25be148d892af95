//! What the progress display knows of a run, and how it renders that.

use crate::show::line::render_bar;
use quorum_cluster::logging::{foot, line};
use quorum_core::TaskKind;
use quorum_core::text::{duration, row_rate};
use quorum_scheduler::{Phase, Waiting};
use quorum_store::record::Repeat;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Answers come in bursts, which end with a pause of this length. Only then do they give a fair rate.
const BURST_PAUSE: Duration = Duration::from_millis(700);
/// Answers that keep coming for this long are a steady stream.
const LONGEST_BURST: Duration = Duration::from_secs(3);
/// The time of fewer answers is mostly that of loading the model.
const MIN_TIMED: usize = 8;

pub(super) struct ProgressState {
    /// When the bar was last drawn; `None` while there is no bar on the screen.
    pub drawn_at: Option<Instant>,
    /// When progress was last printed as a line.
    pub printed_at: Instant,
    /// Whether a task has finished since then.
    pub has_unprinted_progress: bool,

    pub phase: Option<Phase>,
    pub phase_began: Instant,
    pub tasks_done: usize,
    pub tasks_total: usize,
    /// Tasks that were done before the phase's clock started.
    pub untimed_tasks: Option<usize>,
    /// The mean over this phase.
    pub seconds_per_task: Option<f64>,
    /// How many tasks are displayed as one.
    pub tasks_per_question: usize,
    /// What that one is called.
    pub noun: &'static str,
    /// When the first and the last answer came that the mean does not count yet.
    pub burst_began: Option<Instant>,
    pub answered_at: Instant,
    /// The command that asks a voter announces its start and its end.
    pub is_voter: bool,

    pub steps_done: u64,
    pub steps_total: u64,
    /// The newest step's formatted metrics.
    pub step_metrics: Vec<String>,

    pub waiting: Option<Waiting>,
    pub repeating: Option<Repeat>,
    /// The URL that members connect to.
    pub url: String,
    /// The file with the lines that start them, if the run has any.
    pub join_file: Option<PathBuf>,
}

impl ProgressState {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            drawn_at: None,
            printed_at: now,
            has_unprinted_progress: false,
            phase: None,
            phase_began: now,
            tasks_done: 0,
            tasks_total: 0,
            untimed_tasks: None,
            seconds_per_task: None,
            tasks_per_question: 1,
            noun: "row",
            burst_began: None,
            answered_at: now,
            is_voter: false,
            steps_done: 0,
            steps_total: 0,
            step_metrics: Vec::new(),
            waiting: None,
            repeating: None,
            url: String::new(),
            join_file: None,
        }
    }

    pub fn begin_phase(&mut self, phase: Phase) {
        self.phase = Some(phase);
        self.phase_began = Instant::now();
        self.tasks_done = 0;
        self.tasks_total = 0;
        self.untimed_tasks = None;
        self.burst_began = None;
        self.seconds_per_task = None;
        self.has_unprinted_progress = false;
    }

    pub fn update_estimate(&mut self) {
        let has_ended = self.tasks_done == self.tasks_total || self.answered_at.elapsed() > BURST_PAUSE;
        if self.burst_began.take_if(|began| has_ended || began.elapsed() > LONGEST_BURST).is_some() {
            let timed_tasks = self.tasks_done.saturating_sub(self.untimed_tasks.unwrap_or(0)).max(1);
            let is_enough =
                timed_tasks >= MIN_TIMED * self.tasks_per_question || 2 * self.tasks_done >= self.tasks_total;
            let seconds = (self.answered_at - self.phase_began).as_secs_f64();
            self.seconds_per_task = is_enough.then(|| seconds / timed_tasks as f64);
        }
    }

    pub fn clear_bar(&mut self) {
        if self.drawn_at.take().is_some() {
            foot("");
        }
    }

    /// Prints how far the phase is.
    pub fn print_pace(&mut self) {
        self.printed_at = Instant::now();
        self.has_unprinted_progress = false;
        let phase = self.phase.map(Phase::describe).unwrap_or_default();
        line(&format!("{phase}: {}", self.format_pace().join(", ")));
    }

    /// What the user can do to end a wait.
    pub fn advise_on(&self, waiting: &Waiting) -> String {
        match &self.join_file {
            Some(file) if !waiting.own && waiting.lost.is_none() => format!("run the join lines in {}", file.display()),
            _ => waiting.cure(&self.url),
        }
    }

    /// Renders the line at the foot of the terminal.
    pub fn render(&self, width: usize) -> String {
        if let Some(waiting) = &self.waiting {
            return render_bar(&waiting.text(), 0, 0, &[self.advise_on(waiting)], width);
        }
        if let Some(repeat) = self.repeating {
            return render_bar(&repeat.to_string(), repeat.step - 1, repeat.last, &[], width);
        }
        if let Some(phase) = self.phase
            && phase.asks()
        {
            let pace = self.format_pace();
            return render_bar(&phase.describe(), self.tasks_done as u64, self.tasks_total as u64, &pace, width);
        }

        let head = format!("step {}/{}", self.steps_done, self.steps_total);
        let parts = if self.step_metrics.is_empty() { vec![self.describe_step()] } else { self.step_metrics.clone() };
        render_bar(&head, self.steps_done, self.steps_total, &parts, width)
    }

    fn describe_step(&self) -> String {
        match self.phase {
            Some(Phase::Sample { step }) if self.tasks_total > 0 => {
                format!("sampling step {}: {}", step + 1, self.format_pace().join(", "))
            }
            Some(Phase::Train { step }) => format!("training step {}", step + 1),
            _ => String::new(),
        }
    }

    /// How far the phase is and, once they are known, the time left and the rate.
    fn format_pace(&self) -> Vec<String> {
        if self.tasks_done == 0 {
            return vec![format!("no answer yet after {}", duration(self.phase_began.elapsed().as_secs_f64()))];
        }
        let per_question = match self.phase {
            Some(Phase::Evaluate { .. }) => TaskKind::EVALUATION.len(),
            _ => self.tasks_per_question,
        };
        let mut parts = vec![format!("{} of {}", self.tasks_done / per_question, self.tasks_total / per_question)];
        if let Some(seconds_per_task) = self.seconds_per_task {
            let tasks_left = self.tasks_total.saturating_sub(self.tasks_done);
            parts.push(format!("{} left", duration(seconds_per_task * tasks_left as f64)));
            parts.push(row_rate(1.0, seconds_per_task * per_question as f64).replace("row", self.noun));
        }
        parts
    }
}
