//! A run's pseudo-labels at rest: stores those of `quorum label`, and opens any run's on its present data.

use super::PrepareError;
use super::identity::{make_first_writes, new_run_id};
use super::known::{adapt, take_misfits};
use super::labels_file::Revisions;
use super::stored_run::{Answers, RowIndex, RowKey, StoredRun};
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_core::{RunConfig, TaskKind, shell};
use quorum_corrections::decisions::merge_decisions;
use quorum_store::ledger::{History, LedgerDraft, POOLED, SAMPLE_ONLY, Write, pool_writes};
use quorum_store::opening::{open_to_look, store_accepted_rows};
use quorum_store::rundir::{CONFIG, LEDGER, replace, reviewed};
use quorum_store::upgrade;
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::known::{KnownLabel, Review};
use quorum_votes::pool::{Labelled, pooled_and_fused};
use quorum_votes::teacher_answer::{FinalLabel, TeacherAnswer};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::Path;

/// Writes a run without steps to `run.dir`, in place of any earlier one. Its review stays.
///
/// # Errors
/// It cannot be written.
pub fn save(inputs: &RunInputs, answered: &[(u64, TeacherAnswer)], labelled: &Labelled) -> Result<(), PrepareError> {
    save_with(inputs, answered, labelled, Vec::new())
}

/// As [`save`], with further `writes` for its ledger.
pub fn save_with(
    inputs: &RunInputs,
    answered: &[(u64, TeacherAnswer)],
    labelled: &Labelled,
    writes: Vec<Write>,
) -> Result<(), PrepareError> {
    let to_json = |(row, answer): &(u64, TeacherAnswer)| Ok((*row, serde_json::to_string(answer)?));
    RunDraft::write(inputs, answered.iter().map(to_json), std::iter::empty(), labelled, writes)?.commit()
}

/// A run without steps that has not yet replaced the one in `run.dir`.
pub struct RunDraft<'a> {
    inputs: &'a RunInputs,
    run_id: String,
    ledger: LedgerDraft,
}

impl<'a> RunDraft<'a> {
    /// `answered` gives each row's number and the JSON of its ballots, in row order. `labels` does the same for the
    /// labels, if `labelled` has none. Only one row is in memory at a time.
    ///
    /// # Errors
    /// It cannot be written, or a row cannot be read.
    pub fn write(
        inputs: &'a RunInputs,
        answered: impl Iterator<Item = io::Result<(u64, String)>>,
        labels: impl Iterator<Item = io::Result<(u64, String)>>,
        labelled: &Labelled,
        mut writes: Vec<Write>,
    ) -> Result<Self, PrepareError> {
        let dir = Path::new(&inputs.config.run.dir);
        let run_id = new_run_id(dir);
        writes.extend(make_first_writes(&run_id, inputs, Vec::new())?);
        writes.push(Write::Meta { key: SAMPLE_ONLY, value: true.to_string() });
        writes.extend(pool_writes(0, labelled).map_err(|error| PrepareError::Unfit(error.to_string()))?);
        let rows = to_writes(POOLED, labels).chain(to_writes(TaskKind::Teach.name(), answered));
        let ledger = LedgerDraft::fill(&dir.join(LEDGER), writes.into_iter().map(Ok).chain(rows))?;
        Ok(Self { inputs, run_id, ledger })
    }

    /// Replaces the run. Its review stays.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn commit(self) -> Result<(), PrepareError> {
        let dir = Path::new(&self.inputs.config.run.dir);
        store_accepted_rows(dir, &self.run_id, self.inputs)?;
        replace(dir, CONFIG, &self.inputs.config_toml)?;
        Ok(self.ledger.commit()?)
    }
}

fn to_writes(
    purpose: &'static str,
    rows: impl Iterator<Item = io::Result<(u64, String)>>,
) -> impl Iterator<Item = Result<Write, PrepareError>> {
    (0..).zip(rows).map(move |(slot, stored)| {
        let (row, outcome) = stored.map_err(|error| PrepareError::Unfit(error.to_string()))?;
        Ok(Write::Eval { version: 0, purpose, slot, row, outcome })
    })
}

/// The questions of the run in `dir`, with the known labels that it began with, and its newest pseudo-labels before any
/// decision.
///
/// # Errors
/// As for [`Reopened::open`].
pub fn under_review(dir: &Path, history: &History, config: RunConfig) -> Result<(RunInputs, Review), PrepareError> {
    let reopened = Reopened::open(dir, history.clone(), config)?;
    let review = reopened.review()?;
    Ok((reopened.inputs, review))
}

/// A run's labels as they stand, with the keys of the present rows.
pub struct Standing {
    /// Those that it began with and those of its review, oldest first.
    pub labels: Vec<KnownLabel>,
    /// Those of its review that are about present rows.
    pub decisions: Vec<KnownLabel>,
}

