//! What else training changed: compares the start model's and the trained model's responses to other questions than
//! the task's. Pure.
//!
//! The questions are of two kinds, and this is what counts in each.
//!
//! - 32 about bundled images of words, circles and colours: Known answers that only the start model gets right
//!   (*lost*), or only the trained one (*gained*).
//! - 3 about each of 12 of your training images, such as their main colour: Responses that are just an answer of your
//!   task. These are counted in all 68 questions.
//!
//! A task's answer is one that you listed or that the run trained on. With a schema, a JSON object with one of its
//! fields counts too. It is *out of place* unless it is right, or the start model also replied with one of the task's
//! answers. So a model that learnt colours may name one when it is asked for a colour.
//!
//! The check warns only if a sign test puts one of the two counts beyond chance, which takes at least six changes for
//! the worse. If the start model gets under a quarter of the known answers right, the model is *not judged*. Models
//! under 50 million parameters are checked only on the user's own questions.
//!
//! The file of `forgetting.questions` may have any data format, with the usual column names. It replaces all of the 68
//! questions. Rows with an `answer` are known answers, and the others only show your task's answers turning up. They
//! are asked and graded with the run's prompt suffix, token limit and answer rules, but without its list or schema.
//!
//! `report.json` and `compare --json` have the details under `forgetting`, and so does the model card. Its `level` is
//! `warning`, `no_clear_loss` or `not_judged`; `known`, `known_by_kind` and `leaks` hold the counts, and
//! `lost_examples` and `leak_examples` up to ten examples each.

mod task_answers;
#[cfg(test)]
mod tests;

pub use task_answers::TaskAnswers;

use crate::general::Reply;
use quorum_core::RunConfig;
use quorum_core::answer::Grader;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most that each of the two sign tests may warn by chance, so that together they stay within 5 %.
const FALSE_ALARMS: f64 = 0.025;
/// A start model that gets a smaller share of the known answers right is not judged by them.
const MIN_RIGHT: f64 = 0.25;
/// The most examples that are kept of each kind of change.
const EXAMPLES: usize = 10;
/// The most characters of a question or a response that an example keeps.
const QUOTED: usize = 100;

/// A question of the check, and the start model's response.
pub struct Question {
    /// What it tests, such as `words`. Known answers are counted by it.
    pub kind: String,
    pub image: Option<String>,
    pub text: String,
    /// The known answer, if there is one.
    pub label: Option<String>,
    pub grader: Grader,
    pub start: Reply,
}

impl Question {
    fn is_right(&self, reply: &Reply) -> bool {
        let label = self.label.as_deref().and_then(|label| self.grader.label(label));
        let answer = reply.answer.as_deref().and_then(|answer| self.grader.read(answer));
        label.zip(answer).is_some_and(|(label, answer)| label.accepts_answer(&answer))
    }

    /// Whether `reply` is a task's answer that does not belong here. The `other` model shows what belongs: if the
    /// task is to name colours, both name one when they are asked for it.
    fn is_leak(&self, reply: &Reply, other: &Reply, task: &TaskAnswers) -> bool {
        task.is_given_by(reply) && !task.is_named_in(&other.text) && !self.is_right(reply)
    }

    fn make_example(&self, trained: &Reply) -> Example {
        Example {
            image: self.image.clone(),
            question: quote(&self.text),
            start: quote(&self.start.text),
            trained: quote(&trained.text),
        }
    }
}

/// A text on one line, without anything that a terminal would act on.
fn quote(text: &str) -> String {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    quorum_cluster::foreign::printable(&line, QUOTED)
}

/// A question and both models' responses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Example {
    pub image: Option<String>,
    pub question: String,
    pub start: String,
    pub trained: String,
}

/// What became of the questions with known answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    pub questions: u64,
    pub start_right: u64,
    /// Answers that only the start model gets right.
    pub lost: u64,
    /// Answers that only the trained model gets right.
    pub gained: u64,
}

impl Known {
    fn add(&mut self, start_right: bool, trained_right: bool) {
        self.questions += 1;
        if start_right {
            self.start_right += 1;
        }
        match (start_right, trained_right) {
            (true, false) => self.lost += 1,
            (false, true) => self.gained += 1,
            _ => {}
        }
    }
}

/// How often a model gave an answer of the training task where it does not belong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaks {
    pub questions: u64,
    pub start: u64,
    pub trained: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForgettingLevel {
    /// Any difference may be chance.
    NoClearLoss,
    Warning,
    /// The start model cannot answer the questions, so the trained one was not asked.
    #[default]
    NotJudged,
}

