//! Keeps a labels' file and its run's review in step. A person's edits reach the journal before the file is replaced.

use super::earlier_files::EarlierFiles;
use super::rows::LabelTable;
use quorum_cluster::logging::notify;
use quorum_output::Inputs;
use quorum_output::documents::DocumentTable;
use quorum_preflight::prepare::labelled_run::{Reopened, Standing};
use quorum_preflight::prepare::labels_file::{Edits, LabelsFile, Revisions};
use quorum_preflight::prepare::stored_run::StoredRun;
use quorum_store::rundir::LEDGER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::known::{KnownLabel, warn_of_conflict};
use quorum_votes::pool::Labelled;
use std::path::Path;

/// Merges the corrections in the run's labels' file into its review. The file stays as it is, since it may be open.
pub(crate) fn take_up_edits(opened: &Reopened) -> anyhow::Result<Option<(LabelsFile, Edits)>> {
    let Some(mut file) = LabelsFile::open(&opened.run)? else { return Ok(None) };
    let edits = file.edits(&opened.inputs, &opened.rows, &read_current_labels(opened)?.labels);
    file.take_up(&edits, &opened.inputs.known_labels)?;
    for note in &edits.notes {
        notify(note);
    }
    Ok(Some((file, edits)))
}

/// Takes up the file's corrections, and writes the labels that follow from all decisions into its lines.
/// Returns the notes on those corrections.
pub(crate) fn update_file(opened: &mut Reopened) -> anyhow::Result<Vec<String>> {
    let Some((file, edits)) = take_up_edits(opened)? else {
        opened.run.labels_file().map_or(Ok(()), |path| write_new_file(opened, &path))?;
        return Ok(Vec::new());
    };
    edits.check()?;
    let labels = read_current_labels(opened)?.labels;
    let labelled = relabel_and_warn(opened, &labels)?;
    file.update(&opened.inputs, &opened.rows, &labelled, &labels, &edits)?;
    Ok(edits.notes)
}

/// Writes the updated file at `path` anew if it lacks rows of its run, as an older copy does. Returns the warnings.
pub(crate) fn restore_missing_rows(opened: &mut Reopened, path: &Path) -> anyhow::Result<Vec<String>> {
    if !Revisions::load(&opened.run)?.lacks_rows(&opened.rows, &opened.run.rows) {
        return Ok(Vec::new());
    }
    let schema = opened.inputs.train().schema().cloned();
    let earlier = EarlierFiles::new(path, &opened.run.dir, schema.as_ref());
    let mut notes = Vec::new();
    earlier.replace(schema.as_ref(), || write_new_file(opened, path), |note| notes.push(note.to_owned()))?;
    notes.push(format!(
        "warning: the rows that were deleted from {} are back, because it has a line for each row of the data; to \
         leave some out, remove them from the data and repeat `label` with --continue",
        quorum_core::shell::path(path)
    ));
    notes.iter().for_each(|note| notify(note));
    Ok(notes)
}

/// Computes every row's label from a person's `labels`, and warns of their conflicts.
pub(crate) fn relabel_and_warn(opened: &mut Reopened, labels: &[KnownLabel]) -> anyhow::Result<Labelled> {
    let labelled = opened.relabel(labels)?;
    for (row, answer) in &labelled.labels {
        let conflict = answer.known.as_ref().and_then(|known| known.conflict.as_ref());
        if let Some((record, conflict)) = opened.inputs.training_record(*row).zip(conflict) {
            notify(&warn_of_conflict(record, conflict));
        }
    }
    Ok(labelled)
}

pub(crate) fn read_current_labels(opened: &Reopened) -> anyhow::Result<Standing> {
    Ok(Standing::read(&opened.run.dir, &opened.inputs, &opened.rows)?)
}

/// Loads the revisions of any run that a new one replaces, since a spreadsheet may still hold that run's output.
pub(crate) fn load_revisions(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Revisions> {
    if !dir.join(LEDGER).is_file() {
        return Ok(Revisions::default());
    }
    let earlier_run = StoredRun::open(dir, inputs)?;
    Ok(Revisions::load(&earlier_run)?)
}

fn write_new_file(opened: &mut Reopened, path: &Path) -> anyhow::Result<()> {
    let schema = opened.inputs.train().schema().cloned();
    let output = DocumentTable::new(path, &Inputs::from_config(&opened.inputs.config), schema)?;
    let labels = read_current_labels(opened)?.labels;
    let labelled = relabel_and_warn(opened, &labels)?;
    let mut revisions = Revisions::load(&opened.run)?;
    let lines = LabelTable::new(&opened.inputs, &labelled, &labels, revisions.has_runner_up)?;
    lines.record_in(&mut revisions);
    revisions.publish(&opened.run.dir, || lines.write(&output))
}
