//! `quorum export` of an output of `label`: its labels with all corrections, in another form. The run is only read.

use super::destination::Destination;
use super::rows::Lines;
use super::update::standing;
use super::{MARK, warn_of_older_rules};
use crate::commands::at_rest;
use crate::show::print;
use quorum_cluster::logging::notify;
use quorum_output::Inputs;
use quorum_preflight::prepare::labels_file::{LabelsFile, find_run, run_beside};
use std::path::{Path, PathBuf};

/// The run of `label` that this path is, or is the output of.
pub(in crate::commands) fn find_labelling(path: &Path) -> Option<PathBuf> {
    // Class folders have their run beside them, as a table has.
    find_run(path).or_else(|| find_run(&run_beside(path))).filter(|dir| dir.join(MARK).exists())
}

/// `data` is the path of the images if they have moved.
pub(in crate::commands) fn export_labels(
    dir: &Path,
    data: Option<&Path>,
    to: &Path,
    links: bool,
) -> anyhow::Result<()> {
    // That run would take the exported labels for a person's changes to its own.
    anyhow::ensure!(
        !run_beside(to).exists(),
        "--to {}: that name belongs to the run {}; choose another",
        to.display(),
        run_beside(to).display()
    );
    let mut opened = at_rest::reopen(dir, data)?;
    let destination = Destination::new(to, &Inputs::of(&opened.inputs.config).run(dir), links)?;
    destination.check(opened.inputs.train())?;
    let mut notes = opened.changes();
    let mut labels = standing(&opened)?.labels;
    if let Some(file) = LabelsFile::open(&opened.run)? {
        let edits = file.edits(&opened.inputs, &opened.rows, &labels)?;
        notes.extend(edits.notes);
        labels.extend(edits.labels);
    }
    notes.iter().for_each(|note| notify(note));
    let labelled = opened.relabel(&labels)?;
    warn_of_older_rules(&opened.run.config, &labelled);
    let lines = Lines::new(&opened.inputs, &labelled)?;
    destination.write(&opened.inputs, &lines)?;
    print(&destination.describe(&opened.inputs, &lines, to));
    Ok(())
}
