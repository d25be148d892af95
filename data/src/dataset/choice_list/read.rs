//! Opens the file or folder of a list of answers, and chooses its parser.

use super::{ChoiceList, FORMAT, decorated, lines, structured};
use crate::dataset::class_folders::{class_folders, without_unsorted};
use crate::dataset::formats::workbook_as_csv;
use crate::dataset::kinds::{Kind, kind_of};
use crate::dataset::split_names::separate_split;
use crate::error::DataError;
use quorum_core::encoding::read_text;
use std::path::Path;

/// A larger file is not a list of answers.
const MAX_BYTES: u64 = 1 << 20;

/// The answers of [`ChoiceList::read`].
///
/// # Errors
/// Why the file is no such list, without its path.
pub fn read_choices(path: &Path) -> Result<Vec<Vec<String>>, String> {
    ChoiceList::read(path).map(|list| list.answers)
}

impl ChoiceList {
    /// Reads a file, a folder or `FOLDER#SPLIT`.
    ///
    /// # Errors
    /// Why it is no such list, without its path.
    pub fn read(path: &Path) -> Result<Self, String> {
        if let Some(names) = folder_names(path) {
            let list = Self::from_names(without_unsorted(names));
            let few = || format!("the folder has fewer than two class sub-folders; {FORMAT}");
            return Some(list).filter(|list| list.answers.len() > 1).ok_or_else(few);
        }
        let text = text(path)?;
        let extension = extension(path);
        let list = match structured::read(&text, &extension) {
            Some(list) => list?,
            None => lines::read(&decorated::keep_names(&text)?, &extension)?,
        };
        if list.answers.len() < 2 {
            return Err(format!("it lists fewer than two answers; {FORMAT}"));
        }
        Ok(decorated::name_scenes(list))
    }

    /// Reads the file or folder of this name or, if there is none, answers that are separated by commas.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn from_argument(argument: &str) -> Result<Self, String> {
        let path = Path::new(argument);
        // A mistyped path with a comma in it must not turn into two answers.
        let is_path = path.exists()
            || folder_names(path).is_some()
            || ["/", "./", "../", "~/"].iter().any(|start| argument.starts_with(start))
            || ["txt", "csv", "tsv", "json", "yaml", "yml", "names"].contains(&extension(path).as_str());
        if is_path || !argument.contains(',') {
            return Self::read(path);
        }
        let names = lines::filled(lines::cells(argument)?.concat());
        if names.len() < 2 {
            return Err(
                "it lists fewer than two answers; write them as apple,pear, in quotes if there is a space".into()
            );
        }
        Ok(Self { answers: names.into_iter().map(|name| vec![name]).collect(), ids: Vec::new() })
    }
}

/// The class folders, if the path is a folder or `FOLDER#SPLIT`.
fn folder_names(path: &Path) -> Option<Vec<String>> {
    let (folder, split) = separate_split(path);
    folder.is_dir().then(|| Vec::from_iter(class_folders(folder, split)))
}

/// The extension that says how to read the file's [`text`], in lower case.
fn extension(path: &Path) -> String {
    match kind_of(path) {
        Some(Kind::Sheet) => "csv".to_owned(),
        _ => path.extension().unwrap_or_default().to_string_lossy().to_lowercase(),
    }
}

fn text(path: &Path) -> Result<String, String> {
    let why = |error| match error {
        DataError::Io { source, .. } => source.to_string(),
        DataError::Format { reason, .. } => reason,
        other => other.to_string(),
    };
    let size = std::fs::metadata(path).map_err(|e| format!("{e}; {FORMAT}"))?.len();
    if !path.is_file() {
        return Err(format!("it is not a regular file; {FORMAT}"));
    }
    if size > MAX_BYTES {
        return Err(format!("it has {size} bytes, and a list may have 1 MiB; {FORMAT}"));
    }
    if kind_of(path) == Some(Kind::Sheet) {
        return workbook_as_csv(path).map_err(why);
    }
    let text = read_text(path).map_err(|error| format!("{error}; {FORMAT}"))?;
    if text.contains(|c: char| c.is_control() && !c.is_whitespace()) {
        return Err(format!("it is not text; {FORMAT}"));
    }
    Ok(text)
}
