//! `quorum export` of an output of `label`: its labels with all corrections, in another form. The run is only read.

use crate::labelling::destination::Destination;
use crate::labelling::rows::LabelTable;
use crate::labelling::update::{read_current_labels, relabel_and_warn};
use crate::runs::stored;
use crate::show::print;
use quorum_cluster::logging::notify;
use quorum_output::Inputs;
use quorum_preflight::prepare::labels_file::{LabelsFile, Revisions, run_beside};
use std::path::Path;

/// `data` is the path of the images if they have moved.
pub(super) fn export_labels(dir: &Path, data: Option<&Path>, to: &Path, links: bool) -> anyhow::Result<()> {
    // That run would take the exported labels for a person's changes to its own.
    anyhow::ensure!(
        !run_beside(to).exists(),
        "--to {}: that name belongs to the run {}; choose another",
        to.display(),
        run_beside(to).display()
    );
    let mut stored_run = stored::reopen_labels(dir, data)?;
    let config = &stored_run.inputs.config;
    let destination = Destination::new(to, &Inputs::from_config(config).run(dir), &config.data, links)?;
    destination.check(stored_run.inputs.train())?;

    let mut notes = stored_run.changes();
    let mut labels = read_current_labels(&stored_run)?.labels;
    if let Some(file) = LabelsFile::open(&stored_run.run)? {
        let edits = file.edits(&stored_run.inputs, &stored_run.rows, &labels)?;
        notes.extend(edits.notes);
        labels.extend(edits.labels);
    }
    for note in &notes {
        notify(note);
    }

    let labelled = relabel_and_warn(&mut stored_run, &labels)?;
    let has_runner_ups = Revisions::load(&stored_run.run)?.has_runner_up;
    let table = LabelTable::new(&stored_run.inputs, &labelled, has_runner_ups)?;
    destination.write(&stored_run.inputs, &table)?;
    print(&destination.describe(&stored_run.inputs, &table, to));
    Ok(())
}
