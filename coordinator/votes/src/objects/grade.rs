//! Grades the objects that a model wrote for an image, field by field.

use super::vote::vote_by_field;
use crate::evaluate::{FieldGrade, Graded, ListScores, evaluation_rule};
use crate::lists::measure_f1;
use quorum_data::schema::{CellLabels, FieldQuestion, Schema, SchemaField};
use serde_json::Value;
use std::sync::Arc;

/// `label` is the object of the fields that have a label. A list of tags is right if every tag is, and any
/// other list is also scored by its F1. The vote of an evaluation needs no quorum and no band; a tie is wrong.
pub(super) fn grade(schema: &Schema, samples: &[CellLabels], label: Option<&str>) -> Graded {
    let truth = schema.read_labels(label.unwrap_or_default());
    let vote = vote_by_field(schema, samples, &evaluation_rule());
    let winner = |question: &Arc<FieldQuestion>| Some(vote.fields.get(&question.name())?.winner()?.example.clone());
    let voted = Vec::from_iter(schema.questions.iter().map(winner));

    let mut fields = Vec::new();
    for (field, questions) in schema.by_field(&schema.questions) {
        let Some(right) = list_keys(questions, &truth) else { continue };
        let is_right = |labels: &CellLabels| list_keys(questions, labels).as_ref() == Some(&right);
        let at = questions[0].index;
        let f1 = field.items().zip(truth[at].as_deref()).map(|(items, truth)| {
            let score = |labels: &CellLabels| measure_f1(items, labels[at].as_deref(), truth);
            ListScores { samples: samples.iter().map(score).collect(), vote: score(&voted) }
        });
        let graded = Graded {
            f1,
            correct: samples.iter().map(is_right).collect(),
            answers: samples.iter().map(|labels| show_value(field, questions, labels)).collect(),
            vote: show_value(field, questions, &voted),
            vote_correct: is_right(&voted),
            ..Graded::failed(0)
        };
        fields.push(FieldGrade { name: field.name.clone(), graded });
    }

    let has_labels = !fields.is_empty();
    let is_sample_right = |sample: usize| has_labels && fields.iter().all(|field| field.graded.correct[sample]);
    let valid = samples.iter().filter(|labels| labels.iter().all(Option::is_some)).count();
    Graded {
        correct: (0..samples.len()).map(is_sample_right).collect(),
        answers: samples.iter().map(|labels| schema.to_object(labels)).collect(),
        vote: schema.to_object(&voted),
        vote_correct: has_labels && fields.iter().all(|field| field.graded.vote_correct),
        valid: Some(valid as u32),
        fields,
        ..Graded::failed(0)
    }
}

/// The keys by which the cells of one field are compared. `None` if a cell has no label.
fn list_keys(questions: &[Arc<FieldQuestion>], labels: &CellLabels) -> Option<Vec<String>> {
    let mut keys = Vec::new();
    for question in questions {
        let label = labels[question.index].as_deref()?;
        keys.push(question.key(label));
    }
    Some(keys)
}

/// A field's value as text, which is JSON unless it is a string.
fn show_value(field: &SchemaField, questions: &[Arc<FieldQuestion>], labels: &CellLabels) -> Option<String> {
    let own = Vec::from_iter(questions.iter().map(|question| labels[question.index].as_deref()));
    Some(match field.to_json(&own)? {
        Value::String(text) => text,
        value => value.to_string(),
    })
}
