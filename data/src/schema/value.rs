//! Turns what a voter or a person wrote for a field into its canonical label. Pure.

use super::date::{Order, find_date};
use super::number::find_number;
use super::{ABSENT, FieldKind, FieldQuestion, NO, SchemaField, YES};
use quorum_core::spelling::names::natural;
use std::collections::HashSet;

/// Ends the label of a number or date that can be read in two ways. It votes apart from both readings.
const AMBIGUOUS: &str = " (ambiguous)";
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
pub struct ColumnFormat {
    decimal: Evidence<char>,
    order: Evidence<Order>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Evidence<T> {
    #[default]
    None,
    Mixed,
    For(T),
}

impl<T: Copy + PartialEq> Evidence<T> {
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

impl ColumnFormat {
    /// The format of the tables that Quorum writes.
    pub const OWN: Self = Self { decimal: Evidence::For('.'), order: Evidence::None };

    /// What these values of a field show.
    pub fn infer<'a>(field: &SchemaField, texts: impl IntoIterator<Item = &'a str>) -> Self {
        match field.kind {
            FieldKind::Number | FieldKind::Integer => Self { decimal: infer_decimal(texts), order: Evidence::None },
            FieldKind::Date => Self { decimal: Evidence::None, order: infer_order(texts) },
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
        if let Evidence::For(decimal) = self.decimal
            && let Some(number) = written.read(decimal)
        {
            return Some(number).filter(fits);
        }
        match ['.', ','].map(|decimal| written.read(decimal).filter(fits)) {
            [Some(a), Some(b)] if a != b => Some(mark_ambiguous(text)),
            [a, b] => a.or(b),
        }
    }

    pub(super) fn read_date(self, text: &str) -> Option<String> {
        let written = find_date(text)?;
        if let Evidence::For(order) = self.order
            && let Some(date) = written.read(order)
        {
            return Some(date);
        }
        let readings: HashSet<String> = written.possible_orders().iter().filter_map(|&o| written.read(o)).collect();
        if readings.len() > 1 { Some(mark_ambiguous(text)) } else { readings.into_iter().next() }
    }
}

fn infer_decimal<'a>(texts: impl IntoIterator<Item = &'a str>) -> Evidence<char> {
    let shown =
        texts.into_iter().filter_map(find_number).filter_map(|number| match ['.', ','].map(|d| number.read(d)) {
            [Some(_), None] => Some('.'),
            [None, Some(_)] => Some(','),
            _ => None,
        });
    Evidence::weigh(&Vec::from_iter(shown), &['.', ','])
}

fn infer_order<'a>(texts: impl IntoIterator<Item = &'a str>) -> Evidence<Order> {
    let dates = Vec::from_iter(texts.into_iter().filter_map(find_date));
    // In `18/12/25` the year may come first. Then the first numbers take few values, and the last ones many.
    let short = Vec::from_iter(dates.iter().filter_map(|date| date.short_ends()));
    let [firsts, lasts] = [0, 1].map(|end| HashSet::<u32>::from_iter(short.iter().map(|ends| ends[end])).len());
    let are_days = short.iter().all(|[_, last]| (1..=31).contains(last));
    if 2 * short.len() > dates.len() && are_days && lasts >= MORE_DAYS_THAN_YEARS * firsts.max(2) {
        return Evidence::For(Order::YearMonthDay);
    }
    let shown = Vec::from_iter(dates.iter().filter_map(|date| date.shown_order()));
    Evidence::weigh(&shown, &[Order::DayMonthYear, Order::MonthDayYear, Order::YearMonthDay])
}

fn mark_ambiguous(text: &str) -> String {
    format!("{}{AMBIGUOUS}", text.trim_end_matches(AMBIGUOUS))
}

/// Whether a label is a number or date that can be read in two ways, and so has no value.
pub fn is_ambiguous(label: &str) -> bool {
    label.ends_with(AMBIGUOUS)
}

/// What two readings of a text must share to be the same: all but case, spaces and punctuation. Marks within a number
/// count, and so do signs such as those of `A+` and `A-`.
pub fn text_key(text: &str) -> String {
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
pub(super) fn find_listed<'a>(names: &'a [String], text: &str) -> Option<&'a String> {
    let fold = |name: &str| natural(name.trim().trim_end_matches('.')).to_lowercase();
    let is_same_number = |name: &&String| text.parse::<f64>().is_ok_and(|number| name.parse() == Ok(number));
    let exact = names.iter().find(|name| *name == text);
    exact.or_else(|| names.iter().find(|name| fold(name) == fold(text))).or_else(|| names.iter().find(is_same_number))
}

impl FieldQuestion {
    /// The canonical label that a text gives: a listed name, `yes` or `no`, a number with a decimal point, an ISO date,
    /// the text itself, or [`ABSENT`]. `None` if it is no value of the field's type.
    pub fn read(&self, text: &str, format: ColumnFormat) -> Option<String> {
        let text = text.trim();
        let lower = text.trim_end_matches('.').to_lowercase();
        if self.is_enumeration()
            && let Some(name) = find_listed(self.field.behaviour.choices(), text)
        {
            return Some(name.clone());
        }
        if ABSENT_WORDS.contains(&lower.as_str()) {
            return Some(if self.tag.is_some() { NO } else { ABSENT }.to_owned());
        }
        match self.field.kind {
            _ if is_spreadsheet_error(text) => None,
            FieldKind::Text => text.contains(char::is_alphanumeric).then(|| text.to_owned()),
            FieldKind::Number => format.read_number(text, false),
            FieldKind::Integer => format.read_number(text, true),
            FieldKind::Date => format.read_date(text),
            FieldKind::Enumeration(_) => None,
            _ if YES_WORDS.contains(&lower.as_str()) => Some(YES.to_owned()),
            _ => NO_WORDS.contains(&lower.as_str()).then(|| NO.to_owned()),
        }
    }
}

/// The tags in a cell such as `["a", "b"]`, `['a', 'b']` or `a; b`.
pub(super) fn split_tags(text: &str, tags: &[String]) -> Vec<String> {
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
