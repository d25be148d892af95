//! Whether the questions of a run can be scored as its settings ask.

use super::PrepareError;
use super::label_limit::can_fit_labels;
use quorum_data::Dataset;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;

/// Tokens reserved for the text around a choice's name, and the stop token.
const FRAME_TOKENS: usize = 4;

/// # Errors
/// A question has no choices and cannot be sampled either, or a choice is longer than a response may be.
pub(super) fn check(inputs: &RunInputs) -> Result<(), PrepareError> {
    let c = &inputs.config;
    let unfit = |why: String| Err(PrepareError::Unfit(why));
    if inputs.sample_only.is_some_and(SampleOnly::votes) {
        return Ok(());
    }
    if let Some(why) = inputs.describe_overlong_objects()
        && !can_fit_labels(inputs)
    {
        return unfit(format!("data.train: {why}"));
    }
    let without = |data: &Dataset| {
        let record = data.records().iter().find(|record| inputs.choices(record).is_empty())?;
        Some(data.describe_row(record.row, "no options to score"))
    };
    if let Some(row) = (c.teacher.scores && c.teacher.samples == 0 && !c.teacher.has_voters())
        .then(|| without(inputs.train()))
        .flatten()
    {
        return unfit(format!("data.train {row}; give --choices FILE, or set teacher.samples to vote on such rows"));
    }
    if let Some(row) = inputs.test().filter(|_| c.eval.scores).and_then(without) {
        return unfit(format!("{row}; give --choices FILE, or set eval.scores=false"));
    }
    let Some(processor) = inputs.processor().filter(|_| c.teacher.scores) else { return Ok(()) };
    let most = c.rollout.max_new_tokens as usize;
    for name in c.data.choices.iter().flat_map(|names| names.first()) {
        let tokens = processor.encode_response(name)?.len() + FRAME_TOKENS;
        if tokens > most {
            return unfit(format!(
                "--choices: `{name}` does not fit in a response of {most} tokens; shorten it, or --set \
                 rollout.max_new_tokens={tokens}"
            ));
        }
    }
    Ok(())
}
