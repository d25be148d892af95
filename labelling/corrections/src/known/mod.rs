//! Reads `teacher.known_labels`: tables, class folders, and the reviews of earlier runs.

mod carry;
mod earlier;
mod fields;
mod folder_labels;
mod notes;
mod order;
mod replaced;
mod reviews;
mod tables;
mod wording;

pub use super::decisions::last_decisions;
pub use carry::{Misfits, take_misfits};
pub use notes::{answers_again, implies_teacher_run, new_answers, unused};
pub use reviews::{adapt, find_labels_to_keep};
pub use reviews::{find_reviewed_run, labels_to_keep, read_review};
pub use tables::MODEL_LABELLED;

use super::paths::file_of;
use super::stored_run::{RowIndex, json_write, saved_at};
use notes::check_listed;
use order::Source;
use quorum_cluster::foreign::printable;
use quorum_core::shell;
use quorum_core::text::one_line;
use quorum_data::Record;
use quorum_store::ledger::{ABSENT_LABELS, History, WORDINGS, Write};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::reviewed;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{KnownLabel, Origin};
use reviews::Reviewed;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use tables::{read_column, read_file, read_folder};

/// The labels of one source, and the names of its entries that are about no row of the data.
#[derive(Default)]
struct Found {
    labels: Vec<KnownLabel>,
    strays: Vec<String>,
    /// Whether a cell says `new:`, which shows that the person knows the list.
    has_new_marker: bool,
    /// What the user should know about how the source was read.
    notes: Vec<String>,
}

/// The labels of all sources.
#[derive(Default)]
struct Gathered {
    /// Those of the data's rows and those of other rows, each oldest first.
    present: Vec<KnownLabel>,
    absent: Vec<KnownLabel>,
    runs: Vec<Reviewed>,
    /// Earlier wordings of the data's question.
    wordings: Vec<String>,
    rows: RowIndex,
    notes: Vec<String>,
}

/// What is left to do after [`attach`].
#[derive(Default)]
pub struct Attached {
    /// For the user.
    pub notes: Vec<String>,
    /// For the new run's ledger: what it only keeps for later runs.
    pub writes: Vec<Write>,
}

/// The labels of all sources, oldest first, and notes on what was read.
///
/// # Errors
/// A source cannot be read, or has no label.
pub fn read(inputs: &RunInputs) -> Result<(Vec<KnownLabel>, Vec<String>), PrepareError> {
    gather(inputs).map(|gathered| (gathered.present, gathered.notes))
}

/// Gives the `inputs` of a new run their known labels and earlier rows.
///
/// # Errors
/// As for [`read`].
pub fn attach(inputs: &mut RunInputs) -> Result<Attached, PrepareError> {
    let gathered = gather(inputs)?;
    inputs.earlier_rows = earlier::collect(inputs, &gathered)?;
    inputs.known_labels = gathered.present;
    let mut attached = Attached { notes: [gathered.notes, unused(inputs)].concat(), writes: Vec::new() };
    if inputs.config.teacher.has_known_labels() {
        attached.writes = vec![json_write(ABSENT_LABELS, &gathered.absent)?, json_write(WORDINGS, &gathered.wordings)?];
    }
    if inputs.config.teacher.votes() {
        attached.writes.extend(replaced::record_looks(inputs)?);
    }
    Ok(attached)
}

/// Without a list, a typo in the known labels shows only beside the voters' answers, so this checks them again.
///
/// # Errors
/// A table has a word that may be a remark such as "ok", or a typo.
pub fn check_for_typos(inputs: &RunInputs, voters: &[Ballots]) -> Result<(), PrepareError> {
    if inputs.known_labels.is_empty() || !inputs.config.data.choices.is_empty() {
        return Ok(());
    }
    let answers = |record: &Record| {
        BTreeSet::from_iter(voters.iter().filter_map(|ballots| ballots.get(&record.row)).filter_map(Ballot::answer))
    };
    inputs.set_answers_in_use(inputs.train().records().iter().flat_map(answers));
    let is_doubtful = |label: &KnownLabel| {
        let written = inputs.training_record(label.row).zip(label.answer.as_ref());
        written.is_some_and(|(record, answer)| inputs.known_label(record, answer, label.origin).is_err())
    };
    // Only its source tells whether such an answer was asked for, and on which line it stands.
    if inputs.known_labels.iter().filter(|label| label.origin == Origin::Given).any(is_doubtful) {
        read(inputs)?;
    }
    Ok(())
}

