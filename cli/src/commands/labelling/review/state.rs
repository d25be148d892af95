//! A review in progress. A decision is saved to the run's journal before it counts.

use super::source::RunOnDisk;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_preflight::prepare::labelled_run::{Reopened, Standing};
use quorum_preflight::prepare::stored_run::RowIndex;
use quorum_store::rundir::reviewed;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{ChangedLabel, Guess, KnownLabel, Origin, Place, Review};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::path::PathBuf;

pub(super) struct ReviewState {
    pub dir: PathBuf,
    pub inputs: RunInputs,
    pub review: Review,
    rows: RowIndex,
    /// All of the run's labels, oldest first.
    pub labels: Vec<KnownLabel>,
    /// Those of its journal that are about present rows.
    pub decisions: Vec<KnownLabel>,
    /// The times at which several rows were decided in one step, which one undo takes back.
    batches: HashSet<u64>,
    /// The other labels that the person's last decision or undo changed.
    pub latest_changes: Vec<ChangedLabel>,
    /// Whether the person is working through them, so that they are what is left of an earlier step's.
    pub is_checking_changes: bool,
    pub has_just_undone: bool,
    /// The names of the run's voters.
    pub voters: Vec<String>,
    /// The share of rows that is drawn at random.
    pub random_share: f64,
    pub on_disk: RunOnDisk,
    /// The rows whose conflict the person has skipped for now.
    pub postponed: HashSet<u64>,
    pub is_finished: bool,
}

impl ReviewState {
    pub fn open(on_disk: RunOnDisk, opened: Reopened, random_share: f64) -> anyhow::Result<Self> {
        let mut state = Self {
            dir: on_disk.dir.clone(),
            review: opened.review()?,
            voters: opened.run.history.fusion().map(|fusion| fusion.voters).unwrap_or_default(),
            latest_changes: Vec::new(),
            is_checking_changes: false,
            has_just_undone: false,
            inputs: opened.inputs,
            rows: opened.rows,
            labels: Vec::new(),
            decisions: Vec::new(),
            batches: HashSet::new(),
            random_share,
            on_disk,
            postponed: HashSet::new(),
            is_finished: false,
        };
        state.reload()?;
        state.inputs.set_answers_in_use(state.review.guesses().filter_map(|guess| guess.answer));
        Ok(state)
    }

    /// Updates the guesses from the saved labels, followed by `unsaved` ones that count only until the next update.
    pub fn update_guesses(&mut self, unsaved: &[KnownLabel]) {
        self.review.decide(&[&self.labels, unsaved].concat());
    }

    /// Takes up what has been saved in the labels' file since it was last read.
    pub fn reload_if_edited(&mut self) -> anyhow::Result<()> {
        if self.on_disk.read_new_edits() { self.reload() } else { Ok(()) }
    }

    pub fn save_decisions(&mut self, new: Vec<KnownLabel>) -> anyhow::Result<()> {
        if new.is_empty() {
            return Ok(());
        }
        reviewed::append(&self.dir, &self.inputs.known_labels, new).context("the decision is not saved")?;
        self.has_just_undone = false;
        self.reload_after_step()
    }

    /// Saves decisions that one undo takes back together.
    pub fn save_batch(&mut self, new: Vec<KnownLabel>) -> anyhow::Result<()> {
        let is_batch = new.len() > 1;
        self.save_decisions(new)?;
        if let Some(time) = self.decisions.last().and_then(|last| last.decided).filter(|_| is_batch) {
            self.batches.insert(time);
        }
        Ok(())
    }

    /// The decisions of each of the person's steps, the newest first.
    pub fn list_steps(&self) -> impl Iterator<Item = &[KnownLabel]> {
        let are_together = |a: &KnownLabel, b: &KnownLabel| {
            let is_form = [a.origin, b.origin].contains(&Origin::Alongside);
            a.decided == b.decided && (is_form || a.decided.is_some_and(|time| self.batches.contains(&time)))
        };
        self.decisions.chunk_by(are_together).rev()
    }

    /// The last step on the page. What a person has typed into a file since is taken back only there.
    pub fn last_step(&self) -> &[KnownLabel] {
        let mut typed = HashSet::new();
        let is_on_page = |step: &&[KnownLabel]| {
            typed.extend(
                step.iter()
                    .filter(|label| label.is_from_file || label.place == Place::Sheet)
                    .map(|label| label.item.clone()),
            );
            step.iter().any(|label| !typed.contains(&label.item))
        };
        self.list_steps().find(is_on_page).unwrap_or_default()
    }

