//! Finds the objects in a reply that is JSON or nearly so. Pure.
//!
//! It takes what models write when no server enforces a schema: comments, trailing commas, raw line breaks, Python's
//! quotes and words, and values without quotes. Libraries for JSON5 lose repeated keys and the digits of long numbers,
//! and those that repair JSON also complete a reply that was cut off.

use crate::schema::read::pattern;
use serde_json::{Number, Value};

const DEEPEST: usize = 32;
/// A reply is searched no further after so many opening braces that began no object.
const MAX_FALSE_STARTS: usize = 64;
const NO_LIST: &str = "it is no whole list in JSON";
const ELLIPSIS: &str = "...";
/// A comment in a list that has one of these stands for items that the model did not write.
const SIGNS_OF_MORE: [&str; 11] =
    [ELLIPSIS, "…", "more", "remaining", "omitted", "continue", "rest of", "etc", "so on", "additional", "truncated"];

#[derive(Debug, Clone, PartialEq)]
pub(in crate::schema) enum Node {
    Null,
    Truth(bool),
    /// As it is written.
    Number(String),
    /// A word for an infinite number, without quotes.
    Infinity(String),
    Text(String),
    List(Vec<Node>),
    /// A list as it is written, if it is unclear where its items begin and end.
    UnclearList(String),
    /// A key may be there several times.
    Object(Vec<(String, Node)>),
    /// Stands for a nested field, if something else is where its object belongs.
    Misplaced,
}

impl Node {
    /// With `keeps_digits`, a number becomes the text that it is written as.
    pub fn to_value(&self, keeps_digits: bool) -> Value {
        match self {
            Self::Null | Self::Misplaced => Value::Null,
            Self::Truth(truth) => (*truth).into(),
            Self::Number(digits) if keeps_digits => crate::schema::restore_identifier(digits).unwrap_or(digits).into(),
            Self::Number(digits) => match digits.parse::<Number>() {
                // A whole number that is too long for an integer must not be rounded.
                Ok(number) if !number.is_f64() || digits.contains(['.', 'e', 'E']) => number.into(),
                _ => digits.as_str().into(),
            },
            Self::Text(text) | Self::Infinity(text) | Self::UnclearList(text) => text.as_str().into(),
            Self::List(items) => items.iter().map(|item| item.to_value(keeps_digits)).collect(),
            Self::Object(entries) => entries.iter().map(|(key, node)| (key, node.to_value(keeps_digits))).collect(),
        }
    }

    /// As JSON that keeps every digit and every repeated key.
    pub fn to_json_text(&self) -> String {
        let write_entry = |(key, node): &(String, Node)| format!("{}:{}", Value::from(&**key), node.to_json_text());
        match self {
            Self::Number(word) | Self::Infinity(word) | Self::UnclearList(word) => word.clone(),
            Self::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(Self::to_json_text)).join(",")),
            Self::Object(entries) => format!("{{{}}}", Vec::from_iter(entries.iter().map(write_entry)).join(",")),
            _ => self.to_value(false).to_string(),
        }
    }

    pub fn has_infinity(&self) -> bool {
        match self {
            Self::Infinity(_) => true,
            Self::List(items) => items.iter().any(Self::has_infinity),
            Self::Object(entries) => entries.iter().any(|(_, node)| node.has_infinity()),
            _ => false,
        }
    }

    /// Whether it stands for items that are left out.
    pub fn is_ellipsis(&self) -> bool {
        let Self::Text(text) = self else { return false };
        let Some(rest) = text.strip_prefix(ELLIPSIS).or(text.strip_prefix('…')) else { return false };
        let is_title = rest.starts_with(char::is_uppercase) && !has_sign_of_more(rest);
        !(is_title)
    }

    /// Becomes the object that it spells, if it is such a text.
    pub fn decode_object(&mut self) {
        let Self::Text(text) = self else { return };
        let mut parser = Parser::new(text);
        if let Some(object @ Self::Object(_)) = parser.read_value(DEEPEST)
            && parser.rest.trim().is_empty()
        {
            *self = object;
        }
    }
}

fn has_sign_of_more(text: &str) -> bool {
    let text = text.to_lowercase();
    let is_inside_word =
        |at: usize| text[..at].ends_with(char::is_alphabetic) && text[at..].starts_with(char::is_alphabetic);
    let mut places = SIGNS_OF_MORE.iter().flat_map(|sign| text.match_indices(sign));
    places.any(|(at, _)| !is_inside_word(at))
}

