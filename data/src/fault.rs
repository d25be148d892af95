//! Why a record cannot be used, and the list of such records. Nothing here decides that.

use crate::skipped::Skipped;
use serde::Serialize;
use std::fmt;
use std::path::PathBuf;

/// How many skipped rows are stored with their details. All of them are counted.
pub const MAX_SKIPPED_ROWS_STORED: usize = 10_000;

/// Characters of a reason.
const MAX_REASON: usize = 600;

/// A reason against one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// What sort of reason, as the label `reason` of `quorum_data_records_rejected_total`.
    pub kind: &'static str,
    pub reason: String,
    /// What could be read of the row.
    pub row: Option<Box<Skipped>>,
}

impl Fault {
    /// The line is no JSON object, or the row of a table is cut off.
    pub const BAD_SYNTAX: &'static str = "bad_json";
    /// A cell holds the wrong sort of thing.
    pub const BAD_VALUE: &'static str = "bad_value";
    /// No question, no image.
    pub const MISSING_FIELD: &'static str = "missing_field";
    /// Placeholders and images do not match.
    pub const IMAGE_COUNT: &'static str = "image_count";
    /// An image file that cannot be read or may not be.
    pub const IMAGE_PATH: &'static str = "image_path";
    /// An image beyond a limit.
    pub const IMAGE_TOO_LARGE: &'static str = "image_too_large";
    /// An image that cannot be decoded.
    pub const IMAGE_DECODE: &'static str = "image_decode";
    /// Too much text.
    pub const TOO_LONG: &'static str = "too_long";
    /// Found unusable after reading, by [`crate::Dataset::skip_where`].
    pub const UNFIT: &'static str = "unfit";

    /// A fault whose reason is one line of bounded length, whatever it quotes.
    pub fn new(kind: &'static str, reason: impl Into<String>) -> Self {
        Self { kind, reason: shortened(&reason.into(), MAX_REASON), row: None }
    }

    pub(crate) fn about(self, row: Skipped) -> Self {
        Self { row: Some(Box::new(row)), ..self }
    }

    /// More bytes of text than `data.max_record_bytes`.
    pub(crate) fn too_long(max: u64) -> Self {
        Self::new(Self::TOO_LONG, format!("more text than data.max_record_bytes = {max}"))
    }
}

/// A record that cannot be used, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SkippedRow {
    pub file: PathBuf,
    /// The line of a text file on which the record begins, counted from 1 as editors do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// As [`crate::Record::row`].
    pub row: u64,
    /// Row of the file, counted from 0.
    pub row_in_file: u64,
    /// As [`Fault::kind`].
    pub kind: &'static str,
    pub reason: String,
}

impl fmt::Display for SkippedRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}, line {line}: {}", self.file.display(), self.reason),
            None => write!(f, "{}, row {}: {}", self.file.display(), self.row_in_file, self.reason),
        }
    }
}

/// The beginning of `text` and its length, if it has more than `max` characters; control characters are written out.
pub(crate) fn shortened(text: &str, max: usize) -> String {
    let clean = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    let shown: String = text.chars().take(max).map(clean).collect();
    match text.chars().nth(max) {
        None => shown,
        Some(_) => format!("{shown}… ({} characters)", text.chars().count()),
    }
}
