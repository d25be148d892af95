//! How `data.rules` 1 to 3 read and compare values: they keep the digits that they find, and drop the rest. Only the
//! runs that began under those rules use this, so it never changes. Pure.

mod date;
mod number;

use super::kinds::plain_text;
use super::read::{WrittenCell, mark_ambiguous};
use super::{ABSENT, FieldKind, FieldQuestion, NO, SchemaField, YES};
use date::{Order, find_date};
use number::{disambiguate, find_number};
use quorum_core::spelling::names::natural;
use serde_json::Value;
use std::collections::HashSet;

const ABSENT_WORDS: [&str; 12] = [
    ABSENT,
    "none",
    "nan",
    "n/a",
    "<na>",
    "-",
    "absent",
    "not available",
    "not visible",
    "not shown",
    "not given",
    "not specified",
];
const YES_WORDS: [&str; 8] = [YES, "true", "y", "1", "1.0", "wahr", "vrai", "verdadero"];
const NO_WORDS: [&str; 8] = [NO, "false", "n", "0", "0.0", "falsch", "faux", "falso"];
/// A column has a format if this share of its unambiguous values shows it. The rest may be misread.
const CLEAR_SHARE: f64 = 0.8;
/// Short years come first if the last numbers take this many times as many values as the first ones.
const MORE_DAYS_THAN_YEARS: usize = 4;

/// How the numbers and dates of a column are written, as far as those that can be read in only one way show it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LenientFormat {
    decimal: LenientEvidence<char>,
    order: LenientEvidence<Order>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum LenientEvidence<T> {
    #[default]
    None,
    Mixed,
    For(T),
}

impl<T: Copy + PartialEq> LenientEvidence<T> {
    fn weigh(shown: &[T], candidates: &[T]) -> Self {
        let count = |candidate: &T| shown.iter().filter(|one| *one == candidate).count() as f64;
        match candidates.iter().find(|candidate| count(candidate) >= CLEAR_SHARE * shown.len() as f64) {
            _ if shown.is_empty() => Self::None,
            Some(leader) => Self::For(*leader),
            None => Self::Mixed,
        }
    }

    fn or(self, other: Self) -> Self {
        if self == Self::None { other } else { self }
    }
}

impl LenientFormat {
    /// The format of the tables that Quorum writes.
    pub const OWN: Self = Self { decimal: LenientEvidence::For('.'), order: LenientEvidence::None };

    /// The format of each source. One whose own cells show none is taken to write as the others do.
    pub fn infer_each(field: &SchemaField, columns: &[Vec<Option<WrittenCell>>]) -> Vec<Self> {
        let shared = Self::infer(field, columns.iter().flatten().flatten().map(|cell| cell.text));
        let infer =
            |column: &Vec<Option<WrittenCell>>| Self::infer(field, column.iter().flatten().map(|cell| cell.text));
        columns.iter().map(|column| infer(column).or(shared)).collect()
    }

    fn infer<'a>(field: &SchemaField, texts: impl IntoIterator<Item = &'a str>) -> Self {
        match field.kind {
            FieldKind::Number | FieldKind::Integer => {
                Self { decimal: infer_decimal(texts), order: LenientEvidence::None }
            }
            FieldKind::Date => Self { decimal: LenientEvidence::None, order: infer_order(texts) },
            _ => Self::default(),
        }
    }

    /// This format, with `other` for what its values show nothing about.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self { decimal: self.decimal.or(other.decimal), order: self.order.or(other.order) }
    }

    fn read_number(self, text: &str, is_integer: bool) -> Option<String> {
        let written = find_number(text)?;
        let fits = |number: &String| !is_integer || number.parse::<i64>().is_ok();
        if let LenientEvidence::For(decimal) = self.decimal
            && let Some(number) = written.read(decimal)
        {
            return Some(number).filter(fits);
        }
        match ['.', ','].map(|decimal| written.read(decimal).filter(fits)) {
            [Some(a), Some(b)] if a != b => Some(mark_ambiguous(text)),
            [a, b] => a.or(b),
        }
    }

    fn read_date(self, text: &str) -> Option<String> {
        let written = find_date(text)?;
        if let LenientEvidence::For(order) = self.order
            && let Some(date) = written.read(order)
        {
            return Some(date);
        }
        let readings: HashSet<String> = written.possible_orders().iter().filter_map(|&o| written.read(o)).collect();
        if readings.len() > 1 { Some(mark_ambiguous(text)) } else { readings.into_iter().next() }
    }
}

fn infer_decimal<'a>(texts: impl IntoIterator<Item = &'a str>) -> LenientEvidence<char> {
    let shown =
        texts.into_iter().filter_map(find_number).filter_map(|number| match ['.', ','].map(|d| number.read(d)) {
            [Some(_), None] => Some('.'),
            [None, Some(_)] => Some(','),
            _ => None,
        });
    LenientEvidence::weigh(&Vec::from_iter(shown), &['.', ','])
}

