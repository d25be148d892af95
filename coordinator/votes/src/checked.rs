//! What the check of a submitted group gives, with or without a schema.

use crate::evaluate::{Graded, Texts};
use crate::inputs::RunInputs;
use crate::sample_only::SampleOnly;
use crate::teacher_answer::TeacherAnswer;
use quorum_core::answer::Label;
use quorum_core::{Group, Task, TaskKind};
use quorum_data::Record;

/// The bytes that an evaluated row's texts are expected to need: for each token of the limit, and beside those.
const BYTES_PER_TOKEN: u64 = 4;
const QUESTION_BYTES: u64 = 2000;

/// A validated group, ready to be recorded.
#[derive(Debug, Clone)]
pub enum Checked {
    /// A training group with its rewards.
    Train(Group),
    Eval(Graded),
    /// A vote that is neither trained on directly nor graded, such as a teacher's. The number counts its sampled
    /// tokens.
    Taught(TeacherAnswer, u64),
}

/// Adds the greedy response where it is needed: all of it for a table of answers or for reading, and its end for a
/// judge.
pub(crate) fn keep_response(inputs: &RunInputs, task: Task, group: &Group, mut graded: Graded) -> Graded {
    if task.purpose != TaskKind::EvalGreedy {
        return graded;
    }
    if let Ok(record) = inputs.record(task) {
        graded.set.clone_from(&record.set);
        graded.texts = collect_texts(inputs, task.slot, record, group).map(Box::new);
    }
    if inputs.sample_only.is_some_and(SampleOnly::keeps_responses) {
        return Graded { tail: group.completions.first().map(|c| c.text.clone()), ..graded };
    }
    if inputs.config.run.steps == 0 { graded.with_tail(group) } else { graded }
}

/// The texts of a question in a run that trains. If there is no room for all, evenly spaced questions keep theirs, and
/// they are the same in every evaluation.
fn collect_texts(inputs: &RunInputs, slot: u32, record: &Record, group: &Group) -> Option<Texts> {
    let config = &inputs.config;
    let response = group.completions.first().filter(|_| inputs.sample_only.is_none())?;
    let evaluations = 2 + config.run.steps.checked_div(config.eval.every).unwrap_or(0);
    let room = config.evaluation_text_bytes() / evaluations;
    let questions = u64::from(inputs.questions());
    let kept = (room / (BYTES_PER_TOKEN * u64::from(config.eval_tokens()) + QUESTION_BYTES)).min(questions);
    if kept == 0 || !u64::from(slot).is_multiple_of(questions.div_ceil(kept)) {
        return None;
    }

    let allowed = usize::try_from(room / kept).unwrap_or(usize::MAX);
    let question = keep_end(&record.question, allowed / 3);
    let label = record.answer.as_deref().map(Label::answers).unwrap_or_default().join(" | ");
    let label = keep_end(&label, allowed / 3);
    let response = keep_end(&response.text, allowed.saturating_sub(question.len() + label.len()));
    Some(Texts { question, label, response, images: record.images.iter().map(|image| image.hash()).collect() })
}

/// At most the last `bytes` of a text, after a mark if any is cut.
fn keep_end(text: &str, bytes: usize) -> String {
    match text.len().saturating_sub(bytes) {
        0 => text.to_owned(),
        cut => format!("…{}", &text[text.ceil_char_boundary(cut)..]),
    }
}
