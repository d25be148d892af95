//! Reads known labels from an earlier run or a review's journal. They find their rows by content alone.

use super::Found;
use super::carry::{follow_copies, follow_names, warn_of_lost_fields};
use super::notes::{check_listed, describe};
use super::order::Source;
use crate::decisions::{last_decisions, merge_decisions};
use crate::labels_file::LabelsFile;
use crate::paths::{file_of, find_run, run_beside};
use crate::stored_run::{RowIndex, RowKey, StoredRun};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::dataset::read_fields;
use quorum_store::ledger::{ABSENT_LABELS, History, Ledger, WORDINGS};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::LEDGER;
use quorum_store::rundir::reviewed::{self, JOURNAL};
use quorum_store::settings::LOADER;
use quorum_store::upgrade;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{KnownLabel, Origin};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

/// The run that a source of known labels stands for: its directory, its labels' file or its journal.
pub fn find_reviewed_run(source: &str) -> Option<PathBuf> {
    let path = Path::new(source);
    find_run(if path.ends_with(JOURNAL) { path.ancestors().nth(2)? } else { path })
}

/// Whether a source is the run that the new one replaces.
pub(super) fn is_own(inputs: &RunInputs, source: &str) -> bool {
    Path::new(source) == Path::new(&inputs.config.run.dir)
}

/// The labels that the run in `dir` began with, also those of rows that its data lacked.
fn copies(dir: &Path, history: &History) -> Result<Vec<KnownLabel>, PrepareError> {
    let absent = history.json(&dir.join(LEDGER), ABSENT_LABELS)?.unwrap_or_default();
    Ok([reviewed::initial(dir, history)?, absent].concat())
}

/// The source that a run must read before it replaces the one in `dir`, if that may hold the only copy of a label.
///
/// # Errors
/// The run cannot be read.
pub fn labels_to_keep(dir: &Path) -> Result<Option<PathBuf>, PrepareError> {
    find_labels_to_keep(dir, |_| true)
}

/// As [`labels_to_keep`], but a table that still exists stands in for its labels only if it `may_stand_in`.
pub fn find_labels_to_keep(
    dir: &Path,
    may_stand_in: impl Fn(&String) -> bool,
) -> Result<Option<PathBuf>, PrepareError> {
    let decisions = reviewed::decisions(dir)?;
    if !dir.join(LEDGER).is_file() {
        return Ok((!last_decisions(&decisions).is_empty()).then(|| dir.join(JOURNAL)));
    }
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let config = history.meta.get("config").and_then(|text| LOADER.parse_resolved(text, "its ledger").ok());
    let sources = config.map(|config| config.teacher.known_labels).unwrap_or_default();
    let is_table = |source: &str| Path::new(file_of(source)).exists() && find_reviewed_run(source).is_none();
    let has_its_tables = sources.iter().all(|source| is_table(source) && may_stand_in(source));
    let labels = merge_decisions(&copies(dir, &history)?, &decisions, &reviewed::undone(dir)?);
    let is_at_stake = |label: &KnownLabel| !(label.skipped || label.origin == Origin::Given && has_its_tables);
    Ok(labels.iter().any(is_at_stake).then(|| dir.to_owned()))
}

/// All labels that a person has given in or to a run, oldest first, as far as they are about rows of `inputs`. It
/// tells the user of any edits that do not count.
///
/// # Errors
/// They cannot be read.
pub fn read_review(run: &StoredRun, inputs: &RunInputs) -> Result<Vec<KnownLabel>, PrepareError> {
    let rows = run.index_present_rows(inputs.train())?;
    let mut notes = Vec::new();
    let file = open_or_warn(run, &mut notes);
    let mut labels = read_run(run, file, inputs, &rows, &mut notes)?.labels();
    notes.iter().for_each(|note| quorum_cluster::logging::notify(note));
    labels.retain(|label| rows.by_item(&label.item).is_some());
    Ok(labels)
}

fn open_or_warn(run: &StoredRun, notes: &mut Vec<String>) -> Option<LabelsFile> {
    LabelsFile::open(run).unwrap_or_else(|error| {
        notes.push(format!("warning: {error}"));
        None
    })
}

impl StoredRun {
    /// The earlier wordings of its question.
    pub fn wordings(&self) -> Result<Vec<String>, PrepareError> {
        Ok(self.json(WORDINGS)?.unwrap_or_default())
    }
}

impl Source {
    fn labels(&self) -> Vec<KnownLabel> {
        merge_decisions(&self.copies, &[&self.decisions[..], &self.cells].concat(), &self.undone)
    }
}

