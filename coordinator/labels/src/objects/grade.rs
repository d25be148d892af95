//! Grades the objects that a model wrote for an image, field by field.

use super::vote::vote_by_field;
use crate::evaluate::{FieldGrade, Graded};
use quorum_core::vote::VoteRule;
use quorum_data::schema::{CellLabels, FieldQuestion, Schema, SchemaField};
use serde_json::Value;
use std::sync::Arc;

/// `label` is the object of the fields that have a label. A list of tags is right if every tag is. The vote of an
/// evaluation needs no quorum and no band; a tie is wrong.
pub(super) fn grade(schema: &Schema, samples: &[CellLabels], label: Option<&str>) -> Graded {
    let truth = schema.read_labels(label.unwrap_or_default());
    let vote = vote_by_field(schema, samples, &VoteRule { min_votes: 1, min_answered: 0.0, ..VoteRule::default() });
    let winner = |question: &Arc<FieldQuestion>| Some(vote.fields.get(&question.name())?.winner()?.example.clone());
    let voted = Vec::from_iter(schema.questions.iter().map(winner));

    let mut fields = Vec::new();
    for (field, questions) in schema.by_field(&schema.questions) {
        let keys = |labels: &CellLabels| -> Option<Vec<String>> {
            questions.iter().map(|question| Some(question.key(labels[question.index].as_deref()?))).collect()
        };
        let Some(right) = keys(&truth) else { continue };
        let is_right = |labels: &CellLabels| keys(labels).as_ref() == Some(&right);
        let graded = Graded {
            correct: samples.iter().map(is_right).collect(),
            answers: samples.iter().map(|labels| show_value(field, questions, labels)).collect(),
            vote: show_value(field, questions, &voted),
            vote_correct: is_right(&voted),
            ..Graded::failed(0)
        };
        fields.push(FieldGrade { name: field.name.clone(), graded });
    }

    let are_all_right =
        |is_right: &dyn Fn(&Graded) -> bool| !fields.is_empty() && fields.iter().all(|field| is_right(&field.graded));
    Graded {
        correct: (0..samples.len()).map(|sample| are_all_right(&|graded| graded.correct[sample])).collect(),
        answers: samples.iter().map(|labels| schema.to_object(labels)).collect(),
        vote: schema.to_object(&voted),
        vote_correct: are_all_right(&|graded| graded.vote_correct),
        valid: Some(samples.iter().filter(|labels| labels.iter().all(Option::is_some)).count() as u32),
        fields,
        ..Graded::failed(0)
    }
}

/// A field's value as text, which is JSON unless it is a string.
fn show_value(field: &SchemaField, questions: &[Arc<FieldQuestion>], labels: &CellLabels) -> Option<String> {
    let own = Vec::from_iter(questions.iter().map(|question| labels[question.index].as_deref()));
    Some(match field.to_json(&own)? {
        Value::String(text) => text,
        value => value.to_string(),
    })
}
