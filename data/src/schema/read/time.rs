//! Reads a time of day, alone or in a date's text. Pure.

use super::chars::{is_in, list_words, normalize, runs_together};
use super::pattern;
use fancy_regex::Captures;

const PLAIN_WORDS: &str = "AT ON UM UHR TIME DATE ZEIT HORA MON TUE WED THU FRI SAT SUN JAN FEB MAR APR MAY JUN JUL AUG \
                           SEP OCT NOV DEC";
/// Words that may move an hour into the second half of the day.
const LATE_WORDS: &str = "pm afternoon evening night tonight midnight nachmittag nachmittags abend abends nacht nachts \
                          soir midi nuit tarde noche noite pomeriggio sera notte middags avonds вечера вечером ночи \
                          sore malam chieu م مساء शाम रात 午後 下午 晚 夜 夕方 오후 저녁 밤";

/// A text, parted at its time of day.
pub(super) struct Timed {
    /// The text with a space in place of the time.
    pub rest: String,
    /// As `T10:30:00`, with any fraction and offset. `None` if the text has no time, or an impossible one.
    pub time: Option<String>,
    /// The words between the time and the next number.
    pub next_words: Vec<String>,
}

impl Timed {
    /// Whether a word anywhere in the text names a zone, or a half of the day that the time is not in.
    pub fn has_distant_qualifier(&self) -> bool {
        let zone =
            pattern!(r"\b([ECMP][SD]T|CES?T|MES?Z|[BIJK]ST|UTC|GMT|(?i:(pacific|eastern|central|mountain) time))\b");
        let is_late = |word: &String| {
            LATE_WORDS.split(' ').any(|late| word == late || runs_together(late) && word.contains(late))
        };
        let may_move = self.time.as_deref().is_some_and(|time| ("T01".."T13").contains(&time));
        // Hungarian shortens the afternoon so. Without the full stop, it is French.
        let has_late_word = self.rest.contains(" du.") || list_words(&self.rest).iter().any(is_late);
        let may_be_midnight = list_words(&self.rest) == ["a"]
            && self.next_words == ["a"]
            && self.time.as_ref().is_some_and(|time| time.starts_with("T12"));
        zone.is_match(&self.rest).unwrap_or(false) || may_move && has_late_word || may_be_midnight
    }
}

/// Reads a text that is a time of day and nothing else, as `14:05:00` with any fraction and offset.
pub(in crate::schema) fn read_time(text: &str) -> Result<String, &'static str> {
    let mut text = complete_half_of_day(&normalize(text));
    // Without a date beside it, a point can only part hours and minutes.
    if pattern!(r"^[0-9]{1,2}(\.[0-9]{2}){1,2}$").is_match(&text).unwrap_or(false) {
        text = text.replace('.', ":");
    }
    let timed = split_off_time(&text);
    let time = timed.time.ok_or("")?;
    if timed.rest.contains(|c: char| !c.is_whitespace() && c != '.') {
        return Err("it has more than a time of day");
    }
    Ok(time.trim_start_matches('T').to_owned())
}

/// The text with single spaces, and with `10:30Pm` for the `10:30P` of tickets and tills.
pub(super) fn complete_half_of_day(text: &str) -> String {
    let mut text = Vec::from_iter(text.split_whitespace()).join(" ");
    if let Ok(Some(letter)) = pattern!(r":[0-9]{2}( ?[APp]|a| a$)\b(?!\.? ?[Mm]\b)").find(&text) {
        text.insert(letter.end(), 'm');
    }
    text
}

