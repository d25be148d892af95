//! The teacher's answer to a question, and the evidence behind its pseudo-label.

use super::source::Source;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde_json::{Value, json};

/// The teacher's answer for a group of `step` as JSON. It determines the rewards instead of the group's own vote.
pub(super) fn teacher_json(source: &Source, step: u64, row: u64, teacher_answer: &TeacherAnswer) -> Value {
    let inputs = &source.inputs;
    let label = teacher_answer.pseudo_label();
    let neighbour = |&(row, similarity): &(u64, f32)| {
        json!({
            "row": row,
            "similarity": similarity,
            "answer": inputs.teacher.get(step, row).as_deref().and_then(TeacherAnswer::own_answer),
            "image": inputs.training_record(row).and_then(|record| Some(record.images.first()?.hash())),
        })
    };
    let answer = match label.is_some() || teacher_answer.known.is_some() {
        true => teacher_answer.answer().and_then(|answer| inputs.grader(inputs.training_record(row)).read(answer)),
        false => teacher_answer.vote.clusters.first().map(|cluster| cluster.answer()),
    };
    json!({
        "answer": teacher_answer.answer(),
        "agreement": teacher_answer.vote.agreement,
        "has_winner": teacher_answer.vote.outcome.has_winner(),
        "imitated": inputs.config.imitates(),
        "right": inputs.training_label(row).zip(answer).map(|(truth, answer)| truth.accepts_answer(&answer)),
        "reason": teacher_answer.reason(),
        "scores": teacher_answer.scores,
        "voters": Vec::from_iter(teacher_answer.ballots.iter().map(|ballot| ballot.answer())),
        "candidates": label.map(|label| &label.candidates),
        "neighbours": Vec::from_iter(label.iter().flat_map(|label| &label.neighbours).map(neighbour)),
    })
}
