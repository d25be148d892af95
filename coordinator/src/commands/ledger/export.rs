//! `coordinator ledger … export`: all responses as a table.

use super::Books;
use super::entry::Entry;
use quorum_core::types::{Completion, Finish};
use quorum_core::words::count;
use quorum_data::table::{Cells, Table};
use std::path::Path;

/// Responses that are written at once.
const PORTION: usize = 16_384;

/// One response.
struct Row<'a> {
    entry: &'a Entry,
    sample: usize,
    question: Option<&'a str>,
    answer: Option<&'a str>,
    /// Responses of the group with the same answer.
    votes: Option<u64>,
    /// None once it was pruned.
    said: Option<&'a Completion>,
    /// Whether its log-prob is known: not that of a response that is imitated.
    sampled: bool,
}

pub(super) fn responses(books: &Books, to: &Path) -> anyhow::Result<String> {
    let mut table = Table::create(to, &columns(&[]))?;
    let (mut waiting, mut responses, mut pruned) = (Vec::new(), 0, 0);
    for step in books.steps.clone() {
        waiting.extend(books.groups(step)?);
        let held: usize = waiting.iter().map(|e: &Entry| e.vote.pool() as usize).sum();
        if held < PORTION && step + 1 < books.steps.end {
            continue;
        }
        let rows: Vec<Row<'_>> = waiting.iter().flat_map(|entry| rows(books, entry)).collect();
        responses += rows.len() as u64;
        pruned += rows.iter().filter(|r| r.said.is_none()).count() as u64;
        if !rows.is_empty() {
            table.write(&columns(&rows))?;
        }
        waiting.clear();
    }
    table.close()?;
    let mut said = format!("{}: {}\n", to.display(), count(responses, "response"));
    if pruned > 0 {
        let why = match books.material.config.imitates() {
            true => "the run keeps only one teacher response per question",
            false => "the run dropped them (checkpoint.texts_mb keeps more)",
        };
        said += &format!("tokens, logprob, finish and text of {pruned} of them are null: {why}\n");
    }
    Ok(said)
}

/// The responses of a group.
fn rows<'a>(books: &'a Books, entry: &'a Entry) -> impl Iterator<Item = Row<'a>> {
    let question = books.material.training_record(entry.row).map(|r| r.question.as_str());
    let sampled = !books.material.config.imitates();
    entry.vote.answers().into_iter().enumerate().map(move |(sample, answer)| {
        let cluster = entry.vote.clusters.iter().find(|c| c.samples.contains(&(sample as u32)));
        let votes = cluster.map(|c| c.samples.len() as u64);
        let said = entry.response(sample);
        Row { entry, sample, question, answer, votes, said, sampled }
    })
}

/// The table of these rows.
fn columns(rows: &[Row<'_>]) -> [(&'static str, Cells); 13] {
    let whole = |of: fn(&Row<'_>) -> Option<u64>| {
        Cells::Whole(rows.iter().map(|r| of(r).and_then(|n| i64::try_from(n).ok())).collect())
    };
    let real = |of: fn(&Row<'_>) -> Option<f64>| Cells::Real(rows.iter().map(of).collect());
    let text = |of: fn(&Row<'_>) -> Option<String>| Cells::Text(rows.iter().map(of).collect());
    let finish = |c: &Completion| if c.finish == Finish::Length { "length" } else { "stop" }.to_owned();
    [
        ("step", whole(|r| Some(r.entry.step + 1))),
        ("slot", whole(|r| Some(u64::from(r.entry.slot)))),
        ("sample", whole(|r| Some(r.sample as u64))),
        ("row", whole(|r| Some(r.entry.row))),
        ("question", text(|r| r.question.map(str::to_owned))),
        ("answer", text(|r| r.answer.map(str::to_owned))),
        ("votes", whole(|r| r.votes)),
        ("outcome", text(|r| Some(r.entry.vote.outcome.label().to_owned()))),
        ("reward", real(|r| r.entry.rewards.get(r.sample).map(|paid| f64::from(*paid)))),
        ("tokens", whole(|r| r.said.map(|c| c.tokens.len() as u64))),
        ("logprob", real(|r| r.said.filter(|_| r.sampled).map(Completion::logprob))),
        ("finish", Cells::Text(rows.iter().map(|r| r.said.map(finish)).collect())),
        ("text", text(|r| r.said.map(|c| c.text.clone()))),
    ]
}
