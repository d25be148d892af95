//! Looks up and summarises one voter's ballots.

use anyhow::ensure;
use quorum_core::text::{count, duration};
use quorum_data::Record;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use std::time::Instant;

/// A voter's ballot on a record. On a field that is read from the image it has no image features: a voter that misreads
/// one logo the same way each time would look consistent, and get all the weight.
pub(super) fn find_ballot(ballots: &Ballots, record: &Record) -> Ballot {
    let mut ballot = ballots.get(&record.row).cloned().unwrap_or_else(make_unasked_ballot);
    if record.field.as_ref().is_some_and(|question| question.field.is_open()) {
        ballot.features = None;
    }
    ballot
}

/// The ballot for a row that the voter was not asked about, or that its file lacks.
pub(super) fn make_unasked_ballot() -> Ballot {
    Ballot::abstention("it has no answer for this row")
}

/// Summarises a voter's ballots. Fails if it `must_answer`, and was queried but answered no row.
pub(super) fn summarize_ballots(
    ballots: &Ballots,
    inputs: &RunInputs,
    records: &[&Record],
    began: Instant,
    must_answer: bool,
) -> anyhow::Result<String> {
    let has_answer = |record: &Record| ballots.get(&record.row).and_then(Ballot::answer).is_some();
    let unanswered: Vec<_> = records.iter().filter(|record| !has_answer(record)).collect();
    let answered = records.len() - unanswered.len();
    let total = count(records.len() as u64, inputs.train().row_noun());
    let elapsed = duration(began.elapsed().as_secs_f64());
    let summary = format!("answered {answered} of {total} in {elapsed}");
    let Some(example) = unanswered.first() else { return Ok(summary) };

    let error = ballots.get(&example.row).and_then(|ballot| ballot.error.clone());
    let reason = error.or(make_unasked_ballot().error).unwrap_or_default();
    let row = name_row_or_field(example);
    ensure!(answered > 0 || ballots.is_empty() || !must_answer, "it answered none of the rows; {row}: {reason}");
    Ok(format!("{summary}; not {row}, as {reason}"))
}

fn name_row_or_field(record: &Record) -> String {
    let name = record.id.as_ref().map(|id| format!(" ({})", quorum_cluster::foreign::printable(id, 80)));
    let row = format!("{}{}", record.input_row().0, name.unwrap_or_default());
    match &record.field {
        Some(question) => format!("`{}` of row {row}", question.name()),
        None => format!("row {row}"),
    }
}
