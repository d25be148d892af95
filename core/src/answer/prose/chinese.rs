//! Chinese numerals, with their measure words and the sentences that count with them.

use super::{Form, count, unit};
use crate::answer::pattern::{group, pattern};

const NUMERAL: &str = r"[零〇一二两三四五六七八九十百千万]";
const MEASURE_WORD: &str = "[个只条本张把块颗粒头匹件位名人次辆支枝棵朵根瓶杯座间台艘架种层盏扇]";

pub(super) fn number(text: &str) -> Option<Form> {
    if text.is_ascii() {
        return None;
    }
    if let Some((below, above)) = text.split_once("分之") {
        let above = value(above)?;
        return Some(Form::spelling(if below == "百" {
            format!("{above}%")
        } else {
            format!("{above}/{}", value(below)?)
        }));
    }
    let found = pattern!(format!(
        r"^(?:(?:图片?|画面|照片)[中里上],?)?(?:一共|总共|共)?有? ?(?<before>[第负]?)(?<n>\d+(?:\.\d+)?|{NUMERAL}+?) ?(?<rest>千[克米].*|[一-龥--{NUMERAL}].*)?$"
    ))
    .captures(text)?;
    let number = value(&found["n"])?;
    let rest = group(&found, "rest");
    let sign = match &found["before"] {
        "第" => return Some(count::ranked(number, rest.trim_start_matches('个'))),
        "负" => "-",
        _ => "",
    };
    let counted = || {
        let noun = pattern!(format!("^(?:{MEASURE_WORD}(?<noun>[一-龥]*))?$")).captures(rest)?;
        let is_qualified = pattern!(format!("[半多和或以不没到至]|{NUMERAL}(?:{MEASURE_WORD}|$)")).is_match(rest);
        (!is_qualified).then(|| group(&noun, "noun").to_owned())
    };
    Some(Form::Spelling(format!("{sign}{number}"), unit::measure(rest).or_else(counted)?))
}

/// Converts a number to Arabic digits.
fn value(text: &str) -> Option<String> {
    if pattern!(r"^\d+(?:\.\d+)?$").is_match(text) {
        return Some(text.to_owned());
    }
    // Years are read digit by digit.
    if let Some(digits) = text.chars().map(digit).collect::<Option<Vec<_>>>() {
        return matches!(digits.len(), 1 | 4).then(|| digits.iter().map(u32::to_string).collect());
    }
    let number = match text.split_once('万') {
        Some(("", _)) => return None,
        Some((high, low)) => section(high, 1)? * 10_000 + section(low, 1000)?,
        None => section(text, 1)?,
    };
    Some(number.to_string())
}

fn digit(c: char) -> Option<u32> {
    match c {
        '〇' => Some(0),
        '两' => Some(2),
        _ => (0..).zip("零一二三四五六七八九".chars()).find(|(_, digit)| *digit == c).map(|(n, _)| n),
    }
}

/// Parses a number below 10,000. A final digit without a multiplier takes the `next` lower one: 一百五 is 150.
fn section(text: &str, mut next: u32) -> Option<u32> {
    let mut total = 0;
    let mut pending = None;
    let mut above = 10_000;
    for c in text.chars() {
        match (digit(c), pending) {
            (Some(_), Some(_)) => return None,
            (Some(0), None) => next = 1,
            (Some(n), None) => pending = Some(n),
            (None, _) => {
                let (_, multiplier) = [('十', 10), ('百', 100), ('千', 1000)]
                    .into_iter()
                    .find(|(sign, multiplier)| *sign == c && *multiplier < above)?;
                total += multiplier * pending.take().or((multiplier == 10).then_some(1))?;
                above = multiplier;
                next = multiplier / 10;
            }
        }
    }
    Some(total + pending.unwrap_or(0) * next)
}
