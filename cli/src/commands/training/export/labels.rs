//! `quorum export` of an output of `label`: its labels with all corrections, in another form. The run is only read.

use crate::labelling::destination::Destination;
use crate::labelling::exported::{copy_run, is_untouched_copy};
use crate::labelling::rows::LabelTable;
use crate::labelling::update::{load_revisions, read_current_labels, relabel_and_warn};
use crate::runs::stored;
use crate::show::print;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_output::Inputs;
use quorum_preflight::prepare::labels_file::{LabelsFile, Revisions, run_beside};
use std::path::Path;

/// `data` is the path of the images if they have moved.
pub(super) fn export_labels(dir: &Path, data: Option<&Path>, to: &Path, links: bool) -> anyhow::Result<()> {
    let copy = run_beside(to);
    let may_replace = is_untouched_copy(&copy) && copy.canonicalize().ok() != dir.canonicalize().ok();
    // That run would take the exported labels for a person's changes to its own.
    anyhow::ensure!(
        !copy.exists() || may_replace && !to.exists(),
        "--to {}: that name belongs to the run {}; choose another",
        to.display(),
        copy.display()
    );
    let mut stored_run = stored::reopen_labels(dir, data)?;
    let config = &stored_run.inputs.config;
    let destination = Destination::new(to, &Inputs::from_config(config).run(dir), &config.data, links)?;
    destination.check(&stored_run.inputs)?;

    let mut notes = stored_run.changes();
    let mut labels = read_current_labels(&stored_run)?.labels;
    let file = LabelsFile::open(&stored_run.run)?;
    let edits = file.map(|file| file.edits(&stored_run.inputs, &stored_run.rows, &labels)).unwrap_or_default();
    edits.check()?;
    edits.remove_retracted(&mut labels);
    labels.extend(edits.labels.iter().cloned());
    notes.extend(edits.notes.iter().cloned());
    for note in &notes {
        notify(note);
    }

    let labelled = relabel_and_warn(&mut stored_run, &labels)?;
    let has_runner_ups = Revisions::load(&stored_run.run)?.has_runner_up;
    let table = LabelTable::new(&stored_run.inputs, &labelled, &labels, has_runner_ups)?;
    let write = || destination.write(&stored_run.inputs, &table);
    let mut summary = destination.describe(&stored_run.inputs, &table, to);
    if matches!(&destination, Destination::Table(file) if file.is_workbook()) {
        // A workbook of an earlier export may come back under this name.
        let mut revisions = if may_replace { load_revisions(&copy, &stored_run.inputs)? } else { Revisions::default() };
        copy_run(&stored_run, edits, &copy).with_context(|| format!("cannot write {}", copy.display()))?;
        table.record_in(&mut revisions);
        revisions.publish(&copy, write)?;
        summary +=
            &format!("\nif you correct it, keep {} beside it, and use the workbook from then on", shell::path(&copy));
    } else {
        write()?;
    }
    print(&summary);
    Ok(())
}
