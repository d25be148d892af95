//! What became of every file in a data folder: it was read, or left out for a named reason.

use super::name::quoted;
use quorum_core::text::count;
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

/// Why a file is not read. The reasons that most likely surprise the user come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeftOut {
    /// An image beside a table, which no usable row names.
    Unnamed,
    UnsupportedImage,
    BrokenLink,
    TooDeep,
    /// A folder that cannot be listed. It counts as one file.
    Unreadable,
    OtherSplit,
    /// A data file beside images, with no image column.
    Unrelated,
    OtherData,
    /// A file that a NAS or an operating system made, such as a thumbnail.
    System,
    Hidden,
    /// A link to a folder that is counted under another name, or not entered. It counts as one file.
    FolderLink,
    Other,
}

impl LeftOut {
    /// What such a file is called, and the rest of the reason.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Unnamed => ("image", " that no row names"),
            Self::UnsupportedImage => ("image", " with an unsupported format or extension"),
            Self::BrokenLink => ("broken link", ""),
            Self::TooDeep => ("file", " more than four folders deep"),
            Self::Unreadable => ("unreadable folder", ""),
            Self::OtherSplit => ("image", " of another split"),
            Self::Unrelated => ("data file", " without an image column"),
            Self::OtherData => ("data file", " of another split or format"),
            Self::System => ("thumbnail or system file", ""),
            Self::Hidden => ("hidden file", ""),
            Self::FolderLink => ("further link", " to a folder"),
            Self::Other => ("other file", ""),
        }
    }

    fn remedy(self) -> Option<&'static str> {
        match self {
            Self::UnsupportedImage => Some("use .png or .jpg"),
            _ => None,
        }
    }
}

/// The files below a data folder.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileCounts {
    /// Data files and images. An image counts even if its row is then skipped.
    pub read: u64,
    /// The number for each reason, and the first one's path within the folder.
    pub left_out: BTreeMap<LeftOut, (u64, PathBuf)>,
}

impl FileCounts {
    /// `read` files were selected. Each of the `rest` is left out, unless a row has `named` its real path.
    pub(super) fn new(root: &Path, read: usize, rest: &[(PathBuf, LeftOut)], named: &HashSet<PathBuf>) -> Self {
        let mut counts = Self { read: read as u64, ..Self::default() };
        for (path, reason) in rest {
            if !named.is_empty() && path.canonicalize().is_ok_and(|real| named.contains(&real)) {
                counts.read += 1;
            } else {
                let example = || (0, path.strip_prefix(root).unwrap_or(path).to_owned());
                counts.left_out.entry(*reason).or_insert_with(example).0 += 1;
            }
        }
        counts
    }

    pub fn total(&self) -> u64 {
        self.read + self.left_out.values().map(|(files, _)| files).sum::<u64>()
    }
}

impl std::fmt::Display for FileCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let reason = |(reason, (files, example)): (&LeftOut, &(u64, PathBuf))| {
            let (noun, why) = reason.words();
            let example = quoted(&example.to_string_lossy());
            let fix = reason.remedy().map(|remedy| format!("; {remedy}")).unwrap_or_default();
            format!("{}{why} ({}{example}{fix})", count(*files, noun), if *files > 1 { "such as " } else { "" })
        };
        let total = count(self.total(), "file");
        let reasons = Vec::from_iter(self.left_out.iter().map(reason));
        match reasons.is_empty() {
            true => write!(f, "{total} in the folder, none left out"),
            false => write!(f, "{total} in the folder, {} read; left out: {}", self.read, reasons.join(", ")),
        }
    }
}
