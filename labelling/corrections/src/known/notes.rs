//! Tells the user which known labels were read, and which a run leaves unused.

use super::Found;
use crate::decisions::last_decisions;
use crate::paths::{file_of, run_beside};
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_core::{RunConfig, shell};
use quorum_store::rundir::reviewed;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::KnownLabel;
use std::collections::{BTreeMap, HashSet};
use std::path::Path;

/// Answers that a note names.
const SHOWN: usize = 8;

/// Whether the label adds an answer to the list.
fn is_new(inputs: &RunInputs, label: &KnownLabel) -> bool {
    let uses_list = inputs.training_record(label.row).is_some_and(|record| inputs.uses_list(record));
    uses_list && label.answer.as_deref().is_some_and(|answer| inputs.listed_by_name(answer).is_none())
}

/// The commonest answers with their numbers of rows.
fn tally<'a>(labels: impl Iterator<Item = &'a KnownLabel>) -> Option<String> {
    tally_names(labels.map(name_answer))
}

fn name_answer(label: &KnownLabel) -> &str {
    label.answer.as_deref().unwrap_or("no answer fits")
}

fn tally_names<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut rows = BTreeMap::<&str, usize>::new();
    names.for_each(|name| *rows.entry(name).or_default() += 1);
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(_, rows)| std::cmp::Reverse(*rows));
    let named = rows.iter().take(SHOWN).map(|(answer, rows)| format!("{} ({rows})", printable(answer, 40)));
    named.chain((rows.len() > SHOWN).then(|| "…".into())).reduce(|all, one| all + ", " + &one)
}

/// A warning if the labels have answers that the list lacks, as they may be misspelt.
pub fn new_answers(inputs: &RunInputs, labels: &[KnownLabel]) -> Option<String> {
    let new = tally(last_decisions(labels).into_values().filter(|label| is_new(inputs, label)))?;
    Some(format!("these are not in --choices, so they are new answers; check their spelling: {new}"))
}

pub(super) fn describe(inputs: &RunInputs, found: &Found) -> Vec<String> {
    let labels = last_decisions(&found.labels);
    let field_of = |label: &KnownLabel| Some(inputs.training_record(label.row)?.field.as_ref()?.field.name.as_str());
    let counted = tally_names(labels.values().map(|label| field_of(label).unwrap_or(name_answer(label))));
    let all = counted.map(|tally| format!("{}: {tally}", count(labels.len() as u64, "label")));
    let strays = found.strays.first().map(|first| {
        let strays = count(found.strays.len() as u64, "label");
        format!("warning: no usable row of the data fits {strays}, such as that of `{}`", printable(first, 80))
    });
    all.into_iter().chain(found.notes.clone()).chain(new_answers(inputs, &found.labels)).chain(strays).collect()
}

/// Whether `teacher.run` was only implied by `--known-labels`.
pub fn implies_teacher_run(config: &RunConfig) -> bool {
    let teacher = &config.teacher;
    let names_it = |source: &String| *source == teacher.run || run_beside(source.as_ref()) == Path::new(&teacher.run);
    teacher.known_labels.iter().any(names_it) || teacher.has_known_labels() && teacher.run == config.run.dir
}

/// A note if `teacher.run` was only implied, so that a run need not fail for `why` its answers cannot be reused.
pub fn answers_again(config: &RunConfig, why: &str) -> Option<String> {
    implies_teacher_run(config)
        .then(|| format!("the models answer again, because the earlier answers cannot be reused ({why})"))
}

/// Notes on the labels that a new run is given, but does not learn from.
pub fn unused(inputs: &RunInputs) -> Vec<String> {
    let config = &inputs.config;
    let data = inputs.train();
    if config.rewards_by_labels() || config.objective.kind.needs_responses() {
        return Vec::new();
    }
    let is_known =
        |source: &str| config.teacher.known_labels.iter().any(|known| file_of(known) == source || known == source);
    let audit = (!config.data.train_labels.is_empty() && !is_known(&config.data.train_labels)).then(|| {
        let file = shell::word(&config.data.train_labels);
        format!("data.train_labels only measures the pseudo-labels; to train on its labels, give --known-labels {file}")
    });
    // A column that is filled in throughout is most likely a benchmark's.
    let filled = data.records().iter().filter(|record| record.answer.is_some()).count();
    let column = data.columns().iter().find(|column| column.role == Some("answer"));
    let column = column
        .filter(|column| filled > 0 && filled < data.len() && !is_known(&column.name) && !is_known(&config.data.train));
    let column = column.map(|column| {
        let rows = count(filled as u64, "row");
        let name = shell::word(&column.name);
        format!(
            "the column {name} has an answer in {rows}, which training does not see; to use them, give --known-labels \
             {name}"
        )
    });
    audit.into_iter().chain(column).collect()
}

pub(super) fn unused_review(dir: &Path) -> Option<String> {
    let labels = last_decisions(&reviewed::decisions(dir).ok()?).len() as u64;
    if labels == 0 {
        return None;
    }
    let dir = shell::path(dir);
    let labels = count(labels, "label");
    Some(format!(
        "warning: this run does not use the review of {dir} ({labels}); to use it, start a new run with --known-labels {dir}"
    ))
}

/// Refuses labels that seem to be for another list of answers.
pub(super) fn check_listed(inputs: &RunInputs, labels: &[KnownLabel]) -> Result<(), String> {
    let answers = Vec::from_iter(labels.iter().filter_map(|label| label.answer.as_ref()));
    let are_new = labels.iter().all(|label| label.answer.is_none() || is_new(inputs, label));
    if are_new && HashSet::<_>::from_iter(&answers).len() > 1 {
        return Err(format!(
            "none of its answers, such as `{}`, is in --choices; write them as the list does, or add them to it",
            printable(answers[0], 60)
        ));
    }
    Ok(())
}