impl Standing {
    /// Reads the review of the run in `dir`. `inputs` and `rows` are those of its [`Reopened`].
    ///
    /// # Errors
    /// Its journal cannot be read.
    pub fn read(dir: &Path, inputs: &RunInputs, rows: &RowIndex) -> Result<Self, PrepareError> {
        let mut decisions = adapt(inputs, rows, reviewed::decisions(dir)?);
        let mut labels =
            merge_decisions(&inputs.known_labels, &decisions, &adapt(inputs, rows, reviewed::undone(dir)?));
        take_misfits(inputs, rows, &mut labels);
        decisions.retain(|label| rows.by_item(&label.item).is_some());
        Ok(Self { labels, decisions })
    }
}

/// A run on its data as that is now. Rows have their present numbers.
pub struct Reopened {
    pub run: StoredRun,
    /// With the known labels that the run began with.
    pub inputs: RunInputs,
    pub rows: RowIndex,
    /// The run's number of each present row that it had.
    shared: BTreeMap<u64, u64>,
}

fn refuse_moved_data(dir: &Path, why: &str) -> PrepareError {
    let run = shell::path(dir);
    PrepareError::Unfit(format!("run {run} needs its data, but {why}; if it has moved, give its path with --data"))
}

impl Reopened {
    /// # Errors
    /// The run has no pseudo-labels, or the data has none of its rows.
    pub fn open(dir: &Path, history: History, config: RunConfig) -> Result<Self, PrepareError> {
        let opened = Self::open_on_any_data(dir, history, config)?;
        if opened.shared.is_empty() {
            let why = format!("{} now holds other questions or images", shell::path(opened.inputs.train().path()));
            return Err(refuse_moved_data(dir, &why));
        }
        Ok(opened)
    }

    /// As [`Self::open`], but the data need not have any of the run's rows.
    ///
    /// # Errors
    /// The run has no pseudo-labels, or its data is gone.
    pub fn open_on_any_data(dir: &Path, history: History, config: RunConfig) -> Result<Self, PrepareError> {
        let unfit = |why: &str| PrepareError::Unfit(format!("run {} {why}", shell::path(dir)));
        if !config.teacher.votes() {
            return Err(unfit(
                "has no pseudo-labels to review; `label` makes them, and so does `train` with --voter, --choices or \
                 --recipe adapt",
            ));
        }
        let config = quorum_hub::bundled::located(config);
        let mut data = open_to_look(&config.data).map_err(|error| refuse_moved_data(dir, &error.to_string()))?;
        let run = StoredRun::on_own_data(dir, history, &config, &mut data)?;
        let toml = quorum_core::config::to_toml(&config)?;
        let mut inputs = RunInputs::new(config, toml, data, None, Model::default());
        if run.newest_teacher().is_none() {
            return Err(unfit("has no pseudo-labels yet; wait until its teacher has answered every row, or resume it"));
        }
        let shared = run.shared_rows(inputs.train());
        let rows = run.index_present_rows(inputs.train())?;
        reviewed::restore(dir, &run.history, &mut inputs)?;
        inputs.known_labels = rows.place(std::mem::take(&mut inputs.known_labels));
        Ok(Self { run, inputs, rows, shared })
    }

    /// Whether none of the run's rows is left, but some file has been replaced by another of the same name.
    pub fn has_only_replaced_files(&self) -> bool {
        let hashes: HashMap<_, _> = self.rows.keys().map(|key| (&key.image, &key.image_hash)).collect();
        let is_replaced = |key: &RowKey| hashes.get(&key.image).is_some_and(|hash| **hash != key.image_hash);
        self.shared.is_empty() && self.run.rows.keys().filter(|key| key.image.is_some()).any(is_replaced)
    }

    fn renumber(&self, answers: &Answers) -> Vec<(u64, TeacherAnswer)> {
        self.shared.iter().filter_map(|(now, then)| Some((*now, answers.get(then)?.clone()))).collect()
    }

    /// Its newest pseudo-labels before any decision.
    ///
    /// # Errors
    /// Its ledger is incomplete or damaged.
    pub fn review(&self) -> Result<Review, PrepareError> {
        let answered = self.renumber(&self.run.answered()?);
        let pooled = self.renumber(&self.run.pooled()?);
        if !answered.iter().map(|(row, _)| row).eq(pooled.iter().map(|(row, _)| row)) {
            let dir = shell::path(&self.run.dir);
            return Err(PrepareError::Unfit(format!("run {dir} lacks some of its teacher's answers; resume it")));
        }
        let review =
            Review::new(&self.inputs, &self.inputs.config, &answered, &pooled, self.run.history.fusion().as_ref());
        let mut review = review.map_err(|error| PrepareError::Unfit(error.to_string()))?;
        if upgrade::has_fixed_labels(&self.run.history) {
            review.fix_labels(&self.list_last_labels(&pooled)?);
        }
        Ok(review)
    }

