//! `quorum ledger … export`: all responses as a table.
//!
//! `ledger export` writes one row per response of the steps and of the teacher, with the columns `step`, `slot`,
//! `sample`, `row`, `question`, `answer`, `votes`, `outcome`, `reward`, `tokens`, `logprob`, `finish`, `text`, `id`,
//! `image`, `source` and `version`. `source` is `policy` or `teacher`, and `version` is the version that answered.
//! Teacher responses outside any step, as after `--answers-only`, have a null `step` and `slot`. If the options were
//! rotated, `question` and `answer` have the order that the response saw. Evaluations, anchors and blind votes are not
//! included.

use super::entry::GroupEntry;
use super::recorded_run::RecordedRun;
use quorum_core::text::count;
use quorum_core::types::{Completion, Finish};
use quorum_data::Record;
use quorum_data::schema::{CellNumber, Schema};
use quorum_data::table::{Cells, Table};
use std::collections::HashSet;
use std::path::Path;

const GROUPS_PER_BATCH: usize = 1024;

/// One response.
struct ResponseRow<'a> {
    entry: &'a GroupEntry,
    /// The row of the user's data.
    input_row: u64,
    sample: usize,
    /// Whether the response belongs to a training step, and so has a step number and prompt index.
    in_step: bool,
    record: Option<&'a Record>,
    image: Option<String>,
    /// The question and the answer have the options in the order that the response saw.
    question: Option<String>,
    answer: Option<String>,
    /// Responses of the group with the same answer.
    votes: Option<u64>,
    /// None once it was pruned.
    completion: Option<&'a Completion>,
    /// Whether the policy sampled it. Log-probs are not stored for a teacher's responses.
    sampled: bool,
}

/// The table, with counts of what it holds so far.
struct ResponseWriter<'a> {
    run: &'a RecordedRun,
    schema: Option<&'a Schema>,
    table: Table,
    responses: u64,
    /// The number of responses whose text is not stored.
    pruned: usize,
    questions: HashSet<u64>,
}

impl<'a> ResponseWriter<'a> {
    fn create(run: &'a RecordedRun, schema: Option<&'a Schema>, to: &Path) -> anyhow::Result<Self> {
        let table = Table::create(to, &make_columns(&[]))?;
        Ok(Self { run, schema, table, responses: 0, pruned: 0, questions: HashSet::new() })
    }

    fn write(&mut self, entries: &[GroupEntry], in_step: bool) -> anyhow::Result<()> {
        let rows: Vec<ResponseRow<'_>> =
            entries.iter().flat_map(|entry| list_rows(self.run, self.schema, entry, in_step)).collect();
        if rows.is_empty() {
            return Ok(());
        }
        self.responses += rows.len() as u64;
        self.pruned += rows.iter().filter(|row| row.completion.is_none()).count();
        self.questions.extend(rows.iter().map(|row| row.input_row));
        Ok(self.table.write(&make_columns(&rows))?)
    }

    /// Closes the table and returns a summary.
    fn finish(self) -> anyhow::Result<String> {
        let Self { run, table, responses, pruned, questions, .. } = self;
        table.close()?;

        let mut summary = format!("{} to {}", count(responses, "response"), count(questions.len() as u64, "row"));
        if pruned > 0 {
            let config = &run.inputs.config;
            let why = if config.imitates() {
                "the run keeps only one teacher response per question"
            } else if config.teacher.votes() {
                "the run keeps only the teacher's answers, and its own texts up to checkpoint.texts_mb"
            } else {
                "the run dropped them (checkpoint.texts_mb keeps more)"
            };
            summary += &format!("\ntokens, logprob, finish and text of {pruned} of them are null: {why}");
        }
        Ok(summary)
    }
}

