//! The teacher's answer to a question, and the evidence behind its pseudo-label.

use super::source::Source;
use quorum_labels::lesson::Lesson;
use serde_json::{Value, json};

/// The teacher's answer for a group of `step` as JSON. It determines the rewards instead of the group's own vote.
pub(super) fn taught_by(source: &Source, step: u64, row: u64, lesson: &Lesson) -> Value {
    let (material, label) = (&source.material, lesson.pseudo_label());
    let neighbour = |&(row, similarity): &(u64, f32)| {
        json!({
            "row": row,
            "similarity": similarity,
            "answer": material.teacher.of(step, row).as_deref().and_then(Lesson::own_answer),
            "image": material.training_record(row).and_then(|record| Some(record.images.first()?.hash())),
        })
    };
    let answer = match label {
        Some(_) => lesson.answer().and_then(|answer| material.grader(material.training_record(row)).read(answer)),
        None => lesson.vote.clusters.first().map(|cluster| cluster.answer()),
    };
    json!({
        "answer": lesson.answer(),
        "agreement": lesson.vote.agreement,
        "pays": lesson.vote.outcome.pays(),
        "imitated": material.config.imitates(),
        "right": material.training_label(row).zip(answer).map(|(truth, answer)| truth.accepts_answer(&answer)),
        "reason": lesson.reason(),
        "scores": lesson.scores,
        "voters": Vec::from_iter(lesson.ballots.iter().map(|ballot| ballot.answer())),
        "candidates": label.map(|label| &label.candidates),
        "neighbours": Vec::from_iter(label.iter().flat_map(|label| &label.neighbours).map(neighbour)),
    })
}
