//! Finds where a JSON file has its records: one on each line, in a list, or in the only list of an object.

use super::nan;
use super::object::Keys;
use super::text_file::TextFile;
use crate::dataset::chat::is_turn;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, Read};
use std::ops::Range;

/// All keys that an image has, and a part of a message.
const OF_IMAGES: [&str; 3] = ["bytes", "path", "url"];
const OF_PARTS: [&str; 5] = ["type", "text", "image", "image_url", "url"];

pub(super) enum JsonLayout {
    Lines,
    List(Vec<ListItem>),
    /// One object with something else than just a list of records. It may be the only line of a file of lines.
    Object {
        has_records: bool,
        is_one_line: bool,
    },
}

/// Where an item of a list is.
#[derive(Clone)]
pub(super) struct ListItem {
    /// Counted from 1.
    pub line: u64,
    pub range: Range<u64>,
}

/// Reads the first value of the file, without holding it.
///
/// # Errors
/// The file cannot be read, or it begins a list and is not valid JSON.
pub(super) fn find_layout(text: &TextFile) -> Result<JsonLayout, serde_json::Error> {
    let mut reader = text.reader(0).map_err(serde_json::Error::io)?;
    let start = reader.fill_buf().map_err(serde_json::Error::io)?.trim_ascii_start();
    let is_object = start.starts_with(b"{");
    let is_list = start.starts_with(b"[") && matches!(start[1..].trim_ascii_start().first(), Some(b'{' | b']'));

    let position = ReadPosition::default();
    let mut parser = serde_json::Deserializer::from_reader(Tracked { reader, position: &position, is_in_word: false });
    let found = Finder { text, position: &position }.deserialize(&mut parser);
    match found.and_then(|layout| parser.end().map(|()| layout)) {
        Ok(layout) if is_list || is_object => Ok(layout),
        Err(error) if is_list => Err(error),
        _ => Ok(JsonLayout::Lines),
    }
}

/// How far the parser has read.
#[derive(Default)]
struct ReadPosition {
    offset: Cell<u64>,
    line_breaks: Cell<u64>,
}

/// Counts what the parser reads, which is one byte at a time. Python's `NaN` and `Infinity` become numbers of the same
/// length. So do such words in strings, whose content plays no part here.
struct Tracked<'a, R> {
    reader: R,
    position: &'a ReadPosition,
    is_in_word: bool,
}

impl<R: Read> Read for Tracked<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        for byte in &mut buffer[..length] {
            self.position.line_breaks.update(|breaks| breaks + u64::from(*byte == b'\n'));
            self.is_in_word = matches!(byte, b'N' | b'I') || self.is_in_word && byte.is_ascii_alphabetic();
            if self.is_in_word {
                *byte = b'1';
            }
        }
        self.position.offset.update(|offset| offset + length as u64);
        Ok(length)
    }
}

/// Locates one item of a list.
struct Locator<'a>(&'a ReadPosition);

impl<'de> DeserializeSeed<'de> for Locator<'_> {
    type Value = ListItem;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<ListItem, D::Error> {
        // The parser has seen the item's first byte.
        let start = self.0.offset.get() - 1;
        let line = self.0.line_breaks.get() + 1;
        parser.deserialize_ignored_any(IgnoredAny)?;
        Ok(ListItem { line, range: start..self.0.offset.get() })
    }
}

/// Finds the layout of a value. It is `Lines` for one that is neither a list nor an object.
#[derive(Clone, Copy)]
struct Finder<'a> {
    text: &'a TextFile,
    position: &'a ReadPosition,
}

impl Finder<'_> {
    /// Whether an item is an object, and no turn of a conversation and no image.
    fn is_record(&self, item: &ListItem) -> bool {
        let Ok(bytes) = self.text.read_range(&item.range) else { return false };
        let Ok(object) = nan::read(Keys::All, &bytes) else { return false };
        let has_only = |keys: &[&str]| object.0.keys().all(|key| keys.contains(&key.as_str()));
        let is_part = object.0.contains_key("type") && has_only(&OF_PARTS);
        !has_only(&OF_IMAGES) && !is_part && !is_turn(&Value::Object(object.0).into())
    }
}

impl<'de> DeserializeSeed<'de> for Finder<'_> {
    type Value = JsonLayout;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<JsonLayout, D::Error> {
        parser.deserialize_any(self)
    }
}

/// Implements the visits of plain values.
macro_rules! ignore_values {
    ($($visit:ident($($kind:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $kind)?) -> Result<JsonLayout, E> {
            Ok(JsonLayout::Lines)
        })*
    };
}

impl<'de> Visitor<'de> for Finder<'_> {
    type Value = JsonLayout;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    ignore_values!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<JsonLayout, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Locator(self.position))? {
            items.push(item);
        }
        Ok(JsonLayout::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<JsonLayout, A::Error> {
        let first_line = self.position.line_breaks.get();
        let mut keys = 0;
        let mut objects = 0;
        let mut records = None;
        while object.next_key::<IgnoredAny>()?.is_some() {
            keys += 1;
            match object.next_value_seed(self)? {
                JsonLayout::List(items) if items.first().is_some_and(|first| self.is_record(first)) => {
                    records.get_or_insert(items);
                }
                JsonLayout::Object { .. } => objects += 1,
                _ => {}
            }
        }
        let is_keyed_by_id = keys > 1 && objects == keys;
        Ok(match records {
            Some(items) if keys == 1 => JsonLayout::List(items),
            _ => JsonLayout::Object {
                has_records: records.is_some() || is_keyed_by_id,
                is_one_line: self.position.line_breaks.get() == first_line,
            },
        })
    }
}
