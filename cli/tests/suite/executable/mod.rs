//! The executable under test, and where its repository is.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

pub fn coordinator(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_coordinator")).args(args).env_remove("QUORUM_SET").output().unwrap()
}

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A copy of the bundled model, which the caller may break.
pub fn copy_model(to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(repository().join("assets/model")).unwrap().flatten() {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}