/// Whether a list of bare numbers shows that a comma between two digits may not part two items. `written` includes any
/// space before the list.
fn has_unclear_commas(written: &str) -> bool {
    let lines = written.lines().filter_map(|line| line.split(['/', '#']).next());
    let code = Vec::from_iter(lines).join("\n");
    let is_flat = !code.contains(['"', '\'', '“', '{']) && code.matches('[').count() == 1;
    let has = |pattern: &fancy_regex::Regex| pattern.is_match(&code).unwrap_or(false);
    if !is_flat || !has(pattern!(r"[0-9],[0-9]")) {
        return false;
    }
    let has_other_separators = has(pattern!(r",\s+[^\s\]]|[0-9]\s*\n\s*[0-9]"));
    let has_leading_zero = has(pattern!(r"[0-9],0[0-9]"));
    // Without any space, `[1,250.75]` is how programs write two numbers.
    let is_one_amount = has(pattern!(r"\[\s*-?[0-9]{1,3}(,[0-9]{3})+\.[0-9]{2}\s*\]"));
    has_other_separators || has_leading_zero || is_one_amount && code.contains(char::is_whitespace)
}

/// Whether a string begins with a Windows path that is no valid JSON, so that the `\t` of `C:\Users\tom` is no tab.
fn starts_bare_path(string: &str) -> bool {
    matches!(string.as_bytes(), [b'A'..=b'Z', b':', b'\\', first, ..] if !b"\"\\/bfnrtu".contains(first))
}

/// NumPy prints an array without commas, and a list's items with their types.
fn is_from_numpy(written: &str) -> bool {
    let printed = pattern!(r"^\s*\[\s*(np\.\w+\(|[-0-9.]+ +[-0-9.][-0-9.\s]*\])");
    printed.is_match(written).unwrap_or(false)
}

pub(in crate::schema) struct FoundList {
    pub items: Vec<Node>,
    /// Its key, if it is the only entry of an object.
    pub key: Option<String>,
}

/// The items of a text that is one whole list. It may be introduced, fenced, or the only entry of an object.
pub(in crate::schema) fn find_list(text: &str) -> Result<FoundList, &'static str> {
    let (before, rest) = text.split_at(text.find(['[', '{']).ok_or(NO_LIST)?);
    let mut parser = Parser::new(rest);
    let node = parser.read_value(DEEPEST).ok_or(NO_LIST)?;
    let before = before.trim().trim_end_matches("json");
    let is_introduced = before.is_empty() || before.ends_with([':', '`']);
    // Words after a list may say that it goes on.
    if !is_introduced || !parser.rest.chars().all(|c| c.is_whitespace() || "`.".contains(c)) {
        return Err(NO_LIST);
    }
    let mut key = None;
    let list = match node {
        Node::Object(mut entries) if entries.len() == 1 && !entries[0].0.starts_with("error") => {
            let (name, list) = entries.remove(0);
            key = Some(name);
            list
        }
        node => node,
    };
    match list {
        Node::List(items) => Ok(FoundList { items, key }),
        Node::UnclearList(_) => Err("it is unclear where its items end; write it as JSON"),
        _ => Err(NO_LIST),
    }
}

/// The outermost objects of a text. `None` if it also has one that is broken or cut off, which may be the real answer.
pub(super) fn find_objects(text: &str) -> Option<Vec<Node>> {
    let mut objects = Vec::new();
    let mut false_starts = 0;
    let mut rest = text;
    while let Some(start) = rest.find('{') {
        let mut parser = Parser::new(&rest[start..]);
        if let Some(object) = parser.read_value(DEEPEST) {
            objects.push(object);
            rest = parser.rest;
            continue;
        }
        rest = &rest[start + 1..];
        false_starts += 1;
        let mut parser = Parser::new(rest);
        let has_key = parser.read_key().is_some() && parser.take(':');
        let is_cut_off = !rest.contains('}') && rest.trim_start().starts_with(['"', '\'']);
        if has_key || is_cut_off || false_starts > MAX_FALSE_STARTS {
            return None;
        }
    }
    Some(objects)
}

struct Parser<'a> {
    rest: &'a str,
    /// The number of comments so far that have one of the [`SIGNS_OF_MORE`].
    omissions: usize,
}

impl<'a> Parser<'a> {
    fn new(rest: &'a str) -> Self {
        Self { rest, omissions: 0 }
    }

