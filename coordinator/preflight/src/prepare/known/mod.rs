//! Reads `teacher.known_labels`, and says which labels a run leaves unused.

mod tables;

pub use tables::check_for_slips;

use super::error::PrepareError;
use super::file_of;
use quorum_cluster::foreign::printable;
use quorum_core::config::RunConfig;
use quorum_core::shell;
use quorum_core::text::{count, one_line};
use quorum_labels::inputs::RunInputs;
use quorum_labels::known::KnownLabel;
use quorum_store::ledger::{History, Ledger};
use quorum_store::rundir::{LEDGER, reviewed};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use tables::{of_column, of_file, of_folder};

/// Answers that a note names.
const SHOWN: usize = 8;

/// The labels of one source, and the names of its entries that are about no row of the data.
#[derive(Default)]
struct Found {
    labels: Vec<KnownLabel>,
    strays: Vec<String>,
    /// What the user should know about how the source was read.
    notes: Vec<String>,
}

/// The labels of all sources in order, and notes on what was read.
///
/// # Errors
/// A source cannot be read, or labels no row.
pub fn read(inputs: &RunInputs) -> Result<(Vec<KnownLabel>, Vec<String>), PrepareError> {
    let (mut labels, mut notes) = (Vec::new(), Vec::new());
    for source in &inputs.config.teacher.known_labels {
        let name = format!("--known-labels {}", shell::word(source));
        let found = of_source(inputs, source).map_err(|why| PrepareError::Unfit(format!("{name}: {why}")))?;
        notes.extend(described(inputs, &found).into_iter().map(|note| format!("{name}: {note}")));
        labels.extend(found.labels);
    }
    Ok((labels, notes))
}

