//! Finds the rows of the data that the lines of a voter's file, known labels or a sheet are about.
//!
//! A line goes by its strongest key: content, then the image's path, then id, question and row number. Weaker keys only
//! choose among the rows that it leaves. A line that fits no row, or different ones, costs that line alone.
//!
//! - `item`, `image_hash`: The image's content, even after a rename. Quorum writes these columns into its own files.
//! - `image`, `file_name`, `path` and the like: The path, also from another root, in another case, without its
//!   extension, or as Label Studio and Roboflow rename it.
//! - `id`, `question`, `row`: The data's value. A folder's row numbers shift when its files change.
//!
//! `may/1.jpg` is not `june/1.jpg`. Only if `june/` no longer exists is it taken for a renamed folder, with a warning.

mod file_column;
mod index;
mod keys;
mod paths;
mod resolve;
#[cfg(test)]
mod tests;

pub use file_column::{FoundKeys, find_keys};
pub(crate) use keys::is_key_column;
pub use keys::{ITEM_LETTERS, KEYS, RowKeys, item_as_letters, read_keys};

use quorum_cluster::foreign::printable;
use quorum_data::dataset::Field;
use quorum_data::{Dataset, Record};
use std::collections::BTreeSet;
use std::path::Path;

/// What tied a line to its row, strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Content,
    Path,
    Id,
    Question,
    FileName,
    Row,
}

impl Key {
    fn name(self) -> &'static str {
        match self {
            Self::Content => "content",
            Self::Path => "image",
            Self::Id => "id",
            Self::Question => "image and question",
            Self::FileName => "the image's file name",
            Self::Row => "row",
        }
    }
}

/// A line that is about no usable row.
#[derive(Debug)]
pub struct Stray {
    /// Its index among the lines.
    pub line: usize,
    /// What the line calls its row.
    pub name: String,
    /// Why it was kept from a row that it resembles, and what to do.
    pub reason: Option<String>,
}

/// Which lines are about which rows.
#[derive(Debug, Default)]
pub struct Matches<'a> {
    /// The records that have lines, in the data's order, each with the indices of its lines.
    pub rows: Vec<(&'a Record, Vec<usize>)>,
    pub strays: Vec<Stray>,
    keys: BTreeSet<Key>,
    /// Why the user should check a match that was made.
    doubt: Option<String>,
    /// What the data calls its first row.
    example: String,
}

/// Matches lines to rows. `file` is the table that has the lines, beside which their images may lie.
pub fn match_lines<'a>(lines: &[RowKeys], data: &'a Dataset, file: Option<&Path>) -> Matches<'a> {
    resolve::resolve(lines, &index::Index::new(data), file)
}

impl Matches<'_> {
    /// Says which keys were used.
    pub fn describe_keys(&self) -> String {
        format!("matched by {}", Vec::from_iter(self.keys.iter().map(|key| key.name())).join(", or else by "))
    }

    /// Warns of a doubtful match, and of the first line that was kept from a row that it resembles.
    pub fn warnings(&self) -> Vec<String> {
        self.doubt.iter().cloned().chain(self.first_reason()).map(|text| format!("warning: {text}")).collect()
    }

    fn first_reason(&self) -> Option<String> {
        self.strays
            .iter()
            .find_map(|stray| Some(format!("`{}` {}", printable(&stray.name, 200), stray.reason.as_ref()?)))
    }

    /// # Errors
    /// No line is about a row. The message shows a name from each side.
    pub fn require_any(self) -> Result<Self, String> {
        if !self.rows.is_empty() {
            return Ok(self);
        }
        let Some(first) = self.strays.first() else { return Err("it has no lines below its header".into()) };
        let reason = self.first_reason().unwrap_or_else(|| {
            format!(
                "it has names such as `{}`, and the data such as `{}`; write them as the data does",
                printable(&first.name, 200),
                printable(&self.example, 200)
            )
        });
        Err(format!("none of its lines is about a row of the data: {reason}"))
    }
}

/// The name of the key, and the records that have a line.
pub type Matched<'a, const N: usize> = (&'static str, Vec<(&'a Record, &'a [Field; N])>);

/// As [`match_lines`], for lines that have the fields of [`KEYS`] and then those of one answer.
///
/// # Errors
/// No line is about a row, or a row has lines with different answers.
pub fn matched<'a, const N: usize>(lines: &'a [[Field; N]], data: &'a Dataset) -> Result<Matched<'a, N>, String> {
    let keys = Vec::from_iter(lines.iter().map(|line| RowKeys::from_fields(line)));
    let matches = match_lines(&keys, data, None).require_any()?;
    let answer = |at: usize| lines[at].get(KEYS.len()..);
    let mut rows = Vec::new();
    for (record, own) in matches.rows {
        if own.iter().any(|&at| answer(at) != answer(own[0])) {
            return Err(format!("its answer to row {} is ambiguous; keep one line for it", record.row));
        }
        rows.push((record, &lines[own[0]]));
    }
    Ok((matches.keys.last().map_or("", |key| key.name()), rows))
}
