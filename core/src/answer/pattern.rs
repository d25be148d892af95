//! Regular expressions that are compiled on first use.

use regex::{Captures, Regex};

/// The `&'static Regex` of a constant pattern.
macro_rules! pattern {
    ($source:expr) => {{
        static PATTERN: std::sync::LazyLock<regex::Regex> =
            std::sync::LazyLock::new(|| $crate::answer::pattern::compile($source));
        &*PATTERN
    }};
}
pub(crate) use pattern;

/// Compiles a pattern with ASCII-only `\d` and `\b`, so that a Latin word ends where Chinese text begins.
pub(crate) fn compile(source: impl AsRef<str>) -> Regex {
    // Replace escaped backslashes first, so that `\\degree` is not taken to contain `\d`.
    let source = source.as_ref().replace(r"\\", r"\x5c").replace(r"\d", "[0-9]").replace(r"\b", r"(?-u:\b)");
    Regex::new(&source).expect("patterns are constants")
}

/// A named group; empty if it took no part in the match.
pub(super) fn group<'t>(found: &Captures<'t>, name: &str) -> &'t str {
    found.name(name).map_or("", |group| group.as_str())
}

/// Whether the space-separated `list` contains `word`, ignoring ASCII case.
pub(super) fn listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|entry| entry.eq_ignore_ascii_case(word))
}
