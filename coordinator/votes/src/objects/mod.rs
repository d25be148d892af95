//! With a schema, the model that is trained or evaluated writes all fields as one JSON object. Its responses are split
//! into cells, which are voted, rewarded and graded one by one. Pure.
//!
//! With a GRPO recipe, a response's reward is the share of its fields that match the group's majority for that field.
//! Null wins only with more than half of the answers. Lists are voted item by item, and every vote-based reward gives a
//! list its F1 with the result. With `--voter`, the fused labels take the majority's place. The model must already
//! write the object in at least half of its samples, or the groups are dropped.
//!
//! In self-training, a field is left out of the loss if it has no label, or if its confidence is below `vote.band_low`.
//! The response limit follows from the schema, with 64 tokens for each text. With lists it is at most 8,192 tokens, or
//! half of the context of a model that has no more than that. It rises if a label needs more, unless the user has set
//! `rollout.max_new_tokens`.

mod grade;
mod lists;
mod teach;
#[cfg(test)]
mod tests;
mod vote;

use crate::checked::{Checked, keep_response};
use crate::evaluate::{Graded, average};
use crate::inputs::RunInputs;
use crate::reply::find_fields;
use crate::reward::{Due, group_rewards};
use crate::teacher_answer::TeacherAnswer;
use quorum_core::group::Group;
use quorum_core::vote::{VoteRecord, VoteRule};
use quorum_core::{RunConfig, Task, TaskKind};
use quorum_data::Record;
use quorum_data::schema::{CellLabels, Schema};
use vote::{vote_by_field, vote_without_null};

/// The labels that each answer gives. One without a JSON object gives none.
fn read_answers(schema: &Schema, answers: &[Option<String>]) -> Vec<CellLabels> {
    let read = |answer: &Option<String>| {
        let fields = answer.as_deref().and_then(|text| find_fields(schema, text).ok());
        schema.read_object(&fields.unwrap_or_default().values)
    };
    answers.iter().map(read).collect()
}

/// The vote on each field of the objects in `answers`.
pub(crate) fn vote_on_objects(schema: &Schema, answers: &[Option<String>], rule: &VoteRule) -> VoteRecord {
    vote_by_field(schema, &read_answers(schema, answers), rule)
}

/// Votes on each field of a group's objects, and then rewards or grades them by task kind.
pub(crate) fn reward_or_grade(
    inputs: &RunInputs,
    schema: &Schema,
    task: Task,
    record: &Record,
    mut group: Group,
    answers: &[Option<String>],
) -> Checked {
    let samples = read_answers(schema, answers);
    let tokens = group.count_tokens();
    if task.purpose.grades() {
        let truncated = group.count_truncated();
        let graded = Graded { tokens, truncated, ..grade::grade(schema, &samples, record.answer.as_deref()) };
        return Checked::Eval(keep_response(inputs, task, &group, graded));
    }

    group.vote = vote_by_field(schema, &samples, &inputs.config.vote);
    if task.purpose != TaskKind::Train {
        return Checked::Taught(TeacherAnswer::from_vote(group.vote), tokens);
    }

    let teacher_answer = inputs.teacher_answer(task.step, record.row);
    let due = Due {
        source: None,
        step: task.step,
        row: record.row,
        responses: &group.completions,
        vote: &group.vote,
        taught: teacher_answer.as_ref().map(|answer| &answer.vote),
        label: None,
    };
    group.rewards = reward_by_field(&inputs.config, schema, &due);
    Checked::Train(group)
}

/// Each response's mean reward over the fields, of which a list of tags is one. A cell that the voters gave no label is
/// left out. If all are, there are no rewards, which drops the group.
fn reward_by_field(config: &RunConfig, schema: &Schema, due: &Due) -> Vec<f32> {
    let mut by_field = Vec::new();
    for (field, questions) in schema.by_field(&schema.questions) {
        let mut by_cell = Vec::new();
        for question in questions {
            let name = question.name();
            let Some(vote) = due.vote.fields.get(&name) else { continue };
            let taught = due.taught.and_then(|taught| taught.fields.get(&name));
            let readings = vote_without_null(vote, &config.vote).filter(|_| !config.teacher.votes());
            let due = Due { vote: readings.as_ref().unwrap_or(vote), taught, ..*due };
            by_cell.push(match field.items() {
                Some(items) if config.rollout.reward.rule().by_vote => lists::reward_list(config, items, &due),
                _ => group_rewards(config, &due),
            });
        }
        by_field.push(average_each(&by_cell));
    }
    average_each(&by_field)
}

/// The mean of each place over the lists that are not empty.
fn average_each(lists: &[Vec<f32>]) -> Vec<f32> {
    let places = lists.iter().map(Vec::len).max().unwrap_or(0);
    let mut means = Vec::new();
    for place in 0..places {
        let values = lists.iter().filter_map(|list| list.get(place));
        let values = Vec::from_iter(values.copied().map(f64::from));
        means.push(average(&values) as f32);
    }
    means
}

impl RunInputs {
    /// The grade of a question that could not be sampled: every answer is missing and wrong.
    pub fn grade_failure(&self, task: Task, samples: usize) -> Graded {
        if let Some(schema) = self.schema()
            && let Ok(record) = self.record(task)
            && record.field.is_none()
        {
            let missing = read_answers(schema, &vec![None; samples]);
            return grade::grade(schema, &missing, record.answer.as_deref());
        }
        Graded::failed(samples)
    }

    /// With a schema: the share of these objects that agree with the majority, as a mean over the fields.
    pub fn agreement_on_fields(&self, answers: &[Option<String>]) -> Option<f32> {
        let schema = self.schema()?;
        Some(vote_by_field(schema, &read_answers(schema, answers), &self.config.vote).agreement)
    }
}
