//! Looks up and summarises one voter's ballots.

use anyhow::ensure;
use quorum_core::text::{count, duration};
use quorum_data::Record;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use std::time::Instant;

/// A voter's ballot on a record. On a field that is read from the image it has no image features: a voter that misreads
/// one logo the same way each time would look consistent, and get all the weight.
pub(super) fn take_ballot(ballots: &mut Ballots, record: &Record) -> Ballot {
    let mut ballot = ballots.remove(&record.row).unwrap_or_else(unasked);
    if record.field.as_ref().is_some_and(|question| question.field.is_open()) {
        ballot.features = None;
    }
    ballot
}

pub(super) fn unasked() -> Ballot {
    Ballot::abstention("it has no answer for this row")
}

/// Summarises a voter's ballots. Fails if it was queried but answered no row.
pub(super) fn summarize_ballots(
    ballots: &Ballots,
    inputs: &RunInputs,
    records: &[&Record],
    began: Instant,
) -> anyhow::Result<String> {
    let of = |record: &Record| ballots.get(&record.row);
    let missing = Vec::from_iter(records.iter().filter(|record| of(record).and_then(Ballot::answer).is_none()));
    let all = records.len();
    let took = duration(began.elapsed().as_secs_f64());
    let summary =
        format!("answered {} of {} in {took}", all - missing.len(), count(all as u64, inputs.train().row_noun()));
    let Some(first) = missing.first() else { return Ok(summary) };
    let why = of(first).and_then(|ballot| ballot.error.clone()).or(unasked().error).unwrap_or_default();
    let row = match inputs.train().schema().zip(first.field.as_ref()) {
        Some((schema, question)) => format!("`{}` of row {}", question.name(), schema.image_row(first.row)),
        None => format!("row {}", first.row),
    };
    ensure!(missing.len() < all || ballots.is_empty(), "it answered none of the rows; {row}: {why}");
    Ok(format!("{summary}; not {row}, as {why}"))
}
