//! Builds the response that self-training imitates, once a row's label is final.

use crate::inputs::{NoSuchTask, RunInputs};
use crate::table::{Row, Table};
use crate::teacher_answer::Response;
use quorum_core::vote::VoteRecord;

/// What the stages know about a row's label beyond its vote.
pub(super) struct Target<'a> {
    /// The label as it is written, if known labels decided it.
    pub known: Option<&'a str>,
    /// The response with which the teacher usually gives the label.
    pub usual: Option<&'a Response>,
}

/// The response that gives the majority of `vote`. One that is not rewarded is stored only for display.
///
/// # Errors
/// The label cannot be tokenised.
pub(super) fn make_training_response(
    table: &Table,
    row: &Row,
    vote: &VoteRecord,
    target: &Target,
) -> Result<Option<Response>, NoSuchTask> {
    // The cells of an image are taught together, as one object.
    if !table.config.imitates() || row.record.field.is_some() {
        return Ok(None);
    }
    let has_samples = row.is_voted() && row.stored.vote.pool() > 0;
    let response = if has_samples {
        choose_sampled(table, row, vote, target)?
    } else {
        write_label(table.inputs, row, vote, target)?
    };
    let Some(mut response) = response else { return Ok(None) };
    response.is_rewarded &= vote.outcome.has_winner();
    // A voter or a person may write more than the model is allowed to.
    if target.known.is_some() || !row.ballots.is_empty() {
        response.is_rewarded &= response.tokens.len() <= table.config.rollout.max_new_tokens as usize;
    }
    Ok(Some(response))
}

/// For a teacher that sampled its answers.
fn choose_sampled(
    table: &Table,
    row: &Row,
    vote: &VoteRecord,
    target: &Target,
) -> Result<Option<Response>, NoSuchTask> {
    let unrewarded = || row.stored.response.clone().map(|response| Response { is_rewarded: false, ..response });
    let Some(winner) = vote.winner() else { return Ok(unrewarded()) };
    // A bare answer can be reused for any image, but reasoning applies only to its own.
    if table.config.vote.extract.whole
        && let Some(bare) = find_bare_response(table.inputs, target)?
    {
        let sample = winner.samples.first().copied().unwrap_or(vote.pool());
        return Ok(Some(Response { sample, is_rewarded: true, ..bare }));
    }
    match row.stored.whole_response_in(winner) {
        Some(own) => Ok(Some(Response { is_rewarded: true, ..own.clone() })),
        None => Ok(unrewarded()),
    }
}

/// The label alone, as the teacher usually gives it. A known label that it never gave is spelled in its manner.
fn find_bare_response(inputs: &RunInputs, target: &Target) -> Result<Option<Response>, NoSuchTask> {
    if let Some(usual) = target.usual {
        return Ok(Some(usual.clone()));
    }
    match target.known {
        Some(label) if inputs.processor().is_some() => inputs.spelled_response(label).map(Some),
        _ => Ok(None),
    }
}

/// For scores and ballots: the label as the model spells it or, with reasoning, the first voter's response that gives
/// the label. If no voter's reasoning does, the row is not trained on.
fn write_label(
    inputs: &RunInputs,
    row: &Row,
    vote: &VoteRecord,
    target: &Target,
) -> Result<Option<Response>, NoSuchTask> {
    if inputs.processor().is_none() {
        return Ok(None);
    }
    let Some(cluster) = vote.clusters.first() else { return Ok(None) };
    let label = target.known.unwrap_or(&cluster.example);
    let rule = &inputs.config.vote;
    let grader = inputs.grader(Some(row.record));
    let gives_label = |text: &str| rule.answer(text).is_some_and(|answer| grader.same(&answer, label));

    let mut reasonings = row.stored.ballots.iter().filter_map(|ballot| ballot.response.as_ref());
    if let Some(text) = reasonings.find(|text| gives_label(text))
        && let Some(tokens) = inputs.tokenise_response(text)
    {
        return Ok(Some(Response { sample: 0, tokens, text: text.clone(), is_rewarded: true, cut: false }));
    }

    let spelled = inputs.spelled_response(label)?;
    let is_rewarded = row.ballots.is_empty() || rule.extract.whole || gives_label(&spelled.text);
    Ok(Some(Response { is_rewarded, ..spelled }))
}
