//! Files of JSON lines that hold a person's decisions.
//! Each change replaces the whole file, so a kill leaves it as it was before or after.

use super::error::{RunDirError, io_error};
use super::files::replace_with;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs;
use std::io::{BufWriter, Write};
use std::path::Path;

/// Atomically and durably replaces a file with JSON lines.
pub fn write_lines(path: &Path, lines: impl IntoIterator<Item = impl Serialize>) -> Result<(), RunDirError> {
    let dir = path.parent().unwrap_or(path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    fs::create_dir_all(dir).map_err(io_error(dir, "make the folder"))?;
    replace_with(dir, &name, |file| {
        let mut out = BufWriter::new(file);
        for line in lines {
            serde_json::to_writer(&mut out, &line)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    })
}

/// Reads JSON lines. `what` describes the expected line in error messages.
pub fn read_lines<T: DeserializeOwned>(path: &Path, what: &str) -> Result<Vec<T>, RunDirError> {
    let text = fs::read_to_string(path).map_err(io_error(path, "read"))?;
    let lines = text.trim_start_matches('\u{feff}').lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let read = |(at, line): (usize, &str)| {
        let wrong = |source| RunDirError::Line { path: path.into(), line: at + 1, what: what.into(), source };
        serde_json::from_str(line).map_err(wrong)
    };
    lines.map(read).collect()
}
