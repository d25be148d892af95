//! Errors that concern a whole file. A single bad record is not an error: it is skipped (`SkippedRow`).

use quorum_core::text::count;
use std::path::PathBuf;

/// Why a data set could not be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("data set {path}: not found; {hint}")]
    Missing { path: PathBuf, hint: String },
    #[error("data.schema (--schema): {reason}")]
    Schema { reason: String },
    #[error("{reason}")]
    FieldLabels { reason: String },
    #[error("data set {path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error(
        "data set {path}: not a readable parquet file ({reason}); was it downloaded completely, or is it a Git LFS \
         pointer?"
    )]
    NotParquet { path: PathBuf, reason: String },
    #[error(
        "data set {path}: column `{column}` is compressed with {codec}, which this build cannot read; write it again \
         with zstd, snappy, gzip or none"
    )]
    Codec { path: PathBuf, column: String, codec: String },
    #[error("data set {path}: {what}; {hint}")]
    UnknownKind { path: PathBuf, what: String, hint: String },
    #[error(
        "data set {path}: is one JSON object, but a list of objects or one object per line is needed; if it \
         holds such a list, save that alone"
    )]
    OneObject { path: PathBuf },
    #[error("data set {path}: column `{column}` appears twice in the first row; rename one")]
    TwoColumns { path: PathBuf, column: String },
    #[error(
        "data set {path}: files of different columns: {first}; {second}; name one, as in {path}#{example}, or give \
         each a directory of its own"
    )]
    DifferentColumns {
        path: PathBuf,
        /// The name and the columns of one of them.
        first: String,
        second: String,
        example: String,
    },
    #[error(
        "data set {path}: {}, but no questions: pass --question \"…\" (or set data.template) to ask the same about \
         all of them, or put a metadata.csv (header file_name,question, then one row per image) into the directory",
        count(*.images as u64, "image")
    )]
    NoQuestions { path: PathBuf, images: usize },
    #[error("data set {path}: there is no split `{split}`; there are: {available}")]
    NoSplit { path: PathBuf, split: String, available: String },
    #[error("data set {path}: holds several splits ({available}); name one after a `#`, as in {path}#{example}{rest}")]
    SeveralSplits { path: PathBuf, available: String, example: String, rest: &'static str },
    #[error(
        "data set {path}: files {missing} of {total} of `{name}` are missing; download the data set again, or name \
         the files one by one"
    )]
    MissingFiles { path: PathBuf, name: String, missing: String, total: usize },
    #[error("data set {path}: holds several subsets ({available}); give the directory of one, as in {path}/SUBSET")]
    SeveralSubsets { path: PathBuf, available: String },
    #[error("data set {path}: {missing}; the file has: {available}; {hint}")]
    MissingColumn {
        path: PathBuf,
        /// Every column that is not there, with what it is for.
        missing: String,
        available: String,
        hint: String,
        /// Whether the question's column is missing, and is the last of those that are.
        is_question_last: bool,
    },
    #[error("data.template: {reason}")]
    Template { reason: String },
    #[error("data.template shows column `{column}`, which is the {role}: the model would see it")]
    TemplateTells { column: String, role: &'static str },
    #[error("data set {path}: no usable row among {}; the first reason: {first}", count(*.rows, "row"))]
    NoRecords { path: PathBuf, rows: u64, first: String },
    #[error("labels {path}, line {line}: {reason}")]
    Label { path: PathBuf, line: usize, reason: String },
    #[error("labels {path}: {reason}; give the labels as a table with the columns `row` and `answer`")]
    UnclearLabels { path: PathBuf, reason: String },
    #[error("writing {path}: {reason}")]
    Write { path: PathBuf, reason: String },
    #[error("data set {path}: cannot be read as {format}: {reason}")]
    Format { path: PathBuf, format: &'static str, reason: String },
    #[error("{path} has changed or vanished since the data set was opened ({reason}); put it back as it was")]
    Changed { path: PathBuf, reason: String },
    #[error("{reason}")]
    Unrenderable { reason: String },
    #[error("data set {path}: there is no subset `{subset}`; there are: {available}")]
    NoSubset { path: PathBuf, subset: String, available: String },
    #[error(
        "data set {path}: several columns hold images; set data.image_column to one of them, to \"{columns}\" for \
         all, or to \"none\" for text only"
    )]
    SeveralImageColumns { path: PathBuf, columns: String },
    #[error(
        "data set {path}: --question (data.template) asks about images, but no row has one; set data.image_column to \
         the column with their names, and data.image_root to their folder"
    )]
    NoImages { path: PathBuf },
    #[error("data set {path}: both {first} and {second} hold images that it names; set data.image_root to one of them")]
    SeveralImageFolders { path: PathBuf, first: String, second: String },
    #[error(
        "data set {path}: holds COCO annotations, not questions; give the folder of its images, and --question \"…\""
    )]
    Coco { path: PathBuf },
    #[error("data set {path}: {reason}")]
    Classes { path: PathBuf, reason: String },
    #[error("data.pages (--pages): {reason}")]
    Pages { reason: String },
}

/// The candidate with the smallest edit distance to `requested`, if it is near enough to be a likely misspelling.
pub(crate) fn nearest<'a>(requested: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let requested = requested.to_lowercase();
    candidates
        .into_iter()
        .map(|c| (distance(&requested, &c.to_lowercase()), c))
        .min_by_key(|(d, _)| *d)
        .filter(|(d, c)| *d <= (requested.len().max(c.len()) / 2).max(1))
        .map(|(_, c)| c.to_string())
}

/// Levenshtein distance in characters.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, ca) in a.chars().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        for (cell, cb) in row.iter_mut().skip(1).zip(&b) {
            let here = (diagonal + usize::from(ca != *cb)).min(*cell + 1).min(left + 1);
            diagonal = *cell;
            *cell = here;
            left = here;
        }
        if let Some(first) = row.first_mut() {
            *first = i + 1;
        }
    }
    row.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distances_are_levenshtein() {
        for (a, b, d) in
            [("kitten", "sitting", 3), ("", "abc", 3), ("abc", "", 3), ("abc", "abc", 0), ("flaw", "lawn", 2)]
        {
            assert_eq!(distance(a, b), d, "{a} {b}");
        }
    }

    #[test]
    fn only_a_likely_misspelling_is_offered() {
        assert_eq!(nearest("probelm", ["id", "problem", "answer"]), Some("problem".into()));
        assert_eq!(nearest("images", ["id", "text", "label"]), None);
    }
}
