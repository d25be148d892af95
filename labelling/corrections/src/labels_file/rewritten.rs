//! What spreadsheets and data frames make of a cell that nobody touches. Pure.

use chrono::{DateTime, FixedOffset, NaiveDate};
use encoding_rs::{MACINTOSH, WINDOWS_1252};
use quorum_data::schema::{read_month, strip_mark};
use unicode_normalization::UnicodeNormalization;

/// What pandas reads as a missing value.
const MISSING: [&str; 9] = ["na", "n/a", "#na", "#n/a", "nan", "-nan", "null", "none", "<na>"];
/// The serial numbers that spreadsheets give the days from 1927 to 2099.
const DAYS: std::ops::Range<u32> = 10_000..73_051;
const MILLISECONDS_A_DAY: i64 = 86_400_000;

/// How many digits of a number spreadsheets keep.
const EXACT_DIGITS: usize = 15;
/// How many characters of a number Excel writes into CSV.
const COLUMN_WIDTH: usize = 11;
/// Half a digit, with room for the error of floating-point numbers.
const HALF: f64 = 0.55;

/// Whether opening and saving a file can turn the text `written` into `cell`.
pub fn may_become(written: &str, cell: &str) -> bool {
    let written = written.trim();
    // openpyxl leaves a workbook's escape for a carriage return in the text.
    let unescaped = strip_mark(cell).replace("_x000D_", "\r");
    let cell = unescaped.trim();
    if written == cell || written.lines().eq(cell.lines()) || written.strip_prefix('\'') == Some(cell) {
        return true;
    }
    let lower = written.to_lowercase();
    match cell {
        "" => MISSING.contains(&lower.as_str()),
        "#NAME?" | "#VALUE!" | "#REF!" | "#ERROR!" => written.starts_with(['=', '+', '-', '@']),
        "TRUE" | "True" | "true" | "WAHR" | "VRAI" | "VERDADERO" => ["true", "wahr", "vrai"].contains(&&*lower),
        "FALSE" | "False" | "false" | "FALSCH" | "FAUX" | "FALSO" => ["false", "falsch", "faux"].contains(&&*lower),
        _ if cell.strip_prefix('=') == Some(written) => written.starts_with(['+', '-', '@']),
        _ if find_rounding(written, cell).is_some() => true,
        _ => is_same_number(written, cell) || is_same_date(&lower, &cell.to_lowercase()) || is_garbled(written, cell),
    }
}

/// A way in which programs shorten a long number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Rounding {
    /// To the digits that a spreadsheet keeps.
    Float,
    /// To a form such as `4.00638E+12`.
    Exponent,
    /// To the width of a column. A person may round so too.
    Width,
}

/// Whether `cell` has lost digits in a way that nobody types, as in `4.00638E+12`.
pub(super) fn is_rounded_by_program(written: &str, cell: &str) -> bool {
    matches!(find_rounding(written, cell), Some(Rounding::Float | Rounding::Exponent))
}

/// How a program may have shortened the number `written` to `cell`.
pub(super) fn find_rounding(written: &str, cell: &str) -> Option<Rounding> {
    let cell = cell.replace(',', ".");
    let old: f64 = written.parse().ok()?;
    let new: f64 = cell.parse().ok()?;
    if old.is_infinite() {
        // An id such as `12e345678` has overflowed.
        return (new.abs() > 1e308).then_some(Rounding::Exponent);
    }
    let as_float = format!("{old:.0}");
    if cell.trim_end_matches(".0") == as_float && written.parse::<i64>().is_ok() && written != as_float && old > 9e15 {
        // A data frame has made a float of a whole number.
        return Some(Rounding::Float);
    }
    let digits = count_digits(written);
    let kept = count_digits(&cell);
    if kept >= digits || old.signum() != new.signum() {
        return None;
    }
    // What is lost, in units of the last of so many digits. It is negative if the number was rounded up.
    let measure_loss =
        |digits: usize| (old.abs() - new.abs()) / 10f64.powi(old.abs().log10().floor() as i32 + 1 - digits as i32);
    let is_rounded_to = |digits: usize| measure_loss(digits).abs() < HALF;
    let has_exponent = cell.split_once(['E', 'e']).is_some_and(|(_, exponent)| exponent.starts_with(['+', '-']));
    // Zeros at the end are left out, so the cell may be narrower than the column.
    let width = cell.len().max(COLUMN_WIDTH);
    let decimals = written.find('.').map(|point| width.saturating_sub(point + 1));
    let fills_width = decimals.is_some_and(|decimals| (old - new).abs() * 10f64.powi(decimals as i32) < HALF);
    let is_padded = cell.contains('.') && cell.ends_with('0');
    // Excel cuts the further digits off, and LibreOffice rounds them.
    if digits > EXACT_DIGITS && kept <= EXACT_DIGITS && (-HALF..1.0).contains(&measure_loss(EXACT_DIGITS)) {
        Some(Rounding::Float)
    } else if has_exponent {
        is_rounded_to(kept.clamp(3, EXACT_DIGITS)).then_some(Rounding::Exponent)
    } else {
        (written.len() > width && fills_width && !is_padded).then_some(Rounding::Width)
    }
}

