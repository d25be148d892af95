//! The answers that a run taught, and how they are recognised in the responses to other questions.

use crate::general::Reply;
use quorum_core::RunConfig;
use quorum_core::answer::{Grader, Notation};
use quorum_core::vote::VoteRecord;
use quorum_data::schema::Schema;
use std::collections::HashSet;

/// The most words of an answer that is looked for inside a sentence.
const LONGEST_NAME: usize = 3;

/// The answers of the training task, whatever their case, punctuation or plural.
pub struct TaskAnswers {
    grader: Grader,
    keys: HashSet<String>,
    /// With a schema, the names of its fields as a JSON object has them.
    quoted_fields: Vec<String>,
}

impl TaskAnswers {
    /// Begins with the run's listed answers and fields.
    pub fn new(config: &RunConfig) -> Self {
        let fields = Schema::from_section(&config.data).map(|schema| schema.fields).unwrap_or_default();
        let quoted_fields = fields.iter().map(|field| format!("\"{}\"", field.name)).collect();
        let mut answers = Self { grader: Notation::Text.into(), keys: HashSet::new(), quoted_fields };
        for name in
            &Vec::from_iter(config.data.choices.iter().flat_map(|listed| quorum_core::spelling::names::spoken(listed)))
        {
            answers.add(name);
        }
        answers
    }

    pub fn add(&mut self, answer: &str) {
        self.keys.extend(self.grader.read(answer).map(|answer| answer.key));
    }

    /// Adds the winner of a vote, or with a schema that of each field.
    pub fn add_vote(&mut self, vote: &VoteRecord) {
        for vote in std::iter::once(vote).chain(vote.fields.values()) {
            if let Some(winner) = vote.winner() {
                self.add(&winner.example);
            }
        }
    }

    /// Whether a response gives one of them as its answer, or is an object with a field of the schema.
    pub(super) fn is_given_by(&self, reply: &Reply) -> bool {
        self.has_field(&reply.text) || reply.answer.as_deref().is_some_and(|answer| self.contains(answer))
    }

    /// Whether one of them occurs anywhere in a text.
    pub(crate) fn is_named_in(&self, text: &str) -> bool {
        let words = Vec::from_iter(text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()));
        let mut phrases = (1..=LONGEST_NAME).flat_map(|length| words.windows(length));
        self.has_field(text) || self.contains(text) || phrases.any(|phrase| self.contains(&phrase.join(" ")))
    }

    fn contains(&self, answer: &str) -> bool {
        self.grader.read(answer).is_some_and(|answer| self.keys.contains(&answer.key))
    }

    fn has_field(&self, text: &str) -> bool {
        self.quoted_fields.iter().any(|field| text.contains(field))
    }
}
