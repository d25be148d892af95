//! The responses to the test questions that an evaluation has kept.

use super::source::{ApiError, Source};
use quorum_votes::evaluate::Graded;
use serde_json::{Value, json};

/// Responses in one reply.
const MAX_RESPONSES: usize = 200;

/// The first responses of the evaluation after `step` steps, in the order of the questions.
pub(super) fn list_responses(source: &Source, step: u64) -> Result<Value, ApiError> {
    let mut responses = Vec::new();
    for (row, outcome) in source.ledger.evaluated_texts(step, MAX_RESPONSES)? {
        let Ok(Graded { texts: Some(texts), set, answers, correct, .. }) = serde_json::from_str(&outcome) else {
            continue;
        };
        responses.push(json!({
            "row": row,
            "set": set,
            "question": texts.question,
            "images": Vec::from_iter(texts.images.iter().filter(|hash| source.inputs.has_blob(hash))),
            "response": texts.response,
            "answer": answers.first(),
            "label": texts.label,
            "correct": correct.first(),
        }));
    }
    Ok(json!({ "step": step, "responses": responses }))
}
