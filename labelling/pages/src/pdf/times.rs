//! Finds and compares the times of day in a form's values. Pure.

use std::iter::{repeat, zip};
use std::sync::LazyLock;

use regex::{Captures, Regex};

/// Matches `14:30`, `2:30:15 p.m.` and `9 am`.
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)[0-9]+(:[0-9]+)*\s*(?<half>[ap])[.\s]*m\b|[0-9]+(:[0-9]+)+").expect("the pattern is valid")
});

/// Only a full timestamp ends in a zone, because `08:00-12:00` is a range.
static ZONE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[0-9]T[0-9:.]+(?<zone>[+-][0-9:]+)$").expect("the pattern is valid"));

/// The hours since midnight, followed by the minutes and seconds if they are given.
struct Time(Vec<u64>);

impl Time {
    fn parse(found: &Captures) -> Self {
        let numbers = found[0].split(|c: char| !c.is_ascii_digit());
        let mut parts = Vec::from_iter(numbers.filter_map(|digits| digits.parse().ok()));
        if let Some(half) = found.name("half")
            && let Some(hour @ 1..=12) = parts.first_mut()
        {
            let start = if half.as_str().eq_ignore_ascii_case("p") { 12 } else { 0 };
            *hour = start + *hour % 12;
        }
        if parts.len() == 1 {
            // `9 am` is the full hour, and does not stand for 9:30.
            parts.push(0);
        }
        Self(parts)
    }

    /// A format may leave out the seconds, or show missing ones as zero.
    fn may_show(&self, stored: &Self) -> bool {
        let padded = stored.0.iter().chain(repeat(&0));
        zip(&self.0, padded).all(|(shown, stored)| shown == stored)
    }

    fn is_midnight(&self) -> bool {
        self.0.iter().all(|part| *part == 0)
    }
}

fn list_times(text: &str) -> Vec<Time> {
    // PDF's own dates have no separators.
    if let Some(date) = text.strip_prefix("D:") {
        let digits = date.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
        let parts = (8..14).step_by(2).map_while(|at| digits.get(at..at + 2)?.parse().ok());
        return vec![Time(parts.collect())];
    }
    TIME.captures_iter(text).map(|found| Time::parse(&found)).collect()
}

/// A format may leave out the time or its zone, and may show a date without a time as midnight.
pub(super) fn may_share_times(shown: &str, value: &str) -> bool {
    let zone = ZONE.captures(value).and_then(|found| found.name("zone")).map_or("", |zone| zone.as_str());
    let shown_times = list_times(shown.strip_suffix(zone).unwrap_or(shown));
    let stored_times = list_times(value.strip_suffix(zone).unwrap_or(value));
    if shown_times.is_empty() || stored_times.is_empty() {
        return shown_times.iter().all(Time::is_midnight);
    }
    shown_times.len() == stored_times.len()
        && zip(&shown_times, &stored_times).all(|(shown, stored)| shown.may_show(stored))
}

pub(super) fn has_time(text: &str) -> bool {
    !list_times(text).is_empty()
}

pub(super) fn strip_times(text: &str) -> String {
    TIME.replace_all(text, " ").into_owned()
}
