//! Reads the one date in a text, in each order of day, month and year that it allows. Pure.

use super::number::to_ascii;
use crate::schema::read::date::count_days;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// A year of two digits up to this is in the 2000s, as POSIX has it.
const LAST_SHORT_YEAR: u32 = 68;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    DayMonthYear,
    MonthDayYear,
    YearMonthDay,
}

#[derive(Clone, Copy)]
enum DatePart {
    Number { value: u32, digits: usize },
    Month(u32),
}

/// The three parts of a date as they are written.
pub(super) struct WrittenDate {
    parts: [DatePart; 3],
    /// Whether it is written as ISO 8601 has it, which says nothing about the dates around it.
    is_iso: bool,
}

/// The date in the text, if there is exactly one. Words and a time of day around it do no harm.
pub(super) fn find_date(text: &str) -> Option<WrittenDate> {
    let text = to_ascii(text).to_lowercase();
    let runs = split_runs(&text);
    let mut parts = Vec::new();
    for (at, run) in runs.iter().enumerate() {
        let is_number =
            |at: Option<usize>| at.and_then(|at| runs.get(at)).is_some_and(|run| run.parse::<u32>().is_ok());
        let follows_colon = at > 0 && runs[at - 1] == ":" && is_number(at.checked_sub(2));
        let precedes_colon = runs.get(at + 1) == Some(&":") && is_number(Some(at + 2));
        match run.parse::<u32>() {
            Ok(_) if follows_colon || precedes_colon => {}
            Ok(value) => parts.push(DatePart::Number { value, digits: run.len() }),
            Err(_) => parts.extend(find_month(run).map(DatePart::Month)),
        }
    }
    let number = |value: u32, digits| DatePart::Number { value, digits };
    let parts = match parts[..] {
        [a, b, c] => [a, b, c],
        [DatePart::Number { value, digits: 8 }]
            if (1900..2100).contains(&(value / 10_000)) && value / 100 % 100 <= 12 =>
        {
            [number(value / 10_000, 4), number(value / 100 % 100, 2), number(value % 100, 2)]
        }
        [DatePart::Number { value, digits: 8 }] => {
            [number(value / 1_000_000, 2), number(value / 10_000 % 100, 2), number(value % 10_000, 4)]
        }
        _ => return None,
    };
    let is_iso = matches!(parts[0], DatePart::Number { digits: 4, .. }) && !text.contains(['/', '.', '年']);
    Some(WrittenDate { parts, is_iso })
}

/// Splits a text into runs of digits, runs of letters and single other characters.
fn split_runs(text: &str) -> Vec<&str> {
    let mut runs = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let continues =
            |c: char| first.is_ascii_digit() && c.is_ascii_digit() || first.is_alphabetic() && c.is_alphabetic();
        let end = rest.find(|c| !continues(c)).unwrap_or(rest.len()).max(first.len_utf8());
        runs.push(&rest[..end]);
        rest = &rest[end..];
    }
    runs
}

fn find_month(word: &str) -> Option<u32> {
    let index = MONTHS.iter().position(|month| word.len() >= 3 && month.starts_with(word))?;
    Some(index as u32 + 1)
}

impl WrittenDate {
    /// The date in ISO form, if the parts make one in this order.
    pub fn read(&self, order: Order) -> Option<String> {
        let [a, b, c] = self.parts;
        let [year, month, day] = match order {
            Order::DayMonthYear => [c, b, a],
            Order::MonthDayYear => [c, a, b],
            Order::YearMonthDay => [a, b, c],
        };
        let year = match year {
            DatePart::Number { value: value @ 1000..=2999, digits: 4 } => value,
            DatePart::Number { value, digits: 2 } => value + if value <= LAST_SHORT_YEAR { 2000 } else { 1900 },
            _ => return None,
        };
        let has_named_month = self.parts.iter().any(|part| matches!(part, DatePart::Month(_)));
        let month = match month {
            DatePart::Month(month) => month,
            DatePart::Number { value: value @ 1..=12, digits: 1..=2 } if !has_named_month => value,
            DatePart::Number { .. } => return None,
        };
        let DatePart::Number { value: day, digits: 1..=2 } = day else { return None };
        (1..=count_days(year, month)).contains(&day).then(|| format!("{year}-{month:02}-{day:02}"))
    }

    /// The orders in which it is a date. A short year is taken to come last, unless it cannot.
    pub fn possible_orders(&self) -> Vec<Order> {
        let mut orders = vec![Order::DayMonthYear, Order::MonthDayYear];
        orders.retain(|&order| self.read(order).is_some());
        if orders.is_empty() && self.read(Order::YearMonthDay).is_some() {
            orders.push(Order::YearMonthDay);
        }
        orders
    }

    /// The order that it shows its column to have, if any.
    pub fn shown_order(&self) -> Option<Order> {
        let is_numeric = self.parts.iter().all(|part| matches!(part, DatePart::Number { .. }));
        match self.possible_orders()[..] {
            [only] if is_numeric && !self.is_iso => Some(only),
            _ => None,
        }
    }

    /// Its first and last number, if either could be a year of two digits.
    pub fn short_ends(&self) -> Option<[u32; 2]> {
        match self.parts {
            [DatePart::Number { value: first, digits: 2 }, _, DatePart::Number { value: last, digits: 2 }] => {
                Some([first, last])
            }
            _ => None,
        }
    }
}