fn read_run(
    run: &StoredRun,
    file: Option<LabelsFile>,
    inputs: &RunInputs,
    rows: &RowIndex,
    notes: &mut Vec<String>,
) -> Result<Source, PrepareError> {
    let mut reworded = BTreeSet::new();
    let mut carry = |labels: Vec<KnownLabel>| {
        let mut labels = upgrade::name_fields(&run.config, &run.rows, labels);
        reworded.extend(follow_names(inputs, rows, &mut labels));
        adapt(inputs, rows, labels)
    };
    let copies = copies(&run.dir, &run.history)?;
    let decisions = follow_copies(reviewed::decisions(&run.dir)?, &copies);
    let mut source = Source {
        copies: carry(copies),
        decisions: carry(decisions),
        undone: carry(reviewed::undone(&run.dir)?),
        ..Source::default()
    };
    if let Some(file) = file {
        let edits = file.edits(inputs, rows, &source.labels());
        edits.check()?;
        edits.remove_retracted(&mut source.copies);
        edits.remove_retracted(&mut source.decisions);
        source.undone.extend(edits.retracted);
        source.file = run.labels_file().map(|path| path.display().to_string());
        source.cells = carry(edits.labels);
        notes.extend(edits.notes);
    }
    for field in reworded {
        notes.push(format!(
            "warning: `{field}` asks another question now; its labels are used as if both mean the same"
        ));
    }
    Ok(source)
}

/// Moves stored labels to the present rows, and to the present list, which may have made an answer a synonym.
pub fn adapt(inputs: &RunInputs, rows: &RowIndex, mut labels: Vec<KnownLabel>) -> Vec<KnownLabel> {
    follow_names(inputs, rows, &mut labels);
    let mut labels = rows.place(labels);
    for label in &mut labels {
        let record = rows.by_item(&label.item).and_then(|key| inputs.training_record(key.row));
        if let Some(name) = label.answer.as_deref().and_then(|answer| inputs.listed_by_name(answer))
            && record.is_none_or(|record| inputs.uses_list(record))
        {
            label.answer = Some(name.into());
        }
    }
    labels
}

/// A run that was given as a source.
pub(super) struct Reviewed {
    /// As `teacher.known_labels` has it.
    pub name: String,
    pub run: StoredRun,
    /// Whether the source is its labels' file, and is to be read as a person's table as well.
    pub is_also_table: bool,
}

/// Whether a labels' file has a filled column `answer`, or only some rows and no column that shows a model's work.
fn is_persons_table(path: &Path, run: &StoredRun) -> bool {
    if !run.config.data.schema.is_empty() {
        return false;
    }
    let Ok(table) = read_fields(path, [&["answer"], &["source", "confidence", "image_hash"]]) else { return false };
    let is_selection = table.found[1].is_none() && table.rows.len() < run.rows.keys().count();
    is_selection || table.rows.iter().any(|[answer, _]| answer.text.is_some())
}

impl Reviewed {
    /// `None` if the source stands for no run.
    pub fn open(inputs: &RunInputs, name: &str) -> Result<Option<Self>, PrepareError> {
        let Some(dir) = find_reviewed_run(name) else { return Ok(None) };
        let run = StoredRun::open(&dir, inputs)?;
        let is_also_table = run_beside(name.as_ref()) == dir && is_persons_table(name.as_ref(), &run);
        Ok(Some(Self { is_also_table, name: name.into(), run }))
    }

    /// Whether the user named its journal, and so says that it answers the present question.
    pub fn is_vouched_for(&self) -> bool {
        Path::new(&self.name).ends_with(JOURNAL)
    }

    /// Its labels, and notes on them.
    pub fn read(&self, inputs: &RunInputs, rows: &RowIndex) -> Result<(Source, Vec<String>), PrepareError> {
        let mut notes = Vec::new();
        let names_file = self.run.labels_file().is_some_and(|file| file == Path::new(&self.name));
        let needs_file = names_file && !self.is_also_table;
        let file = if needs_file { LabelsFile::open(&self.run)? } else { open_or_warn(&self.run, &mut notes) };
        let mut source = read_run(&self.run, file, inputs, rows, &mut notes)?;
        source.is_own = is_own(inputs, &self.name);
        if self.is_vouched_for() {
            notes.extend(match_images(&mut source.decisions, rows));
        }
        let labels = source.labels();
        if last_decisions(&labels).is_empty() && !source.is_own && !self.is_also_table {
            let review = format!("`quorum review {}`", shell::path(&self.run.dir));
            let refusal = match names_file {
                true => format!(
                    "it was written by a model, and nobody has labelled a row since; change some of its labels, use \
                     {review}, or name a column of your own as FILE#COLUMN"
                ),
                false => format!("nobody has labelled a row of this run; do so with {review}"),
            };
            // The notes say why a changed cell did not count.
            notes.insert(0, refusal);
            let reasons = Vec::from_iter(notes.iter().map(|note| note.trim_start_matches("warning: ")));
            return Err(PrepareError::Unfit(reasons.join("\n")));
        }
        notes.extend(match inputs.train().schema() {
            Some(_) => warn_of_lost_fields(&labels, rows),
            None => self.warn_of_other_questions(&labels, rows),
        });
        if source.is_own {
            let kept = last_decisions(&labels);
            let noun = inputs.train().row_noun();
            notes.push(format!("it keeps a person's labels of {}", count(kept.len() as u64, noun)));
            let images = HashSet::<_>::from_iter(rows.keys().map(|key| &key.image_hash));
            let names = HashSet::<_>::from_iter(rows.keys().filter_map(|key| key.image.as_ref()));
            let is_replaced = |item: &str| {
                let then =
                    self.run.rows.by_item(item).filter(|key| key.image.as_ref().is_some_and(|n| names.contains(n)));
                then.is_some_and(|then| !images.contains(&then.image_hash))
            };
            let unused = kept.keys().filter(|item| rows.by_item(item).is_none() && !is_replaced(item)).count() as u64;
            if unused > 0 {
                notes.push(format!("warning: the data now lacks {} that a person labelled", count(unused, noun)));
            }
            return Ok((source, notes));
        }
        Ok((source, describe_review(inputs, rows, labels, notes)))
    }

