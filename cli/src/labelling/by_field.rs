//! Turns the voters' ballots into labels, one field at a time. The other fields wait on disk, so that a million cells
//! fit into a laptop's memory.

use super::rows::LabelTable;
use crate::runs::spill::SpilledList;
use crate::voters::voting::Votes;
use quorum_core::RunConfig;
use quorum_data::OpenOptions;
use quorum_data::schema::Schema;
use quorum_preflight::prepare::known::find_reviewed_run;
use quorum_preflight::prepare::labelled_run::RunDraft;
use quorum_store::ledger::Write;
use quorum_votes::inputs::RunInputs;
use quorum_votes::pool::{Labelled, label_in_parts};
use quorum_votes::teacher_answer::TeacherAnswer;
use std::path::Path;

/// The bytes that a cell takes while the output is written.
const RESTING_BYTES: u64 = 1400;
/// The bytes that it takes for each voter while its own field is labelled.
const WORKING_BYTES: u64 = 1500;
/// The bytes that known labels add to every cell.
const KNOWN_BYTES: u64 = 1000;

/// The memory that `label` needs for each cell of a schema. Models' answers and earlier runs are held whole.
pub(crate) fn estimate_cell_bytes(config: &RunConfig, are_voters_files: bool) -> u64 {
    let known_labels = &config.teacher.known_labels;
    let reads_run = known_labels.iter().any(|source| find_reviewed_run(source).is_some());
    let Some(schema) = Schema::from_section(&config.data).filter(|_| are_voters_files && !reads_run) else {
        return OpenOptions::default().cell_bytes;
    };
    let working = WORKING_BYTES * config.teacher.voters.len() as u64 / schema.questions.len() as u64;
    RESTING_BYTES.max(working) + if known_labels.is_empty() { 0 } else { KNOWN_BYTES }
}

/// The labels of all records.
pub(crate) struct SpilledLabels<'a> {
    inputs: &'a RunInputs,
    votes: Votes,
    /// By the index of their record.
    labels: SpilledList<TeacherAnswer>,
    /// All but the labels themselves.
    pub labelled: Labelled,
}

impl<'a> SpilledLabels<'a> {
    /// `votes` are about all records. The labels are kept in `dir`.
    pub fn compute(inputs: &'a RunInputs, votes: Votes, dir: &Path) -> anyhow::Result<Self> {
        let records = inputs.train().records();
        // Each image has a cell for every question, in the schema's order.
        let questions = inputs.train().schema().map_or(1, |schema| schema.questions.len());
        let load = |question: usize| {
            let indices = (question..records.len()).step_by(questions);
            indices.map(|index| Ok((records[index].row, votes.read_answer(index)?))).collect()
        };
        let mut labels = SpilledList::new(dir, records.len())?;
        let find_index = |row: u64| records.partition_point(|record| record.row < row);
        let store =
            |part: Vec<_>| anyhow::Ok(labels.put(part.into_iter().map(|(row, label)| (find_index(row), label)))?);
        let labelled = label_in_parts(inputs, &inputs.config, questions, load, store)?;
        Ok(Self { inputs, votes, labels, labelled })
    }

    /// Writes the run with its ballots and labels, and with further `writes`.
    pub fn draft_run(&self, mut writes: Vec<Write>) -> anyhow::Result<RunDraft<'a>> {
        writes.push(self.votes.voter_keys.clone());
        let rows = || self.inputs.train().records().iter().map(|record| record.row).enumerate();
        let answered = rows().map(|(index, row)| Ok((row, serde_json::to_string(&self.votes.read_answer(index)?)?)));
        let labels = rows().map(|(index, row)| Ok((row, self.labels.read_json(index)?)));
        Ok(RunDraft::write(self.inputs, answered, labels, &self.labelled, writes)?)
    }

    pub fn make_table(&self, wants_runner_ups: bool) -> anyhow::Result<LabelTable<'a>> {
        let find = |index: usize| Ok(Some(self.labels.read(index)?));
        LabelTable::from_answers(
            self.inputs,
            self.labelled.fusion.as_ref(),
            &self.inputs.known_labels,
            wants_runner_ups,
            find,
        )
    }
}
