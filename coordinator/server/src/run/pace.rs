//! How long steps take, and what the rest will.

use quorum_scheduler::{Phase, Seconds};
use quorum_store::record::step_metrics::parts_of_step;

/// Share of the newest step in the smoothed step time.
const SMOOTHING: f64 = 0.2;

/// The open step: when its parts began, and the tokens that came for it.
#[derive(Debug, Default)]
pub(super) struct OpenStep {
    step: Option<u64>,
    began: Seconds,
    /// When the first lease went out, and when the last group was durable.
    leased: Option<Seconds>,
    sampled: Option<Seconds>,
    pub(super) tokens: u64,
}

impl OpenStep {
    /// Follows the phases. A step begins with its training where there is nothing to sample, or all was sampled ahead.
    pub(super) fn enter(&mut self, now: Seconds, phase: Phase) {
        let (Phase::Sample { step } | Phase::Train { step }) = phase else { return };
        if self.step != Some(step) {
            *self = Self { step: Some(step), began: now, ..Self::default() };
        }
        self.sampled = matches!(phase, Phase::Train { .. }).then_some(now);
    }

    /// A lease of the step went out.
    pub(super) fn lease(&mut self, now: Seconds) {
        self.leased.get_or_insert(now);
    }

    /// What the step took if it ends now.
    pub(super) fn took(&self, now: Seconds) -> Took {
        let seconds = now - self.began;
        Took {
            seconds,
            tokens_per_second: self.tokens as f64 / seconds.max(1e-9),
            parts: parts_of_step(self.began, self.leased, self.sampled, now),
        }
    }
}

/// What a step took.
#[derive(Debug, Clone, Copy)]
pub(super) struct Took {
    /// Wall seconds.
    pub(super) seconds: f64,
    /// Sampled tokens a second.
    pub(super) tokens_per_second: f64,
    /// Parts of `seconds` by name: waiting, sampling, training.
    pub(super) parts: [(&'static str, f64); 3],
}

/// The pace of a run since this start.
#[derive(Debug, Default)]
pub(super) struct Pace {
    newest: Option<Took>,
    smoothed: f64,
    /// Whether `smoothed` is of steps like those to come.
    typical: bool,
    /// When the teacher began to answer, and the seconds that it last took for a question.
    asked: Option<Seconds>,
    lesson: f64,
}

impl Pace {
    /// A step was done. One that is not `typical` says what is left only until the next is done.
    pub(super) fn add(&mut self, took: Took, typical: bool) {
        let seconds = took.seconds;
        self.smoothed = if self.typical { self.smoothed + SMOOTHING * (seconds - self.smoothed) } else { seconds };
        (self.newest, self.typical) = (Some(took), typical);
    }

    /// The newest step since this start.
    pub(super) fn newest(&self) -> Option<&Took> {
        self.newest.as_ref()
    }

    /// The first lease of the teacher goes out, or another.
    pub(super) fn ask(&mut self, now: Seconds) {
        self.asked.get_or_insert(now);
    }

    /// The teacher has answered `questions`.
    pub(super) fn taught(&mut self, now: Seconds, questions: usize) {
        if let Some(began) = self.asked.take() {
            self.lesson = (now - began) / questions.max(1) as f64;
        }
    }

    /// What `steps` more steps will take, before which the teacher answers `questions` more.
    pub(super) fn seconds_left(&self, steps: u64, questions: u64) -> f64 {
        self.smoothed * steps as f64 + self.lesson * questions as f64
    }
}
