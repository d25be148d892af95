//! `label --continue` on an output that exists. Its corrections enter the run's review. If the new labels differ, it
//! moves into the run directory just before they are written.

use super::fingerprint::{has_been_sorted, has_edited_tasks, list_entries, read_time};
use super::rows::LabelTable;
use super::run_dir::find_labelling;
use super::update::{UpdateWhen, read_current_labels, update_file};
use crate::runs::stored::reopen_labels;
use crate::runs::work_dir;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::DataSection;
use quorum_core::shell;
use quorum_data::schema::Schema;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::labels_file::{Revisions, run_beside};
use quorum_store::rundir::reviewed::{JOURNAL, REVIEW};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub(crate) struct EarlierOutput {
    run_dir: PathBuf,
    /// The main one comes first.
    files: Vec<PathBuf>,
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
        let mut opened = reopen_labels(&run_dir, None)
            .or_else(|_| reopen_labels(&run_dir, data))
            .context("choose another --to if it is about other images")?;
        let updated = update_file(&mut opened, UpdateWhen::Always);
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
        let table = LabelTable::new(&opened.inputs, &labelled, revisions.has_runner_up)?;
        let has_same_rows = opened.changes().is_empty()
            && revisions.has_rows(&opened.rows)
            && revisions.skipped == table.list_skipped();
        let lines = has_same_rows.then(|| table.to_objects());
        let files = list_files(path, opened.inputs.train().schema());
        Ok(Some(Self {
            saved: read_times(&run_dir, &files),
            run_dir,
            files,
            lines,
            data: opened.run.config.data.clone(),
        }))
    }

    /// Whether it is what writing `table` would give, with `links` or copies in class folders.
    pub fn is_up_to_date(&self, table: &LabelTable, data: &DataSection, links: bool) -> bool {
        let has_same_lines = self.lines.as_ref().is_some_and(|lines| *lines == table.to_objects());
        let offers_same_answers = self.data.choices == data.choices && self.data.schema == data.schema;
        let mut images = list_entries(&self.files[0]).flat_map(|class| list_entries(&class));
        let has_images = images.all(|image| image.is_symlink() == links && image.exists());
        let is_complete = has_images && self.files.iter().all(|file| file.exists());
        has_same_lines && offers_same_answers && is_complete && Path::new(file_of(&self.data.train)).exists()
    }

    /// The new labels lack any correction that was made while the voters answered.
    pub fn check_unchanged(&self) -> anyhow::Result<()> {
        ensure!(
            self.saved == read_times(&self.run_dir, &self.files) && !has_been_sorted(&self.files[0]),
            "{} was corrected while the voters answered; repeat the command",
            shell::path(&self.files[0])
        );
        Ok(())
    }

    /// Makes room for what `write` writes, and comes back if that fails.
    pub fn replace<T>(&self, write: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let mut folders = (1..u32::MAX).map(|number| self.run_dir.join(format!("earlier-{number}")));
        let folder = folders.find(|folder| !folder.exists()).context("it has too many earlier outputs")?;
        fs::create_dir(&folder)?;
        notify(&format!(
            "warning: the earlier output is out of date, so it moves to {}, with any columns that you added",
            shell::path(&folder)
        ));
        let locate = |file: &Path| folder.join(file.file_name().unwrap_or_default());
        let moved = self.files.iter().filter(|file| file.exists()).try_for_each(|file| fs::rename(file, locate(file)));
        let written = moved.context("cannot move the earlier output").and_then(|()| write());
        if written.is_ok() {
            for file in &self.files {
                keep_access(&locate(file), file)?;
            }
        }
        if written.is_err() && !self.files[0].exists() {
            for file in self.files.iter().rev() {
                // A file that cannot come back stays in the folder that the warning names.
                let _ = fs::rename(locate(file), file);
            }
            let _ = fs::remove_dir(&folder);
        }
        written
    }
}

/// Gives a new file the permissions of the one that it replaces, if the file system has any.
fn keep_access(earlier: &Path, new: &Path) -> anyhow::Result<()> {
    if earlier.is_symlink() {
        let target = shell::path(&earlier.read_link()?);
        notify(&format!("warning: {} no longer links to {target}, which has the earlier labels", shell::path(new)));
    } else if let Ok(metadata) = earlier.metadata() {
        let _ = fs::set_permissions(new, metadata.permissions());
    }
    Ok(())
}

fn read_times(run_dir: &Path, files: &[PathBuf]) -> Vec<Option<SystemTime>> {
    files.iter().chain([&run_dir.join(JOURNAL)]).map(|file| read_time(file)).collect()
}

fn list_files(path: &Path, schema: Option<&Schema>) -> Vec<PathBuf> {
    let lists = schema.map(Schema::list_tables).unwrap_or_default();
    let beside = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("csv") => lists.iter().map(|list| list.locate_beside(path)).collect(),
        Some("json") => vec![path.with_extension("xml")],
        _ => Vec::new(),
    };
    [path.to_owned()].into_iter().chain(beside).collect()
}