    /// Takes back the last step, among the rows that the person can see.
    pub fn undo(&mut self) -> anyhow::Result<()> {
        for decision in self.last_step() {
            let is_same = |label: &KnownLabel| {
                label.decided == decision.decided
                    && self.rows.by_item(&label.item).is_some_and(|key| key.item == decision.item)
            };
            reviewed::undo(&self.dir, is_same).context("the decision still stands")?;
        }
        self.has_just_undone = true;
        self.reload_after_step()
    }

    /// Writes the decisions into the labels' file. If that fails or a conflict is left, the review stays open.
    pub fn finish(&mut self) -> anyhow::Result<()> {
        let written = self.on_disk.write_labels();
        self.reload()?;
        self.postponed.clear();
        self.is_finished = written.is_ok() && self.review.list_conflicts().next().is_none();
        written
    }

    /// Leaves the labels' file in step with the decisions, however the review has ended. Returns the closing lines.
    pub fn stop(&mut self) -> Vec<String> {
        let has_work = !self.decisions.is_empty()
            || self.has_just_undone
            || self.on_disk.has_edits
            || self.on_disk.shows_decisions;
        if has_work
            && !self.is_finished
            && let Err(error) = self.finish()
        {
            notify(&format!("warning: {error:#}"));
        }
        self.summarize()
    }

    fn reload_after_step(&mut self) -> anyhow::Result<()> {
        self.on_disk.is_written = false;
        self.reload()?;
        self.update_changes();
        Ok(())
    }

    pub fn reload(&mut self) -> anyhow::Result<()> {
        let standing = Standing::read(&self.dir, &self.inputs, &self.rows)?;
        self.labels = standing.labels;
        self.decisions = standing.decisions;
        self.update_guesses(&[]);
        Ok(())
    }

    /// The row under review that has this content, or had it before its question was reworded.
    pub fn find_record(&self, item: &str) -> Option<&Record> {
        let key = self.rows.by_item(item)?;
        let row = self.review.row_of(&key.item)?;
        self.inputs.training_record(row)
    }

    pub fn require_record(&self, item: &str) -> anyhow::Result<&Record> {
        self.find_record(item).context("this run has no such row; reload the page")
    }

    /// The row that the page shows next. With a form, it is the cell for whose sake its document is shown.
    pub fn find_due(&self, as_form: bool) -> Option<(&Record, Origin)> {
        let conflict = self.review.list_conflicts().find(|row| !self.postponed.contains(row));
        let (row, origin) = match conflict {
            Some(row) => (row, Origin::Picked),
            None if as_form => self.review.find_next_document(self.random_share)?,
            None => self.review.next(self.random_share)?,
        };
        Some((self.inputs.training_record(row)?, origin))
    }

    /// The next row that nobody has labelled.
    pub fn next_row(&self) -> Option<(&Record, Origin)> {
        let (row, origin) = self.review.next(self.random_share)?;
        Some((self.inputs.training_record(row)?, origin))
    }

    /// A row's present label.
    pub fn current_answer(&self, record: &Record) -> Option<String> {
        Some(self.review.guess(record.row)?.answer?.to_owned())
    }

    /// An answer as a person should see it: an option's letter comes with its text.
    pub fn display_answer(&self, record: &Record, answer: &str) -> String {
        if record.field.is_some() {
            return if answer == ABSENT { "absent" } else { answer }.to_owned();
        }
        if self.inputs.uses_list(record) {
            return answer.to_owned();
        }
        let options = self.inputs.choices(record).synonyms();
        let option = options.iter().find(|names| names[0] == answer);
        match option.and_then(|names| names.get(1)) {
            Some(text) => format!("{answer}. {text}"),
            None => answer.to_owned(),
        }
    }
}

/// A row's id, or else its number.
pub(super) fn name_row(record: &Record) -> String {
    record.id.clone().unwrap_or_else(|| format!("row {}", record.input_row().0))
}

/// A row's name, after that of its field if it has one.
pub(super) fn name_cell(record: &Record) -> String {
    match &record.field {
        Some(question) => format!("{} of {}", question.name(), name_row(record)),
        None => name_row(record),
    }
}

/// Sorts the least confident guesses first, and a person's own labels last.
pub(super) fn compare_by_doubt(a: &Guess, b: &Guess) -> Ordering {
    a.by_person.cmp(&b.by_person).then(a.confidence.total_cmp(&b.confidence))
}