fn of_source(inputs: &RunInputs, source: &str) -> Result<Found, String> {
    let (file, data) = (file_of(source), &inputs.config.data);
    let (path, column) = (Path::new(file), source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#')));
    let is_the_data =
        path.canonicalize().is_ok_and(|path| Path::new(&data.train).canonicalize().is_ok_and(|data| data == path));
    let found = match column {
        _ if path.join(LEDGER).is_file() => return of_run(inputs, path),
        Some(column) if is_the_data => of_column(inputs, column)?,
        None if is_the_data && path.is_file() => of_column(inputs, "answer|label")?,
        _ if path.is_file() => of_file(inputs, path, column)?,
        _ if path.is_dir() => of_folder(inputs, source)?,
        _ if inputs.train().columns().iter().any(|column| column.name.eq_ignore_ascii_case(source)) => {
            of_column(inputs, source)?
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
    let answers = HashSet::<_>::from_iter(
        found.labels.iter().filter_map(|label| Some((is_new(inputs, label), label.answer.as_ref()?))),
    );
    match found.labels.first() {
        None => Err("it labels no row of the data; fill in an answer, or leave the option out".into()),
        Some(first) if answers.len() > 1 && answers.iter().all(|(is_new, _)| *is_new) => Err(format!(
            "none of its answers, such as `{}`, is in --choices; write them as the list does, or add them to it",
            printable(first.answer.as_deref().unwrap_or_default(), 60)
        )),
        Some(_) => Ok(found),
    }
}

fn of_run(inputs: &RunInputs, dir: &Path) -> Result<Found, String> {
    let history = Ledger::inspect(&dir.join(LEDGER)).map_err(|e| e.to_string())?;
    let all = reviewed::initial(dir, &history).and_then(|initial| Ok([initial, reviewed::decisions(dir)?].concat()));
    let all = all.map_err(|e| one_line(&e))?;
    if all.iter().all(|label| label.skipped) {
        return Err(format!(
            "nobody has labelled a row of this run; do so with `coordinator review {}`",
            shell::path(dir)
        ));
    }
    let by_content: HashMap<_, _> =
        inputs.train().records().iter().rev().map(|record| (record.content(), record)).collect();
    let mut found = Found::default();
    for label in all {
        let Some(record) = by_content.get(&label.item) else {
            found.strays.extend((!label.skipped).then(|| label.id.unwrap_or_else(|| format!("row {}", label.row))));
            continue;
        };
        // The list may have gained the answer, or a synonym for it.
        let answer = label.answer.map(|answer| inputs.grader(Some(record)).choice(&answer).unwrap_or(answer));
        found.labels.push(KnownLabel { row: record.row, answer, ..label });
    }
    match found.labels.is_empty() {
        false => Ok(found),
        true => Err(format!(
            "it had other images or another question; to match its labels by id or row, give {}",
            shell::path(&dir.join(reviewed::JOURNAL))
        )),
    }
}

/// Whether the label adds an answer to the list.
fn is_new(inputs: &RunInputs, label: &KnownLabel) -> bool {
    let record = inputs.training_record(label.row).filter(|record| inputs.uses_list(record));
    record
        .zip(label.answer.as_ref())
        .is_some_and(|(record, answer)| inputs.grader(Some(record)).choice(answer).is_none())
}

/// The commonest answers with their numbers of rows.
fn tally<'a>(labels: impl Iterator<Item = &'a KnownLabel>) -> Option<String> {
    let mut rows = BTreeMap::<&str, usize>::new();
    labels.for_each(|label| *rows.entry(label.answer.as_deref().unwrap_or("no answer fits")).or_default() += 1);
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(_, rows)| std::cmp::Reverse(*rows));
    let named = rows.iter().take(SHOWN).map(|(answer, rows)| format!("{} ({rows})", printable(answer, 40)));
    named.chain((rows.len() > SHOWN).then(|| "…".into())).reduce(|all, one| all + ", " + &one)
}

/// The newest label of each row.
fn newest(labels: &[KnownLabel]) -> Vec<&KnownLabel> {
    BTreeMap::from_iter(labels.iter().filter(|label| !label.skipped).map(|label| (&label.item, label)))
        .into_values()
        .collect()
}

/// A warning if the labels have answers that the list lacks, as they may be misspelt.
pub fn new_answers(inputs: &RunInputs, labels: &[KnownLabel]) -> Option<String> {
    let new = tally(newest(labels).into_iter().filter(|label| is_new(inputs, label)))?;
    Some(format!("these are not in --choices, so they are new answers; check their spelling: {new}"))
}

fn described(inputs: &RunInputs, found: &Found) -> Vec<String> {
    let labels = newest(&found.labels);
    let all = tally(labels.iter().copied()).map(|tally| format!("{}: {tally}", count(labels.len() as u64, "label")));
    let strays = found.strays.first().map(|first| {
        let strays = count(found.strays.len() as u64, "label");
        format!("warning: no usable row of the data fits {strays}, such as that of `{}`", printable(first, 80))
    });
    all.into_iter().chain(found.notes.clone()).chain(new_answers(inputs, &found.labels)).chain(strays).collect()
}

/// A note if `teacher.run` was only implied by `--known-labels`, so that a run need not fail for `why` its answers cannot be reused.
pub fn answers_again(config: &RunConfig, why: &str) -> Option<String> {
    let run = &config.teacher.run;
    let is_implied =
        config.teacher.known_labels.contains(run) || config.teacher.has_known_labels() && *run == config.run.dir;
    is_implied.then(|| format!("the models answer again, because the earlier answers cannot be reused ({why})"))
}

/// Notes on the labels that a new run is given, but does not learn from.
pub fn unused(inputs: &RunInputs) -> Vec<String> {
    let (c, data) = (&inputs.config, inputs.train());
    if c.rollout.reward.rule().needs_labels || c.objective.kind.needs_responses() {
        return Vec::new();
    }
    let is_known =
        |source: &str| c.teacher.known_labels.iter().any(|known| file_of(known) == source || known == source);
    let audit = (!c.data.train_labels.is_empty() && !is_known(&c.data.train_labels)).then(|| {
        let file = shell::word(&c.data.train_labels);
        format!("data.train_labels is only for audits, and no pseudo-label is taken from it; to use its labels, give --known-labels {file}")
    });
    // A column that is filled in throughout is most likely a benchmark's.
    let filled = data.records().iter().filter(|record| record.answer.is_some()).count();
    let column = data.columns().iter().find(|column| column.role == Some("answer"));
    let column = column
        .filter(|column| filled > 0 && filled < data.len() && !is_known(&column.name) && !is_known(&c.data.train));
    let column = column.map(|column| {
        let (rows, name) = (count(filled as u64, "row"), shell::word(&column.name));
        format!("the column {name} has an answer in {rows}, which training does not see; to use them, give --known-labels {name}")
    });
    let run = Some(&c.teacher.run).filter(|run| !run.is_empty() && !is_known(run));
    audit.into_iter().chain(column).chain(run.and_then(|run| unused_review(Path::new(run), "give"))).collect()
}

fn unused_review(dir: &Path, how: &str) -> Option<String> {
    let labels = newest(&reviewed::decisions(dir).ok()?).len() as u64;
    let (dir, labels) = (shell::path(dir), count(Some(labels).filter(|labels| *labels > 0)?, "label"));
    Some(format!(
        "warning: this run does not use the review of {dir} ({labels}); to use it, {how} --known-labels {dir}"
    ))
}

/// The labels that a resumed run began with, and notes on those that came since.
pub(super) fn resumed(
    inputs: &RunInputs,
    dir: &Path,
    history: &History,
) -> Result<(Vec<KnownLabel>, Vec<String>), PrepareError> {
    let labels = reviewed::initial(dir, history)?;
    let changed = read(inputs).is_ok_and(|(now, _)| now != labels).then(|| {
        "warning: the known labels have changed, and this run keeps those that it began with; start a new run to use the others".to_owned()
    });
    Ok((labels, changed.into_iter().chain(unused_review(dir, "start a new run with")).collect()))
}
