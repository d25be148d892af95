//! Joins the labels of an image's cells into the object that the model is taught or rewarded for.

use super::vote::{summarise, vote_by_field};
use crate::inputs::{NoSuchTask, RunInputs};
use crate::teacher_answer::TeacherAnswer;
use quorum_core::Task;
use quorum_core::group::Group;
use quorum_core::text::count;
use quorum_core::types::Completion;
use quorum_core::vote::{Outcome, VoteRecord, VoteRule};
use quorum_data::Record;
use quorum_data::schema::{FieldQuestion, InputRow, ObjectText, Schema};
use quorum_model::{ModelError, Processor};
use std::borrow::Borrow;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// The stop token, and one that a tokenizer may put before a text.
const EXTRA_TOKENS: usize = 2;

/// The vote of one response that gives these labels. A cell without a label has no winner.
fn vote_for(schema: &Schema, labels: Vec<Option<String>>) -> VoteRecord {
    vote_by_field(schema, &[labels], &VoteRule { min_votes: 1, ..VoteRule::default() })
}

/// The vote on each cell, in the schema's order.
fn list_cells<'a>(schema: &Schema, vote: &'a VoteRecord) -> Vec<Option<&'a VoteRecord>> {
    schema.questions.iter().map(|question| vote.fields.get(&question.name())).collect()
}

/// The object of each cell's leading answer.
fn write_object(schema: &Schema, vote: &VoteRecord) -> ObjectText {
    let leader = |cell: Option<&VoteRecord>| Some(cell?.clusters.first()?.example.clone());
    let labels = Vec::from_iter(list_cells(schema, vote).into_iter().map(leader));
    schema.write_object(&schema.to_values(&labels))
}

/// The object as a response. A field with a cell that has no winner is doubtful: it is written, because the later
/// fields follow it, but its tokens are masked.
pub(super) fn write_response(schema: &Schema, vote: &VoteRecord, model: &Processor) -> Result<Completion, ModelError> {
    let cells = list_cells(schema, vote);
    let object = write_object(schema, vote);
    let mut doubtful: Vec<&Range<usize>> = Vec::new();
    for ((_, cells), value) in schema.by_field(&cells).zip(&object.values) {
        if !cells.iter().all(|cell| cell.is_some_and(|cell| cell.outcome.has_winner())) {
            doubtful.push(value);
        }
    }

    let encoded = model.encode_plain_response(&object.text)?;
    let mut masked = Vec::new();
    for (index, token) in (0..).zip(encoded.ranges) {
        // The token after a value is masked too, because it says that the value ends there.
        if doubtful.iter().any(|value| token.start <= value.end && value.start < token.end) {
            masked.push(index);
        }
    }
    let mut tokens = encoded.ids;
    tokens.extend(model.stop_tokens().first());
    Ok(Completion { logprobs: vec![0.0; tokens.len()], tokens, text: object.text, masked, ..Completion::blank(0) })
}

/// The vote on an image's object, from the teacher's answer to each of its cells.
fn join_cells(schema: &Schema, answers: &[impl Borrow<TeacherAnswer>]) -> Option<VoteRecord> {
    let mut labels = Vec::new();
    for (question, answer) in schema.questions.iter().zip(answers.iter().map(Borrow::borrow)) {
        let label = answer.own_spelling.as_deref().or(answer.answer());
        labels.push(label.filter(|label| question.field.allows(label)).map(str::to_owned));
    }

    let mut whole = vote_for(schema, labels);
    let mut cells = Vec::new();
    for (question, answer) in schema.questions.iter().zip(answers.iter().map(Borrow::borrow)) {
        let mut cell = whole.fields.remove(&question.name())?;
        if cell.outcome.has_winner() {
            cell.agreement = answer.confidence();
            if answer.is_taught_cell() {
                cell.outcome = Outcome::Used;
            } else {
                cell.outcome = Outcome::BelowThreshold;
                cell.majority = None;
            }
        }
        cells.push(cell);
    }
    Some(summarise(schema, whole, cells))
}

