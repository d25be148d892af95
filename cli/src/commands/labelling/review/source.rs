//! The run under review as it is on disk, where a spreadsheet or another `label` may change it at any time.

use crate::labelling::earlier_files::list_files;
use crate::labelling::update::{restore_missing_rows, take_up_edits, update_file};
use crate::runs::stored::reopen_labels;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::labelled_run::Reopened;
use quorum_preflight::prepare::labels_file::run_beside;
use quorum_store::ledger::SAMPLE_ONLY;
use quorum_store::rundir::CONFIG;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const MOST_FAULTS: usize = 10;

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
    /// Whether that file had corrections when it was last read, and whether it showed earlier ones.
    pub has_edits: bool,
    pub shows_decisions: bool,
    /// What the terminal has warned of about that file, as it was last read or written.
    pub warnings: Vec<String>,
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
            shows_decisions: false,
            warnings: Vec::new(),
        };
        Ok((run, opened))
    }

    fn read_stamps(&self) -> Vec<Option<FileStamp>> {
        self.watched.iter().map(|path| FileStamp::read(path)).collect()
    }

    /// Takes up what a person has changed in the labels' file. A fault in it only keeps the file from being updated.
    /// Returns whether the file is to get its ids.
    pub fn read_edits(&mut self, opened: &Reopened) -> bool {
        self.stamps = self.read_stamps();
        self.is_written = false;
        self.warnings.clear();
        let mut lacks_marks = false;
        let faults = match take_up_edits(opened) {
            Ok(Some((file, edits))) => {
                self.has_edits = !edits.labels.is_empty() || !edits.retracted.is_empty();
                self.shows_decisions = file.shows_decisions();
                self.keep_warnings(edits.notes);
                lacks_marks = file.lacks_marks() && edits.faults.is_empty();
                edits.faults
            }
            Ok(None) => Vec::new(),
            Err(error) => vec![format!("{error:#}")],
        };
        let unlisted = faults.len().saturating_sub(MOST_FAULTS);
        let more = (unlisted > 0).then(|| format!("{} cannot be read either", count(unlisted as u64, "more cell")));
        for fault in faults.into_iter().take(MOST_FAULTS).chain(more) {
            notify(&format!("warning: {fault}"));
            self.warnings.push(fault);
        }
        lacks_marks
    }

    pub fn keep_warnings(&mut self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            let warning = note.strip_prefix("warning: ").filter(|text| self.warnings.iter().all(|known| known != text));
            self.warnings.extend(warning.map(str::to_owned));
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
            let mut notes = update_file(&mut opened)?;
            notes.extend(restore_missing_rows(&mut opened, file)?);
            Ok(notes)
        });
        let notes =
            updated.with_context(|| format!("the decisions are saved, but {} is not updated", shell::path(file)))?;
        self.keep_warnings(notes);
        // Reading its own changes would drop those warnings. The next update reads the file in any case.
        self.stamps = self.read_stamps();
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
