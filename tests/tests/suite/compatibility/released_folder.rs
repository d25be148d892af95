//! A copy of a folder in which a release ran.

use crate::compatibility::fixtures;
use quorum_tests::{coordinator, copy_dir, repository};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

pub struct ReleasedFolder(tempfile::TempDir);

impl ReleasedFolder {
    pub fn copy(release: &str, name: &str) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        copy_dir(&fixtures(release).join(name), folder.0.path());
        folder
    }

    /// A folder with the training run `run`, which began in `original` with the tiny model and its questions.
    pub fn copy_tiny_run(release: &str, name: &str, original: &str) -> Self {
        let folder = Self::copy(release, name);
        folder.link_model("tiny_digits/model", "model");
        folder.link_model("tiny_digits/questions.parquet", "questions.parquet");
        folder.relocate("run/config.resolved.toml", original);
        folder
    }

    pub fn link_model(&self, fixture: &str, name: &str) {
        std::os::unix::fs::symlink(repository().join("tests/fixtures").join(fixture), self.at(name)).unwrap();
    }

    /// Points a file at this folder, where it names the `original` one.
    pub fn relocate(&self, name: &str, original: &str) {
        self.replace(name, original, self.0.path().to_str().unwrap());
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    pub fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn replace(&self, name: &str, old: &str, new: &str) {
        let text = self.read(name);
        assert!(text.contains(old), "{text}");
        fs::write(self.at(name), text.replace(old, new)).unwrap();
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = coordinator(&Vec::from_iter(line.split_whitespace()));
        command.current_dir(self.0.path()).env("QUORUM_CACHE_DIR", self.at("cache"));
        command
    }

    /// The header and the rows.
    pub fn table(&self, name: &str) -> Vec<csv::StringRecord> {
        let reader = csv::ReaderBuilder::new().has_headers(false).from_path(self.at(name)).unwrap();
        reader.into_records().map(Result::unwrap).collect()
    }
}