    fn skip_spaces_and_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start();
            let end = if self.rest.starts_with("//") || self.rest.starts_with("# ") {
                "\n"
            } else if self.rest.starts_with("/*") {
                "*/"
            } else {
                return;
            };
            let (comment, after) = self.rest.split_once(end).unwrap_or_default();
            if has_sign_of_more(comment) {
                self.omissions += 1;
            }
            self.rest = after;
        }
    }

    fn take(&mut self, mark: char) -> bool {
        self.skip_spaces_and_comments();
        self.rest.strip_prefix(mark).map(|rest| self.rest = rest).is_some()
    }

    fn read_value(&mut self, depth: usize) -> Option<Node> {
        let depth = depth.checked_sub(1)?;
        let start = self.rest;
        if self.take('{') {
            let read_entry = |parser: &mut Self| {
                let key = parser.read_key()?;
                let node = match parser.take(':').then(|| parser.read_value(depth))?? {
                    // A tool call has its object as a string.
                    Node::Text(text) if key == "arguments" && text.starts_with('{') => {
                        Parser::new(&text).read_value(depth).unwrap_or_else(|| Node::Text(text.clone()))
                    }
                    node => node,
                };
                Some((key, node))
            };
            return self.read_items('}', read_entry).map(Node::Object);
        }
        if self.take('[') {
            let items = self.read_list(depth)?;
            let written = &start[..start.len() - self.rest.len()];
            let is_unclear = items.len() > 1 && has_unclear_commas(written) || is_from_numpy(written);
            return Some(if is_unclear { Node::UnclearList(written.to_owned()) } else { Node::List(items) });
        }
        if self.rest.starts_with(['"', '\'', '“']) {
            self.read_string().map(Node::Text)
        } else {
            self.read_bare(true)
        }
    }

    fn read_list(&mut self, depth: usize) -> Option<Vec<Node>> {
        let read_item = |parser: &mut Self| {
            let start = parser.rest.trim_start();
            let words = ["-", "null", "None", "NaN", "Infinity", "inf,", "true", "false"];
            let is_json = words.iter().any(|word| start.starts_with(word));
            match is_json || start.starts_with(|c: char| c.is_ascii_digit()) {
                true => parser.read_bare(false),
                false => parser.read_value(depth),
            }
        };
        let omissions = self.omissions;
        let mut items = self.read_items(']', read_item)?;
        if self.omissions > omissions {
            items.push(Node::Text(ELLIPSIS.to_owned()));
        }
        Some(items)
    }

    /// A line break parts two items as a comma does.
    fn read_items<T>(&mut self, close: char, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.take(close) {
            items.push(read(self)?);
            let after_item = self.rest;
            let has_comma = self.take(',');
            let has_line_break = after_item[..after_item.len() - self.rest.len()].contains('\n');
            if !has_comma && !has_line_break && !self.rest.starts_with(close) {
                return None;
            }
        }
        Some(items)
    }

    fn read_key(&mut self) -> Option<String> {
        self.skip_spaces_and_comments();
        if self.rest.starts_with(['"', '\'', '“']) {
            return self.read_string();
        }
        let end = self.rest.find(|c: char| !c.is_alphanumeric() && c != '_')?;
        let (key, rest) = self.rest.split_at(end);
        self.rest = rest;
        key.starts_with(char::is_alphabetic).then(|| key.to_owned())
    }

    fn read_string(&mut self) -> Option<String> {
        let mut chars = self.rest.chars();
        let close = chars.next().map(|open| if open == '“' { '”' } else { open })?;
        let is_bare_path = starts_bare_path(chars.as_str());
        let mut json = String::from('"');
        loop {
            match chars.next()? {
                // As in 'Joe's Diner'.
                '\'' if chars.as_str().starts_with(char::is_alphabetic) => json.push('\''),
                c if c == close => break,
                '\\' => match chars.next()? {
                    '\'' => json.push('\''),
                    c if is_bare_path && c.is_alphabetic() => json.extend(['\\', '\\', c]),
                    // Markdown's escapes, which some models carry into JSON.
                    c @ ('_' | '$' | '*') => json.push(c),
                    c if "\"\\/bfnrtu".contains(c) => json.extend(['\\', c]),
                    c if c < ' ' => return None,
                    c => json.extend(['\\', '\\', c]),
                },
                '"' => json.push_str("\\\""),
                c if c < ' ' => json.push_str(&format!("\\u{:04x}", u32::from(c))),
                c => json.push(c),
            }
        }
        self.rest = chars.as_str();
        serde_json::from_str(&(json + "\"")).ok()
    }

    /// Reads a value without quotes. With `has_groups`, a comma before a digit belongs to it, as in `1,212.5`.
    fn read_bare(&mut self, has_groups: bool) -> Option<Node> {
        let rest = self.rest.trim_start();
        let ends_at = |&(at, c): &(usize, char)| match c {
            ',' => !(has_groups && rest[at + 1..].starts_with(|c: char| c.is_ascii_digit())),
            '/' => rest[at..].starts_with("//") && !rest[..at].ends_with(':') || rest[at..].starts_with("/*"),
            '#' => rest[at..].starts_with("# "),
            _ => "{}[]\"\n".contains(c),
        };
        let (end, _) = rest.char_indices().find(ends_at)?;
        let word = rest[..end].trim_end();
        self.rest = &rest[word.len()..];
        Some(match word {
            "" => return None,
            "null" | "None" | "NaN" | "undefined" => Node::Null,
            "true" | "True" => Node::Truth(true),
            "false" | "False" => Node::Truth(false),
            "Infinity" | "-Infinity" | "inf" | "-inf" => Node::Infinity(word.to_owned()),
            _ if word.parse::<Number>().is_ok() => Node::Number(word.to_owned()),
            _ => Node::Text(word.to_owned()),
        })
    }
}
