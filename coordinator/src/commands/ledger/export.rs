//! `quorum ledger … export`: all responses as a table.

use super::books::Books;
use super::entry::GroupEntry;
use quorum_core::text::count;
use quorum_core::types::{Completion, Finish};
use quorum_data::Record;
use quorum_data::table::{Cells, Table};
use std::collections::HashSet;
use std::path::Path;

/// Number of groups written per batch.
const PORTION: usize = 1024;

/// One response.
struct ResponseRow<'a> {
    entry: &'a GroupEntry,
    sample: usize,
    /// Whether the response belongs to a training step, and so has a step number and prompt index.
    in_step: bool,
    record: Option<&'a Record>,
    image: Option<String>,
    answer: Option<&'a str>,
    /// Responses of the group with the same answer.
    votes: Option<u64>,
    /// None once it was pruned.
    completion: Option<&'a Completion>,
    /// Whether the policy sampled it. Log-probs are not stored for a teacher's responses.
    sampled: bool,
}

/// Writes the groups of all steps, then the teacher's answers that appear in no step. Returns a summary.
pub(super) fn responses(books: &Books, to: &Path) -> anyhow::Result<String> {
    let imitates = books.inputs.config.imitates();
    let mut table = Table::create(to, &columns(&[]))?;
    let mut responses = 0;
    let mut pruned = 0;
    let mut questions = HashSet::new();
    let mut write = |entries: &[GroupEntry], in_step: bool| {
        let rows: Vec<ResponseRow<'_>> = entries.iter().flat_map(|entry| rows(books, entry, in_step)).collect();
        responses += rows.len() as u64;
        pruned += rows.iter().filter(|r| r.completion.is_none()).count();
        questions.extend(rows.iter().map(|r| r.entry.row));
        if rows.is_empty() { Ok(()) } else { table.write(&columns(&rows)) }
    };
    let mut waiting = Vec::new();
    let mut imitated = HashSet::new();
    // With rollout.max_lag, several steps are under way.
    let end = books.history.open_groups.iter().map(|(step, _)| step + 1).fold(books.steps.end, u64::max);
    for step in 0..end {
        waiting.extend(books.groups(step)?);
        if waiting.len() >= PORTION || step + 1 == end {
            imitated.extend(waiting.iter().filter(|_| imitates).map(|entry| (entry.version, entry.row)));
            write(&std::mem::take(&mut waiting), true)?;
        }
    }
    let teacher_answers = books.history.teacher_answers();
    for portion in Vec::from_iter(teacher_answers.filter(|e| !imitated.contains(&(e.version, e.row)))).chunks(PORTION) {
        write(&portion.iter().copied().map(GroupEntry::from_teacher_answer).collect::<Result<Vec<_>, _>>()?, false)?;
    }
    table.close()?;
    let mut summary = format!("{} to {}", count(responses, "response"), count(questions.len() as u64, "question"));
    if pruned > 0 {
        let why = match (imitates, books.inputs.config.teacher.votes()) {
            (true, _) => "the run keeps only one teacher response per question",
            (_, true) => "the run keeps only the teacher's answers, and its own texts up to checkpoint.texts_mb",
            _ => "the run dropped them (checkpoint.texts_mb keeps more)",
        };
        summary += &format!("\ntokens, logprob, finish and text of {pruned} of them are null: {why}");
    }
    Ok(summary)
}

/// The responses of a group.
fn rows<'a>(books: &'a Books, entry: &'a GroupEntry, in_step: bool) -> impl Iterator<Item = ResponseRow<'a>> {
    let record = books.inputs.prompt_record(entry.row);
    let image = record.and_then(|record| books.images(record));
    let sampled = in_step && !books.inputs.config.imitates();
    entry.vote.answers().into_iter().enumerate().map(move |(sample, answer)| {
        let cluster = entry.vote.clusters.iter().find(|c| c.samples.contains(&(sample as u32)));
        let votes = cluster.map(|c| c.samples.len() as u64);
        let completion = entry.response(sample);
        ResponseRow { entry, sample, in_step, record, image: image.clone(), answer, votes, completion, sampled }
    })
}

/// Converts rows into table columns.
fn columns(rows: &[ResponseRow<'_>]) -> [(&'static str, Cells); 17] {
    let whole = |of: fn(&ResponseRow<'_>) -> Option<u64>| {
        Cells::Whole(rows.iter().map(|r| of(r).and_then(|n| i64::try_from(n).ok())).collect())
    };
    let real = |of: fn(&ResponseRow<'_>) -> Option<f64>| Cells::Real(rows.iter().map(of).collect());
    let text = |of: fn(&ResponseRow<'_>) -> Option<String>| Cells::Text(rows.iter().map(of).collect());
    let finish = |c: &Completion| if c.finish == Finish::Length { "length" } else { "stop" }.to_owned();
    [
        ("step", whole(|r| r.in_step.then_some(r.entry.step + 1))),
        ("slot", whole(|r| r.in_step.then_some(r.entry.prompt_index.into()))),
        ("sample", whole(|r| Some(r.sample as u64))),
        ("row", whole(|r| Some(r.entry.row))),
        ("question", text(|r| r.record.map(|record| record.question.clone()))),
        ("answer", text(|r| r.answer.map(str::to_owned))),
        ("votes", whole(|r| r.votes)),
        ("outcome", text(|r| Some(r.entry.vote.outcome.label().to_owned()))),
        ("reward", real(|r| r.entry.rewards.get(r.sample).map(|reward| f64::from(*reward)))),
        ("tokens", whole(|r| r.completion.map(|c| c.tokens.len() as u64))),
        ("logprob", real(|r| r.completion.filter(|_| r.sampled).map(Completion::logprob))),
        ("finish", Cells::Text(rows.iter().map(|r| r.completion.map(finish)).collect())),
        ("text", text(|r| r.completion.map(|c| c.text.clone()))),
        ("id", text(|r| r.record?.id.clone())),
        ("image", text(|r| r.image.clone())),
        ("source", text(|r| Some(if r.sampled { "policy" } else { "teacher" }.to_owned()))),
        ("version", whole(|r| Some(r.entry.version))),
    ]
}
