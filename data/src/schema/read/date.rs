//! Reads the one date in a text, in each order of day, month and year that it allows. Pure.

use super::chars::{Token, fold, is_in, list_words, normalize, runs_together, split_tokens};
use super::locale::{ALL_DATES, ALL_WEEKDAYS, DateWords, ENGLISH_DATES, Locale};
use super::time::{Timed, complete_half_of_day, split_off_time};
use super::{Assumption, Context, Meaning, Meanings, Notation};
use std::collections::BTreeSet;

/// A year of two digits is one of the hundred that begin with this one. A clock would change stored labels.
pub(super) const FIRST_SHORT_YEAR: u32 = 1950;
/// Words between the parts of a date, beside those that locale data has.
const FILLERS: &str = "the of day de del den di du am im at um a as alle on kl klo 年 月 日 号 號 년 월 일 ngay nam";
/// Further words that lead from a time to its date.
const LINKS: &str = "date dated datum data fecha дата le il el op do dia em vom dnia hours horas hs heures uur o clock";
/// Further words that lead from a date to its time, and the weekdays of Japanese and Korean.
const BEFORE_TIMES: &str = "la las ore om в 火 水 木 金 土 화 수 목 금 토";
/// Endings that may touch a date's digits.
const ENDINGS: &str = "st nd rd th er re e º ª t z";
/// Words that show another calendar, or that the date is not meant.
const ERAS: &str = "bc bce be ah bs vs ec saka hijri heisei reiwa showa taisho minguo roc not هـ ه هش هق ش ዓም शक बिसं \
                    विसं พศ 平成 令和 昭和 大正 明治 民國 民国 紀元前 公元前 农历 農曆 단기 음력";
/// Between the day and the year.
const MAX_WORDS: usize = 6;
const ROMAN_MONTHS: &str = "i ii iii iv v vi vii viii ix x xi xii";

const CALENDAR: &str = "its year may be of another calendar";
const LETTER: &str = "a letter touches its digits";

/// A run of digits.
#[derive(Clone, Copy)]
struct Digits {
    value: u32,
    length: usize,
}

/// A text as its numbers, and the texts before, between and after them.
struct Parts<'a> {
    numbers: Vec<Digits>,
    gaps: Vec<&'a str>,
}

struct Day {
    year: Digits,
    month: Digits,
    day: Digits,
}

/// Reads a date. If it `needs_time`, the labels end in the time of day, which is otherwise left out. The error says
/// what keeps the text from being read, and may be empty.
pub(in crate::schema) fn read_date(text: &str, needs_time: bool, context: &Context) -> Result<Meanings, &'static str> {
    let mut text = normalize(text);
    if needs_time {
        text = complete_half_of_day(&text);
    }
    let timed = split_off_time(&text);
    let parts = split_parts(&timed.rest).ok_or("")?;
    check_surroundings(&parts)?;
    check_shift(&list_words(parts.gaps[0]), context)?;
    let mut meanings = match parts.numbers.len() {
        2 => read_named(&parts, context)?,
        _ => read_numeric(&parts, context)?,
    };
    if needs_time {
        let time = timed.time.as_ref().ok_or("it has no clear time of day")?;
        let after = list_words(parts.gaps[parts.numbers.len()]);
        let ends_plainly = after
            .iter()
            .all(|word| is_filler(word, context) || find_month(word, context).is_ok() || leads_to_time(word, &timed));
        if !ends_plainly || may_be_qualified(&timed, context) {
            return Err("a word beside its time may be a time zone or a half of the day");
        }
        meanings.append(time);
    }
    Ok(meanings)
}

fn leads_to_time(word: &String, timed: &Timed) -> bool {
    let is_before = !timed.next_words.contains(word);
    is_before && (is_in(BEFORE_TIMES, word) || ALL_WEEKDAYS.contains(word))
}

/// Words before a time may be any label, but those after it must belong to its date.
fn may_be_qualified(timed: &Timed, context: &Context) -> bool {
    let is_of_date = |word: &String| {
        is_in(LINKS, word)
            || is_filler(word, context)
            || find_month(word, context).is_ok()
            || ALL_WEEKDAYS.contains(word)
    };
    timed.has_distant_qualifier() || !timed.next_words.iter().all(is_of_date)
}

fn split_parts(text: &str) -> Option<Parts<'_>> {
    let mut parts = Parts { numbers: Vec::new(), gaps: Vec::new() };
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let length = rest[start..].bytes().take_while(u8::is_ascii_digit).count();
        parts.gaps.push(&rest[..start]);
        parts.numbers.push(Digits { value: rest[start..start + length].parse().ok()?, length });
        rest = &rest[start + length..];
    }
    parts.gaps.push(rest);
    (1..=3).contains(&parts.numbers.len()).then_some(parts)
}