/// What remains of a number in 32 bits, if that is another number.
pub(super) fn narrow(number: &str) -> Option<f64> {
    let old: f64 = number.parse().ok()?;
    (old as f32).to_string().parse().ok().filter(|narrowed| *narrowed != old)
}

/// Whether `cell` is the number `written` as a 32-bit float, with as few digits as that needs or with its noise.
pub(super) fn is_cast_to_single(written: &str, cell: &str) -> bool {
    /// pandas writes ten decimals into JSON.
    const TOLERANCE: f64 = 1e-10;
    let Ok(old) = written.parse::<f64>() else { return false };
    let Ok(new) = cell.parse::<f64>() else { return false };
    let error = (f64::from(old as f32) - new).abs();
    let has_noise = error < TOLERANCE * old.abs().max(1.0) && (old - new).abs() < f64::from(f32::EPSILON) * old.abs();
    old != new && (has_noise || narrow(written) == Some(new))
}

/// The number of significant digits.
fn count_digits(number: &str) -> usize {
    let mantissa = number.split(['E', 'e']).next().unwrap_or_default();
    mantissa.replace(['.', '-', '+'], "").trim_matches('0').len()
}

/// The values that a text may stand for: a comma or a point separates thousands or decimals.
fn values(text: &str) -> Vec<f64> {
    let mut text = text.replace(['$', '€', '£', '\u{a0}'], "").trim().to_owned();
    if let Some(debit) = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).or(text.strip_suffix('-')) {
        text = format!("-{debit}");
    }
    let scale = if text.ends_with('%') { 0.01 } else { 1.0 };
    let text = text.trim_end_matches(['%', ' ']);
    let has_thousands = |mark: char| {
        let is_group = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count() == 3;
        text.split(mark).skip(1).all(is_group)
    };
    let readings = [
        Some(text.replace(',', ".")),
        has_thousands(',').then(|| text.replace(',', "")),
        has_thousands('.').then(|| text.replace('.', "").replace(',', ".")),
    ];
    let values = readings.into_iter().filter_map(|reading| reading?.parse::<f64>().ok());
    values.filter(|value| value.is_finite()).map(|value| value * scale).collect()
}

fn is_same_number(written: &str, cell: &str) -> bool {
    // Only a person puts zeros, a plus or a currency before a number.
    let adds = |sign: char| cell.starts_with(sign) && !written.contains(sign);
    if matches!(cell.as_bytes(), [b'0', b'0'..=b'9', ..]) || ['+', '$', '€', '£'].into_iter().any(adds) {
        return false;
    }
    // Long numbers that differ may be one floating-point number.
    if [written, cell].iter().all(|number| number.bytes().all(|byte| byte.is_ascii_digit())) {
        return !written.is_empty() && written.trim_start_matches('0') == cell.trim_start_matches('0');
    }
    // A spreadsheet may read `0.075` as 75, but never writes 75 so.
    let mut saved = values(cell);
    if cell.trim_start_matches('-').starts_with('0') {
        saved.truncate(1);
    }
    values(written).iter().any(|old| saved.iter().any(|new| (old - new).abs() <= 2.0 * f64::EPSILON * old.abs()))
}

/// A text that a spreadsheet takes for a date or a time.
struct Date {
    /// Its numbers and its month in order.
    parts: Vec<u32>,
    /// Its separators, with `0` for each number and `m` for a month's name.
    shape: String,
}

