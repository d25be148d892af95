//! The files of an output that is written anew. They move into the run directory, and the new ones take over what a
//! person has added to them.

use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::schema::Schema;
use quorum_preflight::prepare::labels_file::{WrittenFile, carry_own_parts};
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) struct EarlierFiles {
    pub run_dir: PathBuf,
    /// The main one comes first.
    pub files: Vec<PathBuf>,
    schema: Option<Schema>,
}

impl EarlierFiles {
    /// `schema` is the one that the output at `path` was written with.
    pub fn new(path: &Path, run_dir: &Path, schema: Option<&Schema>) -> Self {
        Self { run_dir: run_dir.into(), files: list_files(path, schema), schema: schema.cloned() }
    }

    /// Makes room for what `write` writes with this `schema`, and comes back if that fails. `warn` is told if a
    /// person's additions stay behind.
    pub fn replace<T>(
        &self,
        schema: Option<&Schema>,
        write: impl FnOnce() -> anyhow::Result<T>,
        warn: impl FnOnce(&str),
    ) -> anyhow::Result<T> {
        let mut folders = (1..u32::MAX).map(|number| self.run_dir.join(format!("earlier-{number}")));
        let folder = folders.find(|folder| !folder.exists()).context("it has too many earlier outputs")?;
        fs::create_dir(&folder)?;
        notify(&format!("the earlier output is out of date, so it moves to {}", shell::path(&folder)));
        let locate = |file: &Path| folder.join(file.file_name().unwrap_or_default());
        let moved = self.files.iter().filter(|file| file.exists()).try_for_each(|file| fs::rename(file, locate(file)));
        let written = moved.context("cannot move the earlier output").and_then(|()| write());
        if written.is_ok() {
            self.carry_additions(&locate(&self.files[0]), schema, warn);
            for file in &self.files {
                keep_access(&locate(file), file)?;
            }
        }
        if written.is_err() && !self.files[0].exists() {
            for file in self.files.iter().rev() {
                // A file that cannot come back stays in the folder that the note names.
                let _ = fs::rename(locate(file), file);
            }
            let _ = fs::remove_dir(&folder);
        }
        written
    }

    fn carry_additions(&self, moved: &Path, schema: Option<&Schema>, warn: impl FnOnce(&str)) {
        let path = &self.files[0];
        let is_table = path.is_file() && path.extension().is_some_and(|format| !format.eq_ignore_ascii_case("json"));
        let earlier = WrittenFile { path: moved, schema: self.schema.clone() };
        if is_table && let Err(error) = carry_own_parts(earlier, WrittenFile { path, schema: schema.cloned() }) {
            warn(&format!(
                "warning: the columns and sheets that you added are only in {}: {error}",
                shell::path(moved)
            ));
        }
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

pub(crate) fn list_files(path: &Path, schema: Option<&Schema>) -> Vec<PathBuf> {
    let lists = schema.map(Schema::list_tables).unwrap_or_default();
    let beside = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("csv") => lists.iter().map(|list| list.locate_beside(path)).collect(),
        Some("json") => vec![path.with_extension("xml")],
        _ => Vec::new(),
    };
    [path.to_owned()].into_iter().chain(beside).collect()
}
