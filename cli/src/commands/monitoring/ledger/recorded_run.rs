//! A run's ledger together with its questions, which every `quorum ledger` command reads.

use super::entry::GroupEntry;
use super::rescore::refuse_schema;
use crate::runs::contents::{RunContents, load_run};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::TaskKind;
use quorum_store::ledger::{Browser, History};
use quorum_store::record::images;
use quorum_store::rundir::LEDGER;
use quorum_store::rundir::reviewed::JOURNAL;
use quorum_votes::inputs::RunInputs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// A run's ledger and inputs, opened for reading.
pub(super) struct RecordedRun {
    pub browser: Browser,
    pub history: History,
    pub inputs: Arc<RunInputs>,
    /// Steps that may have groups: those committed, and the one under way.
    pub steps: Range<u64>,
}

impl RecordedRun {
    pub fn open(run_dir: &Path, data: Option<&Path>, labels: Option<&Path>) -> anyhow::Result<Self> {
        let RunContents { history, inputs, .. } = load_run(run_dir, data, labels)?;
        if let Some(labels) = labels {
            // No change to the file would help such a run, so this comes before the file's own faults.
            refuse_schema(&inputs.config)?;
            std::fs::File::open(labels).with_context(|| format!("--labels {}", labels.display()))?;
            // A run opens for viewing even if its labels are unreadable.
            let matched = inputs.train().count_rows_in(labels).context("--labels")?;
            warn_of_unmeasured(run_dir, matched);
        }
        ensure!(
            !inputs.config.objective.kind.needs_responses(),
            "run {} learned from worked responses (objective.kind = \"sft\"): it has no votes or rewards",
            run_dir.display()
        );

        let mut steps = 0..history.committed();
        if !history.open_groups.is_empty() {
            steps.end += 1;
        }
        Ok(Self { browser: Browser::new(&run_dir.join(LEDGER)), history, inputs, steps })
    }

    /// A step's groups with their responses, by prompt index. Skipped prompts are omitted.
    pub fn read_groups(&self, step: u64) -> anyhow::Result<Vec<GroupEntry>> {
        let mut entries = Vec::new();
        for row in self.browser.whole_groups(step)? {
            let entry = GroupEntry::read(row)?;
            if entry.vote.pool() > 0 {
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    /// The names of a question's images, if they have any.
    pub fn image_names(&self, record: &quorum_data::Record) -> Option<String> {
        let names = images::names(record, self.inputs.file_of(TaskKind::Train));
        images::joined(names.into_iter().flatten())
    }

    /// The reference answer of a question, where one is known.
    pub fn label(&self, row: u64) -> Option<&str> {
        self.inputs.prompt_record(row)?.answer.as_deref()
    }
}

fn warn_of_unmeasured(run_dir: &Path, matched_rows: usize) {
    if matched_rows == 0 {
        notify("warning: no line of --labels has the `id` or the `row` of a row in the run's data");
    } else if run_dir.join(JOURNAL).is_file() {
        notify("warning: these are the labels that the run chose, without the corrections made since");
    }
}