/// Words around a date do no harm, unless they name an era or may be misread digits.
fn check_surroundings(parts: &Parts) -> Result<(), &'static str> {
    let is_era = |word: &String| {
        is_in(ERAS, word) || runs_together(word) && ERAS.split(' ').any(|era| !era.is_ascii() && word.contains(era))
    };
    for gap in &parts.gaps {
        if list_words(gap).iter().any(is_era) {
            return Err(CALENDAR);
        }
        if gap.contains(|c: char| c.is_numeric() || "?<>≤≥".contains(c)) {
            return Err("a sign beside it may change its value");
        }
    }
    let before = split_tokens(parts.gaps[0]);
    let has_long_year = parts.numbers.iter().any(|number| number.length >= 4);
    // Beside a Thai month, a short year is Buddhist.
    if !has_long_year && parts.gaps.iter().any(|gap| gap.contains(|c| matches!(c, '\u{e01}'..='\u{e4e}'))) {
        return Err(CALENDAR);
    }
    // Japanese eras are shortened to one letter.
    if !has_long_year && list_words(parts.gaps[0]).last().is_some_and(|word| is_in("m t s h r 明 大 昭 平 令", word))
    {
        return Err(CALENDAR);
    }
    if matches!(before.last(), Some(Token::Word(word)) if word.len() <= 2 && word.is_ascii()) {
        return Err(LETTER);
    }
    let last = parts.numbers[parts.numbers.len() - 1];
    let after = parts.gaps[parts.numbers.len()];
    let lacks_last_digits = !has_long_year && (after.starts_with(['_', '…']) || after.starts_with(".."));
    if lacks_last_digits || parts.numbers[0].length == 1 && parts.gaps[0].ends_with('_') {
        return Err("some of its digits may be missing");
    }
    match split_tokens(after).first() {
        Some(Token::Word(word)) if word.is_ascii() && last.length < 4 && !is_in(ENDINGS, &fold(word)) => Err(LETTER),
        _ => Ok(()),
    }
}

/// Refuses `two weeks from` and `before` ahead of a date, but not `best before`.
fn check_shift(words: &[String], context: &Context) -> Result<(), &'static str> {
    let is_span = |word: &String| is_in("day week fortnight month year", word.trim_end_matches('s'));
    let is_shifted = match words {
        [only] => is_in("before after", only) && !context.has_word(only),
        _ => words.windows(2).any(|pair| is_span(&pair[0]) && is_in("from before after", &pair[1])),
    };
    if is_shifted { Err("the words before it make it another day") } else { Ok(()) }
}

/// Reads two numbers and the name of a month, which leave no doubt about their order.
fn read_named(parts: &Parts, context: &Context) -> Result<Meanings, &'static str> {
    let first = parts.numbers[0];
    let second = parts.numbers[1];
    let between = list_words(parts.gaps[1]);
    let month = match find_month_among(&between, context) {
        Ok(month) => month,
        Err(why) if !between.iter().all(|word| is_filler(word, context)) => return Err(why),
        Err(_) if first.length == 4 => find_outer_month(list_words(parts.gaps[2]), Side::After, context)?,
        // `March 15-16` is two days.
        Err(_) if parts.gaps[1].trim() == "-" && !parts.gaps[0].ends_with('-') && second.length < 4 => return Err(""),
        // So is `March 15 & 16`, and `March 5 at 10` has no year.
        Err(_) if second.length < 4 && (parts.gaps[1].contains(['&', '+']) || !are_endings(&between)) => {
            return Err("");
        }
        Err(_) => find_outer_month(list_words(parts.gaps[0]), Side::Before, context)?,
    };
    let month = Digits { value: month, length: 2 };
    let field = context.field;
    let begins_with_years = field.find_stated_notation() == Some(Notation::YearFirst) || field.has_unsettled_locale();
    let are_alike = first.length == 2 && second.length == 2 && second.value <= 31 && first.value != second.value;
    if begins_with_years && are_alike && !are_endings(&between) {
        return Err("its year may come first or last");
    }
    let date = match first.length {
        4 => Day { year: first, month, day: second },
        _ => Day { year: second, month, day: first },
    };
    let label = date.write(true, context)?;
    Ok(Meanings::Only { label, assumption: (date.year.length == 2).then_some(Assumption::Century) })
}

fn are_endings(words: &[String]) -> bool {
    words.iter().all(|word| is_in(ENDINGS, word))
}