fn infer_order<'a>(texts: impl IntoIterator<Item = &'a str>) -> LenientEvidence<Order> {
    let dates = Vec::from_iter(texts.into_iter().filter_map(find_date));
    // In `18/12/25` the year may come first. Then the first numbers take few values, and the last ones many.
    let short = Vec::from_iter(dates.iter().filter_map(|date| date.short_ends()));
    let [firsts, lasts] = [0, 1].map(|end| HashSet::<u32>::from_iter(short.iter().map(|ends| ends[end])).len());
    let are_days = short.iter().all(|[_, last]| (1..=31).contains(last));
    if 2 * short.len() > dates.len() && are_days && lasts >= MORE_DAYS_THAN_YEARS * firsts.max(2) {
        return LenientEvidence::For(Order::YearMonthDay);
    }
    let shown = Vec::from_iter(dates.iter().filter_map(|date| date.shown_order()));
    LenientEvidence::weigh(&shown, &[Order::DayMonthYear, Order::MonthDayYear, Order::YearMonthDay])
}

/// What two readings of a text must share to be the same: all but case, spaces and punctuation. Marks within a number
/// count, and so do signs such as those of `A+` and `A-`.
pub(super) fn text_key(text: &str) -> String {
    let chars = Vec::from_iter(text.to_lowercase().chars().filter(|c| !c.is_whitespace()));
    let counts = |&at: &usize| match chars[at] {
        c if c.is_alphanumeric() || "+#%@".contains(c) => true,
        '-' if at + 1 == chars.len() => true,
        _ => at > 0 && chars[at - 1].is_numeric() && chars.get(at + 1).is_some_and(|next| next.is_numeric()),
    };
    (0..chars.len()).filter(counts).map(|at| chars[at]).collect()
}

/// As `#DIV/0!`, `#N/A` and `Err:502`, some of which hold a number.
fn is_spreadsheet_error(text: &str) -> bool {
    text.starts_with('#') && text.ends_with(['!', '?']) || text == "#N/A" || text.starts_with("Err:")
}

/// The listed name that a text gives, in any case and with spaces for underscores.
fn find_listed<'a>(names: &'a [String], text: &str) -> Option<&'a String> {
    let fold = |name: &str| natural(name.trim().trim_end_matches('.')).to_lowercase();
    let is_same_number = |name: &&String| text.parse::<f64>().is_ok_and(|number| name.parse() == Ok(number));
    let exact = names.iter().find(|name| *name == text);
    exact.or_else(|| names.iter().find(|name| fold(name) == fold(text))).or_else(|| names.iter().find(is_same_number))
}

pub(super) fn read(question: &FieldQuestion, text: &str, format: LenientFormat) -> Option<String> {
    let text = text.trim();
    let lower = text.trim_end_matches('.').to_lowercase();
    if question.is_enumeration()
        && let Some(name) = find_listed(question.field.behaviour.choices(), text)
    {
        return Some(name.clone());
    }
    if ABSENT_WORDS.contains(&lower.as_str()) {
        return Some(question.absent_label().to_owned());
    }
    match question.field.kind {
        _ if is_spreadsheet_error(text) => None,
        FieldKind::Text => text.contains(char::is_alphanumeric).then(|| text.to_owned()),
        FieldKind::Number => format.read_number(text, false),
        FieldKind::Integer => format.read_number(text, true),
        FieldKind::Date => format.read_date(text),
        FieldKind::DateTime | FieldKind::Time | FieldKind::Enumeration(_) => None,
        _ if YES_WORDS.contains(&lower.as_str()) => Some(YES.to_owned()),
        _ => NO_WORDS.contains(&lower.as_str()).then(|| NO.to_owned()),
    }
}

pub(super) fn split(field: &SchemaField, value: &Value) -> Result<Vec<String>, String> {
    let FieldKind::Tags(tags) = &field.kind else {
        return match value {
            Value::Array(_) | Value::Object(_) => Err(format!("`{value:.80}` is not {}", field.describe_type())),
            Value::Number(number) if matches!(field.kind, FieldKind::Number | FieldKind::Integer) => {
                Ok(vec![disambiguate(number.to_string())])
            }
            _ => Ok(vec![plain_text(value)]),
        };
    };
    let given = match value {
        Value::Null => return Ok(vec![ABSENT.to_owned(); tags.len()]),
        Value::Array(items) => items.iter().map(plain_text).collect(),
        _ => split_tags(&plain_text(value), tags),
    };
    let mut present = HashSet::new();
    for text in &given {
        let unknown = || format!("`{text:.80}` is none of the tags {}", Value::from(tags.clone()));
        present.insert(find_listed(tags, text).ok_or_else(unknown)?);
    }
    Ok(tags.iter().map(|tag| if present.contains(tag) { YES } else { NO }.to_owned()).collect())
}

/// The tags in a cell such as `["a", "b"]`, `['a', 'b']` or `a; b`.
fn split_tags(text: &str, tags: &[String]) -> Vec<String> {
    if let Ok(listed) = serde_json::from_str(text) {
        return listed;
    }
    if find_listed(tags, text).is_some() {
        return vec![text.to_owned()];
    }
    let parts = text.trim().trim_start_matches('[').trim_end_matches(']').split([',', ';', '|']);
    let parts = parts.map(|part| part.trim().trim_matches(['\'', '"']));
    let is_tag = |part: &&str| !part.is_empty() && !ABSENT_WORDS.contains(&part.to_lowercase().as_str());
    parts.filter(is_tag).map(str::to_owned).collect()
}
