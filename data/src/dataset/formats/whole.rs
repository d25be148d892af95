//! A JSON file that is one object, often a wrapper around a list of records.
//! If the list is all it holds, the list is read. Otherwise the error explains how to extract the list.

use super::encoding::TextFile;
use super::items::Items;
use super::nan;
use super::object::Keys;
use crate::dataset::chat::is_turn;
use crate::error::DataError;
use serde_json::Value;
use std::path::Path;

/// Larger files are not looked into.
const MAX: u64 = 64 << 20;
/// Longest first record that is looked into, bytes.
const FIRST: u64 = 4 << 20;
/// All keys that an image has, and a part of a message.
const OF_IMAGES: [&str; 3] = ["bytes", "path", "url"];
const OF_PARTS: [&str; 5] = ["type", "text", "image", "image_url", "url"];

/// Whether a file that begins with `start` is `{"data": [{…}, …]}`, whatever the key: one object that holds a list of
/// records and nothing else.
pub(super) fn wraps_a_list(text: &TextFile, start: &[u8]) -> std::io::Result<bool> {
    if !begins_as_one(start) {
        return Ok(false);
    }
    let mut items = Items::new(text.reader(0)?, FIRST);
    let Some((_, Some(first))) = items.next().transpose()? else { return Ok(false) };
    if !nan::read(Keys::All, &first).is_ok_and(|object| is_record(&Value::Object(object.0.into_iter().collect()))) {
        return Ok(false);
    }
    for item in items.by_ref() {
        item?;
    }
    items.ends_with(b'}')
}

/// `{ "key": [ {`.
fn begins_as_one(start: &[u8]) -> bool {
    let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start);
    let Some(key) = after(text, b'{').and_then(|text| after(text, b'"')) else { return false };
    // A key with a bracket would be taken for the list's.
    let end = key.iter().position(|b| matches!(b, b'"' | b'\\' | b'['));
    let behind =
        end.and_then(|end| key.get(end..)).and_then(|text| after(text, b'"')).and_then(|text| after(text, b':'));
    behind.and_then(|text| after(text, b'[')).and_then(|text| after(text, b'{')).is_some()
}

/// What follows `mark`, if the text begins with it.
fn after(text: &[u8], mark: u8) -> Option<&[u8]> {
    text.trim_ascii_start().split_first().filter(|(first, _)| **first == mark).map(|(_, rest)| rest)
}

/// An object that is no turn of a conversation and no image.
fn is_record(value: &Value) -> bool {
    let Some(object) = value.as_object() else { return false };
    let within = |keys: &[&str]| object.keys().all(|key| keys.contains(&key.as_str()));
    let part = object.contains_key("type") && within(&OF_PARTS);
    !within(&OF_IMAGES) && !part && !is_turn(&value.clone().into())
}

/// Refuses a file that is one JSON object over several lines; any other is let through.
///
/// # Errors
/// With the command that makes JSON lines of it.
pub(super) fn refuse(path: &Path) -> Result<(), DataError> {
    match object(path)? {
        Some(object) => Err(one_object(path, &inside(&object).unwrap_or_else(|| ".".into()))),
        None => Ok(()),
    }
}

/// Refuses a file that is one JSON object, be it on one line, that holds the records somewhere inside.
///
/// # Errors
/// As [`refuse`].
pub(super) fn refuse_holder(path: &Path) -> Result<(), DataError> {
    match object(path)?.as_ref().and_then(inside) {
        Some(filter) => Err(one_object(path, &filter)),
        None => Ok(()),
    }
}

fn one_object(path: &Path, filter: &str) -> DataError {
    DataError::OneObject { path: path.to_path_buf(), filter: crate::dataset::name::quoted(filter) }
}

/// The object that a small file is.
fn object(path: &Path) -> Result<Option<serde_json::Map<String, Value>>, DataError> {
    let small = std::fs::metadata(path).is_ok_and(|m| m.len() <= MAX);
    let text = if small { std::fs::read(path).map_err(|e| DataError::io(path, e))? } else { return Ok(None) };
    Ok(match serde_json::from_slice(&text) {
        Ok(Value::Object(object)) => Some(object),
        _ => None,
    })
}

/// What takes the records out of an object, if it holds any.
fn inside(object: &serde_json::Map<String, Value>) -> Option<String> {
    let records = |v: &Value| v.as_array().is_some_and(|list| list.first().is_some_and(is_record));
    match object.iter().find(|(_, v)| records(v)) {
        Some((key, _)) => Some(format!(".[{}][]", Value::from(key.as_str()))),
        None => {
            (object.len() > 1 && object.values().all(is_record)).then(|| "to_entries[] | {id: .key} + .value".into())
        }
    }
}
