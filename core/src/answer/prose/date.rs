//! Dates, telephone numbers and other groups of digits that only look like arithmetic. All input is in lower case.

use super::Form;
use crate::answer::pattern::{group, pattern};
use regex::Regex;

const MONTHS: &str = "january february march april may june july august september october november december";
const DAY: &str = r"(?:the )?(?<d>\d{1,2})(?:st|nd|rd|th)?";
const MONTH: &str = r"(?<m>[a-z]{3,9})\.?";

/// The number of a month, from its digits, name or abbreviation.
pub(super) fn month(word: &str) -> Option<usize> {
    let named = |name: &str| name == word || ((word.len() == 3 || word == "sept") && name.starts_with(word));
    word.parse().ok().or_else(|| Some(MONTHS.split(' ').position(named)? + 1)).filter(|m| (1..=12).contains(m))
}

pub(super) fn date(text: &str) -> Option<Form> {
    let text = text.strip_prefix("on ").or_else(|| text.strip_prefix("in ")).unwrap_or(text);
    let layouts = [
        pattern!(format!(r"^{MONTH}(?: ?{DAY})?(?:(?:, ?|[ -]| of )(?<y>\d{{4}}))?$")),
        pattern!(format!(r"^{DAY}(?: of |[ /-])?{MONTH}(?:(?:, ?|[ /-])?(?<y>\d{{4}}))?$")),
        pattern!(format!(r"^(?<y>\d{{4}})[ -]{MONTH}(?:[ -]{DAY})?$")),
        pattern!(r"^(?<y>[12]\d{3}) ?[-/.] ?(?<m>\d{1,2}) ?[-/.] ?(?<d>\d{1,2})$"),
        pattern!(r"^(?:(?<y>\d{4}) ?年 ?)?(?<m>\d{1,2}) ?月(?: ?(?<d>\d{1,2}) ?[日号])?$"),
        pattern!(r"^(?<m>\d\d)/(?<y>19\d\d|20[1-9]\d|200[1-9])$"),
    ];
    let read = |layout: &Regex| {
        let found = layout.captures(text)?;
        key(group(&found, "y"), group(&found, "m"), group(&found, "d"))
    };
    layouts.into_iter().find_map(read).or_else(|| year_last(text)).or_else(|| quarter(text))
}

fn key(year: &str, name: &str, day: &str) -> Option<Form> {
    Some(Form::Key(format!("date:{year}-{}-{}", month(name)?, day.trim_start_matches('0'))))
}

/// Parses a date that ends in its year. `3/4/1998` could be in March or April, so it equals neither date.
fn year_last(text: &str) -> Option<Form> {
    let layout = pattern!(r"^(\d{1,2})([-/.])(\d{1,2})([-/.])(\d{4}|\d\d)$");
    let text = pattern!(r"^(\d+) ([-/]) (\d+) ([-/]) ([12]\d{3})$").replace(text, "$1$2$3$4$5");
    let (_, [a, mark, b, again, year]) = layout.captures(&text)?.extract();
    let first: u8 = a.parse().ok()?;
    let second: u8 = b.parse().ok()?;
    match year.len() {
        _ if mark != again => None,
        4 if first > 12 || first == second => key(year, b, a),
        4 if second > 12 => key(year, a, b),
        _ => Some(Form::Key(format!("date:{first}/{second}/{year}"))),
    }
}

fn quarter(text: &str) -> Option<Form> {
    let layouts = [
        pattern!(r"^q(?<q>[1-4])(?:,? | of |[-/])(?<y>\d{4})$"),
        pattern!(r"^(?<y>\d{4})[ /-]?q(?<q>[1-4])$"),
        pattern!(r"^(?:the )?(?<q>[a-z\d]+) quarter,? (?:of )?(?<y>\d{4})$"),
    ];
    let found = layouts.iter().find_map(|layout| layout.captures(text))?;
    let quarter = found["q"].parse().ok().or_else(|| super::count::rank(&found["q"]))?;
    Some(Form::Key(format!("date:{}-q{quarter}", &found["y"])))
}

/// Recognises a telephone number, which is compared by its digits.
pub(super) fn telephone(text: &str) -> Option<Form> {
    let layout = pattern!(
        r"(?x)^(?: (?:1[\ .-]?)? (?:\(\d{3}\)[\ -]?|\d{3}(?:[\ ./-]|\ -\ )) \d{3,4}(?:[\ .-]|\ -\ )\d{4}
        | (?:\+\d{1,3}[\ -](?:\(\d{1,4}\)\ ?)?|\(0\d{1,4}\)\ ?|0\d{1,4}[\ -]) (?:\d{1,5}[\ -]){0,4}\d{2,11}
        | \d{3}[\ -]0\d{3} | 0\d{8,12} )$"
    );
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let form = if digits.starts_with('0') { Form::Key(format!("tel:{digits}")) } else { Form::spelling(&digits) };
    (digits.len() >= if text.starts_with('0') { 9 } else { 7 } && layout.is_match(text)).then_some(form)
}

/// Finds dates and telephone numbers within a text.
pub(in crate::answer) fn digit_groups() -> &'static Regex {
    pattern!(r"\b(?:\d{3,}(?:-\d+){2,}|(?:\d+-){2,}\d{4,}|\d{1,4}/\d{1,2}/\d{2,4})\b|\(\d{2,4}\) ?\d{3,4}-\d{4}")
}

/// Recognises text that must not be evaluated: serial numbers, seasons (`2017/18`), and longer text that contains a
/// date.
pub(super) fn uncomputed(text: &str) -> Option<Form> {
    if let Some((_, [year, last, next])) = pattern!(r"^((?:19|20)(\d\d))/(\d\d)$").captures(text).map(|c| c.extract())
        && (last.parse::<u8>().ok()? + 1) % 100 == next.parse::<u8>().ok()?
    {
        return Some(Form::spelling(format!("{year}-{next}")));
    }
    let serial = pattern!(r"^(?:(?:[a-z]{2,}[ -])?\d+(?:-\d+){2,}|0\d/\d+|\d+/0\d)$").is_match(text);
    (serial || (digit_groups().is_match(text) && !text.contains('='))).then(|| Form::literal(text))
}