/// Reads three numbers, or eight digits.
fn read_numeric(parts: &Parts, context: &Context) -> Result<Meanings, &'static str> {
    let numbers = match parts.numbers[..] {
        [first, second, third] => [first, second, third],
        [Digits { value, length: 8 }] => split_eight_digits(value),
        _ => return Err(""),
    };
    let [first, second, third] = numbers;
    let mut is_marked = parts.numbers.len() == 1 && first.length == 4;
    if let [_, early, late, _] = parts.gaps[..] {
        check_separators(parts, context)?;
        if early.contains(['月', '월']) {
            let date = Day { year: third, month: first, day: second };
            let assumption = (third.length < 4).then_some(Assumption::Century);
            return Ok(Meanings::Only { label: date.write(false, context)?, assumption });
        }
        let is_iso = first.length == 4 && early == "-" && late == "-";
        is_marked = is_iso || early.contains(['年', '년']);
    }
    let year_first = Day { year: first, month: second, day: third };
    let assumption = numbers.iter().all(|number| number.length < 4).then_some(Assumption::Century);
    if is_marked {
        return Ok(Meanings::Only { label: year_first.write(false, context)?, assumption });
    }
    let orders = [
        (Notation::DayFirst, Day { year: third, month: second, day: first }),
        (Notation::MonthFirst, Day { year: third, month: first, day: second }),
        (Notation::YearFirst, year_first),
    ];
    let mut meanings = Vec::new();
    let mut reason = "";
    for (notation, date) in orders {
        match date.write(false, context) {
            Ok(label) => {
                let is_unusual = notation == Notation::YearFirst && first.value <= 31;
                meanings.push(Meaning { notation, label, is_unusual, defies_currency: false });
            }
            Err(CALENDAR) => return Err(CALENDAR),
            Err(why) => reason = reason.max(why),
        }
    }
    if meanings.is_empty() {
        return Err(reason);
    }
    Ok(Meanings::ByNotation { meanings, assumption })
}

fn split_eight_digits(value: u32) -> [Digits; 3] {
    let digits = |value, length| Digits { value, length };
    if (1900..2100).contains(&(value / 10_000)) && value / 100 % 100 <= 12 {
        [digits(value / 10_000, 4), digits(value / 100 % 100, 2), digits(value % 100, 2)]
    } else {
        [digits(value / 1_000_000, 2), digits(value / 10_000 % 100, 2), digits(value % 10_000, 4)]
    }
}

/// Three numbers are no date if other words stand between them, or if they are two days of a named month.
fn check_separators(parts: &Parts, context: &Context) -> Result<(), &'static str> {
    let inner = &parts.gaps[1..3];
    let words = list_words(&inner.join(" "));
    let is_separator = |token: &Token| !matches!(token, Token::Sign(sign) if !"./-\\:,'·•()".contains(*sign));
    let are_separators = inner.iter().all(|gap| split_tokens(gap).iter().all(is_separator));
    if !are_separators || !words.iter().all(|word| is_filler(word, context)) {
        return Err("");
    }
    let is_one_separator = inner[0] == inner[1] && !inner[0].contains([',', ' ']);
    if !is_one_separator && find_outer_month(list_words(parts.gaps[0]), Side::Before, context).is_ok() {
        return Err("it has more numbers than one date");
    }
    Ok(())
}

fn is_filler(word: &str, context: &Context) -> bool {
    is_in(FILLERS, word)
        || is_in(ENDINGS, word)
        || list_languages(context.locale).any(|words| words.fillers.contains(word))
}

/// The words to look in, the likeliest first. Those of all languages are only learnt if they are needed.
fn list_languages(locale: Option<&Locale>) -> impl Iterator<Item = &DateWords> {
    let stated = locale.map(|locale| &locale.dates);
    stated.into_iter().chain([&ENGLISH_DATES, &ALL_DATES].into_iter().map(|words| &**words))
}

/// The month that has this name or abbreviation, in English or else in any language that has it for just one.
pub fn read_month(name: &str) -> Option<u32> {
    find_month_in(&fold(name), list_languages(None)).ok()
}

fn find_month(name: &str, context: &Context) -> Result<u32, &'static str> {
    if let Some(at) = ROMAN_MONTHS.split(' ').position(|numeral| numeral == name) {
        return Ok(at as u32 + 1);
    }
    find_month_in(name, list_languages(context.locale))
}