/// Writes the groups of all steps, then the teacher's answers that appear in no step. Returns a summary.
pub(super) fn write_responses(run: &RecordedRun, to: &Path) -> anyhow::Result<String> {
    let schema = Schema::from_section(&run.inputs.config.data);
    let schema = schema.as_ref();
    let mut writer = ResponseWriter::create(run, schema, to)?;
    let mut batch = Vec::new();
    // The versions and rows of the teacher's answers that were written as the groups of steps.
    let mut imitated = HashSet::new();
    // With rollout.max_lag, several steps are under way.
    let end = run.history.open_groups.iter().map(|(step, _)| step + 1).fold(run.steps.end, u64::max);
    for step in 0..end {
        batch.extend(run.read_groups(step)?);
        if batch.len() >= GROUPS_PER_BATCH || step + 1 == end {
            if run.inputs.config.imitates() {
                imitated.extend(batch.iter().map(|entry| (entry.version, entry.row)));
            }
            writer.write(&batch, true)?;
            batch.clear();
        }
    }

    let teacher_answers = run.history.teacher_answers();
    let unwritten: Vec<_> = teacher_answers
        .filter(|answer| !imitated.contains(&(answer.version, find_input_row(schema, answer.row))))
        .collect();
    for answers in unwritten.chunks(GROUPS_PER_BATCH) {
        let entries = answers.iter().copied().map(GroupEntry::from_teacher_answer);
        let entries = entries.collect::<anyhow::Result<Vec<_>>>()?;
        writer.write(&entries, false)?;
    }
    writer.finish()
}

/// With a schema, the teacher's answers are numbered by cell, and the groups of steps by image.
fn find_input_row(schema: Option<&Schema>, teacher_row: u64) -> u64 {
    schema.map_or(teacher_row, |schema| schema.row_with(CellNumber(teacher_row)).0)
}

/// The responses of a group.
fn list_rows<'a>(
    run: &'a RecordedRun,
    schema: Option<&Schema>,
    entry: &'a GroupEntry,
    in_step: bool,
) -> impl Iterator<Item = ResponseRow<'a>> {
    let input_row = if in_step { entry.row } else { find_input_row(schema, entry.row) };
    let record = if in_step { run.inputs.prompt_record(entry.row) } else { run.inputs.training_record(entry.row) };
    let image = record.and_then(|record| run.image_names(record));
    let sampled = in_step && !run.inputs.config.imitates();
    entry.vote.answers().into_iter().enumerate().map(move |(sample, answer)| {
        let cluster = entry.vote.clusters.iter().find(|c| c.samples.contains(&(sample as u32)));
        let votes = cluster.map(|c| c.samples.len() as u64);
        let completion = entry.response(sample);
        let rotated =
            record.zip(completion).and_then(|(record, seen)| run.inputs.show_as_seen(record, seen.view, answer));
        let (question, answer) = match rotated {
            Some((question, answer)) => (Some(question), answer),
            None => (record.map(|record| record.question.clone()), answer.map(str::to_owned)),
        };
        ResponseRow {
            question,
            entry,
            input_row,
            sample,
            in_step,
            record,
            image: image.clone(),
            answer,
            votes,
            completion,
            sampled,
        }
    })
}

/// Converts rows into table columns.
fn make_columns(rows: &[ResponseRow<'_>]) -> [(&'static str, Cells); 17] {
    let whole = |get: fn(&ResponseRow<'_>) -> Option<u64>| {
        Cells::Whole(rows.iter().map(|row| get(row).and_then(|n| i64::try_from(n).ok())).collect())
    };
    let real = |get: fn(&ResponseRow<'_>) -> Option<f64>| Cells::Real(rows.iter().map(get).collect());
    let text = |get: fn(&ResponseRow<'_>) -> Option<String>| Cells::Text(rows.iter().map(get).collect());
    let finish = |c: &Completion| if c.finish == Finish::Length { "length" } else { "stop" }.to_owned();
    [
        ("step", whole(|row| row.in_step.then_some(row.entry.step + 1))),
        ("slot", whole(|row| row.in_step.then_some(row.entry.prompt_index.into()))),
        ("sample", whole(|row| Some(row.sample as u64))),
        ("row", whole(|row| Some(row.input_row))),
        ("question", text(|row| row.question.clone())),
        ("answer", text(|row| row.answer.clone())),
        ("votes", whole(|row| row.votes)),
        ("outcome", text(|row| Some(row.entry.vote.outcome.label().to_owned()))),
        ("reward", real(|row| row.entry.rewards.get(row.sample).map(|reward| f64::from(*reward)))),
        ("tokens", whole(|row| row.completion.map(|c| c.tokens.len() as u64))),
        ("logprob", real(|row| row.completion.filter(|_| row.sampled).map(Completion::logprob))),
        ("finish", Cells::Text(rows.iter().map(|row| row.completion.map(finish)).collect())),
        ("text", text(|row| row.completion.map(|c| c.text.clone()))),
        ("id", text(|row| row.record?.id.clone())),
        ("image", text(|row| row.image.clone())),
        ("source", text(|row| Some(if row.sampled { "policy" } else { "teacher" }.to_owned()))),
        ("version", whole(|row| Some(row.entry.version))),
    ]
}
