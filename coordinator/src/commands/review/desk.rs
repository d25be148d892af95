//! A review in progress. A decision is saved to the run's journal before it counts.

use super::source::RunOnDisk;
use anyhow::Context;
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::{KnownLabel, Origin, Review};
use quorum_preflight::prepare::known::new_answers;
use quorum_preflight::prepare::labelled_run::{Reopened, Standing};
use quorum_preflight::prepare::stored_run::RowIndex;
use quorum_store::rundir::reviewed;
use std::collections::HashSet;
use std::path::PathBuf;

pub(super) struct Desk {
    pub dir: PathBuf,
    pub inputs: RunInputs,
    pub review: Review,
    rows: RowIndex,
    /// All of the run's labels, oldest first.
    labels: Vec<KnownLabel>,
    /// Those of its journal that are about present rows.
    pub decisions: Vec<KnownLabel>,
    /// The times at which several rows were decided in one step, which one undo takes back.
    batches: HashSet<u64>,
    /// The share of rows that is drawn at random.
    pub random: f64,
    pub on_disk: RunOnDisk,
    pub is_finished: bool,
}

impl Desk {
    pub fn open(on_disk: RunOnDisk, opened: Reopened, random: f64) -> anyhow::Result<Self> {
        let mut desk = Self {
            dir: on_disk.dir.clone(),
            review: opened.review()?,
            inputs: opened.inputs,
            rows: opened.rows,
            labels: Vec::new(),
            decisions: Vec::new(),
            batches: HashSet::new(),
            random,
            on_disk,
            is_finished: false,
        };
        desk.reload()?;
        desk.inputs.set_answers_in_use(desk.review.guesses().filter_map(|guess| guess.answer));
        Ok(desk)
    }

    /// Updates the guesses as if `more` had been decided after the saved decisions.
    pub fn suppose(&mut self, more: &[KnownLabel]) {
        self.review.decide(&[&self.labels, more].concat());
    }

    pub fn record(&mut self, new: Vec<KnownLabel>) -> anyhow::Result<()> {
        // What was changed in the labels' file until now is older than these decisions.
        self.on_disk.read_new_edits();
        reviewed::append(&self.dir, &self.inputs.known_labels, new).context("the decision is not saved")?;
        self.reload()
    }

    pub fn record_together(&mut self, new: Vec<KnownLabel>) -> anyhow::Result<()> {
        self.record(new)?;
        self.batches.extend(self.decisions.last().and_then(|last| last.decided));
        Ok(())
    }

    /// The decisions of the person's last step.
    pub fn last_step(&self) -> &[KnownLabel] {
        let are_together = |a: &KnownLabel, b: &KnownLabel| {
            a.decided == b.decided && a.decided.is_some_and(|time| self.batches.contains(&time))
        };
        self.decisions.chunk_by(are_together).next_back().unwrap_or_default()
    }

    /// Takes back the last step, among the rows that the person can see.
    pub fn undo(&mut self) -> anyhow::Result<()> {
        for _ in self.last_step() {
            reviewed::undo(&self.dir, |label| self.record_of(&label.item).is_some())
                .context("the decision still stands")?;
        }
        self.reload()
    }

    pub fn finish(&mut self) -> anyhow::Result<()> {
        let written = self.on_disk.write_labels();
        self.reload()?;
        self.is_finished = written.is_ok();
        written
    }

    fn reload(&mut self) -> anyhow::Result<()> {
        let standing = Standing::read(&self.dir, &self.inputs, &self.rows)?;
        self.labels = standing.labels;
        self.decisions = standing.decisions;
        self.suppose(&[]);
        Ok(())
    }

    /// The row under review that has this content, or had it before its question was reworded.
    pub fn record_of(&self, item: &str) -> Option<&Record> {
        self.inputs.training_record(self.review.row_of(&self.rows.by_item(item)?.item)?)
    }

    /// The row to show next.
    pub fn due(&self) -> Option<(&Record, Origin)> {
        let (row, origin) = self.review.next(self.random)?;
        Some((self.inputs.training_record(row)?, origin))
    }

    /// A row's present label.
    pub fn answer(&self, record: &Record) -> Option<String> {
        Some(self.review.guess(record.row)?.answer?.to_owned())
    }

    /// An answer as a person should see it: an option's letter comes with its text.
    pub fn spelled_out(&self, record: &Record, answer: &str) -> String {
        if record.field.is_some() {
            return if answer == ABSENT { "absent" } else { answer }.to_owned();
        }
        let options = if self.inputs.uses_list(record) { Vec::new() } else { self.inputs.choices(record).synonyms() };
        let text = options.iter().find(|names| names[0] == answer).and_then(|names| names.get(1));
        text.map_or_else(|| answer.to_owned(), |text| format!("{answer}. {text}"))
    }

    /// Closing lines for the terminal; none before the first decision.
    pub fn summary(&self) -> Vec<String> {
        let estimate = self.review.estimate().map(|estimate| estimate.line());
        let written = self.on_disk.written_file().map(|file| format!("updated {file}"));
        let new = new_answers(&self.inputs, &self.decisions);
        let lines = [Some(self.describe_checked()), estimate, new, written, Some(self.on_disk.next_step())];
        lines.into_iter().flatten().filter(|_| !self.decisions.is_empty()).collect()
    }
}