impl Date {
    fn parse(text: &str) -> Option<Self> {
        let mut date = Self { parts: Vec::new(), shape: String::new() };
        let mut rest = text.trim_end_matches(" am").trim_end_matches(" pm");
        if rest.len() < text.len()
            && let Ok(hour) = rest.parse()
        {
            return Some(Self { parts: vec![hour, 0], shape: "0:0".into() });
        }
        while let Some(first) = rest.chars().next() {
            let differs =
                |c: char| c.is_ascii_digit() != first.is_ascii_digit() || c.is_alphabetic() != first.is_alphabetic();
            let (part, after) = rest.split_at(rest.find(differs).unwrap_or(rest.len()));
            if first.is_ascii_digit() {
                date.parts.push(part.parse::<u32>().ok().filter(|n| *n < 100 || (1900..2100).contains(n))?);
                date.shape.push('0');
            } else if first.is_alphabetic() {
                date.parts.push(read_month(part)?);
                date.shape.push('m');
            } else if part.chars().all(|c| "-/.:, ".contains(c)) {
                date.shape.push_str(part);
            } else {
                return None;
            }
            rest = after;
        }
        (date.parts.len() > 1).then_some(date)
    }
}

/// A spreadsheet may shorten a year or spell it out, but does not change its century.
fn is_same_part(old: u32, new: u32) -> bool {
    old == new || old.min(new) < 100 && old % 100 == new % 100
}

fn is_same_date(written: &str, cell: &str) -> bool {
    let Some(old) = Date::parse(written) else { return false };
    let is_decimal = !values(written).is_empty();
    let Some(mut new) = Date::parse(cell) else {
        let is_serial_day = cell.parse().is_ok_and(|day| DAYS.contains(&day));
        let is_midnight = cell.parse::<i64>().is_ok_and(|time| time != 0 && time % MILLISECONDS_A_DAY == 0);
        return !is_decimal && (is_serial_day || is_midnight);
    };
    if old.shape == new.shape {
        let are_same = old.parts.iter().zip(&new.parts).all(|(old, new)| is_same_part(*old, *new));
        return are_same && (old.parts.len() > 2 || old.shape.contains([':', 'm']));
    }
    let is_spelled_out = new.parts.len() > 2 || new.shape.contains('m');
    let mut take =
        |part: &u32| new.parts.iter().position(|own| is_same_part(*part, *own)).map(|at| new.parts.remove(at));
    is_spelled_out && old.parts.iter().all(|part| take(part).is_some())
}

/// Whether `cell` is the ISO date or time `written` in milliseconds since 1970, as pandas saves it in JSON, or in
/// UTC, as Parquet and DuckDB store it. A person may add a zone to a time that has none.
pub(super) fn is_timestamp(written: &str, cell: &str) -> bool {
    let has_zone = written.parse::<DateTime<FixedOffset>>().is_ok();
    let in_utc = [" +00:00", "+00:00", "+00", "Z"].iter().find_map(|zone| cell.strip_suffix(zone));
    let in_utc = in_utc.filter(|time| has_zone || time.contains('.')).and_then(count_milliseconds);
    in_utc.or(cell.parse().ok()).is_some_and(|time| count_milliseconds(written) == Some(time))
}

fn count_milliseconds(iso: &str) -> Option<i64> {
    let zoned = iso.parse::<DateTime<FixedOffset>>().map(|time| time.naive_utc());
    let time = zoned.or_else(|_| iso.replace(' ', "T").parse()).or_else(|_| iso.parse::<NaiveDate>().map(Into::into));
    Some(time.ok()?.and_utc().timestamp_millis())
}

/// Whether `cell` has a similar letter for each that Windows-1252 lacks, as Windows saves `Łódź` as `Lódz`.
pub(super) fn is_best_fit(written: &str, cell: &str) -> bool {
    /// Characters that do not decompose, and what stands in for each.
    const WHOLE: &str = "ŁłĐđĦħıŦŧ‐‑−′≤≥μ";
    const SIMILAR: &str = "LlÐdHhiTt---'==µ";
    let fits = |(old, new): (char, char)| {
        let (_, _, is_lacking) = WINDOWS_1252.encode(&old.to_string());
        if !is_lacking {
            return old == new;
        }
        let is_similar = WHOLE.chars().zip(SIMILAR.chars()).any(|pair| pair == (old, new));
        new == '?' || is_similar || old.nfkd().next() == Some(new)
    };
    written != cell && written.chars().count() == cell.chars().count() && written.chars().zip(cell.chars()).all(fits)
}

