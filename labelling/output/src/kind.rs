//! Recognises a command's earlier output by its content, whichever release wrote it.

use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::{Deserializer, Map, Value};
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

/// How much of a text is searched for its marks. A report's styles come before its mark.
const HEAD_BYTES: u64 = 1 << 20;
/// The first columns of `ledger export`. Releases add theirs after these.
const RESPONSE_COLUMNS: [&str; 9] =
    ["step", "slot", "sample", "row", "question", "answer", "votes", "outcome", "reward"];

/// An output that its command writes anew when it is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputKind {
    Evaluation,
    Report,
    Responses,
    SynthesisSources,
    SynthesisSummary,
    TableText,
    TableFigures,
    TableChart,
}

impl OutputKind {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Evaluation => "a result of `quorum eval`",
            Self::Report => "a page of `quorum report`",
            Self::Responses => "a table of `quorum ledger export`",
            Self::SynthesisSources | Self::SynthesisSummary => "an output of `quorum synthesize`",
            Self::TableText | Self::TableFigures | Self::TableChart => "an output of `quorum table`",
        }
    }

    /// Whether `file` is an output of this kind. One that cannot be read is not.
    pub(crate) fn matches(self, file: &Path) -> bool {
        let Ok(file) = File::open(file) else { return false };
        match self {
            Self::Evaluation => has_objects_with(file, &["row", "greedy", "correct", "samples", "vote"]),
            Self::Report => has_marks(file, "<!doctype html>", "<script>window.QUORUM_REPORT = "),
            Self::Responses => has_responses(file),
            Self::SynthesisSources => has_objects_with(file, &["id", "source_row", "mode"]),
            Self::SynthesisSummary => has_objects_with(file, &["written", "valid", "new", "answerable", "kept"]),
            Self::TableText => has_marks(file, "Greedy accuracy, % (points against", "| start model |"),
            Self::TableFigures => has_marks(file, "", "method,trained_on,test,figure,seeds,"),
            Self::TableChart => has_marks(file, "<svg ", "Greedy accuracy: points against the start model"),
        }
    }
}

/// Whether the file has only JSON objects, each with all of the `keys`.
fn has_objects_with(file: File, keys: &[&str]) -> bool {
    let mut objects = Deserializer::from_reader(BufReader::new(file)).into_iter::<Map<String, Value>>();
    objects.all(|object| object.is_ok_and(|object| keys.iter().all(|key| object.contains_key(*key))))
}

fn has_marks(file: File, start: &str, later: &str) -> bool {
    let mut head = Vec::new();
    let is_read = file.take(HEAD_BYTES).read_to_end(&mut head).is_ok();
    let text = String::from_utf8_lossy(&head);
    is_read && text.starts_with(start) && text.contains(later)
}

/// A table that another program has saved again is the user's own work.
fn has_responses(file: File) -> bool {
    let Ok(reader) = SerializedFileReader::new(file) else { return false };
    let metadata = reader.metadata().file_metadata();
    let names = metadata.schema_descr().columns().iter().map(|column| column.name());
    metadata.created_by() == Some("quorum") && names.take(RESPONSE_COLUMNS.len()).eq(RESPONSE_COLUMNS)
}
