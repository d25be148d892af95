//! The places that `data.train`, `data.test` and `data.train_labels` name. A key holds one place, or a list as text.

use std::path::Path;

/// The keys whose values are such places.
pub(super) const KEYS: [&str; 3] = ["data.train", "data.test", "data.train_labels"];

/// The places in a key's value. A list may be written as in JSON or Python, or as Hydra's `[a,b]`.
pub fn split(value: &str) -> Vec<String> {
    let inner = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let Some(inner) = inner.filter(|_| !Path::new(value).exists()) else { return vec![value.to_owned()] };
    let unquoted = || inner.split(',').map(|place| place.trim().to_owned()).collect();
    crate::list_text::items(value).unwrap_or_else(unquoted)
}

/// The value that names these places.
pub fn join(mut places: Vec<String>) -> String {
    if places.len() > 1 { serde_json::json!(places).to_string() } else { places.pop().unwrap_or_default() }
}

/// The file or folder of a place, without any `#split`.
pub fn strip_split(place: &str) -> &Path {
    match place.rsplit_once('#') {
        Some((path, _)) if !Path::new(place).exists() => Path::new(path),
        _ => Path::new(place),
    }
}

/// The first place in a key's value that does not exist.
pub fn find_missing(value: &str) -> Option<String> {
    split(value).into_iter().find(|place| !place.is_empty() && !strip_split(place).exists())
}

/// Changes each place in a key's value.
pub fn edit(value: &mut String, change: impl FnMut(&mut String)) {
    let mut places = split(value);
    places.iter_mut().for_each(change);
    *value = join(places);
}

/// Rewrites EasyR1's `NAME@split` as `DIR#split` or `hf://NAME#split`.
pub(super) fn rewrite_split(place: &mut String) {
    let Some((name, split)) = place.rsplit_once('@') else { return };
    let is_word = !split.is_empty() && split.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'));
    // After `hf://`, an `@` begins a revision.
    if !is_word || place.contains("://") || Path::new(place).exists() {
        return;
    }
    if Path::new(name).is_file() {
        *place = name.to_owned();
    } else if is_hub_name(name) {
        *place = format!("hf://{name}#{split}");
    } else {
        *place = format!("{name}#{split}");
    }
}

/// Whether `name` has the form `OWNER/NAME`, and no local path begins so.
pub(super) fn is_hub_name(name: &str) -> bool {
    let Some((owner, repository)) = name.split_once('/') else { return false };
    let is_plain = |part: &str| {
        part.starts_with(char::is_alphanumeric) && part.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c))
    };
    is_plain(owner) && is_plain(repository) && !Path::new(owner).exists()
}

/// Replaces a leading `~/` with the home directory, unless the path exists as it is written. No shell has done that for
/// a path in a configuration file, or after `key=`.
pub fn expand_home(path: &str) -> String {
    match (path.strip_prefix("~/"), std::env::var("HOME")) {
        (Some(rest), Ok(home)) if !Path::new(path).exists() => format!("{home}/{rest}"),
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_in_each_spelling() {
        for list in [r#"["a b.jsonl", "c#test"]"#, "['a b.jsonl','c#test']", "[a b.jsonl, c#test]"] {
            assert_eq!(split(list), ["a b.jsonl", "c#test"]);
        }
        assert_eq!(split("[1] a.jsonl"), ["[1] a.jsonl"]);
        assert_eq!(split(&join(vec!["a,\"b".into(), "c".into()])), ["a,\"b", "c"]);
        assert_eq!(join(split("['a']")), "a");
    }

    #[test]
    fn a_split_may_follow_an_at_sign() {
        for (given, meant) in [
            ("src@train", "src#train"),
            ("src/gone@train", "src/gone#train"),
            ("Cargo.toml@train", "Cargo.toml"),
            ("someone/shapes@test", "hf://someone/shapes#test"),
            ("hf://someone/shapes@main", "hf://someone/shapes@main"),
            ("me@work/data.jsonl", "me@work/data.jsonl"),
        ] {
            let mut place = given.to_owned();
            rewrite_split(&mut place);
            assert_eq!(place, meant);
        }
    }
}
