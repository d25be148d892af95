//! `label --continue` on an output that exists. Its corrections enter the run's review. If the new labels differ, it
//! moves into the run directory just before they are written.

use super::earlier_files::EarlierFiles;
use super::fingerprint::{has_been_sorted, has_edited_tasks, list_entries, read_time};
use super::rows::LabelTable;
use super::run_dir::find_labelling;
use super::update::{read_current_labels, take_up_edits, update_file};
use crate::runs::stored::{read_run, reopen_labels};
use crate::runs::work_dir;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::DataSection;
use quorum_core::shell;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::labelled_run::Reopened;
use quorum_preflight::prepare::labels_file::{Revisions, run_beside};
use quorum_store::rundir::reviewed::{JOURNAL, REVIEW};
use serde_json::Value;
use std::path::Path;
use std::time::SystemTime;

pub(crate) struct EarlierOutput {
    pub on_disk: EarlierFiles,
    /// What it holds, unless it has other rows than the data.
    lines: Option<Vec<Value>>,
    /// The settings by which it listed the answers and linked the images.
    data: DataSection,
    /// When its files and its review were last saved.
    saved: Vec<Option<SystemTime>>,
}

impl EarlierOutput {
    /// `None` if `path` is no output of `label`. `data` is tried if the run's own has moved. `schema` is the
    /// text of the new one.
    pub fn open(path: &Path, data: Option<&Path>, schema: &str) -> anyhow::Result<Option<Self>> {
        let Some(run_dir) = find_labelling(&run_beside(path)).filter(|_| path.exists()) else { return Ok(None) };
        let _lock = work_dir::lock(&run_dir.join(REVIEW), "lock")?
            .with_context(|| format!("`quorum review` is using {}; finish or stop it first", path.display()))?;
        ensure!(
            !has_been_sorted(path),
            "images have been moved in it; to use that work, give --known-labels {} and another --to",
            shell::path(path)
        );
        ensure!(
            !has_edited_tasks(path),
            "its tasks have been edited; to use their annotations, give --known-labels {} and another --to",
            shell::path(path)
        );
        let mut opened = match reopen_labels(&run_dir, None).or_else(|_| reopen_labels(&run_dir, data)) {
            Ok(opened) => opened,
            Err(error) => {
                let opened = reopen_on_replaced_files(&run_dir).ok_or(error);
                let opened = opened.context("choose another --to if it is about other images")?;
                take_up_edits(&opened)?.map_or(Ok(()), |(_, edits)| edits.check())?;
                return Ok(Some(Self::new(path, &opened, None)));
            }
        };
        let updated = update_file(&mut opened);
        if updated.is_err() && opened.run.config.data.schema != schema {
            notify("the output is read by its earlier schema; type what only the new one allows after continuing");
        }
        updated?;

        // A review updates only tables.
        let labels = match opened.run.labels_file() {
            Some(_) => read_current_labels(&opened)?.labels,
            None => opened.inputs.known_labels.clone(),
        };
        let labelled = opened.relabel(&labels)?;
        let revisions = Revisions::load(&opened.run)?;
        let table = LabelTable::new(&opened.inputs, &labelled, &labels, revisions.has_runner_up)?;
        let has_same_rows = opened.changes().is_empty()
            && revisions.has_rows(&opened.rows)
            && revisions.skipped == table.list_skipped();
        let lines = has_same_rows.then(|| table.to_objects());
        Ok(Some(Self::new(path, &opened, lines)))
    }

    fn new(path: &Path, opened: &Reopened, lines: Option<Vec<Value>>) -> Self {
        let on_disk = EarlierFiles::new(path, &opened.run.dir, opened.inputs.train().schema());
        Self { saved: read_times(&on_disk), on_disk, lines, data: opened.run.config.data.clone() }
    }

    /// Whether it is what writing `table` would give, with `links` or copies in class folders.
    pub fn is_up_to_date(&self, table: &LabelTable, data: &DataSection, links: bool) -> bool {
        let has_same_lines = self.lines.as_ref().is_some_and(|lines| *lines == table.to_objects());
        let offers_same_answers = self.data.choices == data.choices && self.data.schema == data.schema;
        let mut images = list_entries(&self.on_disk.files[0]).flat_map(|class| list_entries(&class));
        let has_images = images.all(|image| image.is_symlink() == links && image.exists());
        let is_complete = has_images && self.on_disk.files.iter().all(|file| file.exists());
        has_same_lines && offers_same_answers && is_complete && Path::new(file_of(&self.data.train)).exists()
    }

    /// The new labels lack any correction that was made while the voters answered.
    pub fn check_unchanged(&self) -> anyhow::Result<()> {
        ensure!(
            self.saved == read_times(&self.on_disk) && !has_been_sorted(&self.on_disk.files[0]),
            "{} was corrected while the voters answered; repeat the command",
            shell::path(&self.on_disk.files[0])
        );
        Ok(())
    }
}

/// The run in `dir`, if its files have kept their names and none has kept its contents.
fn reopen_on_replaced_files(dir: &Path) -> Option<Reopened> {
    let (history, config) = read_run(dir).ok()?;
    Reopened::open_on_any_data(dir, history, config).ok().filter(Reopened::has_only_replaced_files)
}

fn read_times(output: &EarlierFiles) -> Vec<Option<SystemTime>> {
    output.files.iter().chain([&output.run_dir.join(JOURNAL)]).map(|file| read_time(file)).collect()
}