/// `text` has ASCII digits.
pub(super) fn split_off_time(text: &str) -> Timed {
    let clock = pattern!(
        r"(?xi)
        (?<early>午前|午後|上午|下午|晚上|오전|오후)?\ ?
        (?:
            (?:(?<=[0-9])T|(?<![0-9:])) (?<h>[0-9]{1,2}) : (?<m>[0-9]{2}) (?: : (?<s>[0-9]{2}) (?:[.,](?<f>[0-9]+))? )?
          | (?<=[0-9]{8}) T? (?<h2>[0-9]{2}) (?<m2>[0-9]{2}) (?<s2>[0-9]{2})
          # A point parts hours and minutes only where it cannot be a part of the date.
          | (?:(?<=[0-9]{4}\ )|(?<=[0-9]{4},\ )|(?<=\ kl\.\ )|(?<=\ kl\ )|(?<=\ klo\ )|(?<=\ um\ )|(?<=\ at\ )
              |(?<![0-9.])(?=[0-9.]{4,8}\ ?(?:uhr|[ap]\.?m)\b))
            (?<h3>[0-9]{1,2}) \. (?<m3>[0-9]{2}) (?: \. (?<s3>[0-9]{2}) )? (?!\.[0-9])
          | (?<![0-9]) (?<h4>[0-9]{1,2}) \ ?[h時时点點시](?!\p{Latin})
            (?:\ ?(?<m4>[0-9]{1,2})(?![/.-][0-9])[分분]?)? (?:\ ?(?<s4>[0-9]{1,2})[秒초])?
          | (?<![0-9/.-]) (?<h5>[0-9]{1,2}) (?=\ ?(?:[ap]\.?m|uhr)\b)
        )
        (?![0-9]|:[0-9])
        (?:\ ?(?<late>[ap])\.?\ ?m\b\.?)? (?:\ ?(?:uhr|hrs|h)\b)?
        (?:\ ?(?<utc>z|utc|gmt)(?!\p{Latin}))?
        (?:\ ?(?<sign>[+-]) (?<oh>[0-9]{1,2}) (?::?(?<om>[0-9]{2}))? (?![0-9]|[/.-][0-9]|\ \p{L}+\.?\ [0-9]))?"
    );
    let Some(found) = clock.captures(text).ok().flatten() else {
        return Timed { rest: text.to_owned(), time: None, next_words: Vec::new() };
    };
    let place = found.get(0).map_or(0..0, |whole| whole.range());
    let before = &text[..place.start];
    let after = &text[place.end..];
    let neighbours = [before.trim_end().rsplit(' ').next(), after.trim_start().split(' ').next()];
    let is_qualified = neighbours.into_iter().flatten().any(may_qualify_time);
    let next_words = list_words(after.split(char::is_numeric).next().unwrap_or_default());
    Timed { rest: format!("{before} {after}"), time: write_time(&found).filter(|_| !is_qualified), next_words }
}

/// Whether a word beside a time may be its zone or its half of the day, as `PST` and `ÖS` are.
fn may_qualify_time(word: &str) -> bool {
    (2..=4).contains(&word.chars().count()) && word.chars().all(char::is_uppercase) && !is_in(PLAIN_WORDS, word)
}

fn write_time(found: &Captures) -> Option<String> {
    let text = |name: &str| found.name(name).map(|part| part.as_str());
    let number = |name: &str| {
        let mut parts = ["", "2", "3", "4", "5"].iter().filter_map(|form| text(&format!("{name}{form}")));
        parts.next().and_then(|digits| digits.parse::<u32>().ok())
    };
    let mut hour = number("h")?;
    let minute = number("m").unwrap_or(0);
    let second = number("s").unwrap_or(0);
    // `9:00-11:00` is a range, and twelve in the evening may be of the next day.
    let has_t = found.get(0)?.as_str().trim_start().starts_with(['T', 't']);
    let is_range = text("sign") == Some("-") && !has_t && text("utc").is_none() && number("s").is_none();
    if is_range || text("early") == Some("晚上") && hour == 12 {
        return None;
    }
    if let Some(half) = text("late").or(text("early")).filter(|_| hour <= 12) {
        let is_morning = ["a", "A", "午前", "上午", "오전"].contains(&half);
        hour = hour % 12 + if is_morning { 0 } else { 12 };
    }
    let offset_hours = number("oh").unwrap_or(0);
    let offset_minutes = number("om").unwrap_or(0);
    if hour > 23 || minute > 59 || second > 59 || offset_hours > 14 || offset_minutes > 59 {
        return None;
    }
    let mut time = format!("T{hour:02}:{minute:02}:{second:02}");
    let fraction = text("f").unwrap_or_default().trim_end_matches('0');
    if !fraction.is_empty() {
        time += &format!(".{fraction}");
    }
    match text("sign") {
        Some(sign) if offset_hours + offset_minutes > 0 => {
            time += &format!("{sign}{offset_hours:02}:{offset_minutes:02}")
        }
        sign if sign.or(text("utc")).is_some() => time.push('Z'),
        _ => {}
    }
    Some(time)
}
