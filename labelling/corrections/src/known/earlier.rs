//! Collects the rows of reviewed runs that the data lacks, so that their labels serve new images.

use super::Gathered;
use crate::decisions::last_decisions;
use crate::paths::file_of;
use crate::stored_run::{ModelFiles, StoredRun};
use quorum_core::RunConfig;
use quorum_core::fusion::voter::{Voter, endpoint};
use quorum_data::without_images;
use quorum_hub::{self as hub, Part};
use quorum_model::Checkpoint;
use quorum_store::ledger::EARLIER_ROWS;
use quorum_store::opening::PrepareError;
use quorum_store::rundir::LEDGER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::EarlierRow;
use quorum_votes::teacher_answer::{Ballot, TeacherAnswer};
use std::cell::LazyCell;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// The most rows without a label that are taken along.
const UNLABELLED: usize = 512;

/// All labelled rows that the data lacks, and a sample of the others, in the order of their hashes.
pub(super) fn collect(inputs: &RunInputs, known: &Gathered) -> Result<Vec<EarlierRow>, PrepareError> {
    if known.runs.is_empty() {
        return Ok(Vec::new());
    }
    let records = inputs.train().records();
    let mut questions: HashMap<_, _> =
        records.iter().map(|r| (without_images(&r.question), r.shared_question())).collect();
    questions.extend(
        known.wordings.iter().filter_map(|wording| Some((wording.clone(), records.first()?.shared_question()))),
    );
    let voters = LazyCell::new(|| present_voters(&inputs.config));
    let mut rows = BTreeMap::<String, EarlierRow>::new();
    for run in known.runs.iter().map(|reviewed| &reviewed.run) {
        let seats = LazyCell::new(|| Vec::from_iter(voters.iter().map(|voter| voter.find_in(run))));
        let sees_alike = image_settings(&run.config) == image_settings(&inputs.config);
        for mut row in absent_rows(run, known)? {
            if let Some(question) = questions.get(&without_images(&row.question)) {
                row.question = question.to_string();
            }
            let ballot = |seat: &Option<usize>| {
                let old = seat.and_then(|index| row.ballots.get(index)).cloned().unwrap_or_default();
                Ballot { answers: old.answers, features: old.features.filter(|_| sees_alike), ..Ballot::default() }
            };
            row.ballots = seats.iter().map(ballot).collect();
            let features = |row: &EarlierRow| row.ballots.iter().filter(|ballot| ballot.features.is_some()).count();
            if rows.get(&row.item).is_none_or(|other| features(other) <= features(&row)) {
                rows.insert(row.item.clone(), row);
            }
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.retain(|row| questions.contains_key(&without_images(&row.question)));
    let labels = last_decisions(&known.absent);
    for row in &mut rows {
        row.label = labels.get(row.item.as_str()).copied().cloned();
    }
    let mut unlabelled = 0..UNLABELLED;
    rows.retain(|row| row.label.is_some() || unlabelled.next().is_some());
    // Without a label of an absent row, removing a photograph must not leave its trace in the others' labels.
    Ok(if rows.iter().any(|row| row.label.is_some()) { rows } else { Vec::new() })
}

/// The run's own rows and those that it took along, as far as the data lacks them, with the run's ballots.
fn absent_rows(run: &StoredRun, known: &Gathered) -> Result<Vec<EarlierRow>, PrepareError> {
    let is_absent = |item: &str| known.rows.by_item(item).is_none();
    let mut rows: Vec<EarlierRow> = run.json(EARLIER_ROWS)?.unwrap_or_default();
    rows.retain(|row| is_absent(&row.item));
    // The letter of a row's own option says nothing about other rows.
    let keys = Vec::from_iter(run.rows.keys().filter(|key| is_absent(&key.item) && key.choices.is_empty()));
    if keys.is_empty() {
        return Ok(rows);
    }
    let mut answered = run.answered()?;
    let pooled = run.pooled()?;
    for key in keys {
        let Some((answer, pooled)) = answered.remove(&key.row).zip(pooled.get(&key.row)) else { continue };
        let ballots = match run.config.teacher.has_voters() {
            true => answer.ballots,
            // A teacher that has been trained is no longer the start model.
            false if run.newest_teacher() > Some(0) => Vec::new(),
            false => vec![Ballot { answers: label_free(&answer), features: answer.features, ..Ballot::default() }],
        };
        rows.push(EarlierRow {
            item: key.item.clone(),
            question: key.question.clone(),
            label_free: label_free(pooled),
            ballots,
            label: None,
        });
    }
    Ok(rows)
}

fn label_free(answer: &TeacherAnswer) -> Vec<(String, f32)> {
    answer.label_free().into_iter().map(|(name, confidence)| (name.to_owned(), confidence)).collect()
}

/// The settings that change what a vision tower sees.
fn image_settings(config: &RunConfig) -> impl PartialEq + use<> {
    (config.data.tiles, config.data.max_tiles, config.data.min_pixels, config.data.max_pixels)
}

struct PresentVoter {
    voter: Voter,
    /// If it is a local model.
    files: Option<ModelFiles>,
}

fn present_voters(config: &RunConfig) -> Vec<PresentVoter> {
    // A voter that cannot be opened is reported when its turn comes.
    let hash = |source: &str| {
        let path = Path::new(file_of(source));
        if endpoint(source).is_some() || path.is_file() || path.join(LEDGER).is_file() {
            return None;
        }
        let dir = hub::voter(source, Part::Whole).ok()?;
        let cache = &config.cache;
        ModelFiles::hash_cached(&dir, &Checkpoint::open_cached(&dir, cache).ok()?, cache).ok()
    };
    let voters = Voter::all(config).unwrap_or_default();
    voters.into_iter().map(|voter| PresentVoter { files: hash(&voter.source), voter }).collect()
}

impl PresentVoter {
    /// Its index among the run's voters. A model is known by its weights, and any other voter by its name.
    fn find_in(&self, run: &StoredRun) -> Option<usize> {
        match &self.files {
            Some(files) => run.find_model(&self.voter.source, files),
            None => run.voters().iter().position(|voter| voter.name == self.voter.name),
        }
    }
}