/// Whether UTF-8 was read in a legacy encoding, or saved in one that lacks its letters.
fn is_garbled(written: &str, cell: &str) -> bool {
    if written.is_ascii() {
        return false;
    }
    let is_lost = |(old, new): (char, char)| old == new || !old.is_ascii() && matches!(new, '?' | '_' | '\u{fffd}');
    [WINDOWS_1252, MACINTOSH].iter().any(|encoding| encoding.decode(written.as_bytes()).0.trim() == cell)
        || written.chars().count() == cell.chars().count() && written.chars().zip(cell.chars()).all(is_lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_stands_only_for_its_own_time() {
        for (written, time) in [
            ("2023-03-02", 1_677_715_200_000_i64),
            ("2024-02-29", 1_709_164_800_000),
            ("1969-12-31", -86_400_000),
            ("2023-03-02T00:01:02.5Z", 1_677_715_262_500),
            ("2023-03-02T05:30:00+05:30", 1_677_715_200_000),
            ("2023-03-01 23:00:00-01:00", 1_677_715_200_000),
        ] {
            assert!(is_timestamp(written, &time.to_string()), "{written}");
            assert!(!is_timestamp(written, "2023-03-02 05:30:00.000 +00:00"), "{written}");
            assert!(!is_timestamp(written, &(time + MILLISECONDS_A_DAY).to_string()), "{written}");
        }
        assert!(is_timestamp("2023-03-02T05:30:00+05:30", "2023-03-02 00:00:00.000 +00:00"));
        assert!(is_timestamp("2023-03-02T23:30:00+02:00", "2023-03-02 21:30:00+00"));
        assert!(!is_timestamp("2023-03-02T23:30:00", "2023-03-02T23:30:00Z"));
        assert!(may_become("March 2, 2023", "1677715200000"));
    }

    #[test]
    fn a_spreadsheets_rewriting_is_told_from_a_correction() {
        let rewritten = "007>7|7>7.0|1.50>1,5|50%>0.5|1,000>1000|1.859>1859|(350)>-350|4006381333931>4.00638E+12|12E3>1.20E+04|\
            1234567890123456789>1234567890123450000|4-6>6-Apr|4-6>04. Jun|4-6>2026-04-06 00:00:00|4-6>46118|1/2>2-Jan|\
            -ve>=-ve|0.075>75|Infinity>inf|12 PM>12:00:00 PM|WAHR>TRUE|12e345678>1.79769313486232E+308|\
            1234567890123456789>1234567890123460000|48.858370123456>48.85837012|=1+1>#VALUE!|\
            123456789.91>123456789.9|4111111111111119>4111111111111110|0.00001234567891>1.23457E-05|\
            1234567890123456789>1.2345678901234568e+18|0.30000000000000004>0,3|\
            9007199254740993>9007199254740992.0|1234567890.12>1234567890|123456789.96>123456790|48.858370001234>48.85837|\
            a\r\nb>a_x000D_\nb|\
            MARCH1>1-Mar|2020-03-04>3/4/2020|09:30>9:30|9:30>09:30:00 AM|true>TRUE|None>|+ve>#NAME?|Äpfel>Ã„pfel|梨子>??";
        let corrected = "7>007|7>8|75>0.075|9 AM>10 AM|1234567.891>1234567.89|4006381333931>4006381333930|\
            12345678.91>12345678.90|123456789.91>123456789.90|123456789.96>123456789.9|4006381333931>4.00639E+12|\
            4111111111111111>4111111111111112|4111111111111111>4111111111111120|\
            1,5>15|1.5>1.05|4006381333931>4006381333932|1234567890123456789>1234567890123456780|\
            4-6>6-4|4-6>4.6|4-6>12-Aug|2020-03-04>2020-04-03|2050-03-24>1950-03-24|B>B-|mW>MW|glass>glasses|pear>|true>FALSE|Äpfel>Apfel";
        for (pairs, expected) in [(rewritten, true), (corrected, false)] {
            for pair in pairs.split('|') {
                let (written, cell) = pair.split_once('>').unwrap();
                assert_eq!(may_become(written, cell), expected, "{pair}");
            }
        }
    }
}
