//! Tells whether a person has worked on class folders or Label Studio's tasks, whose changes no review reads.

use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_preflight::prepare::known::MODEL_LABELLED;
use quorum_preflight::prepare::labels_file::run_beside;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// In the run directory. Without it, the times of the output's files decide.
const FINGERPRINT: &str = "output.hash";
/// What Windows leaves in a folder that is only looked at. Other systems hide such files behind a dot.
const SYSTEM_FILES: [&str; 3] = ["Thumbs.db", "desktop.ini", "@eaDir"];

/// Has `write` make the `output`, and stores its fingerprint.
pub(crate) fn record(output: &Path, write: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let file = run_beside(output).join(FINGERPRINT);
    // After a kill, an earlier fingerprint would make the new output look edited.
    if file.exists() {
        fs::remove_file(&file)?;
    }
    write()?;
    if output.is_dir() || is_tasks(output) {
        quorum_core::durable::write(&file, hash_output(output).as_bytes())?;
    }
    Ok(())
}

/// For commands that take the labels of the run in `dir`.
pub(crate) fn warn_of_unread_work(dir: &Path) {
    let output = dir.with_extension("");
    if output.exists() && has_changed(&output) == Some(true) {
        notify(&format!(
            "warning: the changes in {0} are not read; to use them, repeat `quorum label` with --known-labels {0} and \
             another --to",
            shell::path(&output)
        ));
    }
}

pub(super) fn has_been_sorted(root: &Path) -> bool {
    // The list of labels is written last.
    let written = read_time(&root.join(MODEL_LABELLED));
    let is_newer = |folder: PathBuf| folder.is_dir() && read_time(&folder) > written;
    root.is_dir() && has_changed(root).unwrap_or_else(|| list_entries(root).chain([root.to_owned()]).any(is_newer))
}

pub(super) fn has_edited_tasks(path: &Path) -> bool {
    // The form is written last.
    let written = read_time(&path.with_extension("xml"));
    is_tasks(path) && has_changed(path).unwrap_or_else(|| written.is_some() && read_time(path) > written)
}

fn is_tasks(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("json"))
}

fn has_changed(output: &Path) -> Option<bool> {
    let stored = fs::read_to_string(run_beside(output).join(FINGERPRINT)).ok()?;
    Some(stored != hash_output(output))
}

/// Hashes the bytes of a file, or the names and sizes of the images in class folders.
fn hash_output(output: &Path) -> String {
    if !output.is_dir() {
        return blake3::hash(&fs::read(output).unwrap_or_default()).to_string();
    }
    let mut entries = Vec::from_iter(list_entries(output).flat_map(|class| list_entries(&class).chain([class])));
    entries.sort();
    let mut hasher = blake3::Hasher::new();
    for entry in entries {
        let size = entry.symlink_metadata().ok().filter(fs::Metadata::is_file).map_or(0, |file| file.len());
        hasher.update(entry.strip_prefix(output).unwrap_or(&entry).as_os_str().as_encoded_bytes());
        hasher.update(&size.to_be_bytes());
    }
    hasher.finalize().to_string()
}

pub(super) fn read_time(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|file| file.modified()).ok()
}

/// What a person sees in a folder.
pub(super) fn list_entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|entry| !is_hidden(&entry.file_name().to_string_lossy())).map(|entry| entry.path())
}

fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || SYSTEM_FILES.contains(&name)
}