    fn warn_of_other_questions(&self, labels: &[KnownLabel], rows: &RowIndex) -> Option<String> {
        let mut images: HashSet<&String> = rows.keys().filter_map(|key| key.image_hash.as_ref()).collect();
        let (used, unused): (Vec<&KnownLabel>, Vec<_>) =
            last_decisions(labels).into_values().partition(|label| rows.by_item(&label.item).is_some());
        for hash in used.iter().filter_map(|label| label.image_hash.as_ref()) {
            images.remove(hash);
        }
        let others =
            unused.iter().filter(|label| label.image_hash.as_ref().is_some_and(|hash| images.contains(hash))).count();
        let journal = shell::path(&self.run.dir.join(JOURNAL));
        let advice = match self.is_vouched_for() {
            true => String::new(),
            false => format!("; only if it means the same, give --known-labels {journal}"),
        };
        let labels = count(others as u64, "label");
        (others > 0).then(|| format!("warning: left out {labels} for another question about the same image{advice}"))
    }
}

fn describe_review(
    inputs: &RunInputs,
    rows: &RowIndex,
    labels: Vec<KnownLabel>,
    mut notes: Vec<String>,
) -> Vec<String> {
    let (labels, absent): (Vec<_>, Vec<_>) = labels.into_iter().partition(|label| rows.by_item(&label.item).is_some());
    let absent = last_decisions(&absent).len() as u64;
    if absent > 0 {
        notes.push(format!("the new run keeps {} of images or questions that the data lacks", count(absent, "label")));
    }
    describe(inputs, &Found { labels, notes, ..Found::default() })
}

/// Whether a file begins with a review's decision.
pub(super) fn is_journal(path: &Path) -> bool {
    let Some(Ok(file)) = path.is_file().then(|| File::open(path)) else { return false };
    let first = BufReader::new(file.take(1 << 16)).lines().map_while(Result::ok).find(|line| !line.trim().is_empty());
    first.is_some_and(|line| serde_json::from_str::<KnownLabel>(line.trim_start_matches('\u{feff}')).is_ok())
}

/// The decisions of a journal without its run, and notes on them.
pub(super) fn read_journal(
    inputs: &RunInputs,
    name: &str,
    rows: &RowIndex,
) -> Result<(Source, Vec<String>), PrepareError> {
    let mut decisions = reviewed::read_journal(Path::new(name))?;
    let note = match_images(&mut decisions, rows);
    let decisions = adapt(inputs, rows, decisions);
    if decisions.iter().all(|label| rows.by_item(&label.item).is_none()) {
        let why = "none of its decisions is about an image and question of the data; give the run that it is from";
        return Err(PrepareError::Unfit(why.into()));
    }
    if note.is_some() {
        check_listed(inputs, &decisions).map_err(PrepareError::Unfit)?;
    }
    let notes = describe_review(inputs, rows, decisions.clone(), Vec::from_iter(note));
    Ok((Source { decisions, ..Source::default() }, notes))
}

/// Moves decisions on another question to the row with their image, if both sides ask one question about it.
fn match_images(decisions: &mut [KnownLabel], rows: &RowIndex) -> Option<String> {
    let mut present = HashMap::<&String, HashMap<&String, &RowKey>>::new();
    for (hash, key) in rows.keys().filter_map(|key| Some((key.image_hash.as_ref()?, key))) {
        present.entry(hash).or_default().entry(&key.item).or_insert(key);
    }
    let mut decided = HashMap::<Option<String>, HashSet<String>>::new();
    for label in decisions.iter() {
        decided.entry(label.image_hash.clone()).or_default().insert(label.item.clone());
    }
    let mut moved = 0;
    for label in decisions.iter_mut().filter(|label| rows.by_item(&label.item).is_none()) {
        let keys = label.image_hash.as_ref().and_then(|hash| present.get(hash));
        let only = keys.filter(|keys| keys.len() == 1 && decided[&label.image_hash].len() == 1);
        // The letter of an option means nothing under other options.
        if let Some(key) = only.and_then(|keys| keys.values().find(|key| key.choices.is_empty())) {
            label.item.clone_from(&key.item);
            label.row = key.row;
            moved += 1;
        }
    }
    (moved > 0).then(|| {
        format!(
            "warning: {} on another question went to the same images; check that both ask the same",
            count(moved, "decision")
        )
    })
}
