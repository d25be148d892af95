//! Tells which rows ask the same question.

use quorum_data::Record;
use std::borrow::Cow;

/// All that a row asks, without its images. Rows with the same key form one pool.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct QuestionKey<'a> {
    system: Option<&'a str>,
    question: Cow<'a, str>,
    choices: &'a [String],
}

impl<'a> QuestionKey<'a> {
    pub fn new(record: &'a Record) -> Self {
        Self { system: record.system.as_deref(), question: record.shared_question(), choices: &record.choices }
    }
}
