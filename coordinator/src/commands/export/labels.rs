//! `quorum export` of an output of `label`: its labels with all corrections, in another form. The run is only read.

use crate::labelling::destination::Destination;
use crate::labelling::rows::LabelTable;
use crate::labelling::rules::warn_of_older_rules;
use crate::labelling::update::read_current_labels;
use crate::runs::stored;
use crate::show::print;
use quorum_cluster::logging::notify;
use quorum_output::Inputs;
use quorum_preflight::prepare::labels_file::{LabelsFile, run_beside};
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
    let mut opened = stored::reopen_labels(dir, data)?;
    let destination = Destination::new(to, &Inputs::from_config(&opened.inputs.config).run(dir), links)?;
    destination.check(opened.inputs.train())?;
    let mut notes = opened.changes();
    let mut labels = read_current_labels(&opened)?.labels;
    if let Some(file) = LabelsFile::open(&opened.run)? {
        let edits = file.edits(&opened.inputs, &opened.rows, &labels)?;
        notes.extend(edits.notes);
        labels.extend(edits.labels);
    }
    notes.iter().for_each(|note| notify(note));
    let labelled = opened.relabel(&labels)?;
    warn_of_older_rules(&opened.run.config, &labelled);
    let lines = LabelTable::new(&opened.inputs, &labelled)?;
    destination.write(&opened.inputs, &lines)?;
    print(&destination.describe(&opened.inputs, &lines, to));
    Ok(())
}