    /// Each present row's label as it was last written, or else as the run gave it. A person's own labels are left out,
    /// since they may be undone.
    fn list_last_labels(&self, pooled: &[(u64, TeacherAnswer)]) -> Result<HashMap<u64, FinalLabel>, PrepareError> {
        let mut labels = HashMap::from_iter(pooled.iter().map(|(row, answer)| (*row, answer.to_model_label())));
        labels.extend(Revisions::load(&self.run)?.list_model_labels(&self.rows));
        Ok(labels)
    }

    /// The stored labels, with a person's `labels` on top.
    fn correct_fixed_labels(&self, labels: &[KnownLabel]) -> Result<Labelled, PrepareError> {
        let mut labelled = Labelled {
            labels: self.renumber(&self.run.pooled()?),
            fusion: self.run.history.fusion(),
            known: None,
            notes: Vec::new(),
        };
        self.apply_review(labels, &mut labelled)?;
        if let Some(fusion) = &mut labelled.fusion {
            fusion.known_labels = labelled.labels.iter().filter(|(_, answer)| answer.is_by_person()).count();
        }
        Ok(labelled)
    }

    /// Gives each row the label that its review shows after a person's `labels`.
    fn apply_review(&self, labels: &[KnownLabel], labelled: &mut Labelled) -> Result<(), PrepareError> {
        let mut review = self.review()?;
        review.decide(labels);
        for (row, answer) in &mut labelled.labels {
            answer.known = self.inputs.training_record(*row).and_then(|record| review.make_final_label(record));
        }
        Ok(())
    }

    /// Labels the rows again from the stored ballots, now with these `labels`.
    ///
    /// # Errors
    /// Its ledger is damaged.
    pub fn relabel(&mut self, labels: &[KnownLabel]) -> Result<Labelled, PrepareError> {
        if upgrade::has_fixed_labels(&self.run.history) {
            return self.correct_fixed_labels(labels);
        }
        let stored = self.run.answered()?;
        let is_unchanged = self.shared.values().eq(stored.keys());
        let answered = self.renumber(&stored);
        drop(stored);
        let counted = labels.iter().filter(|label| !label.skipped || !label.rivals.is_empty());
        let present = counted.filter(|label| self.rows.by_item(&label.item).is_some());
        let initial = std::mem::replace(&mut self.inputs.known_labels, present.cloned().collect());
        let labelled = pooled_and_fused(&self.inputs, &self.run.config, &answered);
        self.inputs.known_labels = initial;
        let mut labelled = labelled.map_err(|error| PrepareError::Unfit(error.to_string()))?;
        if !is_unchanged {
            // The review starts from the stored pseudo-labels, to which the rows that have gone still contribute.
            self.apply_review(labels, &mut labelled)?;
        }
        Ok(labelled)
    }

    /// Notes on how the data has changed since the run.
    pub fn changes(&self) -> Vec<String> {
        let note = |keys: Vec<&RowKey>, what: &str, effect: &str| {
            let first = printable(&keys.first()?.name(), 80);
            let cells_per_row = self.inputs.train().schema().map_or(1, |schema| schema.questions.len());
            let rows = count(keys.len().div_ceil(cells_per_row) as u64, "row");
            Some(format!("{rows} {what} since the run, such as `{first}`; {effect}"))
        };
        let kept: HashSet<&u64> = self.shared.values().collect();
        let removed = self.run.rows.keys().filter(|key| !kept.contains(&key.row));
        let mut added = Vec::from_iter(self.rows.keys().filter(|key| !self.shared.contains_key(&key.row)));
        // Rows that the run could not use look like new ones.
        let skipped = self.run.history.meta.get("set_aside").and_then(|rows| rows.parse().ok()).unwrap_or(0);
        if added.len() as u64 + self.inputs.train().skipped_count() == skipped {
            added.clear();
        }
        let then = |key: &RowKey| self.run.rows.by_row(*self.shared.get(&key.row)?);
        let renamed = self.rows.keys().filter(|key| then(key).is_some_and(|then| !then.has_names_of(key)));
        let notes = [
            (!self.run.is_exact).then(|| upgrade::KNOWN_BY_NAME.to_owned()),
            note(removed.collect(), "removed or changed", "your labels for them are kept"),
            note(renamed.collect(), "renamed", "their labels follow them"),
            note(added, "added", "the review leaves them out until a new run has labelled them"),
        ];
        notes.into_iter().flatten().collect()
    }
}
