//! Gives an exported workbook a copy of its run, so that it can be corrected like any output of `label`.

use super::run_dir::MARKER_FILE;
use quorum_preflight::prepare::labelled_run::Reopened;
use quorum_preflight::prepare::labels_file::Edits;
use quorum_preflight::prepare::labels_file::REVISIONS;
use quorum_store::rundir::reviewed::{self, JOURNAL, REVIEW};
use quorum_votes::known::KnownLabel;
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// What the marker file of a fresh copy holds. `label` empties that file, and a review changes the journal.
fn describe_copy(dir: &Path) -> String {
    format!("exported {}\n", blake3::hash(&fs::read(dir.join(JOURNAL)).unwrap_or_default()))
}

/// Whether this run is a copy that holds no work of its own, so that another export may replace it.
pub(crate) fn is_untouched_copy(dir: &Path) -> bool {
    fs::read_to_string(dir.join(MARKER_FILE)).is_ok_and(|text| text == describe_copy(dir))
}

/// Copies the run to `to`, whole or not at all. `edits` are the corrections that only its own file has so far.
pub(crate) fn copy_run(source: &Reopened, edits: Edits, to: &Path) -> anyhow::Result<()> {
    let scratch = tempfile::tempdir_in(quorum_core::durable::parent(to))?;
    let draft = scratch.path().join("run");
    quorum_cluster::private::create_dir(&draft)?;
    copy_files(&source.run.dir, &draft)?;
    copy_files(&source.run.dir.join(REVIEW), &draft.join(REVIEW))?;
    reviewed::retract(&draft, &edits.retracted)?;
    append_edits(source, edits.labels, &draft)?;
    fs::write(draft.join(MARKER_FILE), describe_copy(&draft))?;

    if is_untouched_copy(to) {
        fs::rename(to, scratch.path().join("replaced"))?;
    }
    Ok(fs::rename(draft, to)?)
}

/// The edits name their file, so that saving it again does not make them later than a correction in the workbook.
fn append_edits(source: &Reopened, edits: Vec<KnownLabel>, dir: &Path) -> anyhow::Result<()> {
    let file = source.run.labels_file().map(std::path::absolute).transpose()?;
    let added = edits.len();
    reviewed::append(dir, &source.inputs.known_labels, edits)?;
    let mut decisions = reviewed::decisions(dir)?;
    for decision in decisions.iter_mut().rev().take(added) {
        decision.source = file.as_ref().map(|file| file.display().to_string());
    }
    Ok(reviewed::save(dir, &decisions)?)
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if !from.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.path().is_file() && entry.file_name() != REVISIONS {
            let mut original = File::open(entry.path())?;
            let mut copy = File::create(to.join(entry.file_name()))?;
            io::copy(&mut original, &mut copy)?;
            // A run may tell by its ledger's time whether its images and models have changed.
            copy.set_modified(original.metadata()?.modified()?)?;
            copy.sync_all()?;
        }
    }
    Ok(())
}
