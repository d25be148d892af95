//! Whether the chat template makes responses begin inside a thought.

use quorum_core::RunConfig;
use quorum_core::answer::opened_thought;
use quorum_model::Processor;

/// Sets `vote.open_thought`, so that workers and `rescore` need not look at the template.
/// Returns a note if it opens a thought.
pub(super) fn fit_thought(config: &mut RunConfig, processor: &Processor) -> Option<String> {
    config.vote.open_thought = false;
    let prompt = processor.render_prompt(None, "?", 0).ok()?;
    let close = opened_thought(&prompt)?;
    let is_special =
        |ids: Vec<u32>| ids.len() == 1 && processor.decode_response(&ids).is_ok_and(|text| text.is_empty());
    if processor.encode_text(close).is_ok_and(is_special) {
        return Some(format!(
            "{close} is a special token and is missing from decoded responses, so answers in unfinished thoughts \
             count; mark it \"special\": false in tokenizer.json"
        ));
    }
    config.vote.open_thought = true;
    Some(format!(
        "the chat template opens a thought: a response has no answer unless it reaches {close} within \
         rollout.max_new_tokens"
    ))
}
