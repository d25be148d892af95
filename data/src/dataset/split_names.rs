//! The names of splits, and the `DIR#SPLIT` notation.

use std::path::Path;

/// Words in file and directory names that identify a split, each with the split's usual name.
const SPLIT_WORDS: [(&str, &str); 10] = [
    ("train", "train"),
    ("training", "train"),
    ("validation", "validation"),
    ("valid", "validation"),
    ("val", "validation"),
    ("dev", "validation"),
    ("test", "test"),
    ("testing", "test"),
    ("eval", "test"),
    ("evaluation", "test"),
];

/// The first word in `name` that identifies a split.
pub(super) fn split_word(name: &str) -> Option<&'static str> {
    let mut words = name.split(|c: char| !c.is_ascii_alphanumeric());
    words.find_map(|w| SPLIT_WORDS.iter().find(|(word, _)| w.eq_ignore_ascii_case(word)).map(|(word, _)| *word))
}

/// The usual name of a split, which may be any.
pub(super) fn usual(split: &str) -> &str {
    SPLIT_WORDS.iter().find(|(word, _)| split.eq_ignore_ascii_case(word)).map_or(split, |(_, usual)| usual)
}

/// Divides `DIR#SPLIT` into its parts. A path that exists is taken whole, even if it has a `#`.
pub(super) fn separate_split(path: &Path) -> (&Path, Option<&str>) {
    match path.to_str().and_then(|text| text.rsplit_once('#')) {
        Some((dir, split)) if !path.exists() => (Path::new(dir), Some(split)),
        _ => (path, None),
    }
}