fn gather(inputs: &RunInputs) -> Result<Gathered, PrepareError> {
    let names = &inputs.config.teacher.known_labels;
    let mut all = Gathered::default();
    if names.is_empty() {
        return Ok(all);
    }
    let about = |name: &str, text: &str| match reviews::is_own(inputs, name) {
        true => format!("{}, which this run continues: {text}", shell::path(Path::new(name))),
        false => format!("--known-labels {}: {text}", shell::word(name)),
    };
    let refuse = |name: &str, error: PrepareError| PrepareError::Unfit(about(name, &one_line(&error)));
    for name in names {
        let Some(run) = Reviewed::open(inputs, name).map_err(|error| refuse(name, error))? else { continue };
        let note = wording::adopt(inputs, &run, &mut all.wordings).map_err(|error| refuse(name, error))?;
        all.notes.extend(note.map(|note| about(name, &note)));
        all.runs.push(run);
    }
    all.rows = RowIndex::with_wordings(inputs.train(), &all.wordings);
    all.runs.iter().for_each(|reviewed| reviewed.run.add_aliases_to(&mut all.rows));
    let mut sources = Vec::new();
    for name in names {
        let run = all.runs.iter().find(|run| run.name == *name);
        let of_run = run.map(|run| run.read(inputs, &all.rows));
        let of_file = run.is_none_or(|run| run.is_also_table).then(|| read_source(inputs, name, &all.rows));
        for read in of_run.into_iter().chain(of_file) {
            let (source, notes) = read.map_err(|error| refuse(name, error))?;
            all.notes.extend(notes.iter().map(|note| about(name, note)));
            sources.push(source);
        }
    }
    unify_table_names(&mut sources);
    let is_present = |label: &KnownLabel| all.rows.by_item(&label.item).is_some();
    (all.present, all.absent) = order::merge_sources(sources, is_present).into_iter().partition(is_present);
    let mut carried = replaced::Carried::default();
    for reviewed in &all.runs {
        carried.add(inputs, &reviewed.run, &all)?;
    }
    all.notes.extend(carried.describe());
    all.present.extend(carried.labels);
    all.present.sort_by_key(|label| label.decided);
    // They are stored with the run, for a later schema that allows them again.
    let misfits = take_misfits(inputs, &all.rows, &mut all.present);
    all.absent.extend(misfits.labels);
    all.notes.extend(misfits.warning);
    Ok(all)
}

/// Gives the copies from a table the name that it is given by now, since several paths may lead to one file.
fn unify_table_names(sources: &mut [Source]) {
    let identify = |name: &str| {
        let file = file_of(name);
        Some((Path::new(file).canonicalize().ok()?, name.strip_prefix(file)?.to_owned()))
    };
    let names = sources.iter().filter(|source| source.is_table).filter_map(|source| source.file.clone());
    let tables: HashMap<_, _> = names.filter_map(|name| Some((identify(&name)?, name))).collect();
    let mut present_names = HashMap::new();
    for copy in sources.iter_mut().flat_map(|source| &mut source.copies).filter(|copy| copy.origin == Origin::Given) {
        let Some(name) = &mut copy.source else { continue };
        if let Some(present) = *present_names.entry(name.clone()).or_insert_with(|| tables.get(&identify(name)?)) {
            name.clone_from(present);
        }
    }
}

/// The labels of a source that is no run, and notes on them.
fn read_source(inputs: &RunInputs, name: &str, rows: &RowIndex) -> Result<(Source, Vec<String>), PrepareError> {
    if reviews::is_journal(Path::new(name)) {
        return reviews::read_journal(inputs, name, rows);
    }
    let found = read_table(inputs, name).map_err(PrepareError::Unfit)?;
    let notes = notes::describe(inputs, &found);
    let decided = Some(saved_at(Path::new(file_of(name))));
    let cells = found.labels.into_iter().map(|label| KnownLabel { decided, ..label }).collect();
    Ok((Source { file: Some(name.into()), cells, is_table: true, ..Source::default() }, notes))
}

fn read_table(inputs: &RunInputs, source: &str) -> Result<Found, String> {
    let file = file_of(source);
    let data = &inputs.config.data;
    let path = Path::new(file);
    let column = source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#'));
    let is_the_data =
        path.canonicalize().is_ok_and(|path| Path::new(&data.train).canonicalize().is_ok_and(|data| data == path));
    let found = match column {
        _ if let Some(schema) = inputs.train().schema() => match path.is_file() {
            true => fields::read_field_table(inputs, schema, source)?,
            false => return Err("with --schema, give a run, or a file with a column for each field".into()),
        },
        Some(column) if is_the_data => read_column(inputs, column)?,
        None if is_the_data && path.is_file() => read_column(inputs, "answer|label")?,
        _ if path.is_file() => read_file(inputs, path, column)?,
        _ if path.is_dir() => read_folder(inputs, source)?,
        _ if inputs.train().columns().iter().any(|column| column.name.eq_ignore_ascii_case(source)) => {
            read_column(inputs, source)?
        }
        _ => {
            let columns = Vec::from_iter(inputs.train().columns().iter().map(|column| printable(&column.name, 40)));
            let columns = if columns.is_empty() {
                String::new()
            } else {
                format!("; the data's columns are {}", columns.join(", "))
            };
            return Err(format!("there is no such file, folder, run or column{columns}"));
        }
    };
    if found.labels.is_empty() {
        return Err("it labels no row of the data; fill in an answer, or leave the option out".into());
    }
    if !found.has_new_marker {
        check_listed(inputs, &found.labels)?;
    }
    Ok(found)
}

/// Gives a resumed run the labels that it began with. Returns notes on those that came since.
pub fn resume(inputs: &mut RunInputs, dir: &Path, history: &History) -> Result<Vec<String>, PrepareError> {
    reviewed::restore(dir, history, inputs)?;
    let answers = |labels: &[KnownLabel]| {
        Vec::from_iter(last_decisions(labels).into_values().map(|label| (label.item.clone(), label.answer.clone())))
    };
    let has_changed = read(inputs).is_ok_and(|(now, _)| answers(&now) != answers(&inputs.known_labels));
    let changed = "warning: the known labels have changed, and this run keeps those that it began with; start a new \
                   run to use the others";
    let unused = notes::unused_review(dir);
    Ok(has_changed.then(|| changed.to_owned()).into_iter().chain(unused).collect())
}