/// The result of the check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgetting {
    pub level: ForgettingLevel,
    /// The result for people.
    pub line: String,
    pub known: Known,
    pub known_by_kind: BTreeMap<String, Known>,
    pub leaks: Leaks,
    pub lost_examples: Vec<Example>,
    pub leak_examples: Vec<Example>,
}

impl Forgetting {
    /// The result if the start model gets too few of the known answers right to be judged by them.
    pub fn find_unjudged<'a>(questions: impl Iterator<Item = &'a Question>) -> Option<Self> {
        let mut known = Known::default();
        for question in questions.filter(|question| question.label.is_some()) {
            let is_right = question.is_right(&question.start);
            known.add(is_right, is_right);
        }
        let line = format!(
            "not judged, because the start model gets only {} of {} right",
            known.start_right,
            count(known.questions, "known answer")
        );
        let is_unable = (known.start_right as f64) < MIN_RIGHT * known.questions as f64;
        is_unable.then(|| Self { level: ForgettingLevel::NotJudged, line, known, ..Self::default() })
    }

    /// Compares each question's start response with the trained model's, in a run with this configuration.
    pub fn assess(pairs: &[(Question, Reply)], task: &TaskAnswers, config: &RunConfig) -> Self {
        let mut result = Self::default();
        for (question, trained) in pairs {
            result.count_known(question, trained);
            result.count_leak(question, trained, task);
        }
        let has_lost = exceeds_chance(result.known.lost, result.known.gained);
        let has_leaked = exceeds_chance(result.leaks.trained, result.leaks.start);
        if has_lost || has_leaked {
            result.level = ForgettingLevel::Warning;
            result.line = format!("warning, the model has forgotten: {}; {}", result.describe(), advise(config));
        } else {
            result.level = ForgettingLevel::NoClearLoss;
            result.line = format!("no loss beyond chance: {}", result.describe());
        }
        result
    }

    fn count_known(&mut self, question: &Question, trained: &Reply) {
        if question.label.is_none() {
            return;
        }
        let start_right = question.is_right(&question.start);
        let trained_right = question.is_right(trained);
        self.known.add(start_right, trained_right);
        self.known_by_kind.entry(question.kind.clone()).or_default().add(start_right, trained_right);
        if start_right && !trained_right && self.lost_examples.len() < EXAMPLES {
            self.lost_examples.push(question.make_example(trained));
        }
    }

    fn count_leak(&mut self, question: &Question, trained: &Reply, task: &TaskAnswers) {
        self.leaks.questions += 1;
        if question.is_leak(&question.start, trained, task) {
            self.leaks.start += 1;
        }
        if question.is_leak(trained, &question.start, task) {
            self.leaks.trained += 1;
            if self.leak_examples.len() < EXAMPLES {
                self.leak_examples.push(question.make_example(trained));
            }
        }
    }

    /// The counts and one example.
    fn describe(&self) -> String {
        let mut parts = Vec::new();
        let Known { questions, lost, gained, .. } = self.known;
        if questions > 0 {
            parts.push(format!("{lost} of {} lost and {gained} gained", count(questions, "known answer")));
        }
        parts.push(format!(
            "the task's answers turned up out of place in {} of {} (start model: {})",
            self.leaks.trained,
            count(self.leaks.questions, "response"),
            self.leaks.start
        ));
        let example = self.leak_examples.first().or(self.lost_examples.first());
        if let Some(Example { question, start, trained, .. }) = example {
            parts.push(format!("for example, \"{question}\" got \"{trained}\" instead of \"{start}\""));
        }
        parts.join("; ")
    }
}

/// What would forget less than a run with this configuration.
fn advise(config: &RunConfig) -> &'static str {
    if config.objective.kind.samples() {
        "to forget less, train for fewer steps or lower optim.learning_rate"
    } else if config.replay_rows() > 0 {
        "to forget less, raise replay.share or lower optim.learning_rate"
    } else if config.teacher.has_voters() && config.data.schema.is_empty() {
        "to forget less, train with --recipe ensemble_replay"
    } else {
        "to forget less, train with --set replay.share=0.33"
    }
}

/// The exact one-sided sign test: whether a fair coin would rarely give so many `worse` among all changes.
fn exceeds_chance(worse: u64, better: u64) -> bool {
    let changes = worse + better;
    // Logarithms, because a user may bring thousands of questions.
    let mut log_probability = -(changes as f64) * std::f64::consts::LN_2;
    let mut tail = 0.0;
    for heads in 0..=better {
        tail += log_probability.exp();
        log_probability += ((changes - heads) as f64 / (heads + 1) as f64).ln();
    }
    tail <= FALSE_ALARMS
}