fn find_month_in<'a>(name: &str, languages: impl Iterator<Item = &'a DateWords>) -> Result<u32, &'static str> {
    // Windows shortens the German March so.
    let name = if name == "mrz" { "marz" } else { name };
    let mut months = BTreeSet::new();
    for words in languages {
        months = words.find_months(name);
        if months.is_empty() && !is_in(FILLERS, name) {
            months = words.find_abbreviated_months(name);
        }
        if !months.is_empty() {
            break;
        }
    }
    match Vec::from_iter(months)[..] {
        [month] => Ok(month),
        [] => Err(""),
        _ => Err("its month is another in some languages; give --locale"),
    }
}

/// The month that some of the words name, if all others are fillers.
fn find_month_among(words: &[String], context: &Context) -> Result<u32, &'static str> {
    let mut reason = "";
    if words.len() > MAX_WORDS {
        return Err(reason);
    }
    for length in (1..=words.len().min(3)).rev() {
        for start in 0..=words.len() - length {
            let mut others = words[..start].iter().chain(&words[start + length..]);
            // Passports name the month in two languages.
            let fits = |word: &str, month: u32| is_filler(word, context) || find_month(word, context) == Ok(month);
            match find_month(&words[start..start + length].concat(), context) {
                Ok(month) if others.all(|word| fits(word, month)) => return Ok(month),
                Ok(_) => {}
                Err(why) => reason = reason.max(why),
            }
        }
    }
    Err(reason)
}

#[derive(PartialEq)]
enum Side {
    Before,
    After,
}

/// The month among the words that are nearest to the numbers. Those further out may be a weekday or a label.
fn find_outer_month(words: Vec<String>, side: Side, context: &Context) -> Result<u32, &'static str> {
    let mut reason = "";
    for length in 1..=words.len().min(3) {
        let nearest = if side == Side::Before { &words[words.len() - length..] } else { &words[..length] };
        match find_month_among(nearest, context) {
            Ok(month) => return Ok(month),
            Err(why) => reason = reason.max(why),
        }
    }
    Err(reason)
}

impl Day {
    /// The date in ISO form.
    fn write(&self, is_month_named: bool, context: &Context) -> Result<String, &'static str> {
        let month = self.month.value;
        let day = self.day.value;
        if self.month.length > 2 || self.day.length > 2 || !(1..=12).contains(&month) || !(1..=31).contains(&day) {
            return Err("");
        }
        let is_local_year = |year| context.locale.is_some_and(|locale| locale.local_years.contains(&year));
        let year = match (self.year.length, self.year.value) {
            (_, year) if is_local_year(year) => return Err(CALENDAR),
            (2, short) => expand_year(short),
            // The Persian and Islamic years of the last century or so.
            (4, 1300..1500) if !is_month_named => return Err(CALENDAR),
            (4, year @ 1000..2200) => year,
            (4, 2400..2700) | (3, 100..130) => return Err(CALENDAR),
            _ => return Err(""),
        };
        if !is_day(year, month, day) {
            return Err("its month has no such day");
        }
        Ok(format!("{year}-{month:02}-{day:02}"))
    }
}

fn expand_year(short: u32) -> u32 {
    FIRST_SHORT_YEAR + (short + 100 - FIRST_SHORT_YEAR % 100) % 100
}

/// A date's label as `text` would be read, if a program had only left out its century or its seconds. Any other label
/// stays as it is.
pub fn shorten_date_like(label: &str, text: &str) -> String {
    let mut label = label.to_owned();
    let date = label.get(.."YYYY-MM-DD".len()).filter(|date| is_iso_date(date));
    let Some(short_year) = date.and_then(|date| date[2..4].parse().ok()) else { return label };
    if !normalize(text).split(|c: char| !c.is_ascii_digit()).any(|digits| digits.len() >= 4) {
        label.replace_range(..4, &expand_year(short_year).to_string());
    }
    let lacks_seconds = text.matches(':').count() == 1 && !text.contains('T');
    let seconds = label.get("YYYY-MM-DDThh:mm:".len()..);
    let ends_in_seconds = seconds.is_some_and(|seconds| seconds.parse::<f64>().is_ok());
    if lacks_seconds && ends_in_seconds {
        label.replace_range("YYYY-MM-DDThh:mm:".len().., "00");
    }
    label
}

/// Whether the text is a day of the calendar as `YYYY-MM-DD`.
pub(in crate::schema) fn is_iso_date(text: &str) -> bool {
    let numbers = Vec::from_iter(text.split('-').filter_map(|part| part.parse::<u32>().ok()));
    let [year, month, day] = numbers[..] else { return false };
    (1000..3000).contains(&year) && is_day(year, month, day) && text == format!("{year}-{month:02}-{day:02}")
}

fn is_day(year: u32, month: u32, day: u32) -> bool {
    chrono::NaiveDate::from_ymd_opt(year.cast_signed(), month, day).is_some()
}
