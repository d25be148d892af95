//! Step timings, and the estimate of the remaining time.

use quorum_scheduler::{Phase, Seconds, Terms};
use quorum_store::record::step_metrics::parts_of_step;

/// Weight of the newest step in the moving average of the step time.
const SMOOTHING: f64 = 0.2;

/// The open step: when each of its parts began, and its sampled tokens.
#[derive(Debug, Default)]
pub(super) struct OpenStep {
    step: Option<u64>,
    began: Seconds,
    /// When the first lease was granted, and when the last group became durable.
    leased: Option<Seconds>,
    sampled: Option<Seconds>,
    pub(super) tokens: u64,
}

impl OpenStep {
    /// Tracks a phase change. A step starts with training if there is nothing to sample, or if everything was sampled
    /// ahead.
    pub(super) fn enter(&mut self, now: Seconds, phase: Phase) {
        let (Phase::Sample { step } | Phase::Train { step }) = phase else { return };
        if self.step != Some(step) {
            *self = Self { step: Some(step), began: now, ..Self::default() };
        }
        self.sampled = matches!(phase, Phase::Train { .. }).then_some(now);
    }

    /// Starts the step's clock again.
    pub(super) fn restart(&mut self, now: Seconds) {
        self.began = now;
        self.leased = self.leased.and(Some(now));
        self.sampled = self.sampled.and(Some(now));
        self.tokens = 0;
    }

    /// Records that a lease of the step was granted.
    pub(super) fn lease(&mut self, now: Seconds) {
        self.leased.get_or_insert(now);
    }

    /// The step's timings if it ends now.
    pub(super) fn took(&self, now: Seconds) -> Took {
        let seconds = now - self.began;
        Took {
            seconds,
            tokens_per_second: self.tokens as f64 / seconds.max(1e-9),
            parts: parts_of_step(self.began, self.leased, self.sampled, now),
        }
    }
}

/// The timings of a step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Took {
    /// Wall seconds.
    pub(super) seconds: f64,
    /// Sampled tokens per second.
    pub(super) tokens_per_second: f64,
    /// Parts of `seconds` by name: waiting, sampling, training.
    pub(super) parts: [(&'static str, f64); 3],
}

/// A test from its first lease on. Answers from before a resume are not counted.
#[derive(Debug)]
struct RunningTest {
    began: Seconds,
    answers: u32,
    seconds_left: Option<f64>,
}

/// The run's speed since startup.
#[derive(Debug, Default)]
pub(super) struct Pace {
    newest: Option<Took>,
    smoothed: f64,
    /// Whether `smoothed` is based on steps like the remaining ones.
    typical: bool,
    /// When the teacher started answering, and its most recent time per question in seconds.
    teacher_started: Option<Seconds>,
    seconds_per_question: f64,
    test: Option<RunningTest>,
    /// How long the last test took.
    seconds_per_test: f64,
}

impl Pace {
    /// Adds a finished step. One that is not `typical` affects the estimate only until the next step finishes.
    pub(super) fn add(&mut self, took: Took, typical: bool) {
        let seconds = took.seconds;
        self.smoothed = if self.typical { self.smoothed + SMOOTHING * (seconds - self.smoothed) } else { seconds };
        self.newest = Some(took);
        self.typical = typical;
    }

    /// The timings of the newest step since startup.
    pub(super) fn newest(&self) -> Option<&Took> {
        self.newest.as_ref()
    }

    /// Records a teacher lease; the first one starts the clock.
    pub(super) fn ask(&mut self, now: Seconds) {
        self.teacher_started.get_or_insert(now);
    }

    /// Records that the teacher has finished answering `questions` questions.
    pub(super) fn teacher_finished(&mut self, now: Seconds, questions: usize) {
        if let Some(began) = self.teacher_started.take() {
            self.seconds_per_question = (now - began) / questions.max(1) as f64;
        }
    }

    /// Records a lease of a test; the first one starts the clock.
    pub(super) fn begin_test(&mut self, now: Seconds) {
        self.test.get_or_insert(RunningTest { began: now, answers: 0, seconds_left: None });
    }

    /// Records an answer, after which its phase has `open` tasks. Only those of a test count.
    pub(super) fn count_answer(&mut self, now: Seconds, open: usize) {
        if let Some(test) = &mut self.test {
            test.answers += 1;
            test.seconds_left = Some((now - test.began) / f64::from(test.answers) * open as f64);
        }
    }

    /// Estimated seconds until the running test is over, from its first answer on.
    pub(super) fn seconds_left_in_test(&self) -> Option<f64> {
        self.test.as_ref()?.seconds_left
    }

    /// Records that any running test is over.
    pub(super) fn end_test(&mut self, now: Seconds) {
        if let Some(test) = self.test.take() {
            self.seconds_per_test = now - test.began;
        }
    }

    /// Estimated seconds for the steps after the `committed` ones, with their teachers' answers and their tests.
    pub(super) fn seconds_left(&self, terms: &Terms, committed: u64) -> f64 {
        let steps = terms.steps.saturating_sub(committed);
        if steps == 0 {
            return 0.0;
        }
        let count_periodic_tests = |until: u64| until.checked_div(terms.eval_every).unwrap_or(0);
        let tests = count_periodic_tests(terms.steps - 1) - count_periodic_tests(committed) + 1;
        let of_teachers = self.seconds_per_question * terms.questions_for_teachers(committed) as f64;
        self.smoothed * steps as f64 + of_teachers + self.seconds_per_test * tests as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_has_a_time_left_from_its_first_answer_to_its_end() {
        let mut pace = Pace::default();
        pace.count_answer(1.0, 50);
        pace.begin_test(10.0);
        assert_eq!(pace.seconds_left_in_test(), None);
        pace.count_answer(13.0, 9);
        pace.begin_test(13.0);
        pace.count_answer(14.0, 8);
        assert_eq!(pace.seconds_left_in_test(), Some(16.0));
        pace.end_test(30.0);
        assert_eq!(pace.seconds_left_in_test(), None);
    }
}
