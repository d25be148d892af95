//! A review in progress. A decision is saved to the run's journal before it counts.

use anyhow::Context;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::{KnownLabel, Origin, Review};
use quorum_preflight::prepare::known::new_answers;
use quorum_store::rundir::reviewed;
use std::path::{Path, PathBuf};

/// Number of the latest doubtful rows whose corrections are counted.
const LATEST: usize = 20;

pub(super) struct Desk {
    pub dir: PathBuf,
    pub inputs: RunInputs,
    pub review: Review,
    /// Oldest first.
    pub decisions: Vec<KnownLabel>,
    /// The share of rows that is drawn at random.
    pub random: f64,
    pub next_step: String,
    pub is_finished: bool,
}

impl Desk {
    pub fn open(dir: &Path, inputs: RunInputs, review: Review, random: f64, next_step: String) -> anyhow::Result<Self> {
        let decisions = reviewed::decisions(dir)?;
        let mut desk = Self { dir: dir.into(), inputs, review, decisions, random, next_step, is_finished: false };
        desk.suppose(&[]);
        desk.inputs.set_answers_in_use(desk.review.guesses().filter_map(|guess| guess.answer));
        Ok(desk)
    }

    /// Has the review follow the saved decisions, and then `more`.
    pub fn suppose(&mut self, more: &[KnownLabel]) {
        self.review.decide(&[&self.inputs.known_labels, &self.decisions, more].concat());
    }

    pub fn record(&mut self, new: Vec<KnownLabel>) -> anyhow::Result<()> {
        self.save([self.decisions.clone(), new].concat())
    }

    pub fn undo(&mut self) -> anyhow::Result<()> {
        self.save(self.decisions[..self.decisions.len().saturating_sub(1)].to_vec())
    }

    fn save(&mut self, decisions: Vec<KnownLabel>) -> anyhow::Result<()> {
        reviewed::save(&self.dir, &decisions).context("the decision is not saved")?;
        self.decisions = decisions;
        self.suppose(&[]);
        Ok(())
    }

    pub fn record_of(&self, item: &str) -> Option<&Record> {
        self.inputs.training_record(self.review.row_of(item)?)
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
        let options = if self.inputs.uses_list(record) { Vec::new() } else { self.inputs.choices(record).synonyms() };
        let text = options.iter().find(|names| names[0] == answer).and_then(|names| names.get(1));
        text.map_or_else(|| answer.to_owned(), |text| format!("{answer}. {text}"))
    }

    /// How many rows a person has labelled, and what that changed.
    pub fn progress(&self) -> String {
        let (mut rows, mut labelled, mut changed) = (0, 0, [0; 2]);
        for guess in self.review.guesses() {
            (rows, labelled) = (rows + 1, labelled + u64::from(guess.by_person));
            changed[usize::from(guess.by_person)] += u64::from(guess.changed);
        }
        format!(
            "{labelled} of {} labelled, {} corrected, {} changed",
            count(rows, "row"),
            changed[1],
            count(changed[0], "other")
        )
    }

    /// How often the latest doubtful rows needed a correction. Further review pays little once this is near 0.
    pub fn latest(&self) -> Option<String> {
        let doubtful = self.decisions.iter().rev().filter(|label| label.origin == Origin::Doubtful && !label.skipped);
        let wrong = Vec::from_iter(doubtful.take(LATEST).map(|label| label.answer != label.shown));
        let (all, wrong) = (wrong.len(), wrong.iter().filter(|&&wrong| wrong).count());
        (all > 1).then(|| format!("you corrected {wrong} of the last {all} doubtful rows"))
    }

    /// Closing lines for the terminal; none before the first decision.
    pub fn summary(&self) -> Vec<String> {
        let estimate = self.review.estimate().map(|estimate| estimate.line());
        let lines =
            [Some(self.progress()), estimate, new_answers(&self.inputs, &self.decisions), Some(self.next_step.clone())];
        lines.into_iter().flatten().filter(|_| !self.decisions.is_empty()).collect()
    }
}
