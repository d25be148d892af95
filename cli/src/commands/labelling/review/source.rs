//! The run under review as it is on disk, where a spreadsheet or another `label` may change it at any time.

use crate::labelling::earlier_files::list_files;
use crate::labelling::update::{restore_missing_rows, take_up_edits, update_file};
use crate::runs::stored::reopen_labels;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_preflight::prepare::labelled_run::Reopened;
use quorum_preflight::prepare::labels_file::run_beside;
use quorum_store::ledger::SAMPLE_ONLY;
use quorum_store::rundir::CONFIG;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Changes whenever a file is saved.
#[derive(PartialEq)]
struct FileStamp {
    inode: u64,
    bytes: u64,
    changed_seconds: i64,
    changed_nanos: i64,
}

impl FileStamp {
    fn read(path: &Path) -> Option<Self> {
        let file = path.metadata().ok()?;
        Some(Self {
            inode: file.ino(),
            bytes: file.len(),
            changed_seconds: file.ctime(),
            changed_nanos: file.ctime_nsec(),
        })
    }
}

pub(super) struct RunOnDisk {
    pub dir: PathBuf,
    /// The value of `--data`, which says where the images have moved.
    data: Option<PathBuf>,
    /// Whether `label` made the run, rather than `train`.
    is_label_run: bool,
    /// The labels' file, if the run has one.
    file: Option<PathBuf>,
    /// That file and those of its lists.
    watched: Vec<PathBuf>,
    /// Their stamps just before they were last read.
    stamps: Vec<Option<FileStamp>>,
    /// Whether that file has all decisions.
    pub is_written: bool,
    /// Whether that file had corrections when it was last read.
    pub has_edits: bool,
}

impl RunOnDisk {
    pub fn open(dir: &Path, data: Option<&Path>) -> anyhow::Result<(Self, Reopened)> {
        let opened = reopen_labels(dir, data)?;
        let file = opened.run.labels_file();
        let run = Self {
            dir: dir.into(),
            data: data.map(Path::to_owned),
            is_label_run: opened.run.history.meta.contains_key(SAMPLE_ONLY),
            watched: file.iter().flat_map(|file| list_files(file, opened.inputs.train().schema())).collect(),
            file,
            stamps: Vec::new(),
            is_written: false,
            has_edits: false,
        };
        Ok((run, opened))
    }

    fn read_stamps(&self) -> Vec<Option<FileStamp>> {
        self.watched.iter().map(|path| FileStamp::read(path)).collect()
    }

    /// Takes up what a person has changed in the labels' file. A fault in it only keeps the file from being updated.
    pub fn read_edits(&mut self, opened: &Reopened) {
        self.stamps = self.read_stamps();
        self.is_written = false;
        match take_up_edits(opened) {
            Ok(found) => self.has_edits = found.is_some_and(|(_, edits)| !edits.labels.is_empty()),
            Err(error) => notify(&format!("warning: {error:#}")),
        }
    }

    /// As `read_edits`, if the file has been saved since. Returns whether it has.
    pub fn read_new_edits(&mut self) -> bool {
        let has_changed = self.stamps != self.read_stamps();
        if has_changed && let Ok(opened) = reopen_labels(&self.dir, self.data.as_deref()) {
            self.read_edits(&opened);
        }
        has_changed
    }

    /// Writes all decisions into the labels' file, if the run has one.
    pub fn write_labels(&mut self) -> anyhow::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let updated = reopen_labels(&self.dir, self.data.as_deref()).and_then(|mut opened| {
            update_file(&mut opened)?;
            restore_missing_rows(&mut opened, file)
        });
        updated.with_context(|| format!("the decisions are saved, but {} is not updated", shell::path(file)))?;
        self.is_written = true;
        Ok(())
    }

    /// The labels' file, once it has all decisions.
    pub fn written_file(&self) -> Option<String> {
        if self.is_written { self.file.as_deref().map(shell::path) } else { None }
    }

    /// How to use the decisions.
    pub fn describe_next_step(&self) -> String {
        let run = shell::path(&self.dir);
        match self.file.as_deref().map(shell::path) {
            Some(file) if self.is_written => {
                format!("to use your labels for other images or in training, give --known-labels {file}")
            }
            Some(file) => format!("to write the new labels into {file}, press Finish in: quorum review {file}"),
            None if self.is_label_run => {
                let config = shell::path(&self.dir.join(CONFIG));
                format!(
                    "write the new labels with: quorum label --config {config} --known-labels {run} --to {}",
                    find_free_name()
                )
            }
            None => format!(
                "to train on the new labels, repeat the run's command with --known-labels {run} and another run \
                 directory"
            ),
        }
    }
}

/// A name for an output that neither a file nor a run has.
fn find_free_name() -> String {
    let mut name = "reviewed.csv".to_owned();
    let mut number = 1;
    while Path::new(&name).exists() || run_beside(name.as_ref()).exists() {
        number += 1;
        name = format!("reviewed-{number}.csv");
    }
    name
}