impl RunInputs {
    /// The teacher's answer to the prompt of a step. With a schema, it joins the labels of the image's cells, and each
    /// cell's agreement is the confidence in its label.
    pub fn teacher_answer(&self, step: u64, row: u64) -> Option<Arc<TeacherAnswer>> {
        let Some(schema) = self.schema() else { return self.teacher.get(step, row) };
        let answer_to = |question: &Arc<FieldQuestion>| self.teacher.get(step, question.cell_in(InputRow(row)).0);
        let answers: Vec<_> = schema.questions.iter().map(answer_to).collect::<Option<_>>()?;
        Some(Arc::new(TeacherAnswer::from_vote(join_cells(schema, &answers)?)))
    }

    /// The vote whose object is taught for an image: from the voters, or else from the data's own labels.
    fn find_target(&self, schema: &Schema, step: u64, image: &Record) -> Option<VoteRecord> {
        if self.config.imitates() {
            return self.teacher_answer(step, image.row).map(|answer| answer.vote.clone());
        }
        let labels = schema.read_labels(image.answer.as_deref()?);
        Some(vote_for(schema, labels))
    }

    /// The supervised group for an image. It has no reward if every field is doubtful, or if the object is longer than
    /// a response may be.
    pub(crate) fn make_object_group(&self, schema: &Schema, task: Task, image: &Record) -> Result<Group, NoSuchTask> {
        let missing = |what: &str| NoSuchTask::new(format!("data.train, row {}: {what}", image.row));
        let vote = self.find_target(schema, task.step, image).ok_or_else(|| missing("no labels"))?;
        let processor = self.processor().ok_or_else(|| missing("no tokenizer to encode its response"))?;
        let response = write_response(schema, &vote, processor).map_err(|error| missing(&error.to_string()))?;
        let fits = response.tokens.len() <= self.config.rollout.max_new_tokens as usize;
        Ok(Group {
            step: task.step,
            slot: task.slot,
            prompt: image.row,
            // Voters answer once, before the first step.
            version: if self.config.imitates() { 0 } else { task.step },
            completions: vec![Completion { view: self.supervised_augmentation(task), ..response }],
            rewards: if fits && vote.outcome.has_winner() { vec![1.0] } else { Vec::new() },
            vote,
        })
    }

    /// Says how many of the objects that are to be taught exceed the response limit, and what to do.
    pub fn describe_overlong_objects(&self) -> Option<String> {
        let limit = self.config.rollout.max_new_tokens;
        let overlong = self.measure_overlong_objects();
        let longest = overlong.iter().max()?;
        Some(format!(
            "the labels of {} take more than {limit} tokens; start the run with --set rollout.max_new_tokens={longest}",
            count(overlong.len() as u64, "row")
        ))
    }

    /// The tokens of each object that is to be taught and exceeds the response limit.
    pub fn measure_overlong_objects(&self) -> Vec<usize> {
        let Some(schema) = self.schema().filter(|_| self.supervised()) else { return Vec::new() };
        let measure = |image| self.measure_if_overlong(schema, &self.find_target(schema, 0, image)?);
        self.train().input_rows().records().iter().filter_map(measure).collect()
    }

    /// The same for labels of the cells that the run has not taken up yet.
    pub fn measure_overlong_labels(&self, labels: &[(u64, TeacherAnswer)]) -> Vec<usize> {
        let Some(schema) = self.schema() else { return Vec::new() };
        let by_cell: HashMap<u64, &TeacherAnswer> = labels.iter().map(|(cell, label)| (*cell, label)).collect();
        let measure = |image: &Record| {
            let cells = schema.questions.iter().map(|question| question.cell_in(InputRow(image.row)).0);
            let answers: Vec<_> = cells.map(|cell| by_cell.get(&cell).copied()).collect::<Option<_>>()?;
            self.measure_if_overlong(schema, &join_cells(schema, &answers)?)
        };
        self.train().input_rows().records().iter().filter_map(measure).collect()
    }

    fn measure_if_overlong(&self, schema: &Schema, vote: &VoteRecord) -> Option<usize> {
        let limit = self.config.rollout.max_new_tokens as usize;
        let text = write_object(schema, vote).text;
        // Most objects are so short that they fit even with a token for each byte.
        if text.len() + EXTRA_TOKENS <= limit {
            return None;
        }
        let tokens = write_response(schema, vote, self.processor()?).ok()?.tokens.len();
        (tokens > limit).then_some(tokens)
    }
}
