//! Replay: the start model's answers to general questions, which join the rows of every step.
//!
//! The replayed rows are mixed into a batch on its way to the learner, so the scheduler, the votes and the ledger's
//! groups never see them. They come on top of a step's own rows, so a share of a third makes each step half as long
//! again. The sources in `replay.sources` take turns.
//!
//! - `own`: 16 general questions, spread over your training images.
//! - `bundled`: 150 questions about generated images of words and shapes.
//! - A path: Your own questions, in any data format. They need no answers.
//!
//! Up to 256 questions of each source are answered, in at most 24 tokens, and a longer run repeats them. Replay leaves
//! out the check's images, and responses about your own images that name a listed answer. The answers are stored in the
//! ledger, so the run resumes exactly as long as the sources stay in place.

mod batch;

use crate::forgetting::TaskAnswers;
use crate::general::Reply;
use quorum_data::{ImageBytes, Record};
use serde::{Deserialize, Serialize};

/// A general question and the start model's response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayRow {
    question: String,
    system: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    prefill: Option<String>,
    /// By their hashes.
    images: Vec<String>,
    response: String,
    /// A response that reached the token limit is taught without a stop token.
    is_cut: bool,
}

impl ReplayRow {
    /// `None` if the response is blank.
    pub fn new(record: &Record, reply: Reply) -> Option<Self> {
        if reply.text.trim().is_empty() {
            return None;
        }
        Some(Self {
            question: record.question.clone(),
            system: record.system.clone(),
            prefill: record.prefill.clone(),
            images: record.images.iter().map(ImageBytes::hash).collect(),
            response: reply.text,
            is_cut: reply.is_cut,
        })
    }
}

/// Leaves out the rows whose response names an answer of the task, unless all do. A start model may answer "Banana."
/// when it is asked for a texture, and replaying that would teach the very habit that replay is there to prevent.
pub fn drop_task_answers(rows: &mut Vec<ReplayRow>, task: &TaskAnswers) {
    let is_general = |row: &ReplayRow| !task.is_named_in(&row.response);
    if rows.iter().any(is_general) {
        rows.retain(is_general);
    }
}

/// The rows of each of `replay.sources`, as the ledger stores them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    pub sources: Vec<Vec<ReplayRow>>,
}

impl Replay {
    /// The run's `n`th replayed row. The sources take turns, and each begins again when it is used up.
    fn pick(&self, n: u64) -> Option<&ReplayRow> {
        let sources = self.sources.len() as u64;
        let source = n.checked_rem(sources)?;
        let rows = &self.sources[source as usize];
        let turn = n / sources;
        let index = turn.checked_rem(rows.len() as u64)?;
        rows.get(index as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::RunConfig;

    fn keep_general(responses: &[&str]) -> Vec<String> {
        let mut config = RunConfig::default();
        config.data.choices = vec![vec!["banana".into()], vec!["pepper".into(), "capsicum".into()]];
        let reply = |text: &str| Reply { text: text.into(), answer: None, is_cut: false };
        let mut rows = responses.iter().filter_map(|text| ReplayRow::new(&Record::default(), reply(text))).collect();
        drop_task_answers(&mut rows, &TaskAnswers::new(&config));
        rows.into_iter().map(|row| row.response).collect()
    }

    #[test]
    fn responses_that_name_a_listed_answer_are_not_replayed() {
        let responses = [" Bananas.", " Smooth.", " A capsicum lies on a shelf.", " Peppery."];
        assert_eq!(keep_general(&responses), [" Smooth.", " Peppery."]);
    }

    #[test]
    fn a_source_is_never_left_empty() {
        assert_eq!(keep_general(&[" Banana."]), [" Banana."]);
    }
}
